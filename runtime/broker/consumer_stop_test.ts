/** How a consumer drains and closes. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { PlayedQueue } from "../../tests/support/fakes/played_queue.ts";
import { track } from "../../tests/support/stepped_time.ts";

/** In a turn that never ends, only the first handler starts. */
const ENDLESS_TURN = { endOfTurn() {} };

async function drain(queue, signal = undefined) {
  const drained = track(queue.consumer.drain(signal));
  await queue.clock.advance(0);
  return drained;
}

async function close(queue) {
  const closed = track(queue.consumer[Symbol.asyncDispose]());
  await queue.clock.advance(0);
  return closed;
}

describe("a consumer that drains", () => {
  test("hands waiting events over at once, takes no more, and lets running handlers finish", async () => {
    const queue = new PlayedQueue({ platform: ENDLESS_TURN, retires: true });
    await queue.deliver("a");
    await queue.deliver("b");
    const drained = await drain(queue);
    await queue.deliver("c");
    await queue.clock.advance(60_000);
    assert.deepEqual([drained.state, queue.told], ["pending", ["release b#1"]]);
    assert.equal(queue.handlers.get("a").signal.aborted, false);
    await queue.finish("a");
    assert.deepEqual([drained.state, queue.told], ["resolved", ["release b#1", "done a#1"]]);
  });

  test("neither starts nor releases again an event that it has handed over", async () => {
    const turn = [];
    const queue = new PlayedQueue({ platform: { endOfTurn: (work) => turn.push(work) } });
    await queue.deliver("a");
    await queue.deliver("b");
    await drain(queue);
    turn.shift()();
    assert.deepEqual([queue.started, queue.told], [["a"], ["release b#1"]]);
  });

  test("hands over an event that was on its way", async () => {
    const queue = new PlayedQueue();
    queue.add("a");
    const drained = await drain(queue);
    assert.deepEqual([drained.state, queue.started, queue.told], ["resolved", [], ["release a#1"]]);
  });

  for (const [kind, subscribe] of [["with", { queue: "mail" }], ["without", {}]]) {
    test(`interrupts its handlers at its signal, ${kind} a queue`, async () => {
      const queue = new PlayedQueue({ subscribe, retires: true });
      const patience = new AbortController();
      await queue.deliver("a");
      const drained = await drain(queue, patience.signal);
      patience.abort();
      await queue.clock.advance(0);
      assert.deepEqual([drained.state, queue.told.at(-1)], ["resolved", "release a#1 begun"]);
    });
  }

  for (
    const [reason, options] of [
      ["it has no queue", { subscribe: { concurrency: 1 } }],
      ["its server asks for that", { subscribe: { queue: "mail", concurrency: 1 }, retiresFromQueue: true }],
    ]
  ) {
    test(`first handles the events that the server has for it, if ${reason}`, async () => {
      const queue = new PlayedQueue({ ...options, retires: true });
      for (const id of ["a", "b", "c"]) await queue.deliver(id);
      const drained = await drain(queue);
      for (const id of ["a", "b", "c"]) await queue.finish(id);
      assert.deepEqual([drained.state, queue.told], ["resolved", [
        "retire",
        "done a#1",
        "done b#1",
        "done c#1",
      ]]);
    });
  }

  test("waits for an event that the server keeps back behind a running one", async () => {
    const queue = new PlayedQueue({ subscribe: {}, retires: true });
    await queue.deliver("a", { done: () => queue.add("b") });
    const drained = await drain(queue);
    await queue.finish("a");
    await queue.finish("b");
    assert.deepEqual([drained.state, queue.told], ["resolved", ["retire", "done b#1"]]);
  });

  test("ends if its last handler finishes while it asks for more", async () => {
    const answers = [];
    const queue = new PlayedQueue({
      subscribe: {},
      retires: true,
      take: () => new Promise((answer) => answers.push(answer)),
    });
    const answer = (...events) => {
      answers.shift()(events);
      return queue.clock.advance(0);
    };
    const drained = await drain(queue);
    await answer({ message: { id: "a" }, attempt: 1, done() {} });
    await queue.finish("a");
    await answer();
    await answer();
    assert.equal(drained.state, "resolved");
  });

  test("does not wait for a server that fails", async () => {
    const queue = new PlayedQueue({ subscribe: { concurrency: 1 }, retires: true });
    await queue.deliver("a");
    const drained = await drain(queue);
    queue.failure = new Error("down");
    await queue.finish("a");
    assert.equal(drained.state, "resolved");
  });

  test("ends without a queue, although its server cannot retire it", async () => {
    for (const retire of [undefined, () => Promise.reject(new Error("down"))]) {
      assert.equal((await drain(new PlayedQueue({ subscribe: {}, retire }))).state, "resolved");
    }
  });

  test("does not retire if its time is over, or it is closed", async () => {
    const queue = new PlayedQueue({ subscribe: {}, retires: true });
    await drain(queue, AbortSignal.abort());
    await drain(queue);
    assert.deepEqual(queue.told, []);
  });
});

describe("a consumer that closes", () => {
  test("aborts its handlers, releases their events, and ignores their late results", async () => {
    const queue = new PlayedQueue({ platform: ENDLESS_TURN, subscribe: { concurrency: 2 } });
    await queue.deliver("a");
    await queue.deliver("b");
    assert.equal((await close(queue)).state, "resolved");
    assert.equal(queue.handlers.get("a").signal.reason.status, "canceled");
    await queue.finish("a");
    assert.deepEqual([queue.told, queue.lines], [["release a#1 begun", "release b#1"], []]);
  });

  test("counts no attempt for a handler that has only waited for its service", async () => {
    const queue = new PlayedQueue();
    await queue.deliver("a");
    queue.handlers.get("a").setAwaitsForward(true);
    await close(queue);
    assert.deepEqual(queue.told, ["release a#1"]);
  });

  test("does not start a handler whose attempt the server was still counting", async () => {
    const queue = new PlayedQueue();
    const counted = Promise.withResolvers();
    await queue.deliver("a", { attempt: 2, begin: () => counted.promise });
    await close(queue);
    counted.resolve();
    await queue.clock.advance(0);
    assert.deepEqual([queue.started, queue.told], [[], ["release a#2 begun"]]);
  });

  test("leaves the server once, after the last result is stored, and keeps no timer", async () => {
    let left = 0;
    const queue = new PlayedQueue({ handle() {}, renew() {}, ended: () => void left++ });
    const stored = Promise.withResolvers();
    const closed = track(queue.consumer.closed);
    await queue.deliver("a", { done: () => stored.promise });
    await close(queue);
    assert.deepEqual([left, closed.state], [0, "pending"]);
    stored.resolve();
    await close(queue);
    assert.deepEqual([left, closed.state, queue.told, queue.clock.pending], [1, "resolved", [], 0]);
  });

  test("renews nothing while it leaves the server", async () => {
    let renewals = 0;
    const queue = new PlayedQueue({ renew: () => void renewals++, ended: () => new Promise(() => {}) });
    await close(queue);
    await queue.clock.advance(2_999);
    assert.equal(renewals, 0);
  });

  test("gives a silent server three seconds, and then stops renewing", async () => {
    const queue = new PlayedQueue({ renew() {} });
    await queue.deliver("a", { release: () => new Promise(() => {}) });
    const closed = await close(queue);
    await queue.clock.advance(2_999);
    assert.equal(closed.state, "pending");
    await queue.clock.advance(1);
    assert.deepEqual([closed.state, queue.clock.pending], ["resolved", 0]);
  });

  test("tries a failed report once more, and logs that it is lost", async () => {
    let tries = 0;
    const queue = new PlayedQueue({ handle() {} });
    await queue.deliver("a", { done: () => Promise.reject(new Error(`failure ${++tries}`)) });
    assert.equal((await close(queue)).state, "resolved");
    assert.deepEqual(queue.lines.map(({ error }) => error.message), ["failure 1", "failure 2"]);
  });

  test("takes the end of its own request for no failure of the server", async () => {
    const queue = new PlayedQueue();
    queue.failure = new Error("aborted");
    await close(queue);
    assert.deepEqual([queue.lines, queue.consumer.problem], [[], undefined]);
  });

  test("takes the end of its own request for no recovery of the server", async () => {
    let requests = 0;
    const take = (_, signal) =>
      ++requests === 1
        ? Promise.reject(new Error("down"))
        : new Promise((resolve) => signal.addEventListener("abort", () => resolve([])));
    const queue = new PlayedQueue({ take });
    await queue.clock.advance(1_000);
    await close(queue);
    assert.deepEqual(queue.lines.map(({ level }) => level), ["error"]);
  });
});
