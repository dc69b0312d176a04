/** Concurrent misses of `cached`, when the run of the handler that they share is slow. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { edge, Method, Service } from "../../../edge/mod.ts";
import { SILENT } from "../../../mod.ts";
import { createMemoryRegistry } from "../../../runtime/registry/memory/memory.ts";
import { createVirtualSystem, VirtualClock } from "../../../testing.ts";
import { elapse, soFar } from "../../../tests/support/elapse.ts";
import { statusOf } from "../../../tests/support/worlds/auth_world.ts";
import { twoNodes } from "../../../tests/support/worlds/shortcuts.ts";
import { defineWeb } from "../../../web/site/mod.ts";
import { cached } from "../../mod.ts";
import { SHARED_LOAD_TIMEOUT } from "./loads.ts";

const PATIENT = { timeout: 10 * SHARED_LOAD_TIMEOUT };
const CACHED = { interceptors: [cached({ ttl: 60_000, by: () => "everyone" })] };

/** Starts a node. Each run of its handler adds a gate, and ends as the test settles that. */
async function start() {
  const gates = [];
  const w = await twoNodes(CACHED, () => {
    gates.push(Promise.withResolvers());
    return gates.at(-1).promise;
  }, { nodes: 1 });
  w.world.own({ [Symbol.asyncDispose]: () => gates.forEach(({ resolve }) => resolve()) });
  return { ...w, gates };
}

test("calls with different inputs share no run", async () => {
  await using w = await start();
  const calls = Promise.all([w.shop.run("a"), w.shop.run("b")]);
  await elapse(w.clock);
  for (const [at, { resolve }] of w.gates.entries()) resolve(w.runs[at]);
  assert.deepEqual(await soFar(calls), ["a", "b"]);
});

test("after 30 s one waiting call runs the handler, and the end of the older run does not disturb it", async () => {
  await using w = await start();
  const first = statusOf(w.shop.run(1, PATIENT));
  await elapse(w.clock, 1_003);
  const others = [w.shop.run(1, PATIENT), w.shop.run(1, PATIENT)];
  await elapse(w.clock, SHARED_LOAD_TIMEOUT - 1_004);
  assert.equal(w.runs.length, 1);
  await elapse(w.clock, 1);
  assert.equal(w.runs.length, 2);
  w.gates[0].reject(new Error("too slow"));
  assert.equal(await first, "internal");
  others.push(w.shop.run(1, PATIENT));
  await elapse(w.clock);
  w.gates[1].resolve("new");
  assert.deepEqual(await soFar(Promise.all(others)), ["new", "new", "new"]);
});

test("what a handler returns in the last 10 ms of its call is neither shared nor kept", async () => {
  for (const [left, expected] of [[11, "first"], [10, "second"]]) {
    await using w = await start();
    const first = w.shop.run(1, { timeout: 100 });
    await elapse(w.clock, 100 - left);
    const others = [w.shop.run(1), w.shop.run(1)];
    await elapse(w.clock);
    w.gates[0].resolve("first");
    assert.equal(await first, "first");
    others.push(w.shop.run(1));
    await elapse(w.clock);
    w.gates[1]?.resolve("second");
    assert.deepEqual(await soFar(Promise.all(others)), [expected, expected, expected]);
  }
});

test("calls that have waited leave no timers behind", async () => {
  await using w = await start();
  const calls = [w.shop.run(1)];
  await elapse(w.clock);
  const timers = w.clock.pending;
  calls.push(...Array.from({ length: 10 }, () => w.shop.run(1)));
  await elapse(w.clock);
  w.gates[0].resolve();
  await Promise.all(calls);
  assert.ok(w.clock.pending <= timers, `${w.clock.pending} timers after ${timers}`);
});

test("a response with a cookie among other headers is not shared", async () => {
  await using w = await twoNodes(CACHED, (_, ctx, run) => {
    ctx.setHeader({ etag: "a", "set-cookie": `session=${run}` });
    return run;
  }, { nodes: 1 });
  assert.deepEqual([...await Promise.all([w.shop.run(), w.shop.run()]), await w.shop.run()], [1, 2, 3]);
});

/** Returns a function that sends a request to a new isolate, always the same one. */
function isolate(clock, options, handler) {
  @Service("shop")
  class Shop {
    @Method({
      http: "POST /:item",
      interceptors: [cached({ ttl: 60_000, by: () => "everyone", ...options })],
    })
    run({ item }) {
      return handler(item);
    }
  }
  const system = createVirtualSystem({ clock });
  const app = edge(Shop, {
    system,
    // `invalidatedBy` is a subscription, for which the edge needs these two and a secret.
    registry: createMemoryRegistry({ system }),
    advertise: "https://shop.example",
    log: SILENT,
    settings: { kv: "memory:" },
    web: defineWeb({ hosts: ["shop.example"] }),
  });
  return (item) =>
    app.fetch(new Request(`https://shop.example/${item}`, { method: "POST" }), {
      MUON_EDGE_SECRET: "s".repeat(32),
    }, { waitUntil() {} });
}

test("on the edge, no request wakes another: a waiting one looks every 10 ms", async () => {
  const clock = new VirtualClock();
  const [began, gate] = [Promise.withResolvers(), Promise.withResolvers()];
  const ask = isolate(clock, { in: "memory" }, () => {
    began.resolve();
    return gate.promise;
  });
  const first = ask("tea");
  await began.promise;
  const second = ask("tea");
  await elapse(clock, 20);
  gate.resolve("done");
  await first;
  await elapse(clock, 9);
  assert.equal(await soFar(second), "waits");
  await elapse(clock, 1);
  assert.equal(await (await soFar(second)).json(), "done");
});

test("on the edge, a cache with invalidatedBy is in the store, and a new isolate drops nothing", async () => {
  const clock = new VirtualClock();
  let runs = 0;
  for (const _ of [1, 2]) {
    const ask = isolate(clock, { invalidatedBy: ["changed"] }, () => ++runs);
    assert.equal(await (await ask("tea")).json(), 1);
  }
});
