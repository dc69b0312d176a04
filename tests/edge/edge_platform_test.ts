/** What differs between the platforms of the edge: own pages, idle connections, addresses and logs. */
import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { canWarmUp } from "../../adapters/workers/hosting.ts";
import { headOf } from "../../adapters/workers/request.ts";
import { createSystem } from "../../adapters/workers/mod.ts";
import {
  definitionOf,
  edge,
  ipOf,
  Method,
  MuonError,
  Service,
  Subscribe,
  withRoutes,
} from "../../edge/mod.ts";
import { limit } from "../../os/mod.ts";
import { calls } from "../../edge/core/parts.ts";
import { warmUp } from "../../edge/core/warm_up.ts";
import { lineLogger, SILENT } from "../../runtime/base/log/log.ts";
import { openEdge } from "../support/edge.ts";

const CONTEXT = { waitUntil() {} };
const DEPLOY = { DENO_DEPLOYMENT_ID: "abc" };
const FAULT = new Error("a fault");

@Service("pages")
class Pages {
  @Method({ http: "POST /likes" })
  like() {
    return 1;
  }

  @Method({ http: "POST /ticks" })
  async *ticks() {
    yield 1;
  }

  @Method({
    http: "POST /limited",
    interceptors: [limit({ rate: 0.001, by: (ctx) => `at ${ctx.peer.address}` })],
  })
  limited() {}

  @Method({ http: "POST /lines" })
  lines(_, { log }) {
    log.info("one", { error: FAULT });
    log.warn("two");
    log.warn("three", { error: FAULT });
    log.error("four", { password: "hunter2" });
  }

  @Method({ http: "POST /fault" })
  fault() {
    throw FAULT;
  }

  @Method({ http: "POST /refusal" })
  refusal() {
    throw new MuonError("permission_denied", "no");
  }
}

function post(path, headers = {}) {
  return new Request(`https://pages.example${path}`, {
    method: "POST",
    headers: { "content-type": "application/json", ...headers },
    body: "{}",
  });
}

test("the pages of a service's own host may call only on a hosted platform", async () => {
  const app = edge(Pages, () => ({ log: SILENT, public: "all" }));
  for (const path of ["/likes", "/pages.Pages/Like"]) {
    const from = (origin, env) => app.fetch(post(path, { origin }), env, CONTEXT);
    assert.equal((await from("https://pages.example", DEPLOY)).status, 200);
    assert.equal((await from("https://pages.example", { DENO_DEPLOY: "true" })).status, 200);
    for (const other of ["https://other.example", "https://pages.example:8443", "null"]) {
      assert.equal((await from(other, DEPLOY)).status, 403, other);
    }
  }
  const call = post("/pages.Pages/Like", { origin: "https://pages.example" });
  assert.match(await (await openEdge(Pages).fetch(call)).text(), /may not call .* MUON_SERVER_CORS/);
});

test("Bun's idle timeout is lifted for a request, and holds again after a response that is no stream", async () => {
  const app = openEdge(Pages);
  const timeoutsOf = async (request) => {
    const timeouts = [];
    await (await app.fetch(request, { requestIP: () => null, timeout: (_, s) => timeouts.push(s) })).text();
    return timeouts;
  };
  assert.equal(app.idleTimeout, 255);
  assert.deepEqual(await timeoutsOf(post("/likes")), [0, 255]);
  for (const accept of ["text/event-stream", "application/x-ndjson", "application/jsonl", "*/*"]) {
    assert.deepEqual(await timeoutsOf(post("/ticks", { accept })), [0], accept);
  }
});

test("a limit by address counts a client's connections together", async () => {
  const app = openEdge(Pages, { log: SILENT });
  const from = async (hostname, port) =>
    (await app.fetch(post("/limited"), { remoteAddr: { hostname, port } })).status;
  assert.deepEqual([await from("192.0.2.1", 1), await from("192.0.2.1", 2)], [204, 429]);
  assert.deepEqual([await from("::1", 1), await from("::2", 1), await from("::1", 2)], [204, 204, 429]);
});

test("ipOf removes a port, and no part of an IPv6 address", () => {
  assert.deepEqual(
    ["192.0.2.1:80", "192.0.2.1", "[2001:db8::1]:80", "2001:db8::1", "memory"].map((address) =>
      ipOf({ address })
    ),
    ["192.0.2.1", "192.0.2.1", "2001:db8::1", "2001:db8::1", "memory"],
  );
});

test("a hosted platform gets each line as JSON, by the console's method for its level", async () => {
  const { info, warn, error } = console;
  using _restore = { [Symbol.dispose]: () => Object.assign(console, { info, warn, error }) };
  const lines = [];
  for (const level of ["info", "warn", "error"]) console[level] = (line) => lines.push([level, line]);
  await openEdge(Pages).fetch(post("/lines"), DEPLOY, CONTEXT);
  assert.deepEqual(
    lines.map(([level, line]) => `${level} ${JSON.parse(line).message}`),
    ["info one", "warn two", "warn three", "error four"],
  );
  for (const [env, level] of [[{}, "error"], [{ ...DEPLOY, MUON_LOG_FORMAT: "text" }, "info"]]) {
    lines.length = 0;
    await openEdge(Pages).fetch(post("/lines"), env, CONTEXT);
    assert.match(lines[0].join(" "), new RegExp(`^${level} \\S+ info  one `));
  }
});

test("onError gets what a handler has thrown or logged as an error, without secrets, and no refusal", async () => {
  const reports = [];
  const app = openEdge(Pages, {
    log: lineLogger(() => {}),
    onError: (error, fields) => reports.push({ error, ...fields }),
  });
  for (const path of ["/refusal", "/fault", "/lines"]) await app.fetch(post(path));
  assert.deepEqual(reports.map(({ message }) => message), ["call failed", "three", "four"]);
  assert.equal(reports[0].error, FAULT);
  assert.equal(reports[0].method, "Pages.Fault");
  assert.deepEqual([reports[2].error.message, reports[2].password], ["four", "[redacted]"]);
});

test("an onError that fails is logged once, and changes no response", async () => {
  const lines = [];
  const log = lineLogger((line) => lines.push(line));
  const app = openEdge(Pages, { log, onError: () => Promise.reject(new Error("away")) });
  assert.equal((await (await app.fetch(post("/fault"))).json()).status, "internal");
  assert.equal(lines.filter((line) => line.includes("onError has failed")).length, 1);
  await assert.rejects(
    openEdge(Pages, { onError: "log" }).fetch(post("/likes")),
    /"onError" .* must be a function/,
  );
});

test("a request stays alive until an asynchronous onError has ended", async () => {
  let isReported = false;
  const onError = () => new Promise((resolve) => setTimeout(resolve, 20)).then(() => isReported = true);
  const left = [];
  const app = openEdge(Pages, { log: lineLogger(() => {}), onError });
  await app.fetch(post("/fault"), {}, { waitUntil: (work) => left.push(work) });
  await Promise.all(left);
  assert.ok(isReported);
});

test("there is no warm-up on a workerd that refuses an AbortController in global scope", () => {
  const { AbortController } = globalThis;
  using restore = new DisposableStack();
  restore.defer(() => delete Object.assign(globalThis, { AbortController }).WebSocketPair);
  assert.equal(canWarmUp(), false);
  globalThis.WebSocketPair = class {};
  assert.equal(canWarmUp(), true);
  globalThis.AbortController = function () {
    throw new Error("Disallowed operation called within global scope");
  };
  assert.equal(canWarmUp(), false);
});

test("the warm-up gets through its request without timers or random values", async () => {
  const forbidden = () => assert.fail("workerd forbids this in global scope");
  const real = createSystem(DEPLOY);
  const system = () => ({
    ...real,
    clock: { ...real.clock, after: forbidden },
    random: { next: forbidden },
    entropy: { fill: forbidden },
  });
  const pages = definitionOf(Pages);
  for (const definition of [pages, { ...pages, endpoints: [] }]) {
    assert.equal(
      await warmUp({ definitions: [definition], system, loaders: { ...calls, ...withRoutes }, headOf }),
      200,
    );
  }
});

test("a misspelt variable fails the first request, and the variables of Kubernetes are no settings", async () => {
  const titles = {
    name: "titles",
    open: ({ setting, variables }) => found.push(setting("db_port", ""), variables("SHOP_")),
  };
  const found = [];
  @Service("shop", { uses: [titles] })
  class Shop {}
  const ask = (env) =>
    edge(Shop, { log: SILENT }).fetch(new Request("http://localhost/healthz"), env, CONTEXT);
  const links = (name) => ({ [`${name}_SERVICE_HOST`]: "10.0.0.1", [`${name}_PORT`]: "tcp://10.0.0.1:80" });
  assert.equal((await ask({ ...links("MUON_DB"), ...links("SHOP_DB"), MUON_COLOUR: "red" })).status, 200);
  assert.deepEqual(found.slice(0, 2), ["", {}]);
  await assert.rejects(ask({ MUON_NAMESPCE: "staging" }), /MUON_NAMESPCE.*MUON_NAMESPACE/);
  await assert.rejects(ask({ MUON_VK: "memory:" }), /MUON_VK.*MUON_KV/);
});

test("a key of settings that is misspelt, or is an option's flag, fails the first request", async () => {
  @Service("shop")
  class Shop {}
  const ask = (settings) =>
    edge(Shop, { log: SILENT, settings }).fetch(new Request("http://localhost/healthz"), {}, CONTEXT);
  assert.equal((await ask({ kv: "memory:" })).status, 200);
  await assert.rejects(ask({ vk: "memory:" }), /settings\.vk .*did you mean kv/);
  await assert.rejects(ask({ namespace: "staging" }), /settings\.namespace has no effect/);
});

test("everyNode is refused on Deno Deploy, and accepted on a machine of one's own", (t) => {
  @Service("board")
  class Board {
    @Subscribe("news", { everyNode: true })
    changed() {}
  }
  edge(Board);
  t.after(() => void delete process.env.DENO_DEPLOY);
  process.env.DENO_DEPLOY = "true";
  assert.throws(() => edge(Board), { name: "TypeError", message: /"board".*"news".*queue/ });
});
