import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { VirtualClock } from "../../../testing.ts";
import { CronJobRunner, denoCronNameOf } from "./cron.ts";

/** Calls a runner as Deno does for three minutes. Returns the seconds at which its job has begun. */
async function timesOf(interval: number, takes: number) {
  const clock = new VirtualClock();
  const zero = clock.now();
  clock.wall = () => clock.now() - zero;
  const times: number[] = [];
  let due = interval;
  const runJobs = async () => {
    if (clock.wall() < due) return due;
    times.push(clock.wall() / 1_000);
    due = (Math.floor(clock.wall() / interval) + 1) * interval;
    await sleep(clock, takes);
    return due;
  };
  const runner = new CronJobRunner("shop", { member: "report", scheduler: { times: { when: interval } } }, 0);
  let busy = false;
  for (let minute = 0; minute < 3; minute++) {
    if (!busy) {
      busy = true;
      void runner.run({ parts: { system: { clock } }, runJobs }).then(() => busy = false);
    }
    await clock.advance(60_000);
  }
  return times;
}

test("a job gets its times between two minutes", async () => {
  assert.deepEqual(await timesOf(25_000, 1), [25, 50, 75, 100, 125, 150, 175]);
});

test("a run that reaches into the next minute costs none of its times", async () => {
  assert.deepEqual(await timesOf(25_000, 15_000), [25, 50, 75, 100, 125, 150, 175]);
});

test("jobs have different names that Deno takes", () => {
  const names = ["a.b/c", "a/b.c", `${"x".repeat(128)}/größe`, `${"x".repeat(128)}/$`].map(denoCronNameOf);
  assert.equal(new Set(names).size, 4);
  for (const name of names) assert.match(name, /^[\w -]{1,64}$/);
});
