import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { endOfTurn } from "../../../adapters/machine/event_loop.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { MuonError } from "../../base/model/errors.ts";
import { lineLogger } from "../../base/log/log.ts";
import { seeded } from "../../base/system/random.ts";
import { BROKER_ABILITIES } from "./abilities.ts";
import { RefusedMessage } from "../broker.ts";
import { ChangeNotifier } from "./changes.ts";
import { createBroker } from "../create_broker.ts";

const turn = () => new Promise((resolve) => setImmediate(resolve));

/** A broker whose server the test plays. `block` lets time pass without timers, as a handler that computes. */
function scripted({ pipelined = false } = {}) {
  const timers = new VirtualClock({ settle: turn });
  let blocked = 0;
  const clock = {
    now: () => timers.now() + blocked,
    wall: () => timers.wall() + blocked,
    after: (ms, callback) => timers.after(ms, callback),
  };
  const changes = new ChangeNotifier(timers, 1_000);
  const [waiting, results, renewals, lines] = [[], [], [], []];
  const server = {
    results,
    renewals,
    lines,
    clock,
    failure: undefined,
    block: (ms) => void (blocked += ms),
    advance: (ms) => timers.advance(ms),
    async until(condition) {
      for (let i = 0; i < 1_000 && !condition(); i++) await turn();
      assert.ok(condition(), `${condition}`);
    },
    deliver(id, more = {}) {
      const tell = (what) => () => void results.push(`${what} ${id}#${more.attempt ?? 1}`);
      const [done, retry, giveUp, release] = ["done", "retry", "giveUp", "release"].map(tell);
      waiting.push({
        topic: "t",
        message: messageOf(id),
        attempt: 1,
        position: id,
        done,
        retry,
        giveUp,
        release,
        ...more,
      });
      changes.wake();
    },
    broker: createBroker({
      name: "scripted",
      can: { ...BROKER_ABILITIES.http, durable: true },
      publish: () => Promise.resolve(1),
      join: () =>
        Promise.resolve({
          async take(count, signal) {
            if (waiting.length === 0) await changes.after(changes.count, { signal });
            if (server.failure) throw server.failure;
            return waiting.splice(0, count);
          },
          renew: () => void renewals.push(clock.now()),
          leave() {},
          pipelined,
        }),
      async [Symbol.asyncDispose]() {},
    }, {
      system: { clock, random: seeded(1), platform: { endOfTurn } },
      log: lineLogger((line) => lines.push(line), { time: false }),
    }),
    [Symbol.asyncDispose]: () => server.broker[Symbol.asyncDispose](),
  };
  return server;
}

describe("a subscription of a driver", () => {
  test("renews in time while 64 handlers compute for 150 ms each", async () => {
    await using server = scripted();
    const began = server.clock.now();
    for (let i = 0; i < 64; i++) server.deliver(`${i}`);
    await server.broker.subscribe("t", async () => {
      await undefined;
      server.block(150);
    }, { queue: "q" });
    await server.until(() => server.results.length === 64);
    const times = [began, ...server.renewals, server.clock.now()];
    assert.ok(times.every((time, i) => i === 0 || time - times[i - 1] < 4_000), `${times}`);
    assert.deepEqual(server.lines, []);
  });

  for (const pipelined of [false, true]) {
    test(`takes the next event ${pipelined ? "before" : "after"} the server has confirmed the last`, async () => {
      await using server = scripted({ pipelined });
      const [handled, confirmation] = [[], Promise.withResolvers()];
      server.deliver("1", { done: () => confirmation.promise });
      server.deliver("2");
      await server.broker.subscribe("t", ({ message }) => void handled.push(message.id), { concurrency: 1 });
      for (let i = 0; i < 10; i++) await turn();
      assert.deepEqual(handled, pipelined ? ["1", "2"] : ["1"]);
      confirmation.resolve();
      await server.until(() => handled.length === 2);
    });
  }

  test("takes no event in place of one whose acknowledgement has failed", async () => {
    await using server = scripted({ pipelined: true });
    let failures = 1;
    server.deliver("1", { done: () => failures-- > 0 ? Promise.reject(new Error("full")) : undefined });
    server.deliver("2");
    await server.broker.subscribe("t", () => {}, { concurrency: 1 });
    for (let i = 0; i < 10; i++) await turn();
    assert.deepEqual(server.results, []);
    await server.advance(1_000);
    await server.until(() => server.results.length === 1);
  });

  test("logs a reservation that was lost, and does not handle the event again when it comes back", async () => {
    await using server = scripted();
    let runs = 0;
    await server.broker.subscribe("t", () => void (runs++, server.block(7_000)), { queue: "q" });
    server.deliver("1");
    await server.until(() => server.results.length === 1);
    server.deliver("1", { attempt: 2 });
    await server.until(() => server.results.length === 2);
    assert.deepEqual([runs, server.results], [1, ["done 1#1", "done 1#2"]]);
    assert.match(server.lines.join("\n"), /^warn .*stood still.*--broker_lease.* events=1 ms=7000/);
  });

  test("gives the result of a running handler to an event that comes again meanwhile", async () => {
    await using server = scripted();
    const gates = [];
    await server.broker.subscribe("t", () => new Promise((done) => gates.push(done)), { queue: "q" });
    server.deliver("1");
    await server.until(() => gates.length === 1);
    server.deliver("1", { attempt: 2 });
    await server.advance(10);
    gates[0]();
    await server.advance(10);
    assert.deepEqual([gates.length, server.results], [1, ["done 1#2"]]);
  });

  test("has a problem while its server fails, and logs that once", async () => {
    await using server = scripted();
    const subscription = await server.broker.subscribe("t", () => {}, { queue: "q" });
    server.failure = new Error("no leader");
    await server.advance(30_000);
    assert.match(subscription.problem.message, /no leader/);
    server.failure = undefined;
    await server.advance(5_000);
    assert.equal(subscription.problem, undefined);
    assert.deepEqual(server.lines.map((line) => line.split(" topic=")[0].trim()), [
      "error cannot receive events from the broker; trying again",
      "info  events are received again",
    ]);
  });

  test("ends within seconds of its signal although its server is silent", async () => {
    await using server = scripted();
    const subscription = await server.broker.subscribe("t", () => {}, { queue: "q" });
    server.deliver("1", { done: () => new Promise(() => {}) });
    await server.advance(10);
    let ended = false;
    void subscription.drain(AbortSignal.abort()).then(() => ended = true);
    await server.advance(10);
    await server.advance(3_000);
    assert.ok(ended);
    assert.match(server.lines[0], /^warn +the broker does not respond/);
  });

  test("leaves an event that does not fit as a dead letter in its queue, and goes on", async () => {
    await using server = scripted();
    await server.broker.subscribe("t", () => ({ deadLetter: "no" }), { queue: "q", concurrency: 1 });
    server.deliver("large", { giveUp: () => Promise.reject(new RefusedMessage("too large")) });
    server.deliver("small");
    await server.until(() => server.results.length === 1);
    assert.deepEqual(server.results, ["giveUp small#1"]);
    assert.match(server.lines[0], /^error the result of an event was not stored/);
  });

  test("runs interrupted events alone at first, those with the fewest attempts first", async () => {
    await using server = scripted();
    const [begun, gates] = [[], []];
    for (const [id, attempt] of [["poison", 5], ["a", 3], ["b", 3], ["c", 3], ["last", 20], ["once", 2]]) {
      server.deliver(id, { attempt, begin: () => void begun.push(id) });
    }
    await server.broker.subscribe("t", () => new Promise((done) => gates.push(done)), { queue: "q" });
    const rounds = [];
    while (server.results.length < 6) {
      await server.advance(10);
      rounds.push(begun.splice(0).join(" "));
      for (const done of gates.splice(0)) done();
    }
    assert.deepEqual(rounds.filter(Boolean), ["once a", "b c", "poison", "last"]);
  });
});

describe("a server that refuses retries or dead letters", () => {
  const VERDICTS = {
    giveUp: { deadLetter: "bad" },
    retry: { retry: 1 },
    postpone: { retry: 1, counted: false },
  };

  /** Delivers bad events, for which the server refuses a request, and then a good event. */
  async function refusing(request, { count, bytes = 0, status = "failed_precondition" }) {
    const server = Object.assign(scripted(), {
      requests: 0,
      stored: 0,
      runs: 0,
      released: [],
      refuses: true,
    });
    const body = new Uint8Array(bytes);
    server.deliverBad = () => {
      for (let n = 0; n < count; n++) {
        server.deliver(`${n}`, {
          message: { ...messageOf("bad"), body },
          release: (how) => void server.released.push(how),
          [request]() {
            server.requests++;
            if (server.refuses) throw new MuonError(status, "grant WRITE");
            server.stored++;
          },
        });
      }
      server.deliver("good");
    };
    server.deliverBad();
    server.subscription = await server.broker.subscribe("t", ({ message }) => {
      server.runs++;
      return message.id === "bad" ? VERDICTS[request] : undefined;
    }, { queue: "q", concurrency: 1 });
    return server;
  }

  for (const request of Object.keys(VERDICTS)) {
    test(`holds up no other event while ${request} fails, and gets the request again`, async () => {
      await using server = await refusing(request, { count: 3 });
      await server.until(() => server.results.includes("done good#1"));
      const outcome = request === "giveUp" ? "dead letter" : "retry";
      assert.deepEqual(server.subscription.warnings, [
        `a ${outcome} cannot be stored, so its event stays in the queue: grant WRITE`,
      ]);
      await server.advance(120_000);
      assert.ok(server.requests < 3 * 20, `${server.requests} requests`);
      assert.equal(server.lines.length, 1);
      server.refuses = false;
      await server.advance(30_000);
      assert.deepEqual([server.stored, server.runs, server.subscription.warnings], [3, 4, []]);
    });
  }

  for (const flood of [{ count: 1_001 }, { count: 3, bytes: 16 * 2 ** 20, status: "resource_exhausted" }]) {
    test(`gets back the last of ${flood.count} refused letters, for which the process has no room`, async () => {
      await using server = await refusing("giveUp", flood);
      await server.until(() => server.results.length === 2);
      assert.deepEqual(server.results, [`retry ${flood.count - 1}#1`, "done good#1"]);
    });
  }

  test("has no warning after a grant or a raised limit, also if it got a letter back", async () => {
    await using server = await refusing("giveUp", { count: 2, bytes: 32 * 2 ** 20 });
    await server.advance(1_000);
    server.refuses = false;
    await server.advance(30_000);
    assert.deepEqual([server.stored, server.subscription.warnings], [1, []]);
    let fits = false;
    const message = { ...messageOf("bad"), body: new Uint8Array(32 * 2 ** 20) };
    const giveUp = () => fits ? undefined : Promise.reject(new RefusedMessage("too large"));
    for (const id of ["held", "back"]) server.deliver(id, { message, giveUp });
    server.deliver("small", { message: messageOf("bad") });
    await server.until(() => server.results.includes("giveUp small#1"));
    assert.ok(server.results.includes("retry back#1"));
    assert.match(server.subscription.warnings.join(), /too large$/);
    fits = true;
    await server.advance(30_000);
    assert.deepEqual(server.subscription.warnings, []);
  });

  test("stops the subscription, with a warning, when refused retries fill the room", async () => {
    await using server = await refusing("retry", { count: 2, bytes: 32 * 2 ** 20 });
    for (const round of [0, 1]) {
      await server.advance(1_000);
      assert.deepEqual([server.results.length, server.runs], [round, 3 * round + 2]);
      assert.match(server.subscription.warnings[1], /other events have to wait/);
      server.refuses = false;
      await server.advance(30_000);
      server.refuses = true;
      server.deliverBad();
    }
  });

  test("does not delay a stop, unless it is only away", async () => {
    for (const status of ["permission_denied", "unavailable"]) {
      await using server = await refusing("giveUp", { count: 1, status });
      await server.advance(100_000);
      const drained = server.subscription.drain();
      await server.advance(1);
      server.refuses = false;
      await server.advance(2_000);
      await drained;
      const expected = status === "unavailable" ? [1, []] : [0, [{ begun: false }]];
      assert.deepEqual([server.stored, server.released], expected);
    }
  });
});

describe("createBroker", () => {
  test("refuses a driver that lacks what it declares", () => {
    assert.throws(
      () => createBroker({ name: "half", can: BROKER_ABILITIES.redis }, {}),
      /^TypeError: The driver "half" declares can\.replay, but has no "read"/,
    );
  });

  test("refuses an event for later if the driver cannot keep it, and names brokers that can", async () => {
    await using server = scripted();
    await assert.rejects(server.broker.publish("t", messageOf("1"), { at: Date.now() + 1_000 }), {
      status: "unimplemented",
      detail: /cannot keep an event for later; these brokers can: sqlite/,
    });
  });
});
