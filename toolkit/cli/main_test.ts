/**
 * What every command prints, and every error: `golden/` has it as people see it. `WRITE_GOLDEN=1` writes it anew, to
 * be read before it is committed.
 */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { z } from "zod";
import {
  byVersion,
  type Context,
  createService,
  type Input,
  Method,
  MuonError,
  Service,
  Subscribe,
} from "../../mod.ts";
import { createVirtualSystem, VirtualClock, VirtualFiles, VirtualNetwork } from "../../testing.ts";
import { WRONG_COMMANDS } from "../../tests/fixtures/wrong_commands.ts";
import { argumentsOf, assertGolden } from "../../tests/support/command.ts";
import { ROOT } from "../../tools/runtimes.ts";
import type { Io } from "./command.ts";
import { COMMANDS } from "./commands.ts";
import { main } from "./main.ts";
import { VERSION } from "./version.ts";

const GOLDEN = join(ROOT, "toolkit", "cli", "golden");

const PlaceRequest = z.object({ user: z.string(), sku: z.string(), quantity: z.int().min(1).default(1) });
const Order = z.object({ id: z.string(), total: z.number() });

@Service("shop.orders", { version: "1.4.0", metadata: { owner: "sales" } })
class Orders {
  @Method({
    input: PlaceRequest,
    output: Order,
    description: "Places an order: charges the card, takes the items",
  })
  place({ user, quantity }: Input<typeof PlaceRequest>) {
    if (user === "nobody") throw new MuonError("not_found", "no user nobody");
    return { id: `o-${user}`, total: quantity * 9.5 };
  }

  @Method({ input: z.object({ id: z.string() }), output: z.object({ state: z.string() }), idempotent: true })
  async *track(_: { id: string }) {
    for (const state of ["placed", "packed", "sent"]) yield await Promise.resolve({ state });
  }

  @Method({
    input: z.string(),
    output: z.object({ items: z.array(z.string()), count: z.int() }),
    kind: "client",
  })
  async import(lines: AsyncIterable<string>) {
    const items = await Array.fromAsync(lines);
    return { items, count: items.length };
  }

  @Method()
  async ping(_: void, ctx: Context) {
    const id = ctx.metadata.get("refund");
    if (id === undefined) return;
    ctx.log.error("card declined", { id, token: "abc" });
    const payments = ctx.client<Payments>("shop.payments");
    await payments.refund({ id }, { filters: [byVersion("3.0.1")] });
  }

  @Method({ output: z.object({ caller: z.string() }) })
  whoami(_: void, ctx: Context) {
    return { caller: ctx.metadata.get("caller") ?? "" };
  }

  @Subscribe("payment.failed", { input: z.object({ order: z.string() }), queue: "orders" })
  onFailure() {}
}

@Service("shop.payments", { version: "3.0.1" })
class Payments {
  @Method({ input: z.object({ id: z.string() }), output: z.object({ ok: z.boolean() }) })
  refund(_: { id: string }) {
    return { ok: true };
  }
}

@Service("shop.payments", { version: "3.1.0-rc.1" })
class NewPayments {
  @Method({ input: z.object({ id: z.string(), why: z.string() }), output: z.object({ ok: z.boolean() }) })
  refund(_: { id: string; why: string }) {
    return { ok: true };
  }
}

const clock = new VirtualClock();
const shared = { clock, network: new VirtualNetwork(), files: new VirtualFiles(clock) };
const services = [Orders, Payments, NewPayments].map((target, at) => {
  const id = `${at + 1}`.repeat(8) + "-0000-4000-8000-000000000000";
  const system = createVirtualSystem({ ...shared, seed: at + 1, pid: at + 1 });
  return createService({ system, id, broker: "memory", logLevel: "error" }).handle(target);
});

before(async () => {
  for (const service of services) await service.start();
});
after(async () => {
  for (const service of services) await service.stop();
});

interface Said {
  readonly out: string;
  readonly err: string;
  readonly code: number;
}

/** Runs a command line as a shell would split it, on a machine of its own beside the services. */
async function muon(
  line: string,
  { terminal = true, stdin = "", width = 100, signal = new AbortController().signal, files = shared.files } =
    {},
): Promise<Said> {
  const said = { out: "", err: "" };
  const io: Io = {
    out: (text) => void (said.out += text),
    err: (text) => void (said.err += text),
    json: false,
    terminal,
    width: terminal ? width : Infinity,
    colour: false,
    signal,
    async *input() {
      yield await Promise.resolve(new TextEncoder().encode(stdin));
    },
  };
  const system = createVirtualSystem({ ...shared, files, seed: 9, pid: 9 });
  const code = await main(argumentsOf(line), io, { system, code: { broker: "memory" } });
  return { ...said, code };
}

/** Compares transcripts of command lines with a file, or writes it. */
async function golden(
  name: string,
  lines: readonly (string | [string, Parameters<typeof muon>[1]])[],
): Promise<void> {
  let text = "";
  for (const entry of lines) {
    const [line, options] = typeof entry === "string" ? [entry, undefined] : entry;
    const { out, err, code } = await muon(line, options);
    const stdin = options?.stdin === undefined ? "" : ` <<< '${options.stdin.replaceAll("\n", "\\n")}'`;
    const pipe = options?.terminal === false ? " | cat" : "";
    text += `$ muon ${line}${stdin}${pipe}\n${out}${
      err === "" ? "" : err.replaceAll(/^/gm, "2> ").replace(/2> $/, "")
    }`;
    text += code === 0 ? "\n" : `exit ${code}\n\n`;
  }
  assertGolden(name, text);
}

describe("the output of", () => {
  const piped = { terminal: false };
  const nothing = { files: new VirtualFiles(clock) };

  test("muon alone", () => golden("overview", ["", ["", nothing], "--json"]));

  test("muon list", () =>
    golden("list", ["list", ["list", piped], "list --json", "list services", "registry list", ["list", {
      width: 50,
    }], [
      "list",
      nothing,
    ]]));

  test("muon get", () =>
    golden("get", [
      "get shop.orders",
      ["get shop.orders", { width: 60 }],
      "get shop.orders place",
      "get shop.payments refund",
      "get service shop.payments --json",
    ]));

  test("muon call", () =>
    golden("call", [
      "call shop.orders place user=u1 sku=s1 quantity=2",
      `query shop.orders Orders.Place '{"user":"u1","sku":"s1"}'`,
      "stream shop.orders track id=o1",
      "call shop.orders track id=o1 --first 1",
      ["call shop.orders place -", { stdin: `{"user":"u2","sku":"s1"}` }],
      ["call shop.orders import -", { stdin: `"a"\n"b"\n` }],
      `call shop.orders import '["a","b","c"]'`,
      "call shop.orders ping",
      "call shop.orders whoami --metadata caller=me",
      "call shop.payments refund id=r1 --node 2222 --why",
      "call shop.orders Debug.Health",
    ]));

  test("muon health, stats and doctor", () =>
    golden("health", [
      "health",
      "health shop.payments --json",
      "stats shop.payments",
      "stats shop.payments --json",
      "doctor",
      "doctor --json",
      ["doctor", nothing],
    ]));

  test("muon publish", () =>
    golden("publish", [
      "publish payment.failed order=o1",
      "publish payment.failed order=o1 --json",
      "publish nobody.listens '{}'",
      "publish nobody.listens '{}' --required",
    ]));

  test("muon config and token", () =>
    golden(
      "config",
      [
        "config",
        "config set shop discount=0.2 mail.password=hunter2 --author ada --comment sale",
        `config set shop '{"zones":{"eu.west":true}}' --author bob`,
        "config unset shop zones.eu.west mail --author bob",
        "config unset shop discont",
        "config get shop --json",
        "config rollback shop 1 --author ada",
        "config rollback shop 9",
        "config log shop",
        "config",
        "config set shop 5",
        "config set a/b c=1",
        "config sett shop",
        "token",
        "token ada --ttl 1ms",
      ].map((line) => `${line} --kv memory:`),
    ));

  test("muon events", () => golden("events", ["events", "events --json", ["events", nothing]]));

  test("muon types, openapi and check", () =>
    golden("types", [
      "types shop.orders",
      "types",
      "openapi shop.payments --json",
      "check shop.orders",
      "check shop.payments",
      "check shop.payments --json",
    ]));

  test("muon api and mcp", async () => {
    // It prints what it serves, and ends when it is interrupted.
    const stopped = { signal: AbortSignal.abort(new Error("interrupted")) };
    await golden("api", [
      ["api", stopped],
      ["api --expose 'shop.*,!shop.payments' --api_address :9000", stopped],
      ["api --expose shop.payments --json", stopped],
      ["mcp --expose shop.orders --allow_changes", { stdin: '{"jsonrpc":"2.0","id":1,"method":"ping"}' }],
      ["mcp --expose shop.orders", { stdin: "" }],
      ["mcp", { stdin: "" }],
      ["web", stopped],
      ["mcp --mcp_address 127.0.0.1:8083 --mcp_token 0123456789abcdef", stopped],
    ]);
  });

  test("muon why, trace and logs", () => {
    const id = "4bf92f3577b34da6a3ce929d0e0e4736";
    const traced = `--metadata refund=r1 --metadata traceparent=00-${id}-00f067aa0ba902b7-01`;
    return golden("trace", [
      "why shop.payments refund",
      "why shop.payments refund --from shop.orders",
      "why shop.payments refund --json",
      `call shop.orders ping ${traced}`,
      `trace ${id}`,
      "logs",
      "logs shop.orders --level error --since 1h --json",
      "logs shop.payments",
      "trace",
      `call shop.orders place user=nobody sku=s1 --metadata traceparent=00-${
        "ab".repeat(16)
      }-00f067aa0ba902b7-00`,
      "trace",
      "doctor",
    ]);
  });

  test("muon register and deregister", async () => {
    const record = `'{"name":"foo","nodes":[{"id":"foo-1","address":"10.0.0.5:90"}]}'`;
    await golden("register", [
      `register service ${record}`,
      ["list", piped],
      "health foo",
      "doctor",
      `deregister service ${record}`,
      ["list", piped],
      `register ${record} --json --register_ttl 5m`,
      `deregister ${record} --json`,
    ]);
  });

  test("muon help, version and completion", () =>
    golden("help", [
      "help",
      ...COMMANDS.map(({ name }) => `help ${name}`),
      "call --help",
      "version",
      "--version",
      "completion bash",
      "completion zsh",
      "completion fish",
      "completion words -- c",
      "completion words -- call shop.",
      "completion words -- call shop.orders p",
      "completion words -- call --",
      "completion words -- publish ''",
    ]));

  test("every error, with what to do next", () =>
    golden("errors", [...WRONG_COMMANDS, ["get shop.orders", nothing], ["call shop.orders place -", {
      stdin: "",
    }]]));
});

test("each error says what to do next", () => {
  const errors = readFileSync(join(GOLDEN, "errors.txt"), "utf8").split("$ muon ").slice(1);
  for (const error of errors) assert.match(error, /→ \S|"next":"\S/, error);
});

test("golden/ has nothing that no test makes", () => {
  const names = [
    "api",
    "bot",
    "call",
    "config",
    "errors",
    "events",
    "first_steps",
    "get",
    "health",
    "help",
    "list",
    "more_errors",
    "more_output",
    "overview",
    "proxy",
    "publish",
    "register",
    "sidecar",
    "trace",
    "types",
  ];
  assert.deepEqual(readdirSync(GOLDEN).sort(), names.map((name) => `${name}.txt`));
});

test("flags stand anywhere, and one before the command may have a value", async () => {
  for (const line of ["--json list", "--registry file list --json", "--registry=file --json registry list"]) {
    assert.equal((await muon(line)).out, (await muon("list --json")).out, line);
  }
  assert.deepEqual(await muon("--metadata caller=me call shop.orders whoami"), {
    out: `{ "caller": "me" }\n`,
    err: "",
    code: 0,
  });
});

test("muon subscribe prints events, and is no service that others see", async () => {
  const first = muon("subscribe order.placed --first 1 --json");
  let accepted = 0;
  while (accepted === 0) {
    await new Promise((resolve) => setImmediate(resolve));
    accepted = JSON.parse((await muon("publish order.placed id=o1 --json")).out).accepted;
  }
  assert.deepEqual((await muon("list", { terminal: false })).out, "shop.orders\nshop.payments\n");
  const { out, code } = await first;
  const { id, ...event } = JSON.parse(out);
  assert.match(id, /^[0-9a-f-]{36}$/);
  assert.deepEqual([event, code], [{ topic: "order.placed", event: { id: "o1" } }, 0]);
});

test("Ctrl-C ends what goes on, with 130", async () => {
  for (const line of ["subscribe a", "list --watch", "health --watch"]) {
    const interrupt = new AbortController();
    const run = muon(line, { signal: interrupt.signal });
    await new Promise((resolve) => setImmediate(resolve));
    interrupt.abort(new Error("interrupted"));
    const { err, code } = await run;
    assert.deepEqual([code, err.replace(/^Waiting.*\n/, "")], [130, ""], line);
  }
});

test("the version is the package's", () => {
  assert.equal(VERSION, JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8")).version);
});
