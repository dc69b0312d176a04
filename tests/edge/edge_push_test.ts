/** `@Subscribe` on the edge, by pushes of `muon os`, and the traces that pass through it. */
// test: slow, on deno
// test: very heavy
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { describe, test } from "node:test";
import { leanEdge, Method, Service, Subscribe, withEvents } from "../../edge/mod.ts";
import { SILENT } from "../../mod.ts";
import { limit, traces } from "../../os/mod.ts";
import { PUSH_ROUTE, signAnnouncement, verifiedAnnouncement } from "../../edge/bridge/wire.ts";
import { EDGE_PROOF, EdgeKey } from "../../runtime/base/system/edge_key.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { edgeSystem, SECRET } from "../support/worlds/edge_system.ts";
import { openEdge } from "../support/edge.ts";

const wall = { wall: () => Date.now() };

/** A deployment with one subscription. */
function mailer(topic, options, handle, more = {}) {
  @Service("mailer")
  class Mailer {
    @Subscribe(topic, options)
    mail(event, ctx) {
      return handle(event, ctx);
    }

    @Method()
    async order(event, ctx) {
      await ctx.publish(topic, event);
    }

    @Method()
    ping() {
      return "pong";
    }

    @Method()
    fail() {
      throw new Error("no luck");
    }
  }
  return openEdge(Mailer, { public: "routes", log: SILENT, ...more });
}

const queues = async (w) => await w.os.broker.queues();
const joined = (w, topic, members = 1) =>
  until(async () => (await queues(w)).find((one) => one.topic === topic && one.members === members));
const letters = (w) => Array.fromAsync(w.os.deadLetters);

describe("@Subscribe on the edge", () => {
  test("retries, order and dead letters are the broker's", async () => {
    await using w = await edgeSystem();
    const seen = [];
    const retry = { attempts: 3, backoff: 1 };
    await w.deploy(mailer("due", { queue: "mail", retry }, (event) => {
      seen.push(event);
      if (event === "late" && seen.length === 1) return { retry: 20 };
      if (event === "wrong") return { deadLetter: "no such user" };
      if (event === "broken") throw new Error("the server said no");
    }));
    await joined(w, "due");
    for (const event of ["late", "wrong", "broken", "fine"]) await w.os.publish("due", event, { key: "k" });
    await until(() => seen.includes("fine"));
    assert.deepEqual(seen, ["late", "late", "wrong", "broken", "broken", "broken", "fine"]);
    assert.deepEqual((await letters(w)).map(({ reason }) => reason), ["no such user", "the server said no"]);
  });

  test("each method of a queue begins in an async context of its own", async () => {
    await using w = await edgeSystem();
    const [user, seen] = [new AsyncLocalStorage(), []];
    const enter = (name) => void seen.push(user.getStore() ?? (user.enterWith(name), name));
    @Service("billing")
    class Billing {
      @Subscribe("sold", { queue: "billing", durable: false })
      credit() {
        enter("seller");
      }
      @Subscribe("sold", { queue: "billing", durable: false })
      debit() {
        enter("buyer");
      }
    }
    await w.deploy(openEdge(Billing, { public: "routes", log: SILENT }));
    await joined(w, "sold");
    await w.os.publish("sold", 1);
    await until(() => seen.length === 2);
    assert.deepEqual(seen, ["seller", "buyer"]);
  });

  test("events wait for a shared limit in the broker, and use up no attempt", async () => {
    await using w = await edgeSystem();
    const seen = [];
    const interceptors = [limit({ rate: 2, burst: 1, shared: true })];
    const handle = (_, ctx) => void seen.push(ctx.eventAttempt);
    await w.deploy(mailer("due", { queue: "mail", retry: { attempts: 1 }, interceptors }, handle));
    await joined(w, "due");
    const began = Date.now();
    for (const event of [1, 2, 3]) await w.os.publish("due", event);
    await until(() => seen.length === 3);
    assert.deepEqual([seen, Date.now() - began >= 990], [[1, 1, 1], true]);
  });

  test("events wait with their attempts while it is down, also over a restart of muon os and its registry", async () => {
    await using w = await edgeSystem();
    const seen = [];
    const app = mailer(
      "due",
      { queue: "mail", retry: { attempts: 1 } },
      (event) => void seen.push(event),
    );
    const site = await w.deploy(app);
    await joined(w, "due");
    site.app = undefined;
    const before = site.requests;
    await w.os.publish("due", "a");
    await until(() => site.requests > before + 3);
    assert.match(w.lines.join("\n"), /takes no events; they wait.*HTTP 502/);
    await w.restart();
    await w.os.publish("due", "b");
    site.app = app;
    await until(() => seen.length === 2);
    assert.deepEqual(seen.sort(), ["a", "b"]);
  });

  test("an event that ends its isolate while the edge is up becomes a dead letter", async () => {
    await using w = await edgeSystem();
    const app = mailer("due", { queue: "mail", retry: { attempts: 2, backoff: 1 } }, () => {});
    const fetch = async (request, ...rest) =>
      (await request.clone().text()).includes('"event"')
        ? new Response("", { status: 503 })
        : app.fetch(request, ...rest);
    await w.deploy({ fetch });
    await joined(w, "due");
    await w.os.publish("due", 1);
    const { attempts, reason } = await until(async () => (await letters(w))[0]);
    assert.deepEqual([attempts, reason], [2, "the edge has responded with HTTP 503"]);
  });

  test("the http broker pushes, too, and muon os without the secret says so", async () => {
    await using w = await edgeSystem({ broker: "http" });
    const seen = [];
    await w.deploy(mailer("due", { queue: "mail", durable: false }, (event) => void seen.push(event)));
    await w.os.stop();
    const os = await w.startOs();
    await until(async () => (await os.publish("due", 1)).accepted === 1);
    await until(() => seen.length === 1);
    assert.doesNotMatch(w.lines.join("\n"), /cannot subscribe/);
    w.options.settings.edge_secret = "";
    await w.startOs();
    await until(() => w.lines.some((line) => /set its MUON_EDGE_SECRET for muon os.*mailer/.test(line)));
  });

  test("/healthz responds when the queue exists, or with 503, and Debug.Health says why", async () => {
    await using w = await edgeSystem();
    const handled = [];
    const site = await w.deploy(mailer("due", { everyNode: true }, (event) => void handled.push(event)));
    site.app = mailer("new", { queue: "mail" }, (event) => void handled.push(event));
    assert.equal((await fetch(`${site.url}/healthz`)).status, 200);
    assert.equal((await w.os.publish("new", 1)).accepted, 1);
    await until(() => handled.length === 1);

    const other = await w.deploy(mailer("lost", { everyNode: true }, () => {}, { public: "all" }), {
      MUON_EDGE_SECRET: "x".repeat(40),
    });
    const response = await fetch(`${other.url}/healthz`);
    assert.deepEqual([response.status, await response.json()], [503, { status: "not subscribed" }]);
    const { deaf } = await w.os.call("mailer", "Debug.Health", undefined, { address: other.url });
    assert.match(deaf.mailer, /signed with its own MUON_EDGE_SECRET/);
  });

  test("the queue of a removed method keeps the events that wait in it", async () => {
    await using w = await edgeSystem();
    const site = await w.deploy(mailer("due", { everyNode: true }, () => {}));
    site.app = undefined;
    await w.os.publish("due", 1);
    site.app = mailer("other", { everyNode: true }, () => {});
    await site.wake();
    await until(() => w.lines.some((line) => line.includes("removed subscription still has events")));
    assert.equal((await queues(w)).find(({ topic }) => topic === "due").waiting, 1);
  });

  test("an expired record is renewed without a visitor", async () => {
    await using w = await edgeSystem();
    const site = await w.deploy(mailer("due", { queue: "mail" }, () => {}, { registerTtl: 300 }));
    await until(() => w.paths.filter((path) => path.endsWith("/Register")).length >= 2);
    assert.ok(site.requests >= 2);
  });

  test("two nodes of muon os push an event once, and a deployment changes the subscriptions", async () => {
    await using w = await edgeSystem();
    await w.startOs();
    const seen = [];
    const site = await w.deploy(mailer("old", { everyNode: true }, (event) => void seen.push(event)));
    await joined(w, "old", 2);
    for (const event of [1, 2, 3]) await w.os.publish("old", event);
    await until(async () => seen.length >= 3 && (await queues(w))[0].waiting === 0);
    assert.deepEqual(seen.splice(0).sort(), [1, 2, 3]);

    site.app = mailer("new", { queue: "mail" }, (event) => void seen.push(event));
    await site.wake();
    await joined(w, "new", 2);
    await w.os.publish("new", 4);
    await until(async () =>
      seen.length > 0 && (await queues(w)).every(({ topic, members }) => topic === "new" || members === 0)
    );
    assert.deepEqual(seen, [4]);
  });

  test("a push without the secret is refused, also if all methods are public", async () => {
    await using w = await edgeSystem();
    const seen = [];
    const { url } = await w.deploy(
      mailer("due", { queue: "mail" }, (event) => void seen.push(event), { public: "all" }),
    );
    const message = { id: "1", header: { "Content-Type": "application/json" }, body: btoa("7") };
    const event = { service: "mailer", subscription: '["due","mail"]', topic: "due", attempt: 1, message };
    const push = async (secret, body = JSON.stringify({ event })) => {
      const headers = secret
        ? { [EDGE_PROOF]: await new EdgeKey(secret, wall).proofFor(new URL(url).host) }
        : {};
      const response = await fetch(url + PUSH_ROUTE.path, { method: PUSH_ROUTE.method, headers, body });
      return (await response.text(), response.status);
    };
    assert.deepEqual([await push(), await push(`${SECRET}!`), await push(SECRET, "{"), seen], [
      403,
      403,
      400,
      [],
    ]);
    assert.deepEqual([await push(SECRET), seen], [200, [7]]);
  });

  test("a record that is not signed, or is an old copy, joins no queue", async () => {
    await using w = await edgeSystem();
    const register = async (name, secret, more = {}) => {
      const subscriptions = [{ topic: name, member: "read", options: { queue: "q" }, timeout: 1 }];
      const place = { address: w.os.address, secure: false, namespace: "" };
      const announcement = {
        service: name,
        ...place,
        time: 1,
        until: Date.now() + 60_000,
        subscriptions,
        ...more,
      };
      const nodes = [{
        id: name,
        address: place.address,
        metadata: await signAnnouncement(announcement, new EdgeKey(secret, wall)),
      }];
      await w.options.registry.register({ name, version: "1", metadata: {}, endpoints: [], nodes }, {
        ttl: 60_000,
      });
    };
    await register("unsigned", `${SECRET}!`);
    await register("renamed", SECRET, { service: "other" });
    await register("staging", SECRET, { namespace: "staging" });
    await register("old", SECRET, { until: Date.now() - 3_600_000 });
    await register("right", SECRET);
    await joined(w, "right");
    assert.deepEqual((await queues(w)).map(({ topic }) => topic), ["right"]);
    assert.match(w.lines.join("\n"), /not signed with this MUON_EDGE_SECRET.*unsigned/);
  });

  test("an announcement keeps endless limits and times", async () => {
    const key = new EdgeKey(SECRET, wall);
    const subscription = { timeout: Infinity, options: { from: { time: new Date(5) } } };
    assert.deepEqual(
      await verifiedAnnouncement(await signAnnouncement({ subscriptions: [subscription] }, key), key),
      {
        subscriptions: [{ timeout: Infinity, options: { from: { time: 5 } } }],
      },
    );
  });

  test("the first request says what is missing", async () => {
    const first = (app, env) =>
      app.fetch(new Request("https://mailer.example/healthz"), env, { waitUntil() {} });
    await assert.rejects(
      first(mailer("due", { everyNode: true }, () => {}), { MUON_EDGE_SECRET: SECRET }),
      /no events of "due" from muon os: set MUON_REGISTRY .*, and set MUON_SERVER_ADVERTISE to the URL of this service$/,
    );
    @Service("lean")
    class Lean {
      @Subscribe("due", { everyNode: true })
      mail() {}
    }
    await assert.rejects(
      first(leanEdge(Lean, [withEvents], { public: "all" }), {}),
      /add withCalls.*MUON_EDGE_SECRET/,
    );
  });
});

describe("traces through the edge", () => {
  const trace = "0af7651916cd43dd8448eb211c80319c";

  test("one trace has the call, the event and its handler, and failed calls are kept", async () => {
    await using w = await edgeSystem();
    const site = await w.deploy(mailer("due", { queue: "mail" }, () => {}));
    const shop = await w.process((service) => service.subscribe("other", () => {}, { everyNode: true }));
    await joined(w, "due");
    await shop.call("mailer", "Mailer.Order", 1, {
      metadata: { traceparent: `00-${trace}-b7ad6b7169203331-01` },
    });
    const { spans, unread } = await until(async () => {
      const read = await shop.use(traces).read(trace);
      return read.spans.some(({ kind }) => kind === "consumer") && read.spans.some(({ kind }) =>
        kind === "server"
      ) && read;
    });
    const parentOf = (kind) =>
      spans.find(({ id }) => id === spans.find((span) => span.kind === kind).parent)?.kind;
    assert.deepEqual([["server", "producer", "consumer"].map(parentOf), unread], [[
      "client",
      "server",
      "producer",
    ], []]);

    const other = trace.replace("0a", "ff");
    const unsampled = { metadata: { traceparent: `00-${other}-b7ad6b7169203331-00` } };
    await assert.rejects(shop.call("mailer", "Mailer.Fail", undefined, unsampled));
    await site.idle();
    const failed = (await shop.use(traces).read(other)).spans.find(({ kind }) => kind === "server");
    assert.deepEqual([failed.endpoint, failed.status], ["Mailer.Fail", "internal"]);
  });

  test("a call succeeds although its spans are refused", async () => {
    await using w = await edgeSystem({ rules: [{ service: "muon.discovery" }, { service: "muon.event" }] });
    const site = await w.deploy(mailer("due", { queue: "mail" }, () => {}));
    const sent = () => w.paths.filter((path) => path.endsWith("/Record")).length;
    const sampled = { metadata: { traceparent: `00-${trace}-b7ad6b7169203331-01` } };
    for (const _ of [1, 2]) {
      assert.equal(await w.os.call("mailer", "Mailer.Ping", undefined, sampled), "pong");
      await site.idle();
    }
    assert.equal(sent(), 1);
  });
});
