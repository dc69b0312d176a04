import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { connect, createService, type MeshOptions, type ServiceOptions, SILENT } from "../../mod.ts";
import {
  type Broker,
  type Codec,
  definePlugin,
  type Logger,
  type PluginContext,
  type Registry,
  type SubscribeOptions,
} from "../../plugin.ts";
import { BUILT_IN } from "../../preset.ts";
import { PluginCatalog } from "../config/plugin_catalog.ts";
import { suggestBrokersWith } from "../broker/internal/abilities.ts";
import { createMemoryBroker, MemoryBus } from "../broker/memory/memory.ts";
import { utf8 } from "../base/util/bytes.ts";
import { raw } from "../codec/raw.ts";
import { createMemoryRegistry } from "../registry/memory/memory.ts";
import { createRandom } from "../selector/strategies/random.ts";
import { createMemoryTransport } from "../transport/memory/memory.ts";
import { createVirtualSystem, type VirtualSystemOptions } from "../../testing/virtual_platform.ts";
import type { VirtualClock } from "../../testing/virtual_clock.ts";
import { until } from "../../testing/conformance/real_time.ts";

const memory = { registry: "memory", broker: "memory", transport: "memory" } as const;

/** A registry plugin that notes what it is created with. */
function acme(created: PluginContext[] = []) {
  return definePlugin({
    kind: "registry",
    name: "acme",
    flags: {
      acme_token: { type: "string", help: "Token of Acme", env: "ACME_TOKEN" },
      acme_poll: { type: "duration", help: "Time between two looks", default: 1_000 },
    },
    create(context) {
      created.push(context);
      const { system } = context;
      return Object.defineProperty(createMemoryRegistry({ system }), "name", { value: "acme" });
    },
  });
}

function loggerTo(lines: string[]): Logger {
  const say = (message: string) => void lines.push(message);
  const log: Logger = { debug() {}, info: say, warn: say, error: say, with: () => log };
  return log;
}

/** Runs a program that connects, on a machine of its own, and gives the names in use, the log and how it ended. */
async function play(machine: VirtualSystemOptions & { readonly config?: object }, options: ServiceOptions) {
  const system = createVirtualSystem(machine);
  if (machine.config !== undefined) {
    await system.platform.files.makeDirectory("/etc");
    await system.platform.files.writeAtomic("/etc/muon.json", utf8(JSON.stringify(machine.config)));
  }
  let registry: string | undefined;
  const log: string[] = [];
  const service = createService({
    name: "program",
    broker: "memory",
    transport: "memory",
    ...options,
    log: loggerTo(log),
    system,
    async action(_flags, context) {
      await using mesh = await context.connect();
      registry = mesh.registry.name;
      return false;
    },
  });
  await service.run();
  const { exitCode, stderr, stdout } = system.platform;
  return { registry, log: log.join("\n"), exitCode, stderr, stdout };
}

describe("a plugin", () => {
  test("is chosen by a flag, a variable, the config file and in code, with its address or as a URL", async () => {
    const named = { args: ["--config_file=/etc/muon.json"] };
    const ways: readonly [Parameters<typeof play>[0], MeshOptions?][] = [
      [{ args: ["--registry", "acme", "--registry_address", "host:1"] }],
      [{ args: ["--registry=acme://host:1"] }],
      [{ env: { MICRO_REGISTRY: "acme", MICRO_REGISTRY_ADDRESS: "host:1" } }],
      [{ env: { MUON_REGISTRY: "acme://host:1" } }],
      [{ ...named, config: { registry: "acme", registry_address: "host:1" } }],
      [{ ...named, config: { registry: "acme://host:1" } }],
      [{}, { registry: "acme", registryAddress: "host:1" }],
      [{}, { registry: "acme://host:1" }],
      [{}, { registry: acme()({ address: "host:1" }), plugins: [] }],
    ];
    for (const [machine, code = {}] of ways) {
      const created: PluginContext[] = [];
      const plugin = acme(created);
      const options = typeof code.registry === "object"
        ? { registry: plugin({ address: "host:1" }) }
        : { plugins: [plugin], ...code };
      const { registry, stderr } = await play(machine, options);
      assert.equal(registry, "acme", stderr);
      assert.deepEqual(created.map(({ address }) => address), ["host:1"], JSON.stringify([machine, code]));
    }
  });

  test("has flags: on the command line, as variables, in the config file and in code", async () => {
    const valuesOf = async (machine: Parameters<typeof play>[0], settings = {}) => {
      const created: PluginContext[] = [];
      const { stderr } = await play(machine, { registry: acme(created)(settings) });
      assert.equal(stderr, "");
      return created[0]!.options;
    };
    const none = { acme_token: undefined, acme_poll: 1_000 };
    assert.deepEqual(await valuesOf({}), none);
    assert.deepEqual(await valuesOf({ args: ["--acme-token", "t", "--acme_poll=5s"] }), {
      acme_token: "t",
      acme_poll: 5_000,
    });
    assert.deepEqual(await valuesOf({ env: { MICRO_ACME_TOKEN: "micro" } }), {
      ...none,
      acme_token: "micro",
    });
    const env = { MUON_ACME_TOKEN: "muon", MICRO_ACME_TOKEN: "micro", ACME_TOKEN: "own" };
    assert.deepEqual(await valuesOf({ env }), { ...none, acme_token: "muon" });
    assert.deepEqual(await valuesOf({ env: { ACME_TOKEN: "own" } }), { ...none, acme_token: "own" });
    const config = { acme_token: "file", "acme-poll": "2s" };
    const file = { args: ["--config_file=/etc/muon.json"], config };
    assert.deepEqual(await valuesOf(file), { acme_token: "file", acme_poll: 2_000 });
    assert.deepEqual(await valuesOf({ env }, { acme_token: "code" }), { ...none, acme_token: "code" });
    assert.deepEqual(await valuesOf({ args: ["--acme_token=flag"] }, { acme_token: "code" }), {
      ...none,
      acme_token: "flag",
    });
  });

  test("has its flags checked and shown by --help, and named where they have no effect", async () => {
    const options = { plugins: [acme()] };
    const wrong = await play({ args: ["--acme_poll=soon"] }, options);
    assert.equal(wrong.exitCode, 2);
    assert.match(wrong.stderr + wrong.log, /--acme_poll must be a duration/);
    const { stdout } = await play({ args: ["--help"] }, options);
    assert.match(
      stdout,
      /Flags of the registry "acme".*\n {2}--acme_token TEXT +Token of Acme \[\$ACME_TOKEN\]/,
    );
    assert.match(stdout, /--registry TEXT +Registry: file, .*, acme \(default: file\)/);
    const { log } = await play({ args: ["--acme_token=t"] }, { ...options, registry: "memory" });
    assert.match(log, /--acme_token has no effect: the registry "acme" is not in use/);
  });

  test("may be a broker, a transport, a selector or a codec, too", async () => {
    const system = createVirtualSystem();
    const contentType = "application/acme";
    const plugins = [
      definePlugin({
        kind: "broker",
        name: "acme",
        create: ({ log }) => named(createMemoryBroker({ system, log })),
      }),
      definePlugin({
        kind: "transport",
        name: "acme",
        create: ({ limits }) => named(createMemoryTransport({ system, limits })),
      }),
      definePlugin({ kind: "selector", name: "acme", create: () => named(createRandom(system.random)) }),
      definePlugin({ kind: "codec", name: "acme", create: (): Codec => raw(contentType) }),
    ];
    const chosen = { broker: "acme", transport: "acme", selector: "acme", contentType } as const;
    const service = createService({
      ...chosen,
      registry: "memory",
      name: "all",
      plugins,
      system,
      log: SILENT,
    });
    const heard: unknown[] = [];
    service.subscribe("topic", (event) => void heard.push(event), { everyNode: true });
    await service.start();
    const [record] = await service.registry.getService("all");
    const { broker, transport } = record!.nodes[0]!.metadata;
    assert.deepEqual([broker, transport], ["acme", "acme"]);
    await service.publish("topic", utf8("bytes"), { contentType });
    while (heard.length === 0) await (system.clock as VirtualClock).advance(1);
    await service.stop();
  });

  test("is refused with another one of its name or flag, or a flag of the program", async () => {
    const create = () => createRandom(createVirtualSystem().random);
    const of = (name: string, flag: string) =>
      definePlugin({ kind: "selector", name, flags: { [flag]: { type: "string", help: "x" } }, create });
    const system = createVirtualSystem();
    const refused: readonly [ServiceOptions, RegExp][] = [
      [{ plugins: [of("a", "x"), of("a", "y")] }, /Two selector plugins have the name "a"/],
      [
        { plugins: [of("a", "x"), of("b", "x")] },
        /--x of the selector plugin "b" is also a flag of the selector plugin "a"/,
      ],
      [{ plugins: [of("random", "x")] }, /"random" has the name of one of muon's own/],
      [{ plugins: [of("a", "registry")] }, /selector plugin "a": The flag --registry is muon's own/],
      [
        { plugins: [of("a", "x")], flags: { x: { type: "string", help: "x" } } },
        /--x .* is also a flag of this program/,
      ],
    ];
    for (const [options, message] of refused) {
      await assert.rejects(createService({ ...memory, name: "a", system, ...options }).start(), message);
    }
    const shared = { x: { type: "string", help: "x" } } as const;
    const [one, two] = ["a", "b"].map((name) =>
      definePlugin({ kind: "selector", name, flags: shared, create })
    );
    await using _both = await connect({ ...memory, system, plugins: [one!, two!] });
    const twice = of("a", "x");
    await using _mesh = await connect({ ...memory, system, plugins: [twice, twice], selector: twice() });
  });

  test("the error for a plugin that is used wrongly says what to write instead", () => {
    const plugin = acme();
    const wrong: readonly [object, RegExp][] = [
      [{ registry: plugin }, /is a plugin that was not called: write registry: acme\(\)/],
      [{ broker: plugin() }, /"broker" .* must be a broker, and the plugin "acme" is a registry/],
      [{ plugins: [plugin()] }, /plugins\[0\]: pass the plugin itself, without calling it/],
      [{ plugins: [{ name: "x" }] }, /plugins\[0\]: it has no kind, no create/],
      [{ plugins: plugin }, /"plugins" .* must be an array/],
    ];
    for (const [options, message] of wrong) assert.throws(() => createService(options), message);
    assert.throws(
      () => plugin({ acme_tokn: "x" } as object),
      /Unknown option "acme_tokn".*did you mean "acme_token"/,
    );
    assert.throws(
      () => plugin({ acme_poll: "5s" as never }),
      /"acme_poll" .* must be a number: current value is 5s/,
    );
    assert.throws(
      () => definePlugin({ kind: "registry", name: "https", create: plugin.create }),
      /not https/,
    );
    assert.throws(() => definePlugin({ kind: "regstry" } as never), /it has no name, no create/);
  });
});

describe("where several settings choose a registry,", () => {
  const object = (name: string): Registry =>
    Object.defineProperty(createMemoryRegistry({ system: createVirtualSystem() }), "name", { value: name });
  const env = { MICRO_REGISTRY: "pigeon", MICRO_REGISTRY_ADDRESS: "10.0.0.2:8500" };

  test("a registry set in code overrides Go Micro's environment variables, and one log line says so", async () => {
    const own = await play({ env }, { registry: object("mine") });
    assert.deepEqual([own.registry, own.exitCode], ["mine", undefined], own.stderr);
    assert.match(own.log, /^the option registry \("mine"\) overrides MICRO_REGISTRY \("pigeon"\)$/m);
    const created: PluginContext[] = [];
    const plugin = await play({ env }, { registry: acme(created)() });
    assert.equal(plugin.registry, "acme");
    assert.equal(created[0]!.address, undefined, "Consul's address is not Acme's");
    assert.equal(plugin.log.match(/overrides/g)?.length, 1, plugin.log);
    const both = { env: { MICRO_BROKER: "nats", MICRO_BROKER_ADDRESS: "n:1", MICRO_TRANSPORT: "quic" } };
    const system = createVirtualSystem();
    const { registry, stderr } = await play(both, {
      registry: "memory",
      broker: createMemoryBroker({ system }),
      transport: createMemoryTransport({ system }),
    });
    assert.equal(registry, "memory", stderr);
  });

  test("an unknown registry name is an error that lists the available ones and how to add a plugin", async () => {
    for (const options of [{}, { registry: "memory" }]) {
      const { exitCode, stderr } = await play({ env }, options);
      assert.equal(exitCode, 2);
      assert.match(
        stderr,
        /Unknown registry \\"pigeon\\" \(MICRO_REGISTRY\); there is file, .*, memory\. .*install it\. .*option plugins/,
      );
    }
    const { stderr } = await play({ args: ["--registry=https://evil.example/x.ts"] }, {});
    assert.match(stderr, /reserved: muon loads no code from the network/);
  });

  test("a flag wins over an object, that over variables, those over the file, and that over a name", async () => {
    const named = (name: string) => definePlugin({ kind: "registry", name, create: () => object(name) });
    const plugins = ["flag", "variable", "micro", "config", "code"].map(named);
    const config = { registry: "config" };
    const MUON_CONFIG_FILE = "/etc/muon.json";
    const all = { MUON_REGISTRY: "variable", MICRO_REGISTRY: "micro", MUON_CONFIG_FILE };
    const chosen = async (machine: Parameters<typeof play>[0], registry: MeshOptions["registry"]) => {
      const { registry: name, log } = await play(machine, { plugins, registry });
      return `${name}: ${/^.*overrides.*$/m.exec(log)?.[0]}`;
    };
    assert.equal(
      await chosen({ args: ["--registry=flag"], env: all, config }, object("object")),
      'flag: --registry ("flag") overrides the option registry ("object") and MUON_REGISTRY ("variable") and ' +
        'MICRO_REGISTRY ("micro") and "registry" in /etc/muon.json ("config")',
    );
    assert.match(await chosen({ env: all, config }, object("object")), /^object: the option registry/);
    assert.match(await chosen({ env: all, config }, "code"), /^variable: MUON_REGISTRY/);
    assert.match(
      await chosen({ env: { MICRO_REGISTRY: "micro", MUON_CONFIG_FILE }, config }, "code"),
      /^micro/,
    );
    assert.match(await chosen({ env: { MUON_CONFIG_FILE }, config }, "code"), /^config: "registry" in/);
    assert.equal(await chosen({}, "code"), "code: undefined");
    assert.equal(await chosen({ args: ["--registry=code"] }, "code"), "code: undefined");
  });

  test("an address given twice in one place is an error, and a stronger one overrides a weaker one", async () => {
    const twice = await play({ args: ["--registry=acme://a", "--registry_address=b"] }, {
      plugins: [acme()],
    });
    assert.match(twice.stderr, /--registry and --registry_address both have an address: leave one out/);
    const created: PluginContext[] = [];
    const machine = { args: ["--registry_address=flag"], env: { MICRO_REGISTRY: "acme://variable" } };
    const { log } = await play(machine, { plugins: [acme(created)] });
    assert.equal(created[0]!.address, "flag");
    assert.match(log, /^--registry_address overrides MICRO_REGISTRY$/m);
  });
});

describe("the object that a plugin creates", () => {
  const made = (create: () => unknown) =>
    definePlugin({ kind: "registry", name: "acme", create: create as () => Registry });

  test("is closed when the service stops, and when its start fails", async () => {
    const system = createVirtualSystem();
    let closed = 0;
    const registry = made(() =>
      Promise.resolve({
        ...methodsOf(createMemoryRegistry({ system })),
        [Symbol.asyncDispose]: () => Promise.resolve(void closed++),
      })
    );
    const service = createService({ ...memory, name: "a", system, log: SILENT, registry: registry() });
    assert.throws(() => service.registry, /not started/);
    await service.start();
    assert.equal(service.registry.name, "acme");
    assert.equal(closed, 0);
    await service.stop();
    assert.equal(closed, 1);
    const broker = definePlugin({
      kind: "broker",
      name: "broken",
      create: () => Promise.reject(new Error("no server")),
    });
    await assert.rejects(
      connect({ ...memory, system, log: SILENT, registry: registry(), broker: broker() }),
      {
        name: "StartError",
        message: 'The broker plugin "broken" failed to start: no server',
      },
    );
    assert.equal(closed, 2);
  });

  test("the error for an incomplete object of a plugin names what it lacks", async () => {
    const system = createVirtualSystem();
    const lacking = made(() => ({ name: "acme", register() {}, watch() {} }));
    await assert.rejects(connect({ ...memory, system, registry: lacking() }), {
      name: "TypeError",
      message:
        'The registry plugin "acme" created an object without deregister, getService, listServices, [Symbol.asyncDispose]',
    });
    await assert.rejects(
      connect({ ...memory, system, registry: made(() => undefined)() }),
      /without name, register/,
    );
  });

  test("fails the start if it takes too long, and does not keep a service from being stopped", async () => {
    const system = createVirtualSystem();
    const clock = system.clock as VirtualClock;
    const lines: string[] = [];
    const never = made(() => new Promise(() => {}));
    const hanging = assert.rejects(
      connect({ ...memory, system, log: loggerTo(lines), registry: never() }),
      { name: "StartError", message: /"acme" did not start within 30 seconds/ },
    );
    await until(() => clock.pending > 0);
    await clock.advance(30_000);
    await hanging;
    assert.deepEqual(lines, ['still waiting for the registry plugin "acme" to start']);
    const service = createService({ ...memory, name: "a", system, log: SILENT, registry: never() });
    const starting = assert.rejects(service.start(), /stopped while it started/);
    await until(() => clock.pending > 0);
    await service.stop();
    await starting;
    assert.equal(clock.pending, 0);
  });

  test("may hang or throw while it closes, without keeping the rest open", async () => {
    for (const close of [() => new Promise<void>(() => {}), () => Promise.reject(new Error("broken pipe"))]) {
      const system = createVirtualSystem();
      const clock = system.clock as VirtualClock;
      const registry = made(() => ({
        ...methodsOf(createMemoryRegistry({ system })),
        [Symbol.asyncDispose]: close,
      }));
      const mesh = await connect({ ...memory, system, log: SILENT, registry: registry() });
      const others = [];
      mesh.use({ name: "pool", open: () => ({ [Symbol.asyncDispose]: () => others.push("resource") }) });
      const closeBroker = mesh.broker[Symbol.asyncDispose].bind(mesh.broker);
      mesh.broker[Symbol.asyncDispose] = () => closeBroker().then(() => others.push("broker"));
      let closed = false;
      const closing = mesh[Symbol.asyncDispose]().then(() => closed = true);
      for (let seconds = 0; seconds < 60 && !closed; seconds++) await clock.advance(1_000);
      assert.deepEqual([closed, others.sort(), clock.pending], [true, ["broker", "resource"], 0]);
      await closing;
    }
  });
});

describe("a broker plugin", () => {
  const durable = (asked: SubscribeOptions[]) =>
    definePlugin({
      kind: "broker",
      name: "disk",
      can: { durable: true },
      create({ system }): Broker {
        const broker = createMemoryBroker({ system, bus: new MemoryBus() });
        return {
          name: "disk",
          can: { ...broker.can, durable: true },
          publish: (...args) => broker.publish(...args),
          subscribe(topic, handle, options = {}) {
            asked.push(options);
            return broker.subscribe(topic, handle, { ...options, durable: false });
          },
          [Symbol.asyncDispose]: () => broker[Symbol.asyncDispose](),
        };
      },
    });

  test("that is durable gets durable subscriptions, with their other options", async () => {
    const asked: SubscribeOptions[] = [];
    const system = createVirtualSystem();
    const service = createService({ ...memory, name: "mail", system, log: SILENT, broker: durable(asked)() })
      .subscribe("order.placed", () => {}, { queue: "mail", durable: true, concurrency: 1 })
      .subscribe("order.sent", () => {}, { everyNode: true });
    await service.start();
    await service.stop();
    assert.deepEqual(asked, [{ queue: "mail", durable: true, concurrency: 1 }, { queue: undefined }]);
  });

  test("is recommended where the broker in use cannot do what a subscription needs", async () => {
    for (const [topic, options] of [["order.placed", { durable: true }], ["order.*", {}]] as const) {
      const service = createService({
        ...memory,
        name: "mail",
        system: createVirtualSystem(),
        log: SILENT,
        plugins: [
          durable([]),
          definePlugin({
            kind: "broker",
            name: "globs",
            can: { wildcard: true },
            create: () => ({}) as Broker,
          }),
        ],
      }).subscribe(topic, () => {}, { everyNode: !("queue" in options), ...options });
      const able = topic === "order.*"
        ? suggestBrokersWith("wildcard", ["globs"])
        : suggestBrokersWith("durable", ["disk"]);
      await assert.rejects(service.start(), ({ name, message }: Error) => {
        assert.equal(name, "TypeError");
        assert.match(message, /^Cannot subscribe "mail": .*; these brokers can: \w+ \(--broker/);
        assert.ok(message.endsWith(able), message);
        return true;
      });
    }
  });
});

/** An implementation under the name `acme`. */
function named<T extends object>(part: T): T {
  return Object.defineProperty(part, "name", { value: "acme" });
}

function methodsOf(registry: Registry) {
  return {
    name: "acme",
    register: registry.register.bind(registry),
    deregister: registry.deregister.bind(registry),
    getService: registry.getService.bind(registry),
    listServices: registry.listServices.bind(registry),
    watch: registry.watch.bind(registry),
  };
}

test("a name can be followed by a whole URL, and a wrong one says what to write", async () => {
  const refused = (options, message) => assert.rejects(connect({ registry: "memory", ...options }), message);
  await refused({ registry: "consul:ftp://h" }, /Address of Consul must be .*"ftp:\/\/h"/);
  await refused({ broker: "amqp://a:1,amqp://b:2" }, /Write the scheme once, before the list/);
  await refused({ broker: "amqp://a:1?format=x" }, /The value of format is invalid: write native or micro/);
});

describe("what a released program has of its own wins over later built-in ones", () => {
  for (const name of ["nsq", "postgres", "amqp"]) {
    test(`a plugin named ${name}`, async () => {
      const addresses = [];
      const create = ({ address, system }) => (addresses.push(address), createMemoryBroker({ system }));
      const plugins = [definePlugin({ kind: "broker", name, create })];
      await using _ = await connect({ registry: "memory", broker: `${name}://127.0.0.1:1`, plugins });
      assert.deepEqual(addresses, ["127.0.0.1:1"]);
    });
  }

  test("a flag that a broker has got", async () => {
    const own = { broker_lease: { type: "string", help: "Its own" } } as const;
    const catalog = new PluginCatalog({ platform: {}, builtIn: BUILT_IN, options: {}, own });
    const plugin = await catalog.find("broker", "sqlite", "--broker");
    assert.deepEqual([plugin.name, Object.keys(plugin.flags)], ["sqlite", ["broker_retention"]]);
    assert.equal(await catalog.find("broker", "sqlite", "--broker"), plugin);
  });
});
