/** An isolate outlives its `env`: Cloudflare keeps it through a deployment that changes only secrets or bindings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fromEnv, Method, Service } from "../../edge/mod.ts";
import { limit } from "../../os/mod.ts";
import { EDGE_PROOF, EdgeKey } from "../../runtime/base/system/edge_key.ts";
import { lineLogger, SILENT } from "../../runtime/base/log/log.ts";
import { webClock } from "../../adapters/workers/clock.ts";
import { openEdge } from "../support/edge.ts";

const CONTEXT = { waitUntil() {} };
const OLD = "a".repeat(64), NEW = "b".repeat(64);

const password = { name: "password", lasting: true, open: ({ setting }) => setting("password", "none") };
const variables = { name: "variables", open: ({ variables }) => variables("APP_") };

@Service("pay")
class Pay {
  static made = 0;
  constructor(readonly key = "none") {
    Pay.made++;
  }

  @Method({ http: "GET /key" })
  readKey() {
    return this.key;
  }

  @Method({ http: "GET /env" })
  async env(_, ctx) {
    await ctx.env.WAIT?.();
    return ctx.env.VALUE;
  }

  @Method({ http: "GET /relayed" })
  async relayed(_, ctx) {
    await ctx.env.WAIT?.();
    return await ctx.client("pay").env();
  }

  @Method({ http: "GET /password" })
  password(_, ctx) {
    return ctx.use(password);
  }

  @Method({ http: "GET /variables" })
  variables(_, ctx) {
    return ctx.use(variables);
  }

  @Method({ http: "GET /limited", interceptors: [limit({ rate: 0.001 })] })
  limited() {}
}

const send = (app, path, env, init?) =>
  app.fetch(new Request(`https://pay.example${path}`, init), env, CONTEXT);
const read = async (app, path, env) => await (await send(app, path, env)).json();

/** Returns how often the services start for some environments, if the options read `VALUE`. */
async function startsFor(...environments) {
  let starts = 0;
  const app = openEdge(Pay, ({ VALUE: _ }) => {
    starts++;
    return { log: SILENT };
  });
  for (const env of environments) await read(app, "/key", env);
  return starts;
}

test("requests that overlap each see their own env, also in a service that they call", async () => {
  const app = openEdge(Pay);
  for (const path of ["/env", "/relayed"]) {
    const release = Promise.withResolvers();
    const slow = read(app, path, { VALUE: "old", WAIT: () => release.promise });
    assert.equal(await read(app, path, { VALUE: "new", WAIT() {} }), "new");
    release.resolve();
    assert.equal(await slow, "old");
  }
});

test("a rotated MUON_EDGE_SECRET opens nothing, and the log names the variable without its value", async () => {
  const lines = [];
  const app = openEdge(Pay, {
    public: "routes",
    log: lineLogger((line) => lines.push(line), { time: false }),
  });
  const status = async (deployed, known) => {
    const headers = { [EDGE_PROOF]: await new EdgeKey(known, webClock).proofFor("pay.example:443") };
    return (await send(app, "/readyz", { MUON_EDGE_SECRET: deployed }, { headers })).status;
  };
  assert.deepEqual([await status(OLD, OLD), await status(NEW, OLD), await status(NEW, NEW)], [200, 403, 200]);
  assert.deepEqual(lines, ["info  started again, because env has changed changed=MUON_EDGE_SECRET\n"]);
});

test("a lasting resource follows a setting that is changed, removed or added", async () => {
  const app = openEdge(Pay, { log: SILENT });
  const seen = [];
  for (const env of [{ MUON_PASSWORD: "1" }, { MUON_PASSWORD: "2" }, {}, { MICRO_PASSWORD: "3" }]) {
    seen.push(await read(app, "/password", env));
  }
  assert.deepEqual(seen, ["1", "2", "none", "3"]);
});

test("a variable that is first read after its change has the new value", async () => {
  const app = openEdge(Pay);
  await read(app, "/key", { APP_A: "old" });
  assert.deepEqual(await read(app, "/variables", { APP_A: "new" }), { APP_A: "new" });
});

test("a change within the same object counts", async () => {
  const app = openEdge(Pay, { log: SILENT });
  const env = { MUON_PASSWORD: "1" };
  await read(app, "/password", env);
  env.MUON_PASSWORD = "2";
  assert.equal(await read(app, "/password", env), "2");
});

test("a value that a router adds for each request does not reset the counts of a limit", async () => {
  const app = openEdge(Pay, { log: SILENT });
  assert.equal((await send(app, "/limited", { REQUEST_ID: "1" })).status, 204);
  assert.equal((await send(app, "/limited", { REQUEST_ID: "2" })).status, 429);
});

test("JSON is compared by value, and a binding by identity", async () => {
  assert.equal(await startsFor({ VALUE: { a: [1] } }, { VALUE: { a: [1] } }), 1);
  assert.equal(await startsFor({ VALUE: { a: [1] } }, { VALUE: { a: [2] } }), 2);
  assert.equal(await startsFor({ VALUE: { send() {} } }, { VALUE: { send() {} } }), 2);
  assert.equal(await startsFor({ VALUE: new Map() }, { VALUE: {} }), 2);
  const binding = { name: "queue", send() {} };
  assert.equal(await startsFor({ VALUE: binding }, { VALUE: binding }, { VALUE: { ...binding } }), 2);
  const circle = {};
  circle.self = circle;
  assert.equal(await startsFor({ VALUE: {} }, { VALUE: circle }), 2);
});

test("a library that wraps a binding at each read causes no new start", async () => {
  const wrapped = () =>
    new Proxy({ VALUE: new Map() }, { get: (env, name) => env[name] && new Proxy(env[name], {}) });
  assert.equal(await startsFor(wrapped(), wrapped(), wrapped()), 1);
  assert.equal(await startsFor({ VALUE: "text" }, wrapped()), 2);
});

test("environments that alternate start once each, and only the latest four are kept", async () => {
  assert.equal(await startsFor(...[1, 2, 1, 2].map((VALUE) => ({ VALUE }))), 2);
  assert.equal(await startsFor(...[1, 2, 3, 4, 5, 2, 1].map((VALUE) => ({ VALUE }))), 6);
});

test("a start that has failed is tried again, and leaves the other starts in place", async () => {
  let starts = 0;
  const app = openEdge(Pay, () => ({ log: SILENT, registerTtl: ++starts === 2 ? 0 : 1 }));
  await read(app, "/key", {});
  await assert.rejects(send(app, "/key", { A: "" }), /registerTtl/);
  await read(app, "/key", { A: "" });
  await read(app, "/key", {});
  assert.equal(starts, 3);
});

test("the function for the options may change a value of env", async () => {
  const app = openEdge(Pay, (env) => {
    env.VALUE = "changed";
    return {};
  });
  assert.equal(await read(app, "/env", { VALUE: "given" }), "changed");
});

test("fetch takes an env without a context", async () => {
  const response = await openEdge(Pay).fetch(new Request("https://pay.example/env"), { VALUE: "given" });
  assert.equal(await response.json(), "given");
});

test("a class is constructed at the first request, and once", async () => {
  const before = Pay.made;
  const app = openEdge(Pay, { log: SILENT });
  assert.equal(Pay.made, before);
  await Promise.all([{}, {}, { MUON_PASSWORD: "1" }].map((env) => read(app, "/key", env)));
  assert.equal(Pay.made, before + 1);
});

test("fromEnv gives a constructor its secret, and the new one after a rotation", async () => {
  const before = Pay.made;
  const app = openEdge(fromEnv(Pay, (env) => new Pay(env.KEY)), { log: SILENT });
  for (const KEY of ["old", "old", "new"]) assert.equal(await read(app, "/key", { KEY }), KEY);
  assert.equal(Pay.made, before + 2);
});

test("a constructor with arguments, and a misused fromEnv, get an error that says what to do", async () => {
  @Service("needy")
  class Needy {
    constructor(readonly db) {}
  }
  assert.throws(() => openEdge(Needy), /takes 1 argument: .* or use fromEnv/);
  assert.throws(() => fromEnv(class Plain {}, () => ({})), /Plain is no service/);
  assert.throws(() => fromEnv(Needy), /needs a function/);
  assert.throws(() => new (fromEnv(Pay, () => new Pay()))(), /works only on the edge/);
  await assert.rejects(
    send(openEdge(fromEnv(Needy, () => new Pay())), "/", {}),
    /Needy, …\) must return an instance/,
  );
});

test("a variable may be JSON, as wrangler's vars allow", async () => {
  const app = openEdge(Pay, { log: SILENT });
  const env = {
    MUON_SERVER_CORS: ["https://a.example", "https://b.example"],
    MUON_SERVER_METADATA: { zone: "a" },
  };
  const from = async (origin) => (await send(app, "/key", env, { headers: { origin } })).status;
  assert.deepEqual([await from("https://b.example"), await from("https://c.example")], [200, 403]);
  assert.equal(await read(app, "/password", { MUON_PASSWORD: [{ a: 1 }] }), '[{"a":1}]');
  assert.deepEqual(await read(app, "/variables", { APP_A: ["x"], APP_B: new Map() }), { APP_A: '["x"]' });
  await assert.rejects(send(app, "/key", { MUON_SERVER_CORS: { a: 1 } }), /MUON_SERVER_CORS/);
});

test("a variable may be a secret of Secrets Store, which is read again after 2 seconds", async () => {
  const { now } = webClock;
  using _restore = { [Symbol.dispose]: () => webClock.now = now };
  const app = openEdge(Pay, { log: SILENT });
  const values = ["old", "new"];
  const env = { MUON_PASSWORD: { get: () => Promise.resolve(values.shift()) } };
  for (const [time, expected] of [[0, "old"], [1_999, "old"], [2_000, "new"]]) {
    webClock.now = () => time;
    assert.equal(await read(app, "/password", env), expected);
  }
});

test("a secret that cannot be read fails what needs it, and other bindings are no secrets", async () => {
  const app = openEdge(Pay, { log: SILENT });
  const missing = { get: () => Promise.reject(new Error("not found")) };
  await assert.rejects(
    send(app, "/key", { MUON_EDGE_SECRET: missing }),
    /MUON_EDGE_SECRET cannot be read: not found/,
  );
  assert.equal(await read(app, "/key", { MUON_UNUSED: missing }), "none");
  let calls = 0;
  const other = { get: () => calls++ };
  const objects = { get: () => Promise.reject(new TypeError("parameter 1 is missing")) };
  assert.equal(
    await read(app, "/password", { MUON_PASSWORD: objects, MUON_SERVICE_A: other, OWN: other }),
    "none",
  );
  assert.equal(calls, 0);
});
