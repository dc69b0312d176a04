/** How a consumer keeps its events reserved, and what it does if a reservation may have ended. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { PlayedQueue } from "../../tests/support/fakes/played_queue.ts";

/** A queue with a lease of three seconds. `lapse` makes one renewal fail. */
function leased(options = {}) {
  const renewals = [];
  let isDown = false;
  const renew = (held) => {
    if (isDown) throw new Error("no leader");
    renewals.push(held.map(({ message, attempt }) => `${message.id}#${attempt}`).join());
  };
  const queue = new PlayedQueue({ lease: 3_000, renew, ...options });
  async function lapse() {
    isDown = true;
    await queue.clock.advance(1_000);
    isDown = false;
  }
  return { queue, clock: queue.clock, renewals, lapse };
}

describe("reservations", () => {
  test("are renewed three times in a lease, each in its latest form", async () => {
    const { queue, clock, renewals } = leased();
    await clock.advance(1_000);
    await queue.deliver("a");
    await queue.deliver("b");
    await clock.advance(1_000);
    await queue.finish("a");
    await queue.deliver("b", { attempt: 2 });
    await clock.advance(3_000);
    assert.deepEqual([renewals, queue.lines], [["", "a#1,b#1", "b#2", "b#2", "b#2"], []]);
  });

  test("are renewed after a handler that has computed for more than half of the lease", async () => {
    for (const [ms, expected] of [[1_500, []], [1_501, ["a#1"]]]) {
      const { queue, clock, renewals } = leased();
      await queue.deliver("a");
      clock.block(ms);
      await queue.finish("a");
      assert.deepEqual(renewals, expected);
    }
  });

  test("that cannot be renewed are a problem, which is logged once for each outage", async () => {
    const { queue, clock, lapse } = leased();
    for (const outages of [1, 2]) {
      await lapse();
      assert.equal(queue.lines.length, outages);
      await lapse();
      assert.match(queue.consumer.problem.message, /no leader/);
      await clock.advance(1_000);
      assert.deepEqual([queue.consumer.problem, queue.lines.length], [undefined, outages]);
    }
  });

  test("count as lost if the oldest was not renewed for longer than the lease", async () => {
    for (const [ms, logged] of [[3_000, []], [3_001, [3_001]]]) {
      const { queue, clock } = leased();
      await queue.deliver("a");
      clock.block(ms);
      await queue.deliver("b");
      await queue.finish("b");
      assert.deepEqual(queue.lines.map(({ ms }) => ms), logged);
    }
  });

  test("are not lost if the process stands still while it has no events", async () => {
    const { queue, clock } = leased();
    clock.block(10_000);
    await clock.advance(1_000);
    clock.block(10_000);
    await queue.deliver("a");
    await queue.finish("a");
    assert.deepEqual(queue.lines, []);
  });

  test("that may be lost are released instead of handled, unless the server has granted them again", async () => {
    const turn = [];
    const { queue, clock, lapse } = leased({ platform: { endOfTurn: (work) => turn.push(work) } });
    for (const id of ["a", "b", "c"]) await queue.deliver(id);
    await lapse();
    clock.block(4_000);
    await clock.advance(1_000);
    await queue.deliver("c", { attempt: 2 });
    await queue.deliver("d");
    while (turn.length > 0) turn.shift()();
    assert.deepEqual([queue.started, queue.told], [["a", "c", "d"], ["release b#1"]]);
  });
});

describe("an event that comes again", () => {
  const silent = () => new Promise(() => {});

  test("is acknowledged without its handler while its first acknowledgement is on its way", async () => {
    const { queue } = leased();
    await queue.deliver("a", { done: silent });
    await queue.finish("a");
    await queue.deliver("a", { attempt: 2 });
    assert.deepEqual([queue.started, queue.told], [["a"], ["done a#2"]]);
  });

  test("is handled while the report of its failure is on its way", async () => {
    for (const result of [{ retry: 0 }, { deadLetter: "spam" }]) {
      const { queue } = leased();
      await queue.deliver("a", { retry: silent, giveUp: silent });
      await queue.finish("a", result);
      await queue.deliver("a", { attempt: 2 });
      assert.deepEqual(queue.started, ["a", "a"]);
    }
  });

  test("is handled while its release is on its way", async () => {
    const turn = [];
    const { queue, lapse } = leased({ platform: { endOfTurn: (work) => turn.push(work) } });
    await queue.deliver("a");
    await queue.deliver("b", { release: silent });
    await lapse();
    while (turn.length > 0) turn.shift()();
    await queue.deliver("b", { attempt: 2 });
    assert.deepEqual(queue.started, ["a", "b"]);
  });

  test("is recognized among the last 4,096 that succeeded after their reservation", async () => {
    const { queue, clock, lapse } = leased({ subscribe: { concurrency: 5_000 } });
    for (let id = 0; id <= 4_096; id++) queue.add(`${id}`);
    await lapse();
    for (const { resolve } of queue.handlers.values()) resolve();
    await clock.advance(0);
    for (const id of ["0", "1", "4096"]) await queue.deliver(id, { attempt: 2 });
    assert.deepEqual(queue.started.slice(4_097), ["0"]);
    assert.deepEqual(queue.told.slice(4_097), ["done 1#2", "done 4096#2"]);
  });
});

describe("another event", () => {
  for (
    const [title, first, second] of [
      ["at another position", { position: 1 }, { position: 2, attempt: 2 }],
      ["of a server without positions", { position: undefined }, { position: undefined, attempt: 2 }],
      ["whose first delivery has a used position", { position: 1 }, { position: 1, attempt: 1 }],
    ]
  ) {
    test(`${title} is not taken for one that runs`, async () => {
      const { queue } = leased();
      await queue.deliver("a", first);
      await queue.deliver("b", second);
      assert.deepEqual(queue.started, ["a", "b"]);
    });

    test(`${title} is not taken for one that succeeded late`, async () => {
      const { queue, lapse } = leased();
      await queue.deliver("a", first);
      await lapse();
      await queue.finish("a");
      await queue.deliver("b", second);
      assert.deepEqual(queue.started, ["a", "b"]);
    });
  }

  test("may have the position of one that succeeded in time", async () => {
    const { queue } = leased();
    await queue.deliver("a", { position: 1 });
    await queue.finish("a");
    await queue.deliver("b", { position: 1, attempt: 2 });
    assert.deepEqual(queue.started, ["a", "b"]);
  });
});
