import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, Service, Subscribe } from "../../../mod.ts";
import { ServiceCore } from "../../../runtime/service/service_core.ts";
import { outboxes } from "../../../runtime/events/outboxes.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../../testing.ts";
import { Every, Workflow, workflows } from "../../../os/mod.ts";
import { DueWorkMonitor } from "./due_work.ts";
import { MINUTE } from "./wake_times.ts";

const HOUR = 60 * MINUTE;

/** Each piece of work takes two minutes, which is longer than a call waits for stored work. */
function createWorld() {
  const clock = new VirtualClock({ start: Date.parse("2030-01-01T00:10:00Z") });
  const options = { ...inMemory({ isolated: true }), system: createVirtualSystem({ clock }) };
  const done = [];
  const work = (name) => sleep(clock, 2 * MINUTE).then(() => void done.push(name));

  @Service("chores")
  class Chores {
    @Every(HOUR)
    job() {
      return work("job");
    }
    @Subscribe("event", { queue: "chores" })
    event() {
      return work("event");
    }
    @Subscribe("background", { queue: "chores" })
    background(_, ctx) {
      ctx.waitUntil(work("background"));
    }
    @Workflow()
    async run(_, flow) {
      await flow.step("work", () => work("run"));
    }
  }

  async function start(sleeps = true) {
    let due;
    const beforeStart = () => due = new DueWorkMonitor(ServiceCore.partsOf(service), { sleeps });
    const service = createService({ ...options, beforeStart }).handle(Chores);
    await service.start();
    await clock.advance(0);
    /** Returns what was done when the call ended, and how long the call took. */
    const wake = async () => {
      const began = clock.now();
      let result;
      void due.finish().then(() => result = { done: done.splice(0), took: clock.now() - began });
      await clock.advance(4 * MINUTE);
      return result;
    };
    return Object.assign(service, { wake });
  }
  return { clock, done, start };
}

test("a call of the cron job lasts as long as an event, its background work or a run", async () => {
  await using service = await createWorld().start();
  assert.deepEqual(await service.wake(), { done: [], took: 1_000 });
  for (const topic of ["event", "background"]) {
    await service.publish(topic, 1);
    assert.deepEqual((await service.wake()).done, [topic]);
  }
  await workflows(service, "chores").run("one").start(1);
  assert.deepEqual((await service.wake()).done, ["run"]);
});

test("a call reads the stored work once if there is none, and until two looks are quiet if there was some", async () => {
  await using service = await createWorld().start();
  for (const [waiting, expected] of [[[0], 1], [[1, 0, 1], 5]]) {
    let looks = 0;
    service.broker.queues = () => [{ topic: "event", queue: "chores", waiting: waiting[looks++] ?? 0 }];
    await service.wake();
    assert.equal(looks, expected);
  }
});

test("a missed job runs once, also at its first time, and only during a call", async () => {
  const { clock, done, start } = createWorld();
  await (await start()).stop();
  for (let night = 0; night < 2; night++) {
    await clock.advance(5 * HOUR);
    await using service = await start();
    await clock.advance(3 * MINUTE);
    assert.deepEqual(done, []);
    assert.deepEqual((await service.wake()).done, ["job"]);
    assert.deepEqual((await service.wake()).done, []);
    await clock.advance(HOUR);
    assert.deepEqual(done, []);
  }
});

test("a process that does not sleep runs its jobs without a call", async () => {
  const { clock, done, start } = createWorld();
  await using _service = await start(false);
  await clock.advance(HOUR);
  assert.deepEqual(done, ["job"]);
});

test("a call waits for stored events that are due, but not for ever", async () => {
  const { clock, start } = createWorld();
  await using service = await start();
  let stored = {};
  using _listed = service.use(outboxes).add({
    name: "test",
    stalled() {},
    backlog: () => Promise.resolve({ lanes: stored.lanes ?? [], refused: 0 }),
  });
  Object.assign(service.broker, { queues: () => stored.queues, scheduled: () => stored.scheduled });
  const [past, future] = [clock.wall(), clock.wall() + HOUR];
  for (
    const [state, took] of [
      [{ lanes: [{ broker: "*", waiting: 1 }] }, 51_000],
      [{ scheduled: [{ next: past }] }, 51_000],
      [{ queues: [{ topic: "event", queue: "chores", waiting: 1 }] }, 51_000],
      [{ lanes: [{ broker: "*", waiting: 0, next: past }] }, 51_000],
      [{ lanes: [{ broker: "*", waiting: 0, next: future }], scheduled: [{ next: future }] }, 1_000],
      [{
        queues: [{ topic: "event", queue: "other", waiting: 1 }, {
          topic: "event",
          queue: "chores",
          waiting: 0,
        }],
      }, 1_000],
    ]
  ) {
    stored = state;
    assert.equal((await service.wake()).took, took, JSON.stringify(state));
  }
});
