/** When a consumer starts its handlers: in each turn of the event loop, and after crashes. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { PlayedQueue } from "../../tests/support/fakes/played_queue.ts";

describe("the number of handlers that start in a turn", () => {
  /** A queue with a lease of five seconds. `turn` ends a turn after `ms`, and returns how many handlers it had. */
  function paced(options = {}) {
    const ends = [];
    const platform = { endOfTurn: (work) => ends.push(work) };
    const queue = new PlayedQueue({ platform, subscribe: { concurrency: 1_000 }, ...options });
    async function deliver(count) {
      for (let id = 0; id < count; id++) queue.add(`${id}`);
      await queue.clock.advance(0);
    }
    function turn(ms) {
      const started = queue.started.splice(0).length;
      queue.clock.block(ms);
      for (const end of ends.splice(0)) end();
      return started;
    }
    return { queue, clock: queue.clock, deliver, turn };
  }

  test("begins at one, and grows fourfold while handlers are quick", async () => {
    const { deliver, turn } = paced();
    await deliver(100);
    assert.deepEqual([1, 1, 1, 1, 1].map(turn), [1, 4, 16, 64, 15]);
  });

  test("is what fits into half a second, but at least one", async () => {
    const { deliver, turn } = paced();
    await deliver(100);
    assert.deepEqual([150, 750, 1_000, 750, 1].map(turn), [1, 3, 2, 1, 1]);
  });

  test("is what fits into a fifth of a short lease", async () => {
    const { deliver, turn } = paced({ lease: 1_000 });
    await deliver(100);
    assert.deepEqual([100, 1].map(turn), [1, 2]);
  });

  test("is all that is reserved once events have gone back for being late, until handlers are quick again", async () => {
    const { queue, clock, deliver, turn } = paced({ releasesLateMessages: true });
    await deliver(10);
    assert.deepEqual([250, 501, 0].map(turn), [1, 2, 0]);
    assert.deepEqual(queue.told, [3, 4, 5, 6, 7, 8, 9].map((id) => `release ${id}#1`));
    await deliver(1);
    for (let id = 0; id < 2_000; id++) queue.add(`more ${id}`);
    queue.asked.length = 0;
    for (const ms of [250, 500, 1, 1, 1, 1, 0, 0]) {
      turn(ms);
      await clock.advance(0);
    }
    assert.deepEqual(queue.asked.slice(0, 6), [2, 2, 8, 32, 128, 512]);
    assert.equal(queue.told.length, 7);
  });

  test("is kept through a turn with few events, but not through a long pause", async () => {
    for (const [pause, expected] of [[1_000, 16], [1_001, 1]]) {
      const { clock, deliver, turn } = paced();
      await deliver(6);
      assert.deepEqual([0, 0, 0].map(turn), [1, 4, 1]);
      await clock.advance(pause);
      await deliver(100);
      assert.equal(turn(0), expected);
    }
  });
});

describe("an event whose deliveries were interrupted", () => {
  const interrupted = (attempt) => ({ attempt, begin() {} });

  test("waits for others of its kind from its third delivery on, unlike one that has only failed", async () => {
    const queue = new PlayedQueue();
    await queue.deliver("a", interrupted(3));
    await queue.deliver("third", interrupted(3));
    await queue.deliver("second", interrupted(2));
    await queue.deliver("failed", { attempt: 3 });
    assert.deepEqual(queue.started, ["a", "second", "failed"]);
  });

  test("waits at its second delivery if that is its last, and not to become a dead letter", async () => {
    const queue = new PlayedQueue({ subscribe: { retry: { attempts: 2 } } });
    await queue.deliver("a", interrupted(2));
    await queue.deliver("b", interrupted(2));
    await queue.deliver("c", interrupted(3));
    assert.deepEqual(queue.started, ["a"]);
    assert.match(queue.told.join(), /^giveUp c#3/);
  });

  test("goes back to its queue if it cannot begin soon", async () => {
    const queue = new PlayedQueue({ releasesLateMessages: true });
    for (const id of "ab") await queue.deliver(id, interrupted(3));
    await queue.clock.advance(1_000);
    await queue.finish("a");
    assert.deepEqual([queue.started, queue.told], [["a"], ["release b#3", "done a#3"]]);
  });

  test("has its last attempt alone", async () => {
    const queue = new PlayedQueue();
    for (const [id, attempt] of [["a", 3], ["b", 3], ["last", 20]]) {
      await queue.deliver(id, interrupted(attempt));
    }
    await queue.finish("a");
    assert.deepEqual(queue.started, ["a", "b"]);
    await queue.finish("b");
    await queue.deliver("c", interrupted(3));
    assert.deepEqual(queue.started, ["a", "b", "last"]);
    await queue.finish("last");
    assert.equal(queue.started.at(-1), "c");
  });

  test("runs beside one more for each that the process survives, until none is left", async () => {
    const queue = new PlayedQueue();
    for (const id of "abcd") await queue.deliver(id, interrupted(3));
    await queue.finish("a");
    assert.equal(queue.started.join(""), "abc");
    await queue.finish("b");
    for (const id of "ef") await queue.deliver(id, interrupted(3));
    assert.equal(queue.started.join(""), "abcde");
    for (const id of "cdef") await queue.finish(id);
    for (const id of "gh") await queue.deliver(id, interrupted(3));
    assert.equal(queue.started.join(""), "abcdefg");
  });

  test("waits for one of another subscription of the process, until that subscription closes", async () => {
    const first = new PlayedQueue();
    const second = new PlayedQueue({ clock: first.clock });
    await first.deliver("a", interrupted(3));
    await second.deliver("b", interrupted(3));
    assert.deepEqual(second.started, []);
    void first.consumer[Symbol.asyncDispose]();
    await first.clock.advance(0);
    assert.deepEqual(second.started, ["b"]);
  });

  test("is handled only after the server has counted the attempt", async () => {
    const queue = new PlayedQueue();
    let tries = 0;
    await queue.deliver("a", {
      attempt: 2,
      begin: () => ++tries === 1 ? Promise.reject(new Error("down")) : undefined,
    });
    assert.deepEqual(queue.started, []);
    await queue.clock.advance(50);
    assert.deepEqual(queue.started, ["a"]);
  });
});
