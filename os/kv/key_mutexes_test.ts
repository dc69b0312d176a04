/** How the updates of one key wait for each other. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { Method, Service } from "../../edge/mod.ts";
import { createService } from "../../mod.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { PlayedStore, unreachable } from "../../tests/support/fakes/played_store.ts";
import { track } from "../../tests/support/stepped_time.ts";
import { kv } from "./bucket.ts";
import { openEdge } from "../../tests/support/edge.ts";

const counters = kv("counters", z.number());
const increment = (count = 0) => count + 1;
const never = () => new Promise(() => {});
/** Writes as another process. */
const overwrite = (store) => store.memory.commit([{ key: "counters/a", value: utf8("100") }]);

async function open(can = {}) {
  const store = new PlayedStore(can);
  const process = await store.process();
  const update = (change = increment, key = "a") => track(process.mesh.use(counters).update(key, change));
  return { store, clock: store.clock, process, update };
}

describe("the updates of a process", () => {
  test("write one after the other for one key, and at the same time for different keys", async () => {
    const { clock, process, update } = await open();
    process.beforeCommit = () => sleep(clock, 10);
    const results = [update(), update(), update(increment, "b")];
    await clock.advance(15);
    results.push(update());
    await clock.advance(15);
    assert.deepEqual([results.map(({ value }) => value), process.commits], [[1, 2, 1, 3], [0, 0, 10, 20]]);
  });

  test("do not wait for the first try of a slow change", async () => {
    const { clock, update } = await open();
    update(never);
    const quick = update();
    await clock.advance(0);
    assert.equal(quick.value, 1);
  });

  test("wait one second for a slow change that has had a conflict", async () => {
    const { store, clock, update } = await open();
    update((count) => count === undefined ? overwrite(store) : never());
    await clock.advance(0);
    const quick = update();
    await clock.advance(999);
    assert.equal(quick.state, "pending");
    await clock.advance(1);
    assert.equal(quick.value, 101);
  });

  test("keep their order after one of them has thrown", async () => {
    const { clock, process, update } = await open();
    process.beforeCommit = () => sleep(clock, 10);
    const failed = update(() => assert.fail("refused"));
    update();
    update();
    await clock.advance(20);
    assert.deepEqual([failed.state, process.commits], ["rejected", [0, 10]]);
  });

  test("stop waiting for each other if the store is unreachable, and take turns again afterwards", async () => {
    const { clock, process, update } = await open();
    process.beforeCommit = () => sleep(clock, 10).then(unreachable);
    for (let n = 0; n < 4; n++) update();
    await clock.advance(100);
    process.beforeCommit = () => sleep(clock, 10);
    for (let n = 0; n < 2; n++) update();
    await clock.advance(100);
    assert.deepEqual(process.commits, [0, 10, 10, 10, 100, 110]);
  });

  for (
    const [title, durable, times] of [
      ["pause from the second conflict on, up to 32 ms, in a store that processes share", true, [
        0,
        0,
        2,
        6,
        14,
        30,
        46,
      ]],
      ["never pause after a conflict in a store of their own", false, [0, 0, 0, 0, 0, 0, 0]],
    ]
  ) {
    test(title, async () => {
      const { store, clock, process, update } = await open({ durable });
      process.beforeCommit = () => process.commits.length < 7 && overwrite(store);
      const result = update();
      await clock.advance(100);
      assert.deepEqual([result.value, process.commits], [101, times]);
    });
  }

  test("end at the deadline of their call, also while they wait or pause", async () => {
    const store = new PlayedStore({ durable: true });
    const connection = store.connection();
    const updates = [];
    const begun = Promise.withResolvers();
    @Service("counter")
    class Counter {
      @Method()
      async count(_, ctx) {
        await ctx.use(counters).get("a");
        for (let n = 0; n < 2; n++) updates.push(track(ctx.use(counters).update("a", increment)));
        begun.resolve();
        await never();
      }
    }
    const service = createService(connection.options).handle(Counter);
    await service.start();
    connection.beforeCommit = () => connection.commits.length < 20 && overwrite(store);
    track(service.client("counter").count(undefined, { timeout: 10 }));
    await begun.promise;
    await store.clock.advance(9);
    assert.deepEqual(updates.map(({ state }) => state), ["pending", "pending"]);
    await store.clock.advance(1);
    assert.deepEqual(updates.map(({ error }) => error?.status), ["deadline_exceeded", "deadline_exceeded"]);
  });
});

describe("the updates of requests on the edge", () => {
  /** `request` resolves when its update has begun. The n-th commit takes the n-th of `durations`, in ms. */
  function isolate(durations) {
    const store = new PlayedStore();
    const connection = store.connection();
    connection.beforeCommit = () => sleep(store.clock, durations.shift() ?? 0);
    let begun;
    @Service("counter")
    class Counter {
      @Method()
      async count(_, ctx) {
        await ctx.use(counters).get("a");
        const update = ctx.use(counters).update("a", increment);
        begun.resolve(track(update));
        await update;
      }
    }
    const { system, log, plugins, settings } = connection.options;
    const app = openEdge(Counter, { system, log, plugins, settings });
    async function request(signal = undefined) {
      begun = Promise.withResolvers();
      const sent = new Request("https://counter.example/counter.Counter/Count", { method: "POST", signal });
      const update = await Promise.race([begun.promise, app.fetch(sent, {}, { waitUntil() {} })]);
      await store.clock.advance(0);
      return update;
    }
    return { clock: store.clock, commits: connection.commits, request };
  }

  test("poll for their turn at growing intervals", async () => {
    const { clock, commits, request } = isolate([40]);
    const updates = [await request(), await request()];
    await clock.advance(100);
    assert.deepEqual([updates.map(({ value }) => value), commits], [[1, 2], [0, 47]]);
  });

  test("take over a turn after one second, which its first owner then cannot end", async () => {
    const { clock, commits, request } = isolate([1_100, 500]);
    await request();
    await clock.advance(999);
    await request();
    await clock.advance(200);
    await request();
    assert.deepEqual(commits, [0, 1_000]);
  });

  test("still write when their caller has gone", async () => {
    const { clock, request } = isolate([500]);
    await request();
    const patience = new AbortController();
    const update = await request(patience.signal);
    patience.abort();
    await clock.advance(600);
    assert.equal(update.value, 2);
  });
});
