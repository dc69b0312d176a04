/** What a consumer asks of its server, and what it reports for each result of a handler. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { PlayedQueue } from "../../tests/support/fakes/played_queue.ts";
import { RefusedMessage } from "./broker.ts";

const THREE_ATTEMPTS = { queue: "mail", retry: { attempts: 3 } };

describe("the result of a handler", () => {
  test("is reported only after the handler has ended", async () => {
    const queue = new PlayedQueue();
    await queue.deliver("a", { attempt: 2, topic: "orders.eu" });
    const { topic, attempt, signal } = queue.handlers.get("a");
    assert.deepEqual([topic, attempt, signal.aborted, queue.told], ["orders.eu", 2, false, []]);
    await queue.finish("a");
    assert.deepEqual([queue.told, queue.lines, queue.consumer.problem], [["done a#2"], [], undefined]);
  });

  for (
    const [title, attempt, result, told] of [
      ["is a retry if it throws", 1, new Error("no ink"), "retry a#1 in 500"],
      ["is a later retry if it throws again", 2, new Error("no ink"), "retry a#2 in 1000"],
      ["is a retry at the time that it asks for", 1, { retry: 70 }, "retry a#1 in 70"],
      ["is a retry at once if it asks for the past", 1, { retry: -5 }, "retry a#1 in 0"],
      ["is a retry within the longest timer", 1, { retry: 2 ** 40 }, "retry a#1 in 2147483647"],
      ["is a dead letter if it says so", 1, { deadLetter: "spam" }, "giveUp a#1 after 1: spam"],
      ["is a dead letter if its last attempt throws", 3, new Error("no ink"), "giveUp a#3 after 3: no ink"],
      [
        "is a dead letter if its last attempt asks for a retry",
        3,
        { retry: 1 },
        "giveUp a#3 after 3: the handler asked for another delivery",
      ],
    ]
  ) {
    test(title, async () => {
      const queue = new PlayedQueue({ subscribe: THREE_ATTEMPTS });
      await queue.deliver("a", { attempt });
      await queue.finish("a", result);
      await queue.clock.advance(10_000);
      assert.deepEqual(queue.told, [told]);
    });
  }

  test("follows the broker's retry policy where the subscriber sets nothing", async () => {
    const queue = new PlayedQueue({
      subscribe: THREE_ATTEMPTS,
      retry: { attempts: 1, backoff: 20, maxBackoff: 30 },
    });
    await queue.deliver("a", { attempt: 2 });
    await queue.finish("a", new Error("no ink"));
    assert.deepEqual(queue.told, ["retry a#2 in 15"]);
  });

  test("is reported again, at growing intervals, until the server takes it", async () => {
    const queue = new PlayedQueue();
    const began = queue.clock.now();
    const times = [];
    await queue.deliver("a", {
      done() {
        if (times.push(queue.clock.now() - began) < 8) throw new Error("disk full");
      },
    });
    await queue.finish("a");
    assert.equal(queue.clock.keepsAlive, false);
    await queue.clock.advance(60_000);
    assert.deepEqual(times, [0, 50, 150, 350, 750, 1_550, 2_550, 3_550]);
    assert.deepEqual([queue.started, queue.lines.length], [["a"], 1]);
  });
});

describe("a dead letter", () => {
  test("is made of an unreadable event without its handler, and is counted and logged", async () => {
    let buried = 0;
    const queue = new PlayedQueue({ buried: () => buried++ });
    await queue.deliver("a", { unreadable: "not CBOR" });
    assert.deepEqual([queue.started, queue.told, buried], [[], ["giveUp a#1 after 1: not CBOR"], 1]);
    const [line] = queue.lines;
    assert.deepEqual([line.topic, line.queue, line.id, line.reason], ["orders", "mail", "a", "not CBOR"]);
  });

  test("is made of an event that comes back after its last attempt", async () => {
    const queue = new PlayedQueue({ subscribe: THREE_ATTEMPTS });
    await queue.deliver("a", { attempt: 4 });
    assert.deepEqual(queue.started, []);
    assert.match(queue.told.join(), /^giveUp a#4 after 3: its handler may or may not have finished/);
  });

  test("has a reason without passwords, of at most 4,096 well-formed characters", async () => {
    const queue = new PlayedQueue();
    const reasons = [];
    for (const deadLetter of ["redis://ann:hunter2@cache is down", `${"x".repeat(4_095)}😀 and more`]) {
      await queue.deliver("a", { giveUp: (reason) => void reasons.push(reason) });
      await queue.finish("a", { deadLetter });
    }
    assert.doesNotMatch(reasons[0], /hunter2/);
    assert.equal(reasons[1], `${"x".repeat(4_095)}\ufffd`);
  });

  test("is stored again after a failure of the server", async () => {
    let tries = 0;
    const queue = new PlayedQueue({ handle: () => ({ deadLetter: "spam" }) });
    await queue.deliver("a", { giveUp: () => ++tries === 1 ? Promise.reject(new Error("down")) : undefined });
    await queue.clock.advance(1_000);
    assert.deepEqual([tries, queue.told], [2, []]);
  });

  test("that is too large is not counted, and is stored soon after the limit was raised", async () => {
    let buried = 0;
    const queue = new PlayedQueue({ handle: () => ({ deadLetter: "spam" }), buried: () => buried++ });
    let fits = false;
    await queue.deliver("a", {
      giveUp: () => fits ? undefined : Promise.reject(new RefusedMessage("too large")),
    });
    await queue.clock.advance(120_000);
    assert.deepEqual([buried, queue.consumer.warnings.length], [0, 1]);
    fits = true;
    await queue.clock.advance(30_000);
    assert.deepEqual([buried, queue.told, queue.consumer.warnings], [1, [], []]);
  });
});

describe("a consumer", () => {
  test("asks only for as many events as it has free places", async () => {
    const queue = new PlayedQueue({ subscribe: { concurrency: 2 } });
    for (const id of ["a", "b", "c", "d"]) await queue.deliver(id);
    assert.deepEqual([queue.asked, queue.started], [[2, 1], ["a", "b"]]);
    await queue.finish("b");
    assert.deepEqual([queue.asked, queue.started], [[2, 1, 1], ["a", "b", "c"]]);
  });

  for (const pipelined of [false, true]) {
    const title = pipelined
      ? "fills the places of a whole turn with one request, if its server is pipelined"
      : "fills a free place without waiting for the end of the turn";
    test(title, async () => {
      const turn = [];
      const platform = { endOfTurn: (work) => turn.push(work) };
      const queue = new PlayedQueue({ subscribe: { concurrency: 2 }, pipelined, platform });
      queue.add("a");
      await queue.deliver("b");
      turn.shift()();
      await queue.finish("a");
      await queue.finish("b");
      for (const work of turn.splice(0)) work();
      await queue.clock.advance(0);
      assert.deepEqual(queue.asked, pipelined ? [2, 2] : [2, 1]);
    });
  }

  test("asks a failing server at growing intervals, and begins anew at its next outage", async () => {
    const queue = new PlayedQueue();
    for (const id of ["a", "b"]) {
      queue.failure = new Error("no leader");
      await queue.deliver(id);
      assert.equal(queue.lines.at(-1).level, "error");
      const before = queue.asked.length;
      await queue.clock.advance(349);
      assert.equal(queue.asked.length - before, 2);
      queue.failure = undefined;
      await queue.clock.advance(1);
      assert.equal(queue.started.at(-1), id);
    }
    assert.deepEqual(queue.lines.map(({ level }) => level), ["error", "info", "error", "info"]);
  });
});
