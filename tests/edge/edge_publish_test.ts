/** A service on the edge beside servers: processes call it, and it publishes and stores through `muon os`. */
// test: slow, on node
// test: very heavy
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { describe, test } from "node:test";
import { z } from "zod";
import { edge, Method, MuonError, Service } from "../../edge/mod.ts";
import { connect, SILENT } from "../../mod.ts";
import { auth, event, kv, osCredentials, table, traces } from "../../os/mod.ts";
import { RefusedMessage } from "../../runtime/broker/broker.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { edgeSystem } from "../support/worlds/edge_system.ts";
import { openEdge } from "../support/edge.ts";

const notes = kv("notes", z.string());
const rows = table("rows", z.object({ n: z.number() }), { index: ["n"] });

const brokerName = { name: "broker name", open: ({ brokerName }) => brokerName() };

@Service("door")
class Door {
  @Method()
  async ring({ topic = "rung", event = 1, ...options }, ctx) {
    return await ctx.publish(topic, event, options).catch(({ detail }) => {
      throw new MuonError("aborted", detail);
    });
  }

  @Method()
  async flood(size, ctx) {
    return await ctx.publish("rung", new Uint8Array(size)).catch((error) => error instanceof RefusedMessage);
  }

  @Method()
  async burst(size, ctx) {
    await ctx.publish("rung", new Uint8Array(size));
  }

  @Method()
  async find(_, ctx) {
    return await ctx.call("nobody", "Nobody.Here").catch(({ status }) => status);
  }

  @Method()
  async cancel(id, ctx) {
    return await ctx.cancelEvent("rung", id);
  }

  @Method()
  async lane(_, ctx) {
    await ctx.use(notes).get("a");
    return ctx.use(brokerName);
  }

  @Method()
  async login(id, ctx) {
    return await ctx.use(auth).issue({ id, scopes: ["book"] }).catch(({ detail }) => detail);
  }

  @Method()
  async note(text, ctx) {
    await ctx.use(notes).set("a", text, { publish: event("rung", text) });
    await ctx.use(rows).set("a", { n: 1 }, { publish: event("rung", "row") });
    return [
      await ctx.use(notes).get("a"),
      (await Array.fromAsync(ctx.use(rows).find({ where: { n: 1 } }))).length,
    ];
  }
}

async function world(how = {}, more = {}) {
  const system = await edgeSystem(how);
  const heard = [];
  const process = await system.process(
    (service) =>
      service.subscribe(
        "rung",
        (event, ctx) => void heard.push([event, ctx.eventId, ctx.metadata.get("color")]),
        { queue: "q", durable: false },
      ),
    more,
  );
  const site = await system.deploy(edge(Door, { log: SILENT }));
  const call = (method, input, options = {}) => process.call("door", `Door.${method}`, input, options);
  return Object.assign(system, { heard, site, call });
}

test("an edge of another namespace neither writes nor publishes", async () => {
  await using w = await world();
  const { url } = await w.deploy(openEdge(Door, { log: SILENT }), { MUON_NAMESPACE: "staging" });
  for (const [method, input] of [["Note", "a"], ["Ring", {}]]) {
    await assert.rejects(
      w.call(method, input, { address: url, retries: 0 }),
      method === "Ring" ? /namespace/ : MuonError,
    );
  }
  assert.deepEqual([await w.os.use(notes).get("a"), w.heard], [undefined, []]);
});

test("an event that is too large is no reason to retry the call", async () => {
  await using w = await world();
  await assert.rejects(w.call("Burst", 5_000_000), { status: "internal" });
});

// On some versions of workerd, a signal throws in any request but the one that created it.
test("no request uses a signal of another", async () => {
  await using w = await edgeSystem();
  const app = openEdge(Door, { log: SILENT });
  const requests = new AsyncLocalStorage();
  const strange = [];
  const { AbortController: Original } = globalThis;
  globalThis.AbortController = class extends Original {
    #request = requests.getStore();
    get signal() {
      const now = requests.getStore();
      if (this.#request && now && now !== this.#request) strange.push(new Error().stack);
      return super.signal;
    }
  };
  try {
    for (const [method, body] of [["Lane", "null"], ["Ring", "{}"], ["Find", "null"]]) {
      const waited = [];
      const init = { method: "POST", headers: { "content-type": "application/json" }, body };
      const request = new Request(`https://door.example/door.Door/${method}`, init);
      await requests.run(method, async () => {
        assert.equal(
          (await app.fetch(request, w.variables, { waitUntil: (work) => waited.push(work) })).status,
          200,
        );
        await Promise.all(waited);
      });
    }
  } finally {
    globalThis.AbortController = Original;
  }
  assert.deepEqual(strange, []);
});

describe('a process and public: "routes"', () => {
  test("only the secret opens it, by name and by address, and tools see no fault without it", async () => {
    await using w = await world();
    assert.equal(await w.call("Cancel", "none"), false);
    assert.equal(await w.call("Cancel", "none", { address: w.site.url }), false);
    await using stranger = await connect({ ...w.options, settings: {} });
    await assert.rejects(stranger.call("door", "Door.Cancel", "none"), {
      status: "permission_denied",
      message: /MUON_EDGE_SECRET/,
    });
    assert.deepEqual((await stranger.use(traces).search()).unread, []);
  });
});

describe("publish on the edge", () => {
  test("reaches the broker of muon os as it is, through the URL of the registry", async () => {
    await using w = await world();
    const receipt = await w.call("Ring", {
      event: new Date(5),
      id: "e1",
      key: "k",
      metadata: { color: "red" },
    });
    assert.deepEqual(receipt, { id: "e1", accepted: 1 });
    assert.deepEqual(await until(() => w.heard[0]), [new Date(5), "e1", "red"]);
    assert.deepEqual((await Array.fromAsync(w.os.read("rung"))).map(({ key }) => key), ["k"]);
    assert.ok(w.paths.includes("/muon.event.Event/Publish"));

    await w.call("Ring", { id: "late", delay: 60_000 });
    assert.deepEqual([await w.call("Cancel", "late"), await w.call("Cancel", "late")], [true, false]);
    await assert.rejects(w.call("Ring", { topic: "other", required: true }), /Nobody took/);
    await assert.rejects(w.call("Ring", { topic: "muon.auth.changed" }), /names that begin with "muon."/);
    assert.equal(await w.call("Flood", 5_000_000), true);
  });

  test("is covered by rules with a resource, and cannot name another topic or an account", async () => {
    await using w = await world({
      rules: [{ service: "muon.discovery" }, { service: "muon.event", resource: "rung" }],
    });
    assert.equal((await w.call("Ring", {})).accepted, 1);
    await assert.rejects(w.call("Ring", { topic: "other" }), /may not call Event.Publish/);

    const { access_token: token } = await (await fetch(`http://${w.os.address}/oauth2/token`, {
      method: "POST",
      headers: { authorization: `Basic ${btoa(`edge:${w.variables.MUON_DISCOVERY_SECRET}`)}` },
      body: new URLSearchParams({ grant_type: "client_credentials" }),
    })).json();
    const header = { "micro-topic": "other", "micro-verified-account": '{"id":"root"}', color: "red" };
    const message = { topic: "rung", id: "raw", header, body: new Uint8Array([49]) };
    await w.os.call("muon.event", "Event.Publish", message, {
      metadata: { authorization: `Bearer ${token}` },
    });
    const stored = await Array.fromAsync(w.os.broker.read("rung", {}));
    assert.deepEqual(stored[1].message.header, { color: "red", "Micro-Topic": "rung", "Micro-Id": "raw" });
    const asOwner = { credentials: w.os.use(osCredentials) };
    await assert.rejects(w.os.call("muon.event", "Event.Publish", { ...message, topic: "a.*" }, asOwner), {
      status: "invalid_argument",
    });
  });

  test("rejects without muon.event, or without a rule for it", async () => {
    await using w = await world({ parts: ["auth", "discovery"] });
    await assert.rejects(w.call("Ring", {}), /muon.event, which is not registered/);
    await using denied = await world({ rules: [{ service: "muon.discovery" }] });
    await assert.rejects(denied.call("Ring", {}), /muon.event, which refuses the edge/);
  });

  test("reaches subscribers of the http broker, whatever muon os runs", async () => {
    await using w = await world({ parts: ["auth", "discovery"], broker: "http" });
    assert.equal((await w.call("Ring", {})).accepted, 1);
    assert.equal((await w.call("Ring", { topic: "other" })).accepted, 0);
    await using mixed = await world({}, { broker: "http" });
    await mixed.call("Ring", {});
    await until(() => w.heard.length === 1 && mixed.heard.length === 1);
  });

  test("buckets and tables use the same URL and login, and muon os publishes their events", async () => {
    await using w = await world();
    assert.deepEqual(await w.call("Note", "milk"), ["milk", 1]);
    await until(() => w.heard.length === 2);
    assert.deepEqual(w.heard.map(([event]) => event).sort(), ["milk", "row"]);
    assert.equal(await w.call("Lane"), w.os.use(brokerName));
    const services = new Set(w.paths.map((path) => /^\/(muon\.\w+)\..*\/Commit$/.exec(path)?.[1]));
    assert.ok(services.has("muon.kv") && services.has("muon.db"));
    assert.ok(!w.paths.includes("/muon.event.Event/Publish"));
  });
});

describe("tokens on the edge", () => {
  test("muon.auth signs them, if the edge has the scope for it", async () => {
    await using w = await world({ scopes: ["muon:signer"] });
    const { id, scopes } = await w.os.use(auth).verify(await w.call("Login", "ada"));
    assert.deepEqual([id, scopes], ["ada", ["book"]]);
    await using other = await world();
    assert.match(await other.call("Login", "ada"), /needs the scope muon:signer/);
  });
});
