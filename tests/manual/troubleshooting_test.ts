/** Each heading of docs/guides/troubleshooting.md has the words of a message that its mistake really causes. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { promisify } from "node:util";
import { build, stop } from "esbuild";
import * as z from "zod";
import { connect, createService, jsonLogger, Method, Service, SILENT } from "../../mod.ts";
import { allow, auth, Every, Workflow, workflows } from "../../os/mod.ts";
import { createVirtualSystem, inMemory, simulate, VirtualClock } from "../../testing.ts";
import { createClient } from "../../web/client/mod.ts";
import { binaryOf, ROOT } from "../../tools/runtimes.ts";

@Service("shop")
class Shop {
  @Method({ input: z.string(), output: z.string() })
  echo(text) {
    return text === "nothing" ? null : text;
  }

  @Method()
  async hang(_, { signal }) {
    await new Promise((resolve) => signal.addEventListener("abort", resolve));
  }

  @Method()
  compute() {
    const end = performance.now() + 10;
    while (performance.now() < end);
  }

  @Method()
  fail() {
    throw new Error("a bug");
  }

  @Method({ interceptors: [allow("*")] })
  secret() {}

  @Every(60_000)
  tidy() {}
}

const messageOf = (promise) => promise.then(() => "no error", (error) => error.message);
const memory = () => ({ ...inMemory({ isolated: true }), log: SILENT });
const onLoopback = () => ({ ...memory(), transport: "ws" });

async function startError(options, served = Shop) {
  await using stack = new AsyncDisposableStack();
  const start = async () =>
    await stack.use(createService({ ...memory(), ...options })).handle(served).start();
  return await messageOf(start());
}

async function withShop(work, options = {}) {
  await using service = createService({ ...onLoopback(), ...options }).handle(Shop);
  await service.start();
  return await work(service.client("shop"), service);
}

const callError = (call, options) => withShop((...given) => messageOf(call(...given)), options);

function httpError(method, headers = {}) {
  return withShop(async (_, { address }) => {
    const response = await fetch(`http://${address}/shop.Shop/${method}`, { method: "POST", headers });
    return (await response.json()).message;
  });
}

/** Returns what services on a virtual clock have logged during `work`. */
async function logOf(work) {
  let text = "";
  const clock = new VirtualClock();
  const log = jsonLogger((line) => text += line);
  await work({ ...memory(), system: createVirtualSystem({ clock }), log }, clock);
  return text;
}

/** Returns the logs of two simulated machines, each of which runs the shop with its own options. */
async function gossipLog(first, second, fault = () => {}) {
  let text = "";
  await simulate(async (sim) => {
    const nodes = [first, second].map(({ key = "0123456789abcdef", ...options }, index) =>
      sim.spawn(`host${index}`, (system) =>
        createService({
          system,
          registry: "gossip://host0",
          broker: "http",
          settings: { kv: "memory" },
          address: "0.0.0.0:8080",
          insecure: true,
          logLevel: "debug",
          ...options,
        }).handle(Shop).subscribe("a", () => {}, { queue: "q", durable: false }).start(), {
        machine: `host${index}`,
        env: { MUON_GOSSIP_KEY: btoa(key) },
      })
    );
    await fault(sim);
    await sim.sleep(20_000);
    text = nodes.map(({ stderr }) => stderr).join("");
  }, { seeds: 1 });
  return text;
}

/** Runs a file in a folder without a `package.json`, and returns what it has printed on stderr. */
async function programError(name, code, [runtime, ...flags] = ["node"]) {
  const folder = await mkdtemp(join(tmpdir(), "muon-troubleshooting-"));
  try {
    await writeFile(join(folder, name), code);
    const run = promisify(execFile)(binaryOf(runtime), [...flags, join(folder, name)], { cwd: ROOT });
    return await run.then(() => "no error", ({ stderr }) => stderr);
  } finally {
    await rm(folder, { recursive: true });
  }
}

/** As {@link programError}, on Deno, for code that uses the decorator `Note`. */
function denoError(code) {
  return programError("main.ts", `const Note = () => () => {};\n${code}`, ["deno", "run", "--no-config"]);
}

function trialsWith(method) {
  @Service("trials")
  class Trials {
    @Workflow({ onFault: "block" })
    trial(_, flow) {
      return method(flow);
    }
  }
  return Trials;
}

/** Starts a run with the first method, and lets each further method continue the run. */
function workflowLog(...methods) {
  return logOf(async (options, clock) => {
    for (const method of methods) {
      await using service = createService(options).handle(trialsWith(method));
      await service.start();
      await workflows(service, "trials").trial("1").start();
      await clock.advance(40_000);
    }
  });
}

/** For each heading, a function that makes the mistake and returns the resulting text. */
const MISTAKES = {
  "Cannot find package '@muon/muon'": () => programError("main.mts", 'import "@muon/muon";'),
  "SyntaxError: Invalid or unexpected token": () => programError("main.mts", '@Service("a")\nclass A {}'),
  'Top-level await is currently not supported with the "cjs" output format': () =>
    programError("main.ts", "await 1; export {};", ["node", "--import", "tsx"]),
  "ReferenceError: … is not defined": () =>
    denoError("((guards) => class { @Note(guards) report() {} })([]);"),
  "Cannot read properties of undefined (reading 'value')": () =>
    denoError("@Note() class Books { static NotFound = class extends Error {}; @Note() report() {} }"),
  "… needs the package …": () => {
    const ioredis = Promise.reject(new Error("Cannot find package 'ioredis'"));
    ioredis.catch(() => {});
    return startError({ broker: "redis://127.0.0.1:1", packages: { ioredis } });
  },
  "Class … has a constructor that takes …": () => {
    @Service("cart")
    class Cart {
      constructor(_prices) {}

      @Method()
      add() {}
    }
    return startError({}, Cart);
  },
  "Cannot listen on …: the address is in use": () =>
    withShop((_, { address }) => startError({ transport: "ws", address })),
  "Will not listen on … without TLS": () =>
    startError({ transport: "ws", address: "0.0.0.0:8080", system: createVirtualSystem() }),
  "Dynamic require of … is not supported": async () => {
    const stdin = { contents: 'import "ws";', resolveDir: ROOT };
    const bundle = await build({ stdin, bundle: true, platform: "node", format: "esm", write: false });
    return await programError("bundle.mjs", bundle.outputFiles[0].text);
  },
  "No node of service … is known": async () => {
    await using mesh = await connect(memory());
    return await messageOf(mesh.client("shop").echo("a"));
  },
  "Service … has no endpoint …": () => callError((shop) => shop.tidy()),
  "The input of … does not fit its schema": () => callError((shop) => shop.echo(1)),
  "The output of … does not fit its schema": () => callError((shop) => shop.echo("nothing")),
  "no answer within … ms": () =>
    callError(async (shop) => {
      await shop.echo("opens the connection");
      await shop.hang(undefined, { timeout: 50 });
    }),
  "This node is overloaded": () =>
    withShop(async (shop) => {
      await shop.compute();
      // Three seconds of work, whose deadlines pass one after another.
      const timeouts = Array.from({ length: 300 }, (_, n) => 200 + 5 * n);
      const calls = timeouts.map((timeout) => messageOf(shop.compute(undefined, { timeout, retries: 0 })));
      return (await Promise.all(calls)).join("\n");
    }),
  "… bytes, and the peer takes … (its limit maxMessage)": () =>
    callError((shop) => shop.echo("a".repeat(5 * 2 ** 20))),
  "internal error …": () => httpError("Fail"),
  "pages of … may not call this service": () => httpError("Echo", { origin: "http://localhost:5173" }),
  "the connection to … has failed": async () => {
    const stopped = await withShop((_, { address }) => address);
    return await messageOf(createClient("shop", { url: `http://${stopped}` }).echo("a"));
  },
  "Cannot call … without a token": () => httpError("Secret"),
  "the token is not valid": () => httpError("Secret", { authorization: "Bearer wrong" }),
  "created a signing key in the store": () =>
    logOf(async (options) => {
      await using mesh = await connect(options);
      await mesh.use(auth).issue({ id: "ada" });
    }),
  "the setting … is missing": () =>
    startError({ uses: [{ name: "sql", open: ({ setting }) => setting("sql") }] }),
  "this node is not ready": () =>
    logOf(async (options) => {
      await using service = createService({ ...options, checks: { database: () => false } }).handle(Shop);
      await service.start();
    }),
  "event became a dead letter": () =>
    logOf(async (options, clock) => {
      await using service = createService({ ...options, name: "mailer" })
        .subscribe("a", () => Promise.reject(new Error("a bug")), { everyNode: true });
      await service.start();
      await service.publish("a", {});
      await clock.advance(10_000);
    }),
  "has a queue, which is durable by default": () =>
    createService({ ...inMemory(), name: "shop", broker: "http", log: SILENT })
      .subscribe("a", () => {}, { queue: "q" }).start().catch(({ message }) => message),
  "The journal has …, but the code …": () =>
    workflowLog((flow) => flow.sleep("trial", 60_000), (flow) => flow.sleep("renamed", 60_000)),
  "run blocked": () => workflowLog(() => Promise.reject(new TypeError("a bug"))),
  "cannot join the gossip ring": () => gossipLog({}, { registry: "gossip://host0:17946" }),
  "the message cannot be decrypted": () => gossipLog({}, { key: "fedcba9876543210" }),
  "other hosts do not see this service": () => gossipLog({}, { address: "127.0.0.1:0" }),
};

after(stop);

const page = await readFile(join(ROOT, "docs/guides/troubleshooting.md"), "utf8");
const headings = Array.from(page.matchAll(/^### `?(.*?)`?$/gm), ([, heading]) => heading);

test("each heading has a mistake that causes its message", () => {
  assert.deepEqual(headings, Object.keys(MISTAKES));
});

for (const [heading, mistake] of Object.entries(MISTAKES)) {
  test(heading, async () => {
    const words = heading.split("…").map((part) => part.replaceAll(/[^\w ]/g, "\\$&"));
    assert.match(await mistake(), new RegExp(words.join(".+")));
  });
}

test("gossip gives the reasons that the page quotes", async () => {
  const cut = (sim) => sim.partition("host1");
  const logs = {
    "no member listens there": await gossipLog({}, { registry: "gossip://host0:17946" }),
    "no response": await gossipLog({}, {}, cut),
    "gossip member dead": await gossipLog({}, {}, (sim) => sim.sleep(5_000).then(() => cut(sim))),
  };
  for (const [words, log] of Object.entries(logs)) assert.ok(log.includes(words), log);
});
