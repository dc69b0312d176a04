/** With a pool, a relay reads the next page while it publishes. That page counts only as long as the lease has lasted. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers";
import { Codecs } from "../../../runtime/codec/codecs.ts";
import { json } from "../../../runtime/codec/json.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { SteppedClock } from "../../../tests/support/stepped_time.ts";
import { MIN_LEASE_DURATION, OUTBOX_BATCH_SIZE } from "../outbox_store.ts";
import { Relay } from "./relay.ts";

const numbers = (length) => Array.from({ length }, (_, n) => `${n}`);

/**
 * Starts a relay on a store with a pool, whose `rows` are events in the lanes that `laneOf` names. `onEvent` is called before
 * the broker accepts an event, and `onLook` before the store looks for lanes.
 */
function startRelay(count, { laneOf = () => "a", onEvent = () => {}, onLook = () => {} } = {}) {
  const clock = new SteppedClock();
  const rows = new Set(
    numbers(count).map((id) => ({
      position: id,
      order: Number(id),
      event: { id, topic: "a", header: {}, body: utf8("0") },
    })),
  );
  const world = { clock, rows, heard: [], reads: 0, lost: new Set(), laneOf };
  const store = {
    wait: 0,
    prepare: () => Promise.resolve(),
    async look() {
      await onLook(world);
      return {
        lanes: [...new Set([...rows].map(({ order }) => world.laneOf(order)))].sort(),
        next: Infinity,
      };
    },
    lease: (lane) => Promise.resolve(!world.lost.has(lane)),
    release: () => Promise.resolve(),
    oldest(lane, _skip, { limit, except = [] }) {
      world.reads++;
      const waiting = [...rows].filter((row) => world.laneOf(row.order) === lane && !except.includes(row));
      return Promise.resolve(waiting.slice(0, limit));
    },
    settle: ({ published }) => Promise.resolve(published.forEach((row) => rows.delete(row))),
    watch() {},
  };
  const publisher = {
    prepare: (_topic, _event, { id }) => id,
    async send(id) {
      await onEvent(Number(id), world);
      world.heard.push(id);
    },
  };
  const system = { clock, platform: { endOfTurn: setImmediate } };
  const relay = new Relay(store, {
    codecs: new Codecs([json()]),
    context: { process: { publisher }, system, log: SILENT, brokerName: () => "redis://a" },
  });
  return Object.assign(world, {
    [Symbol.asyncDispose]: () => relay[Symbol.asyncDispose](),
    /** Lets time pass in steps, as the relay leaves its turn after each page. */
    async pass(ms) {
      for (let step = 0; step < 10; step++) await clock.advance(ms / 10);
    },
  });
}

/** Plays another process that publishes some rows. */
function publishElsewhere({ rows }, fits) {
  for (const row of rows) if (fits(row.order)) rows.delete(row);
}

test("a page that was read ahead is not read again", async () => {
  const reads = [];
  const onEvent = (n, world) => n % OUTBOX_BATCH_SIZE === 0 && reads.push(world.reads);
  await using world = startRelay(3 * OUTBOX_BATCH_SIZE, { onEvent });
  await world.pass(0);
  assert.deepEqual([world.heard, reads], [numbers(3 * OUTBOX_BATCH_SIZE), [2, 3, 4]]);
});

test("a page that was read ahead is dropped if the lease has ended, although the relay gets it again", async () => {
  await using world = startRelay(2 * OUTBOX_BATCH_SIZE + 1, {
    onEvent(n, world) {
      if (n !== OUTBOX_BATCH_SIZE - 1) return;
      world.clock.block(MIN_LEASE_DURATION);
      publishElsewhere(world, (order) => order < 2 * OUTBOX_BATCH_SIZE);
    },
  });
  await world.pass(0);
  assert.deepEqual(world.heard, [...numbers(OUTBOX_BATCH_SIZE), `${2 * OUTBOX_BATCH_SIZE}`]);
});

test("a page that was read ahead is dropped if another process has taken one of its two lanes", async () => {
  await using world = startRelay(2 * OUTBOX_BATCH_SIZE, {
    laneOf: (order) => order % 2 === 0 ? "a" : "b",
    async onEvent(n, world) {
      if (n !== OUTBOX_BATCH_SIZE - 1) return;
      world.lost.add("b");
      await sleep(world.clock, MIN_LEASE_DURATION / 2);
    },
  });
  await world.pass(MIN_LEASE_DURATION);
  assert.deepEqual(
    world.heard,
    numbers(2 * OUTBOX_BATCH_SIZE).filter((n) => n < OUTBOX_BATCH_SIZE || n % 2 === 0),
  );
});

test("a page that was read ahead is dropped if the events of one of its lanes have been moved away", async () => {
  await using world = startRelay(2 * OUTBOX_BATCH_SIZE, {
    laneOf: (order) => order % 2 === 0 ? "a" : "b",
    onEvent: (n, world) => n === OUTBOX_BATCH_SIZE - 1 && publishElsewhere(world, (order) => order % 2 === 1),
  });
  await world.pass(0);
  assert.deepEqual(
    world.heard,
    numbers(2 * OUTBOX_BATCH_SIZE).filter((n) => n < OUTBOX_BATCH_SIZE || n % 2 === 0),
  );
});

test("a page that was read ahead is dropped after a failure of the store, which ends the lease", async () => {
  let failures = 1;
  await using world = startRelay(2 * OUTBOX_BATCH_SIZE + 1, {
    onLook(world) {
      if (world.heard.length === 0 || failures-- <= 0) return;
      publishElsewhere(world, (order) => order < 2 * OUTBOX_BATCH_SIZE);
      throw new Error("no connection");
    },
  });
  await world.pass(1_000);
  assert.deepEqual(world.heard, [...numbers(OUTBOX_BATCH_SIZE), `${2 * OUTBOX_BATCH_SIZE}`]);
});

test("a page that was read ahead does not overtake an event whose topic was skipped", async () => {
  const [first, second] = [0, OUTBOX_BATCH_SIZE];
  await using world = startRelay(2 * OUTBOX_BATCH_SIZE, {
    async onEvent(n, { clock, heard }) {
      if (n === first && heard.length === 0) throw new Error("the topic is away");
      // The rest of the page takes so long that the topic is tried again with the next page.
      if (n === 1 || n === 2) await sleep(clock, 3_000);
    },
  });
  for (const { order, event } of world.rows) if (order === first || order === second) event.topic = "b";
  await world.pass(20_000);
  assert.deepEqual(world.heard.filter((n) => n % OUTBOX_BATCH_SIZE === 0), [`${first}`, `${second}`]);
});
