/**
 * What the comments in golden files mean: `$ muon doctor  # a node is dead`.
 *
 * @module
 */

import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import process from "node:process";
import { z } from "zod";
import { Method, MuonError, Service } from "../../../mod.ts";
import { Every, kv } from "../../../os/mod.ts";
import type { Candidate, Registry, ServiceRecord, Status } from "../../../plugin.ts";
import { createMemoryBroker } from "../../../runtime/broker/memory/memory.ts";
import { EDGE_NODE } from "../../../runtime/base/system/edge_key.ts";
import { VirtualFiles } from "../../../testing.ts";
import { registerDeadNode, testServiceOf } from "../conformance/part.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import type { ChatAdapterContext } from "../../../toolkit/bot/chat_adapter.ts";
import { OUTPUT_CONTENT_TYPE } from "../../../toolkit/cli/proxy.ts";
import { EVENT_SITUATIONS } from "./event_situations.ts";
import { FILES } from "./files.ts";
import type { Run } from "./run.ts";
import { WORKFLOW_SITUATIONS } from "./workflow_situations.ts";

@Service("shop.cart", { version: "1.0.0", uses: [kv("carts", z.string())] })
class Cart {
  @Method({ http: "GET /cart" })
  show() {}
}

@Service("shop.basket", { version: "1.0.0" })
class Basket {
  @Method({ http: "GET /cart" })
  show() {}
}

@Service("shop.reports", { version: "1.0.0" })
class Reports {
  @Every(86_400_000, { name: "daily" })
  nightly() {}

  @Every(86_400_000)
  broken() {
    throw new Error("cannot reach postgres://app:hunter2@db/shop");
  }
}

const TTL = { ttl: 60_000 };

/** Each prepares a run, which has a shop of its own. */
export const SITUATIONS: Readonly<Record<string, (run: Run) => unknown>> = {
  "there are 21 carts": async ({ shop }) => {
    const carts = (await shop.start((service) => service, { name: "shop.seller" })).use(kv("carts", z.any()));
    for (let n = 10; n <= 30; n++) await carts.set(`${n}`, { n });
  },
  // The user and the machine
  "Ctrl-C": (run) => interruptAfter(run, () => run.printed(/\n/)),
  "Ctrl-C after a second": (run) =>
    interruptAfter(run, async () => {
      await run.printed(/\n/);
      const first = run.output;
      await run.shop.clock.advance(1_000);
      await until(() => run.output !== first);
    }),
  "Ctrl-C after two lines": (run) => interruptAfter(run, () => run.printed(/\n.+\n/)),
  "time passes": (run) => run.meanwhile = () => run.printed(/\n/, 10),
  "MUON_AUTH_TOKEN is wrong": (run) =>
    run.options = run.shop.options({ seed: 99, env: { MUON_AUTH_TOKEN: "wrong" } }),
  "MUON_WEB_TOKEN is empty": (run) =>
    run.options = run.shop.options({ seed: 99, env: { MUON_WEB_TOKEN: "" } }),
  "MUON_API_STATIC is set": (run) =>
    run.options = run.shop.options({ seed: 99, env: { MUON_API_STATIC: "dist" } }),
  "the environment is staging": (run) =>
    run.options = run.shop.options({ seed: 99, env: { MICRO_ENVIRONMENT: "staging" } }),
  "narrow terminal": (run) => run.width = 50,
  "stdin has a line of 5 MiB": (run) => run.stdin = "x".repeat(5 * 2 ** 20),
  "as another user": (run) => Object.assign(run.options.system.platform, { stateDirectory: "/home/other" }),
  "in an empty folder": enterEmptyFolder,
  "with only a helper file": (run) =>
    writeFileSync(`${enterEmptyFolder(run)}/start.mjs`, '// import { run } from "@muon/muon"'),
  "the folder was deleted": (run) => rmSync(enterEmptyFolder(run), { recursive: true }),
  async "with PEM files"({ options: { system: { platform } } }) {
    const write = (path: string, text: string) =>
      platform.files!.writeAtomic(path, new TextEncoder().encode(text));
    await write("/cert.pem", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n");
    await write("/text.txt", "text");
  },

  // Services
  "nothing runs": (run) => run.options = run.shop.options({ files: new VirtualFiles(run.shop.clock) }),
  "a node is dead": async ({ shop }) => registerDeadNode(await shop.connect(), "shop.stock"),
  async "a node is not ready"({ shop }) {
    const database = () => Promise.reject(new Error("cannot reach postgres://app:hunter2@db/shpo"));
    await shop.start((service) => service.handle(Basket), { id: "good" });
    await shop.start((service) => service.handle(Basket), { id: "bad", checks: { database } });
  },
  "a service has jobs": ({ shop }) => shop.start((service) => service.handle(Reports)),
  async "a Worker is registered"({ shop }) {
    const record = recordOf("edge");
    Object.assign(record.nodes[0]!.metadata, { [EDGE_NODE]: "true" });
    await (await shop.connect()).registry.register(record, TTL);
  },
  "a foreign node runs": (run) =>
    startForeign(run, "legacy", () => ({ timestamp: 1_699_999_940, registryAway: 30 })),
  async "a program runs behind a sidecar"(run) {
    const host = await run.shop.options().system.platform.serve({ hostname: "127.0.0.1", port: 9000 });
    host.mount({
      name: "ml",
      matches: () => true,
      fetch: async (request) =>
        request.url.endsWith("/Echo")
          ? Response.json({ body: await request.text() })
          : new Response("Not Found", { status: 404 }),
    });
    const record = recordOf("ml");
    Object.assign(record.nodes[0]!.metadata, { sidecar: "ws://127.0.0.1:1" });
    await (await run.shop.connect()).registry.register(record, TTL);
  },
  async "a database is registered"({ shop }) {
    const nodes = [{ id: "primary", address: "127.0.0.1:1", metadata: { driver: "mysql" } }];
    await (await shop.connect()).registry.register({ ...recordOf("go.micro.db.shop"), nodes }, TTL);
  },
  async "shop.front called a dead node"({ shop }) {
    const front = await shop.start(testServiceOf("shop.front", () => {}));
    await shop.start(testServiceOf("shop.stock", () => {}));
    const [record] = await front.registry.getService("shop.stock");
    await front.registry.register({ ...record!, nodes: recordOf("shop.stock", "dead").nodes }, TTL);
    const filters = [{ name: "dead", keep: ({ node }: Candidate) => node.id.endsWith("dead") }];
    for (let i = 0; i < 5; i++) {
      await front.call("shop.stock", "Test.Run", {}, { filters, retries: 0 }).catch(() => {});
    }
  },
  async "a request is slow"({ shop }) {
    await shop.start(testServiceOf("shop.front", () => shop.clock.advance(600)));
    await (await shop.connect()).call("shop.front", "Test.Run");
  },
  async "a slow request had a failure"({ shop }) {
    await shop.start(testServiceOf("shop.front", async (_, context) => {
      await shop.clock.advance(600);
      await context.call("shop.orders", "Orders.Place", { user: "nobody", sku: "s1" }).catch(() => {});
    }));
    const metadata = { traceparent: `00-${"cd".repeat(16)}-00f067aa0ba902b7-00` };
    await (await shop.connect()).call("shop.front", "Test.Run", {}, { metadata });
  },
  "a Go command runs": (run) =>
    startForeign(
      run,
      "go.micro.bot.deploy",
      (body) => body.includes("shop") ? { result: btoa("deployed") } : { error: "which app?" },
    ),
  "eu.orders fails": ({ shop }) =>
    shop.start(
      testServiceOf("eu.orders", ({ status }: { status: Status }) =>
        Promise.reject(new MuonError(status, "it failed"))),
    ),
  async "a service uses a store"({ shop }) {
    for (const id of ["a", "b"]) await shop.start((service) => service.handle(Cart), { id });
  },
  async "two methods have one route"({ shop }) {
    for (const target of [Basket, Cart]) await shop.start((service) => service.handle(target));
  },
  async "two versions are alike"({ shop }) {
    for (const version of ["1.0.0", "1.1.0"]) await shop.start(testServiceOf("shop.cart", () => {}, version));
  },
  async "the only node hangs"(run) {
    await run.shop[Symbol.asyncDispose]();
    await startForeign(run, "legacy", () => run.shop.clock.advance(2_000).then(() => ({})));
  },
  "a node comes and goes": (run) =>
    interruptAfter(run, async () => {
      await run.printed(/shop.payments/);
      const { registry } = await run.shop.connect();
      await run.shop.advance(100);
      await registry.register(recordOf("shop.stock"), TTL);
      await run.printed(/started.*shop.stock/, 100);
      await registry.deregister(recordOf("shop.stock"));
      await run.printed(/stopped/, 100);
    }),
  async "a card is declined"(run) {
    const mesh = await run.shop.connect();
    const decline = (refund: string) =>
      mesh.call("shop.orders", "Orders.Ping", undefined, { metadata: { refund } });
    // The virtual time that passes below depends on the machine's load, and must not be in the lines.
    const now = run.shop.clock.wall();
    run.shop.clock.wall = () => now;
    await decline("r1");
    interruptAfter(run, async () => {
      await run.printed(/r1/, 20);
      await decline("r2");
      await run.printed(/r2/, 20);
    });
  },

  // Events
  ...EVENT_SITUATIONS,
  ...WORKFLOW_SITUATIONS,
  "news is published": (run) =>
    run.meanwhile = () =>
      until(async () => {
        if (!run.args.includes("--json")) await run.printed(/Waiting/);
        // Each attempt has the same seed, and so the same event id.
        const mesh = await run.shop.connect(run.shop.options({ seed: 50 }));
        return (await mesh.publish("news", { id: 1 })).accepted;
      }),
  "the broker is down"(run) {
    const broker = createMemoryBroker({ system: run.options.system });
    const fail = failing(refused("muon.broker"));
    Object.defineProperties(broker, {
      can: { value: { ...broker.can, durable: true } },
      publish: { value: fail },
      deadLetters: { value: new Proxy({}, { get: () => fail }) },
    });
    run.options = { ...run.options, broker };
  },

  // The registry
  "the registry is down"(run) {
    const fail = failing(refused("muon.registry"));
    return changeRegistry(run, { name: "etcd", watch: fail, register: fail });
  },
  "the registry is silent": (run) => changeRegistry(run, { async *watch() {} }),
  "the registry is dns": (run) =>
    changeRegistry(run, { name: "dns", readOnly: true, address: "{service}:8080" }),
  "the registry is gossip": (run) => changeRegistry(run, { name: "gossip" }),
  "the registry has a bug"(run) {
    const bug = new TypeError("nodes is not iterable");
    bug.stack = `${bug}\n    at watch (registry.ts:1:1)`;
    return changeRegistry(run, { watch: failing(bug) });
  },

  // Programs of muon dev and muon sidecar
  "it registers and is killed": (run) =>
    whenRegistered(run, async (pid) => {
      await run.printed(/http:/);
      process.kill(pid, "SIGKILL");
      await run.printed(/ended/);
    }),
  "it registers and an edit breaks it": (run) =>
    whenRegistered(run, async () => {
      run.cleanUp = () => writeFileSync("idle.mjs", FILES["idle.mjs"]);
      writeFileSync("idle.mjs", FILES["crash.mjs"]);
      await run.printed(/failed/);
    }),
  "it registers and is removed": (run) =>
    whenRegistered(run, async () => {
      run.cleanUp = () => writeFileSync("idle.mjs", FILES["idle.mjs"]);
      rmSync("idle.mjs");
      await run.printed(/stopped/);
    }),
  "it never registers": (run) => interruptAfter(run, () => run.printed(/still waiting/, 10_000)),
  "the program does not listen"(run) {
    run.fetch = () =>
      Promise.reject(Object.assign(new Error("connection refused"), { code: "ECONNREFUSED" }));
    interruptAfter(run, async () => {
      await run.printed(/http:/);
      await run.printed(/unhealthy/, 1_000);
    });
  },
  "the program falls ill"(run) {
    run.fetch = () => new Response("", { status: run.output.includes("ready") ? 503 : 200 });
    interruptAfter(run, async () => {
      await run.printed(/ready/);
      await run.printed(/unhealthy/, 5_000);
    });
  },
  async "the registry refuses the program"(run) {
    run.fetch = () => new Response("");
    await changeRegistry(run, {
      register: () => Promise.reject(new MuonError("permission_denied", "the user may not write")),
    });
    interruptAfter(run, async () => {
      await run.printed(/cannot register yet/);
      await run.printed(/failed/, 1_000);
    });
  },

  // Servers that a command connects to
  async "a sidecar runs"(run) {
    const stop = new AbortController();
    const ready = Promise.withResolvers<string>();
    const ended = run.shop.muon("sidecar", { signal: stop.signal, printed: ready.resolve });
    run.cleanUp = () => {
      stop.abort();
      return run.shop.stop({ [Symbol.asyncDispose]: async () => void await ended });
    };
    await Promise.race([ready.promise, ended]);
  },
  async "the reader is slow"(run) {
    const ended = Promise.withResolvers<void>();
    @Service("shop.export")
    class Export {
      @Method({ output: z.string() })
      async *rows() {
        try {
          for (;;) yield "x".repeat(2 ** 20);
        } finally {
          ended.resolve();
        }
      }
    }
    await run.shop.start((service) => service.handle(Export));
    run.fetch = async (request) => {
      const response = await run.shop.network.fetch(request);
      await ended.promise;
      // The rows are too long for a golden file.
      return new Response((await response.text()).split("\n").at(-2), { headers: response.headers });
    };
  },
  "the request asks for dev": (run) =>
    run.fetch = ({ url, method, headers }) =>
      run.shop.network.fetch(url, { method, headers, body: '{"args":["dev"]}' }),
  "the server returns 502": (run) => run.fetch = () => new Response("", { status: 502 }),
  "the server hangs up": (run) =>
    run.fetch = () => new Response("{}", { headers: { "content-type": OUTPUT_CONTENT_TYPE } }),
  "the server is silent": (run) =>
    run.fetch = async (request) => {
      await run.shop.clock.advance(20_000);
      throw request.signal.reason;
    },
  "the token is wrong": (run) => run.fetch = () => Response.json({ error: "invalid_auth" }, { status: 401 }),
  "the app token is wrong": (run) =>
    run.fetch = ({ url }) =>
      Response.json(url.endsWith("auth.test") ? { ok: true } : { error: "invalid_auth" }),

  // Inputs of muon bot
  "the module exports nothing": (run) => exportDefault(run, undefined),
  "a chat command never ends"(run) {
    exportDefault(run, ({ log }: ChatAdapterContext) => ({
      async *messages() {
        yield { user: "U1", text: "list --watch" };
      },
      reply: (_: unknown, text: string) => Promise.resolve(log(`reply ends with ${text.split("\n").at(-1)}`)),
    }));
    run.meanwhile = () => run.printed(/reply/, 5_000);
  },
  "a stranger writes and replies fail": (run) =>
    exportDefault(run, () => ({
      async *messages() {
        yield { user: "U2", text: "list" };
      },
      reply: (_: unknown, text: string) => Promise.reject(new Error(`"${text}" was not delivered`)),
    })),
};

function interruptAfter(run: Run, action: () => Promise<void>): void {
  run.meanwhile = () => action().then(() => run.interrupt());
}

function enterEmptyFolder(run: Run): string {
  const home = process.cwd();
  mkdirSync("empty", { recursive: true });
  process.chdir("empty");
  run.cleanUp = () => process.chdir(home);
  return process.cwd();
}

function recordOf(name: string, id = `${name}-1`): ServiceRecord {
  const nodes = [{ id, address: "127.0.0.1:9000", metadata: { muon: "connect" } }];
  return { name, version: "1.0.0", metadata: {}, endpoints: [], nodes };
}

/** Starts a node without muon. One function responds to all its calls. */
async function startForeign({ shop }: Run, name: string, respond: (body: string) => object): Promise<void> {
  const host = await shop.options().system.platform.serve({ hostname: "127.0.0.1", port: 9000 });
  host.mount({
    name,
    matches: () => true,
    fetch: async (request) => Response.json(await respond(await request.text())),
  });
  await (await shop.connect()).registry.register(recordOf(name), TTL);
}

function refused(id: string): MuonError {
  return new MuonError("unavailable", "cannot connect to 10.0.0.2: connection refused", { id });
}

function failing(error: Error): () => never {
  return () => {
    throw error;
  };
}

async function changeRegistry(run: Run, changes: Partial<Registry>): Promise<void> {
  const { registry } = await run.shop.connect();
  Object.defineProperties(registry, Object.getOwnPropertyDescriptors(changes));
  run.options = { ...run.options, registry };
}

/** Registers `idle.mjs` when `muon dev` has started it. A real process cannot reach the virtual registry. */
function whenRegistered(run: Run, action: (pid: number) => Promise<void>): void {
  writeFileSync("started.txt", "");
  interruptAfter(run, async () => {
    const [id, pid] = (await until(() => readFileSync("started.txt", "utf8"))).split(" ");
    await (await run.shop.connect()).registry.register(recordOf("idle", id), TTL);
    await run.printed(/ready/, 100);
    await action(Number(pid));
  });
}

function exportDefault(run: Run, value: unknown): void {
  Object.assign(run.options.system.platform, { importModule: () => Promise.resolve({ default: value }) });
}
