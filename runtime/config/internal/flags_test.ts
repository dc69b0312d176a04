import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { RETENTION_FLAG } from "../../broker/internal/retention.ts";
import { utf8 } from "../../base/util/bytes.ts";
import { CALL_POLICY } from "../../base/model/policy.ts";
import type { PolicyProvider } from "../../base/model/policy_provider.ts";
import { byVersion } from "../../selector/filters.ts";
import { byOwnWeight } from "../../selector/weights.ts";
import { createVirtualSystem, type VirtualSystemOptions } from "../../../testing/virtual_platform.ts";
import { isConfigured, type PluginKind } from "../../plugin/plugin.ts";
import { isSwitch } from "./flag_values.ts";
import { FLAGS } from "./flag_table.ts";
import { asksForHelp } from "./command_line.ts";
import { type ReadOptions, readSettings, type Settings, withSettings } from "./flags.ts";
import { checkOwn } from "./check_flags.ts";
import { helpText } from "../help.ts";
import { type BuiltIn, PluginCatalog } from "../plugin_catalog.ts";

/** Plugins by these names, some of which say where they are chosen. */
const pluginsOf = (kind: PluginKind, ...names: readonly string[]) =>
  Object.fromEntries(["default", ...names].map((name) => {
    const plugin = { kind, name, create: () => assert.fail("it is only chosen") };
    return [name, () => Promise.resolve({ default: plugin })];
  }));
const BUILT_IN: BuiltIn = {
  plugins: {
    registry: pluginsOf("registry", "memory", "x", "a", "b", "of-flag", "of-muon", "of-micro", "of-file"),
    broker: pluginsOf("broker", "memory"),
    transport: pluginsOf("transport", "memory"),
  },
  strategies: ["default", "leastconn"],
  defaults: { registry: "default", broker: "default", transport: "default", selector: "default" },
  sharedPort: [],
};
const PEM = "-----BEGIN CERTIFICATE-----\nx\n-----END CERTIFICATE-----\n";

async function read(
  machine: VirtualSystemOptions & { readonly content?: Readonly<Record<string, string>> },
  options: Partial<ReadOptions> = {},
): Promise<Settings> {
  const { platform } = createVirtualSystem(machine);
  await platform.files.makeDirectory("/etc");
  for (const [name, content] of Object.entries(machine.content ?? {})) {
    await platform.files.writeAtomic(`/etc/${name}`, utf8(content));
  }
  const catalog = new PluginCatalog({ platform: {}, builtIn: BUILT_IN, options: options.code ?? {} });
  const settings = await readSettings(platform, { args: true, scope: "service", catalog, ...options });
  const chosen = Object.entries(settings.options)
    .map(([name, value]) => [name, isConfigured(value) ? value.plugin.name : value])
    .filter(([, value]) => value !== "default");
  return { ...settings, options: Object.fromEntries(chosen) };
}

const line = (...args: string[]) => read({ args });

async function refused(args: readonly string[], message: RegExp, options: Partial<ReadOptions> = {}) {
  await assert.rejects(read({ args }, options), (error: Error) => {
    assert.ok(error instanceof TypeError);
    assert.match(error.message, message);
    return true;
  });
}

/** A text for each flag, and what it must become; of those that set an option. */
const OPTIONS: Readonly<Record<string, readonly [text: string, option: string, value: unknown]>> = {
  server_name: ["greeter", "name", "greeter"],
  server_version: ["1.0.0", "version", "1.0.0"],
  server_id: ["n1", "id", "n1"],
  server_address: [":8080", "address", ":8080"],
  server_advertise: ["10.0.0.1:80", "advertise", "10.0.0.1:80"],
  public_address: ["0.0.0.0:80", "publicAddress", "0.0.0.0:80"],
  public_reuse_port: ["true", "publicReusePort", true],
  server_cors: ["https://app.example", "cors", ["https://app.example"]],
  server_metadata: ["a=b=c", "metadata", { a: "b=c" }],
  external_topics: ["a=kafka://b:1,c:2,d=nats://", "externalTopics", { a: "kafka://b:1,c:2", d: "nats://" }],
  max_concurrent_calls: ["100", "maxConcurrentCalls", 100],
  overload_queue: ["false", "overloadQueue", false],
  log_file: ["a.log", "logFile", "a.log"],
  register_ttl: ["90", "registerTtl", 90_000],
  register_interval: ["1m30s", "registerInterval", 90_000],
  stop_timeout: ["500ms", "stopTimeout", 500],
  check_timeout: ["3s", "checkTimeout", 3_000],
  max_connection_age: ["30m", "maxConnectionAge", 1_800_000],
  keepalive_time: ["10s", "keepaliveTime", 10_000],
  keepalive_timeout: ["5s", "keepaliveTimeout", 5_000],
  registry: ["memory", "registry", "memory"],
  registry_address: ["/tmp/x", "registryAddress", "/tmp/x"],
  selector: ["leastconn", "selector", "leastconn"],
  selector_ejection: ["5:10s:2m", "ejection", {
    consecutiveFailures: 5,
    baseTime: 10_000,
    maxTime: 120_000,
  }],
  selector_subset: ["50", "subset", 50],
  broker: ["memory", "broker", "memory"],
  broker_address: ["h:1", "brokerAddress", "h:1"],
  transport: ["memory", "transport", "memory"],
  transport_address: ["h:2", "transportAddress", "h:2"],
  wait_for: ["catalog", "waitFor", ["catalog"]],
  wait_timeout: ["1m", "waitTimeout", 60_000],
  enable_grpc: ["true", "grpc", true],
  insecure: ["true", "insecure", true],
  allow_public_peers: ["true", "allowPublicPeers", true],
  accept_data_loss: ["true", "acceptDataLoss", true],
  log_level: ["debug", "logLevel", "debug"],
  log_format: ["json", "logFormat", "json"],
};

describe("each flag", () => {
  for (const [name, [text, option, value]] of Object.entries(OPTIONS)) {
    test(`--${name} sets ${option}, as do its variables`, async () => {
      const upper = name.toUpperCase();
      const ways: VirtualSystemOptions[] = [
        { args: [`--${name}=${text}`] },
        { args: [`--${name.replaceAll("_", "-")}=${text}`] },
        { env: { [`MICRO_${upper}`]: text } },
        { env: { [`MUON_${upper}`]: text } },
      ];
      if (!isSwitch(FLAGS[name]!.kind)) ways.push({ args: [`--${name}`, text] });
      for (const way of ways) {
        assert.deepEqual((await read(way)).options, { [option]: value }, JSON.stringify(way));
      }
    });
  }

  test("every flag is tested above or below", () => {
    const below = Object.keys(FLAGS).filter((name) => !(name in OPTIONS));
    assert.deepEqual(below.toSorted(), [
      "auth",
      "auth_audience",
      "auth_audience_claims",
      "auth_expired_streams",
      "auth_http_origin",
      "auth_id",
      "auth_issuer",
      "auth_scheme",
      "auth_scope_claims",
      "client",
      "client_pool_size",
      "client_pool_ttl",
      "client_request_timeout",
      "client_retries",
      "config_file",
      "db",
      "enable_tls",
      "event_credentials",
      "kv",
      "namespace",
      "selector_filter",
      "selector_weight",
      "server",
      "setting",
      "tls_ca_file",
      "tls_cert_file",
      "tls_client_ca_file",
      "tls_key_file",
      "tls_server_name",
    ]);
  });

  test("--namespace is checked, and Go Micro's MICRO_NAMESPACE moves nobody's data", async () => {
    const env = { MUON_NAMESPACE: "shop-2" };
    assert.deepEqual((await line("--namespace", "a")).options, { namespace: "a" });
    assert.deepEqual((await read({ env })).options, { namespace: "shop-2" });
    assert.deepEqual((await read({ env, args: ["--namespace="] })).options, { namespace: undefined });
    const inFile = (namespace) =>
      read({ args: ["--config_file=/etc/a.json"], content: { "a.json": JSON.stringify({ namespace }) } });
    assert.deepEqual((await inFile("a")).options, { namespace: "a" });
    assert.deepEqual((await inFile({ of: "a section" })).options, {});
    const micro = await read({ env: { MICRO_NAMESPACE: "micro" } });
    assert.deepEqual(micro.options, {});
    assert.match(micro.notes.join(), /MICRO_NAMESPACE has no effect.*MUON_NAMESPACE/);
    const own = await read({ env, args: ["--namespace=A.b"] }, {
      own: { namespace: { type: "string", help: "x" } },
    });
    assert.deepEqual([own.options, own.own], [{}, { namespace: "A.b" }]);
    for (const name of ["A", "a.b", "a_b", "a-", "1a", "..", "a/b", "a\n", "nul", "key", "a".repeat(33)]) {
      await refused([`--namespace=${name}`], /--namespace must be up to 32 lower-case/);
    }
  });

  test("a wrong value is refused in a variable, as in a flag and in the config file", async () => {
    for (
      const [name, value] of [["auth_scheme", "Basic"], ["check_timeout", "soon"], ["keepalive_time", "0"], [
        "max_connection_age",
        "500ms",
      ], [
        "public_reuse_port",
        "81",
      ]]
    ) {
      for (const variable of ["MUON_", "MICRO_"].map((prefix) => prefix + name.toUpperCase())) {
        await assert.rejects(read({ env: { [variable]: value } }), new RegExp(`${variable} must be`));
      }
      await refused([`--${name}=${value}`], new RegExp(`^--${name} must be`));
      const content = { "a.json": JSON.stringify({ [name]: value }) };
      await assert.rejects(read({ args: ["--config_file=/etc/a.json"], content }), /must be/);
    }
    await assert.rejects(read({ env: { MUON_NAMESPACE: "A.b" } }), /MUON_NAMESPACE must be/);
  });

  test("flags for calls change the policy, also one that is set in code", async () => {
    const settings = await line("--client_request_timeout=500ms", "--client_retries", "0");
    assert.deepEqual(settings.policy, { timeout: 500, retries: 0 });
    const policy = (given: Parameters<typeof withSettings>[0]["policy"]) =>
      (withSettings({ policy: given }, settings).policy as PolicyProvider).call("a", "A.B");
    assert.deepEqual(policy(undefined), { ...CALL_POLICY, timeout: 500, retries: 0 });
    assert.deepEqual(policy({ timeout: 9, backoff: 7 }), {
      ...CALL_POLICY,
      timeout: 500,
      retries: 0,
      backoff: 7,
    });
    let inner = { timeout: 9, retries: 9, backoff: 1, maxBackoff: 2 };
    const provider = { call: () => inner };
    const over = withSettings({ policy: provider }, settings).policy as PolicyProvider;
    assert.deepEqual(over.call("a", "A.B"), { timeout: 500, retries: 0, backoff: 1, maxBackoff: 2 });
    assert.equal(over.call("a", "A.B"), over.call("c", "C.D"), "made once");
    inner = { ...inner, backoff: 3 };
    assert.equal(over.call("a", "A.B").backoff, 3, "the provider may change its mind");
    assert.equal(withSettings({ policy: provider }, await line()).policy, provider);
    await refused(["--client_request_timeout=0"], /^--client_request_timeout must be more than 0/);
  });

  test("flags that name files read them", async () => {
    const content = { "c.pem": PEM, "k.pem": PEM, "a.pem": PEM, "b.pem": PEM, "no.pem": "nothing" };
    const args = [
      "--tls_cert_file=/etc/c.pem",
      "--tls_key_file=/etc/k.pem",
      "--tls_ca_file=/etc/a.pem",
      "--tls_client_ca_file=/etc/b.pem",
      "--enable_tls",
    ];
    const settings = await read({ args, content });
    assert.deepEqual(settings.tls, { cert: PEM, key: PEM, ca: PEM, clientCa: PEM, enabled: true });
    assert.deepEqual(withSettings({ tls: { cert: "code" } }, settings).tls, {
      cert: PEM,
      key: PEM,
      ca: PEM,
      clientCa: PEM,
    });
    await assert.rejects(
      read({ env: { MICRO_TLS_CA_FILE: "/etc/gone" } }),
      /Cannot read the file \/etc\/gone \(MICRO_TLS_CA_FILE\): there is none/,
    );
    await assert.rejects(read({ args: ["--tls-ca-file=/etc"] }), /Cannot read the file \/etc .*EISDIR/);
    await assert.rejects(
      read({ args: ["--tls_ca_file=/etc/no.pem"], content }),
      /\/etc\/no\.pem \(--tls_ca_file\) is not PEM/,
    );
  });

  test("flags for filters and weights add to those set in code", async () => {
    const ways: Parameters<typeof read>[0][] = [
      { args: ["--selector_filter=version=1.0.0", "--selector-filter", "label:zone=eu-1"] },
      { env: { MUON_SELECTOR_FILTER: "version=1.0.0,label:zone=eu-1" } },
      { env: { MICRO_SELECTOR_FILTER: "version=1.0.0,label:zone=eu-1" } },
      ...['["version=1.0.0", "label:zone=eu-1"]', '"version=1.0.0,label:zone=eu-1"'].map((text) => ({
        args: ["--config_file=/etc/x.json"],
        content: { "x.json": `{ "selector_filter": ${text} }` },
      })),
    ];
    for (const way of ways) {
      const settings = await read(way, { scope: "mesh" });
      const { filters } = withSettings({ filters: [byVersion("2")] }, settings);
      const names = filters?.map(({ name }) => name);
      assert.deepEqual(names, ["version=2", "version=1.0.0", "label zone=eu-1"], JSON.stringify(way));
    }
    const weighed = await line("--selector_weight=own", "--selector_weight=label:zone=eu-1:9");
    const { weights } = withSettings({ weights: [byOwnWeight("mine")] }, weighed);
    assert.deepEqual(weights?.map(({ name }) => name), ["own mine", "own weight", "label zone"]);
    const code = { filters: [byVersion("2")], weights: [byOwnWeight()] };
    assert.deepEqual(withSettings(code, await line()), code);
    await assert.rejects(
      read({ args: ["--config_file=/etc/x.json"], content: { "x.json": '{ "selector_weight": [9] }' } }),
      /"selector_weight" in \/etc\/x\.json must be a string or an array of strings: current value is \[9\]/,
    );
  });

  test("a Go Micro selector flag for something that muon always does has no effect, and a log line says so", async () => {
    const settings = await read({ args: ["--selector=blacklist"], env: { MICRO_SELECTOR: "cache" } });
    assert.equal(settings.options.selector, undefined);
    assert.match(
      settings.notes.join(),
      /^--selector blacklist has no effect: muon always ejects nodes that fail/,
    );
    assert.equal(withSettings({ selector: "leastconn" }, settings).selector, "leastconn");
    const { notes } = await read({ env: { MICRO_SELECTOR: "cache" } });
    assert.match(notes.join(), /^MICRO_SELECTOR cache has no effect: muon always caches the nodes/);
  });

  test("flags for ejection set when nodes are ejected", async () => {
    assert.equal((await line("--selector_ejection", "off")).options.ejection, false);
    assert.deepEqual((await line("--selector_ejection=7")).options.ejection, { consecutiveFailures: 7 });
    await refused(["--selector_ejection", "x"], /--selector_ejection must be off, or FAILURES\[:TIME/);
    await refused(["--selector_ejection", "1:2:3:4"], /must be off, or FAILURES/);
    await refused(
      ["--selector_ejection", "0"],
      /--selector_ejection: consecutiveFailures of ejection must be/,
    );
    await refused(["--selector_ejection", "3:5s:1s"], /maxTime finite and no less/);
  });

  test("a Go Micro flag without a meaning in muon has no effect, and a log line says so", async () => {
    const settings = await read({
      args: ["--client_pool_size=100", "--client_pool_ttl=1m", "--server=rpc"],
      env: { MICRO_CLIENT: "grpc" },
    });
    assert.deepEqual(settings.options, {});
    assert.equal(settings.notes.length, 4);
    assert.match(settings.notes.join("\n"), /^--client_pool_size has no effect: one link/m);
    assert.match(settings.notes.join("\n"), /^MICRO_CLIENT has no effect/m);
    await refused(["--client_pool_size=many"], /whole number/);
  });
});

describe("precedence", () => {
  const content = { "muon.json": JSON.stringify({ registry: "of-file", "server-name": "of-file" }) };
  const MICRO_REGISTRY = "of-micro";
  const MUON_REGISTRY = "of-muon";
  const MUON_CONFIG_FILE = "/etc/muon.json";

  test("the order of precedence is flag, MUON_*, MICRO_*, config file, code", async () => {
    const env = { MICRO_REGISTRY, MUON_REGISTRY, MUON_CONFIG_FILE };
    const registry = async (machine: Parameters<typeof read>[0]) =>
      withSettings({ registry: "of-code" }, await read(machine)).registry;
    assert.equal(await registry({ args: ["--registry=of-flag"], env, content }), "of-flag");
    assert.equal(await registry({ env, content }), "of-muon");
    assert.equal(await registry({ env: { MICRO_REGISTRY, MUON_CONFIG_FILE }, content }), "of-micro");
    assert.equal(await registry({ env: { MUON_CONFIG_FILE }, content }), "of-file");
    assert.equal(await registry({}), "of-code");
    assert.equal(await registry({ env: { MUON_REGISTRY: "", MICRO_REGISTRY } }), "of-micro");
  });

  test("of a file: any flag, of any kind", async () => {
    const all = {
      server_metadata: { a: "1", b: "2" },
      register_ttl: 30,
      register_interval: "5s",
      insecure: true,
      client_retries: 1,
    };
    const settings = await read({
      args: ["--config_file=/etc/all.json"],
      content: { "all.json": JSON.stringify(all) },
    });
    assert.deepEqual(settings.options, {
      metadata: { a: "1", b: "2" },
      registerTtl: 30_000,
      registerInterval: 5_000,
      insecure: true,
    });
    assert.deepEqual(settings.policy, { retries: 1 });
  });

  test("of a file that begins with a byte order mark, as Windows' editors write it", async () => {
    const content = { "x.json": '\ufeff{ "registry": "of-file" }' };
    assert.equal((await read({ args: ["--config_file=/etc/x.json"], content })).options.registry, "of-file");
  });

  test("the error for an invalid config file says what is wrong", async () => {
    const wrong: readonly [string, RegExp][] = [
      ["{", /\/etc\/x\.json \(--config_file\): it is not JSON/],
      ["[]", /must be an object of flags/],
      ['{ "registy": "x" }', /Unknown "registy" in \/etc\/x\.json; did you mean "registry"\?/],
      ['{ "registry": ["x"] }', /"registry" in \/etc\/x\.json must be a string.*\["x"\]/],
      ['{ "server_metadata": [1] }', /must be an object of strings/],
      ['{ "register_ttl": "soon" }', /"register_ttl" in \/etc\/x\.json must be a duration/],
      [
        '{ "config-file": "/etc/y.json" }',
        /"config-file" in \/etc\/x\.json cannot be: a file names no other/,
      ],
      ['{ "server_name": "a", "server-name": "b" }', /"server-name" in .* is there twice/],
    ];
    for (const [text, message] of wrong) {
      await assert.rejects(
        read({ args: ["--config_file=/etc/x.json"], content: { "x.json": text } }),
        message,
      );
    }
    await assert.rejects(
      read({ env: { MUON_CONFIG_FILE: "/etc/gone" } }),
      /\(MUON_CONFIG_FILE\): there is none/,
    );
  });

  test("flags are ignored if the command line is not read", async () => {
    const settings = await read({ args: ["--registry=x", "--nonsense"] }, { args: false });
    assert.deepEqual(settings.options, {});
  });

  test("a mesh reads only the settings that apply to it", async () => {
    const env = { MICRO_SERVER_NAME: "x", MICRO_REGISTRY: "memory", MICRO_INSECURE: "perhaps" };
    assert.deepEqual((await read({ env }, { args: false, scope: "mesh" })).options, { registry: "memory" });
  });
});

describe("settings of resources", () => {
  const own = { database: { type: "string", help: "x", env: "DATABASE_URL" } } as const;
  const content = { "x.json": '{ "kv": "file:", "setting": { "sql": "file", "other": "file" } }' };
  const MUON_CONFIG_FILE = "/etc/x.json";
  const code = { settings: { kv: "code:", sql: "code", last: "code" } };

  test("come from a flag, a variable, the config file or code, in this order", async () => {
    const sql = async (machine: Parameters<typeof read>[0]) =>
      (await read(machine, { code })).resources.setting("sql")?.value;
    const env = { MUON_SQL: "muon", MICRO_SQL: "micro", MUON_CONFIG_FILE };
    assert.equal(await sql({ args: ["--setting=sql=flag", "--setting", "x=y"], env, content }), "flag");
    assert.equal(await sql({ env, content }), "muon");
    assert.equal(await sql({ env: { ...env, MUON_SQL: "" }, content }), "micro");
    assert.equal(await sql({ env: { MUON_CONFIG_FILE }, content }), "file");
    assert.equal(await sql({}), "code");
  });

  test("may have a flag of muon, or one of the program with its own variable", async () => {
    const { resources } = await read(
      { args: ["--kv=redis://h"], env: { DATABASE_URL: "postgres://h" } },
      { own, code },
    );
    assert.deepEqual(resources.setting("kv"), { value: "redis://h", from: "--kv" });
    assert.deepEqual(resources.setting("database"), { value: "postgres://h", from: "DATABASE_URL" });
    assert.deepEqual(resources.setting("last"), { value: "code", from: "the option settings.last" });
    assert.equal(resources.setting("toString"), undefined);
    const fromFile = await read({ env: { MUON_CONFIG_FILE }, content }, { code });
    assert.equal(fromFile.resources.setting("kv")?.value, "file:");
  });

  test("ignore variables if environment is false", async () => {
    const env = { MUON_SQL: "muon", MICRO_KV: "micro:", MUON_REGISTRY: "x" };
    const settings = await read({ env }, { code: { ...code, environment: false } });
    assert.deepEqual(["sql", "kv"].map((name) => settings.resources.setting(name)?.value), ["code", "code:"]);
    assert.deepEqual(settings.options, {});
  });

  test("choose a plugin by URL: built in, of the program, or by path", async () => {
    const plugin = (name: string, more: object = {}) =>
      ({ kind: "kv", name, create: () => assert.fail("it is only chosen"), ...more }) as const;
    const acme = plugin("acme", { flags: { acme_token: { type: "string", help: "x" } } });
    const { resources } = await read({ args: ["--acme-token=t"] }, {
      catalog: new PluginCatalog({
        platform: { importModule: (name) => Promise.resolve({ default: plugin(name.slice(2, -3)) }) },
        builtIn: BUILT_IN,
        options: { plugins: [acme] },
      }),
    });
    const builtIn = { redis: () => Promise.resolve({ default: plugin("redis") }) };
    const chosen = async (url: string) => {
      const { plugin: { name }, settings } = await resources.plugin({ kind: "kv", url, builtIn });
      return { name, ...settings };
    };
    assert.deepEqual(await chosen("redis://h:1/2"), { name: "redis", address: "h:1/2" });
    assert.deepEqual(await chosen("redis:"), { name: "redis", address: undefined });
    assert.deepEqual(await chosen("acme:./x"), { name: "acme", address: "./x", acme_token: "t" });
    assert.deepEqual(await chosen("./own.ts"), { name: "own", address: undefined });
    await assert.rejects(
      chosen("https://h"),
      /Unknown kv "https" \(the URL of the kv\); there is redis, acme/,
    );
  });
});

describe("a wrong command line", () => {
  test("the error for an unknown flag suggests the nearest one and lists all", async () => {
    await refused(
      ["--registy=memory"],
      /^Unknown flag --registy; did you mean "--registry"\? See --help$/,
    );
    await refused(["--registery-adress", "x"], /did you mean "--registry_address"/);
    await refused(["--quite_another_thing"], /^Unknown flag --quite_another_thing\. See --help$/);
    await refused(["--broker_retention=7d"], /\. If it belongs to a broker, name that, too: --broker NAME/);
    await refused(["-server_name=x"], /^Unknown flag -server_name; did you mean "--server_name"/);
    await refused(["-x"], /^Unknown flag -x\./);
    await refused(["--constructor"], /^Unknown flag --constructor/);
  });

  test("the error for an invalid flag value says what it must be", async () => {
    await refused(["--register_ttl=soon"], /^--register_ttl must be a duration as 500ms.*"soon"/);
    await refused(["--register_ttl=-5s"], /must be a duration/);
    await refused(["--register_ttl=9999h"], /at most 596h/);
    await refused(["--insecure=perhaps"], /^--insecure must be true or false: current value is "perhaps"/);
    await refused(["--client_retries=1.5"], /whole number from 0/);
    await refused(["--server_metadata=lonely"], /key=value: current value is "lonely"/);
    await refused(["--log_level=debgu"], /must be one of debug, info, warn, error.*did you mean "debug"/);
    await refused(["--server_name"], /^--server_name has no value: see --help$/);
    await refused(["--server_advertise=0.0.0.0:80"], /an address that others can call.*"0\.0\.0\.0:80"/);
    await refused(["--server_advertise", "[::]:80"], /an address that others can call/);
  });

  test("a flag without a value, or with one that starts with -, is an error", async () => {
    const all = /^--registry has no value: it must be one of default, memory, /;
    await refused(["--registry"], all);
    await refused(["--registry", "--server_name=x"], all);
    await refused(["--log-level", "--", "x"], /^--log-level has no value: it must be one of debug, /);
    await refused(["--server_name", "-abc"], /a value that starts with "-" is written --server_name=-abc$/);
    await refused(["--client_retries", "-1"], /must be a whole number from 0: current value is "-1"$/);
    const own = { name: { type: "string", help: "x" } } as const;
    await refused(["--name", "-x"], /^--name has no value: .* is written --name=-x$/, { own });
    assert.equal((await read({ args: ["--name=-x"] }, { own })).own.name, "-x");
    assert.equal((await read({ args: ["--name", "-"] }, { own })).own.name, "-");
  });

  test("a boolean flag with a value but no =, or with a no- prefix, is an error", async () => {
    const words = { words: true, own: { dry_run: { type: "boolean", help: "x" } } } as const;
    await refused(
      ["--insecure", "false"],
      /^The value of --insecure comes after "=": write --insecure=false/,
      words,
    );
    await refused(["--dry-run", "true"], /--dry-run comes after "=": write --dry_run=true/, words);
    await refused(["--insecure", "false"], /write --insecure=false/);
    await refused(["--no-insecure"], /^Unknown flag --no-insecure: write --insecure=false/);
    await refused(["--no_registry"], /^Unknown flag --no_registry; did you mean "--registry"/);
    const taken = await read(
      { args: ["--insecure=false", "false", "--dry-run", "yes", "--", "true"] },
      words,
    );
    assert.deepEqual(taken.options, { insecure: false });
    assert.deepEqual(taken.own, { dry_run: true });
    assert.deepEqual(taken.words, ["false", "yes", "true"]);
  });

  test("a flag given twice is an error, unless it takes several values", async () => {
    await refused(["--registry=a", "--registry", "b"], /^--registry is given 2 times: "a", then "b"/);
    await refused(["--server-name=a", "--server_name=a"], /--server_name is given 2 times/);
    await refused(["--insecure", "--insecure"], /--insecure is given 2 times/);
    const twice = await line("--server_metadata=a=1", "--server-metadata", "b=2");
    assert.deepEqual(twice.options.metadata, { a: "1", b: "2" });
    const listed = await read({ env: { MICRO_SERVER_METADATA: "a=1,b=2" } });
    assert.deepEqual(listed.options.metadata, { a: "1", b: "2" });
    await refused(
      ["--server_metadata=a=1", "--server_metadata", "a=2"],
      /^--server_metadata gives "a" twice: "1", then "2"/,
    );
    await assert.rejects(
      read({ env: { MICRO_SERVER_METADATA: "a=1," } }),
      /must be key=value: current value is "a=1,"/,
    );
  });

  test("arguments that are not flags are an error, unless the program accepts them", async () => {
    await refused(["serve"], /Unexpected "serve" on the command line/);
    const wanted = await read({ args: ["a", "--registry=x", "--", "--no-flag"] }, { words: true });
    assert.deepEqual(wanted.words, ["a", "--no-flag"]);
    assert.deepEqual(wanted.options, { registry: "x" });
  });
});

describe("custom flags", () => {
  const own = {
    run_client: { type: "boolean", help: "Launch the client" },
    times: { type: "number", help: "How often", default: 3 },
    wait: { type: "duration", help: "How long", env: "WAIT" },
    word: { type: "string", help: "What to say" },
    keep: { type: "period", help: "How long to keep it" },
  } as const;

  test("custom flags have values, defaults and environment variables", async () => {
    assert.deepEqual((await read({}, { own })).own, {
      run_client: false,
      times: 3,
      wait: undefined,
      word: undefined,
      keep: undefined,
    });
    const given = await read(
      {
        args: ["--run-client", "--times=1.5", "--word", "hey", "--keep=30d12h"],
        env: { WAIT: "2s", MICRO_TIMES: "7" },
      },
      { own },
    );
    assert.deepEqual(given.own, {
      run_client: true,
      times: 1.5,
      wait: 2_000,
      word: "hey",
      keep: 2_635_200_000,
    });
    await refused(["--wait=30d"], /--wait must be a duration of at most 596h/, { own });
    await refused(["--times=x"], /--times must be a number/, { own });
    await refused(["--run_clent"], /did you mean "--run_client"/, { own });
    await refused(["--times=1", "--times=2"], /given 2 times/, { own });
  });

  test("a retention needs a unit, because it deletes, but a period does not", async () => {
    const flags = { own: { ...own, kept: { ...RETENTION_FLAG, env: "KEPT" } } };
    const given = await read({ args: ["--kept=30d", "--keep=30"] }, flags);
    assert.deepEqual([given.own.kept, given.own.keep], [2_592_000_000, 30_000]);
    for (const value of ["30", "0", "1.5", "1d12", "1w"]) {
      await refused([`--kept=${value}`], /--kept must be a duration with a unit, as 30d/, flags);
    }
    await assert.rejects(read({ env: { KEPT: "30" } }, flags), /KEPT must be a duration with a unit/);
  });

  test("custom flags with a wrong definition or the name of a muon flag are rejected", () => {
    const help = "x";
    const wrong: readonly [Record<string, unknown>, RegExp][] = [
      [{ registry: { type: "string", help } }, /--registry is muon's own/],
      [{ help: { type: "boolean", help } }, /--help is muon's own/],
      [{ "run-client": { type: "boolean", help } }, /must be lower-case letters.*"run-client"/],
      [{ n: { type: "duration", help, default: "5s" } }, /default of the flag --n must be a number/],
      [{ n: { type: "int", help } }, /type of the flag --n must be one of boolean, string, .*"int"/],
    ];
    for (const [flags, message] of wrong) {
      assert.throws(() => checkOwn(flags as never), (error: Error) => {
        assert.ok(error instanceof TypeError);
        assert.match(error.message, message);
        return true;
      });
    }
  });
});

test("--help shows every flag, custom ones first, with the available choices", async () => {
  for (
    const args of ["--help", "-h", "--help --help", "--help=true", "--bogus --help", "serve -h --registry"]
  ) {
    assert.ok(asksForHelp(args.split(" ")), args);
  }
  for (const args of ["", "--help=false", "--registry=-h", "-- --help", "help"]) {
    assert.ok(!asksForHelp(args.split(" ")), args);
  }
  assert.deepEqual((await line("--help=false")).options, {});
  await refused(["--help=perhaps"], /^--help must be true or false: current value is "perhaps"/);
  const text = helpText({
    own: {
      run_client: { type: "boolean", help: "Launch the client", env: "RUN" },
      wait: { type: "duration", help: "How long", default: 1_500 },
    },
    options: { registry: "file", broker: { name: "mine" } as never, stopTimeout: 90_000, insecure: true },
    catalog: {
      names: { registry: ["file", "memory"], broker: ["http"], transport: ["ws"], selector: ["random"] },
      plugins: [],
    },
  });
  assert.match(text, /^Flags of this program:\n {2}--run_client +Launch the client \[\$RUN\]\n/);
  for (const name of Object.keys(FLAGS)) assert.match(text, new RegExp(`^  --${name} `, "m"));
  for (
    const line of [
      /--wait TIME +How long \(default: 1500ms\)/,
      /--registry TEXT +Registry: file, memory \(default: file\)/,
      /--broker TEXT +Broker: http \(default: mine\)/,
      /--server_address HOST:PORT +host:port to listen on \(default: 127\.0\.0\.1:0\)/,
      /--register_ttl TIME .*\(default: 60s\)/,
      /--stop_timeout TIME .*\(default: 90s\)/,
      /--client_retries N .*\(default: 2\)/,
      /--insecure .*\(default: true\)/,
      /--registry_address TEXT +Address of the registry: its servers, directory or file/,
      /--broker_address TEXT +Address of the server or the file to use/,
      /--transport_address TEXT +Address of the server or the file to use/,
    ]
  ) assert.match(text, new RegExp(`^ {2}${line.source}$`, "m"));
  assert.match(text, /^ {2}--register_ttl TIME +How long/m);
  assert.ok(text.split("\n").every((each) => each.length <= 120), "no line is too long for a terminal");
  assert.match(text, /^ {2}--help, -h +Show/m);
});

test("--external_topics adds to the option, so a topic of the code stays external", async () => {
  const settings = await line("--external_topics", "a=nats://flag", "--external_topics", "b=nats://flag");
  const { externalTopics } = withSettings(
    { externalTopics: { b: "nats://code", c: "nats://code" } },
    settings,
  );
  assert.deepEqual(externalTopics, { a: "nats://flag", b: "nats://flag", c: "nats://code" });
});

test("--external_topics needs a topic and a URL, also in a variable", async () => {
  for (const variable of ["MUON_EXTERNAL_TOPICS", "MICRO_EXTERNAL_TOPICS"]) {
    for (
      const value of [
        "orders,payments",
        "orders=shop.orders",
        "kafka://k1:9092",
        "payments,orders=kafka://k1:9092",
      ]
    ) {
      await assert.rejects(read({ env: { [variable]: value } }), /EXTERNAL_TOPICS must be TOPIC=URL/);
    }
  }
  await refused(["--external_topics=orders"], /^--external_topics must be/);
});
