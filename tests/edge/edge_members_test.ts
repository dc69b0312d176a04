/** What makes a service on the edge a member of its system: routes, settings, lookups, resources and its closed door. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { edge, leanEdge, Method, Service, Subscribe, withCalls, withRoutes } from "../../edge/mod.ts";
import { createService } from "../../mod.ts";
import { limit } from "../../os/mod.ts";
import { definePlugin } from "../../plugin.ts";
import { MAX_LOOKUP_AGE } from "../../edge/core/internal/lookups.ts";
import { EDGE_PROOF, EdgeKey, MAX_PROOF_AGE } from "../../runtime/base/system/edge_key.ts";
import { lineLogger } from "../../runtime/base/log/log.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../testing.ts";
import { hosted } from "../support/edge.ts";

const SECRET = "0123456789abcdef";
const setting = { name: "setting", open: ({ setting }) => setting("color", "none") };
const counter = (lasting) => ({ name: "counter", lasting, open: () => ({ n: 0 }) });
const [kept, passing] = [counter(true), counter(false)];

@Service("shop")
class Shop {
  later = Promise.withResolvers();
  done = [];

  @Method({ input: z.object({ id: z.string() }), output: z.string(), http: "GET /items/:id" })
  item({ id }) {
    return id;
  }

  @Method({ input: z.object({ a: z.string(), b: z.string() }), output: z.string(), http: "POST /:a/:b" })
  anything({ a, b }) {
    return `${a} ${b}`;
  }

  @Method()
  inner() {
    return "inner";
  }

  @Method()
  settings(_, ctx) {
    return [ctx.use(setting), ctx.env.MOTTO];
  }

  @Method()
  count(_, ctx) {
    return [++ctx.use(kept).n, ++ctx.use(passing).n];
  }

  @Method({ interceptors: [limit({ rate: 1 })] })
  limited() {}

  @Method()
  async ask(service, ctx) {
    return await ctx.call(service, "Stock.Left", undefined, { retries: 0 }).catch(({ status }) => status);
  }

  @Method()
  async tell(_, ctx) {
    return await ctx.publish("sold", 1).then(({ accepted }) => accepted, ({ detail }) => detail);
  }

  @Method()
  defer(_, ctx) {
    ctx.waitUntil(this.later.promise.then(async () => this.done.push(await ctx.call("stock", "Stock.Left"))));
    ctx.waitUntil(Promise.reject(new Error("no luck")));
  }
}

@Service("stock")
class Stock {
  @Method()
  left() {
    return 7;
  }
}

function world(options = {}, env = {}, serve = (shop, options) => edge([shop, Stock], options)) {
  const clock = new VirtualClock();
  const lines = [];
  const log = lineLogger((line) => lines.push(line), { time: false });
  const shop = new Shop();
  const app = serve(shop, { system: hosted(createVirtualSystem({ clock })), log, public: "all", ...options });
  const waited = [];
  const send = (path, init, entry = app) =>
    entry.fetch(new Request(`https://shop.example${path}`, init), env, {
      waitUntil: (work) => waited.push(work),
    });
  const post = (method, { input, headers, entry } = {}) =>
    send(`/shop.Shop/${method}`, {
      method: "POST",
      headers: { "content-type": "application/json", ...headers },
      body: JSON.stringify(input),
    }, entry);
  const call = async (method, input) => await (await post(method, { input })).json();
  return { clock, lines, shop, app, waited, send, post, call };
}

/** A registry plugin that counts its lookups. Its nodes speak nothing, so calls fail without the network. */
function shelf() {
  const state = { lookups: 0, away: false, registered: [], created: [] };
  const nodes = [{ id: "a", address: "127.0.0.1:1", metadata: {} }];
  const plugin = definePlugin({
    kind: "registry",
    name: "shelf",
    flags: { shelf_wait: { type: "duration", help: "" } },
    create: ({ address, options }) => (state.created.push([address, options.shelf_wait]), {
      name: "shelf",
      register: (record, { ttl }) =>
        Promise.resolve(void state.registered.push([record.nodes[0].address, ttl])),
      deregister: () => Promise.resolve(),
      getService(name) {
        if (name === "muon.trace") return Promise.resolve([]);
        state.lookups++;
        return state.away
          ? Promise.reject(new Error("it is away"))
          : Promise.resolve([{ name, version: "1", metadata: {}, endpoints: [], nodes }]);
      },
      listServices: () => Promise.resolve([]),
      watch: () => assert.fail("nothing can watch between requests"),
      [Symbol.asyncDispose]: () => Promise.resolve(),
    }),
  });
  return { state, plugin };
}

describe("routes and health on the edge", () => {
  test("a route is served, and hides no method", async () => {
    const { send, call } = world();
    assert.equal(await (await send("/items/jazz")).json(), "jazz");
    assert.equal(await (await send("/some.Other/Path", { method: "POST" })).json(), "some.Other Path");
    assert.equal(await call("Inner"), "inner");
    assert.equal((await send("/items/jazz", { method: "DELETE" })).status, 405);
  });

  test("/readyz runs the checks", async () => {
    const { send } = world({ checks: { disk: () => false } });
    assert.equal((await send("/healthz")).status, 200);
    assert.deepEqual(await (await send("/readyz")).json(), {
      status: "not ready",
      failing: { disk: "not well" },
    });
  });
});

describe('public: "routes"', () => {
  const closed = (secret = SECRET, options = {}) =>
    world({ public: "routes", ...options }, { MUON_EDGE_SECRET: secret });

  test("strangers get routes and /healthz, and nothing else", async () => {
    const { send, post } = closed();
    const statuses = [
      send("/items/1"),
      send("/healthz"),
      post("Inner"),
      post("Item", { input: { id: "1" } }),
      send("/shop.Debug/Describe", { method: "POST" }),
      send("/readyz"),
    ];
    assert.deepEqual((await Promise.all(statuses)).map(({ status }) => status), [
      200,
      200,
      403,
      403,
      403,
      403,
    ]);
    assert.match((await (await post("Inner")).json()).message, /service binding.*MUON_EDGE_SECRET/);
  });

  test("a binding reaches all methods, and so does a service of the same module", async () => {
    const { post, app } = closed("");
    assert.equal(await (await post("Ask", { input: "stock", entry: app.internal })).json(), 7);
  });

  test("a proof holds only for its secret, its address and a few minutes", async () => {
    const { post, clock } = closed(`another-long-secret, ${SECRET}`);
    const status = async (proof) => (await post("Inner", { headers: { [EDGE_PROOF]: proof } })).status;
    const proof = await new EdgeKey(SECRET, clock).proofFor("shop.example:443");
    assert.equal(await status(proof), 200);
    const wrong = [
      await new EdgeKey(`${SECRET}!`, clock).proofFor("shop.example:443"),
      await new EdgeKey(SECRET, clock).proofFor("other.example:443"),
      proof.replace(/^\d+/, (time) => String(Number(time) + 1)),
      SECRET,
      "1.",
    ];
    for (const one of wrong) assert.equal(await status(one), 403, one);
    await clock.advance(MAX_PROOF_AGE + 1);
    assert.equal(await status(proof), 403);
  });

  test("a proof is for the advertised address, whatever host a request names", async () => {
    const { post, clock } = closed(SECRET, { advertise: "https://real.example" });
    const proof = await new EdgeKey(SECRET, clock).proofFor("shop.example:443");
    assert.equal((await post("Inner", { headers: { [EDGE_PROOF]: proof } })).status, 403);
  });

  test("what cannot work fails the first request, and the next one, with what to set", async () => {
    await assert.rejects(closed("short").post("Inner"), /MUON_EDGE_SECRET needs at least 16/);
    await assert.rejects(world({ public: "none" }).post("Inner"), /must be "routes" or "all"/);
    const lost = world({ public: "all" }, { MICRO_REGISTRY: "etcd" });
    for (const _ of [1, 2]) await assert.rejects(lost.post("Inner"), /set MUON_REGISTRY to muon/);
    const uses = [{ name: "sql", open: ({ setting }) => setting("sql") }];
    await assert.rejects(world({ public: "all", uses }).post("Inner"), /Set the variable MUON_SQL/);
  });
});

describe("the environment of the edge", () => {
  test("sets settings, and handlers get it", async () => {
    const env = { MICRO_COLOR: "red", MOTTO: "Festina lente" };
    assert.deepEqual(await world({ settings: { color: "blue" } }, env).call("Settings"), [
      "red",
      "Festina lente",
    ]);
    assert.equal((await world({}, { ...env, MUON_COLOR: 7 }).call("Settings"))[0], "7");
    assert.equal((await world({ environment: false }, env).call("Settings"))[0], "none");
  });

  test("chooses a plugin, with its flags, and advertises", async () => {
    const { state, plugin } = shelf();
    const { call } = world({ plugins: [plugin], registry: "other" }, {
      MICRO_REGISTRY: "shelf://top:1",
      MUON_SHELF_WAIT: "2s",
      MICRO_SERVER_ADVERTISE: "https://shop.example",
      MICRO_REGISTER_TTL: "1h",
    });
    await call("Inner");
    assert.deepEqual(state.created, [["top:1", 2_000]]);
    assert.deepEqual(state.registered[0], ["shop.example:443", 3_600_000]);
  });

  test("a broker plugin is opened and closed for each request that publishes", async () => {
    const seen = [];
    const plugin = definePlugin({
      kind: "broker",
      name: "tube",
      create: () => (seen.push("open"), {
        name: "tube",
        can: {},
        publish: (_, { id }) => Promise.resolve({ id, accepted: 1 }),
        subscribe: assert.fail,
        [Symbol.asyncDispose]: () => Promise.resolve(void seen.push("close")),
      }),
    });
    const { call, waited } = world({ plugins: [plugin] }, { MICRO_BROKER: "tube" });
    await call("Count");
    for (const _ of [1, 2]) {
      assert.equal(await call("Tell"), 1);
      await Promise.all(waited);
    }
    assert.deepEqual(seen, ["open", "close", "open", "close"]);
  });

  test("an event that would reach nobody is refused", async () => {
    assert.match(await world().call("Tell"), /MUON_REGISTRY.*MUON_BROKER/);
    assert.match(await world({}, { MICRO_BROKER: "kafka" }).call("Tell"), /no broker "kafka"/);
  });
});

describe("what the edge keeps between requests", () => {
  test("lasting resources, and with them the counts of limit", async () => {
    const { call, post } = world();
    assert.deepEqual([await call("Count"), await call("Count")], [[1, 1], [2, 1]]);
    assert.deepEqual([(await post("Limited")).status, (await post("Limited")).status], [200, 429]);
  });

  test("lookups, also while the registry is away", async () => {
    const { state, plugin } = shelf();
    const { call, clock, lines } = world({ registry: plugin() });
    const lookupsAfter = async (ms) => {
      await clock.advance(ms);
      assert.equal(await call("Ask", "far"), "unavailable");
      return state.lookups;
    };
    const first = await lookupsAfter(0);
    // Each of these calls fails, so a lookup is fresh for only 1 s.
    assert.equal(await lookupsAfter(999), first);
    assert.equal(await lookupsAfter(1), first + 1);
    state.away = true;
    assert.equal(await lookupsAfter(MAX_LOOKUP_AGE), first + 2);
    assert.match(lines.join("\n"), /known nodes are kept/);
  });
});

describe("ctx.waitUntil", () => {
  test("keeps the edge running and the context usable, and logs a failure", async () => {
    const { post, shop, waited, lines } = world();
    assert.equal((await post("Defer")).status, 200);
    shop.later.resolve();
    await Promise.all(waited);
    assert.deepEqual(shop.done, [7]);
    assert.match(lines.join("\n"), /waitUntil failed.*no luck/);
  });

  test("delays the stop of a process, whose variables are ctx.env", async () => {
    const shop = new Shop();
    const system = createVirtualSystem({ env: { MOTTO: "Carpe diem" } });
    const log = lineLogger(() => {});
    const service = createService({ ...inMemory({ isolated: true }), system, log }).handle(shop).handle(
      Stock,
    );
    await service.start();
    assert.equal((await service.call("shop", "Shop.Settings"))[1], "Carpe diem");
    await service.call("shop", "Shop.Defer");
    const stopped = service.stop();
    setTimeout(shop.later.resolve, 20);
    await stopped;
    assert.deepEqual(shop.done, [7]);
  });
});

describe("leanEdge", () => {
  const lean = (...parts) => world({}, {}, (shop, options) => leanEdge([shop, Stock], parts, options));

  test("names the part that a service or a handler lacks", async () => {
    await assert.rejects(lean().post("Inner"), /add withRoutes/);
    const { call, post } = lean(withRoutes);
    assert.equal(await call("Inner"), "inner");
    assert.match((await call("Count")).message, /add withCalls/);
    const proto = await post("Item", { headers: { "content-type": "application/proto" } });
    assert.match((await proto.json()).message, /add withProtobuf/);
    assert.equal(await lean(withRoutes, withCalls).call("Ask", "stock"), 7);

    @Service("mail")
    class Mail {
      @Subscribe("sold", { everyNode: true })
      sold() {}
    }
    await assert.rejects(leanEdge(Mail).fetch(new Request("http://edge/")), /add withEvents/);
    assert.throws(() => leanEdge(Mail, { cors: [] }), /must be a list/);
  });
});
