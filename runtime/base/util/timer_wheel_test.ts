import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { describe, test } from "node:test";
import { below, seeded } from "../system/random.ts";
import { TimerWheel, WheelTimer, withSharedTimers } from "./timer_wheel.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";

class Recorder extends WheelTimer {
  readonly #fired: (timer: Recorder) => void;

  constructor(fired: (timer: Recorder) => void) {
    super();
    this.#fired = fired;
  }

  fire(): void {
    this.#fired(this);
  }
}

describe("TimerWheel", () => {
  test("a call that ends just after its mesh has closed leaves no timer", () => {
    const [timers, leftovers] = [new Set(), new Set()];
    const after = (_, run) => (timers.add(run), { cancel: () => timers.delete(run) });
    const wheel = new TimerWheel({ now: () => 0, after, leftovers });
    const call = new Recorder(assert.fail);
    wheel.set(call, 5_000);
    for (const free of leftovers) free();
    assert.equal(timers.size, 1);
    wheel.cancel(call);
    assert.deepEqual([timers.size, leftovers.size], [0, 0]);
  });

  test("a timer fires at its time, not before", async () => {
    const clock = new VirtualClock();
    const wheel = new TimerWheel(clock);
    let fired = 0;
    wheel.set(new Recorder(() => fired++), clock.now() + 5_003);
    await clock.advance(5_002);
    assert.equal(fired, 0);
    await clock.advance(1);
    assert.equal(fired, 1);
    assert.equal(wheel.size, 0);
    await clock.advance(60_000);
    assert.equal(fired, 1);
  });

  test("a canceled timer never fires, and the wheel does not wake for an empty slot again and again", async () => {
    const clock = new VirtualClock();
    const wheel = new TimerWheel(clock);
    let fired = 0;
    for (let i = 0; i < 100; i++) {
      const timer = new Recorder(() => fired++);
      wheel.set(timer, clock.now() + 1_000 + i);
      wheel.cancel(timer);
      wheel.cancel(timer);
    }
    assert.equal(wheel.size, 0);
    assert.equal(clock.pending, 1, "one timer of the clock serves all");
    await clock.advance(10_000);
    assert.equal(fired, 0);
    assert.equal(clock.pending, 0);
  });

  test("a short deadline is found without looking at each of many long ones", async () => {
    const clock = new VirtualClock();
    const wheel = new TimerWheel(clock);
    let read = 0;
    for (let i = 0; i < 1_000; i++) {
      const timer = new Recorder(() => {});
      let at = 0;
      Object.defineProperty(timer, "at", {
        get: () => {
          read++;
          return at;
        },
        set: (value: number) => at = value,
      });
      wheel.set(timer, clock.now() + 600_000 + 4 * i);
    }
    let fired = 0;
    const short = () => {
      if (++fired < 100) wheel.set(new Recorder(short), clock.now() + 10);
    };
    wheel.set(new Recorder(short), clock.now() + 10);
    await clock.advance(1_000);
    assert.equal(fired, 100);
    assert.ok(read < 5_000, `${read} times`);
  });

  test("a timer that is set again fires only at its new time", async () => {
    const clock = new VirtualClock();
    const wheel = new TimerWheel(clock);
    const times: number[] = [];
    const start = clock.now();
    const timer = new Recorder(() => times.push(clock.now() - start));
    wheel.set(timer, start + 50);
    wheel.set(timer, start + 9_000);
    wheel.set(timer, start + 20);
    await clock.advance(20_000);
    assert.deepEqual(times, [20]);
  });

  test("a timer that fires can cancel and reset another one that is due", () => {
    // A clock that wakes late, so that three fall due at once.
    let now = 0;
    let wake = () => {};
    const clock = {
      now: () => now,
      wall: () => now,
      after(_ms: number, callback: () => void) {
        wake = callback;
        return { cancel: () => wake = () => {} };
      },
    };
    const wheel = new TimerWheel(clock);
    const log: string[] = [];
    const canceled = new Recorder(() => log.push("canceled"));
    const moved = new Recorder(() => log.push(`moved ${now}`));
    const first = new Recorder(() => {
      log.push(`first ${now}`);
      wheel.cancel(canceled);
      wheel.set(moved, 500);
    });
    wheel.set(canceled, 30);
    wheel.set(moved, 20);
    wheel.set(first, 10);
    now = 100;
    wake();
    assert.deepEqual(log, ["first 100"]);
    assert.equal(wheel.size, 1);
    now = 500;
    wake();
    assert.deepEqual(log, ["first 100", "moved 500"]);
    assert.equal(wheel.size, 0);
  });

  test("a timer set to a time in the past fires as soon as possible", async () => {
    const clock = new VirtualClock();
    const wheel = new TimerWheel(clock);
    await clock.advance(100_000);
    let fired = 0;
    wheel.set(new Recorder(() => fired++), clock.now() - 50_000);
    await clock.advance(0);
    assert.equal(fired, 1);
  });

  for (const seed of [1, 2, 3]) {
    test(`any mix of timers fires exactly as set (seed ${seed})`, async () => {
      const random = seeded(seed);
      const clock = new VirtualClock();
      const wheel = new TimerWheel(clock, { tick: 4, slots: 16 });
      const start = clock.now();
      const expected: number[] = [];
      const fired: number[] = [];
      const set: [Recorder, number][] = [];
      for (let round = 0; round < 60; round++) {
        for (let i = below(random, 5); i > 0; i--) {
          const at = clock.now() + below(random, 700);
          const timer = new Recorder(() => {
            fired.push(at - start);
            assert.equal(clock.now(), at);
          });
          wheel.set(timer, at);
          set.push([timer, at]);
        }
        if (set.length > 0 && random.next() < 0.5) {
          const [timer, at] = set.splice(below(random, set.length), 1)[0]!;
          if (at > clock.now()) wheel.cancel(timer);
          else expected.push(at - start);
        }
        await clock.advance(below(random, 90));
      }
      await clock.advance(1_000);
      for (const [, at] of set) expected.push(at - start);
      assert.deepEqual(fired, expected.toSorted((a, b) => a - b));
      assert.equal(wheel.size, 0);
    });
  }

  test("the error for a timer wheel that is used wrongly says what is wrong", () => {
    const clock = new VirtualClock();
    assert.throws(() => new TimerWheel(clock, { tick: 0 }), /tick must be above 0 ms: current value is 0/);
    assert.throws(() => new TimerWheel(clock, { slots: 12 }), /power of two: current value is 12/);
  });
});

test("shared timers need one timer of the clock, and call back in their own async contexts", async () => {
  const virtual = new VirtualClock();
  const asked = [];
  const after = (ms, callback, options) => (asked.push([ms, options]), virtual.after(ms, callback));
  const clock = withSharedTimers({ now: () => virtual.now(), wall: () => virtual.wall(), after });
  const storage = new AsyncLocalStorage();
  const fired = [];
  const fire = () => (fired.push(storage.getStore()), timers[2].cancel());
  const timers = [9.1, 9.2, 9.3, 50].map((ms, n) => storage.run(n, () => clock.after(ms, fire)));
  timers[3].cancel();
  clock.after(20, () => {}, { background: false });
  assert.deepEqual(asked, [[10, undefined], [20, { background: false }]]);
  await virtual.advance(100);
  assert.deepEqual(fired, [0, 1]);
  assert.equal(withSharedTimers(virtual), virtual);
});
