import { Cron } from "croner";
import assert from "node:assert/strict";
import { test } from "node:test";
import { seeded } from "../../../runtime/base/system/random.ts";
import { MINUTE, WakeTimes } from "./wake_times.ts";

const NOW = Date.UTC(2027, 0, 10, 12, 34);

test("a job is woken only in the minutes in which it can be due", () => {
  const cases: [when: string | number, expected: string, timezone?: string][] = [
    [86_400_000, "0 0 * * *"],
    [7 * 86_400_000, "0 0 * * *"],
    [5 * 3_600_000, "0 * * * *"],
    [900_000, "0,15,30,45 * * * *"],
    [2_000, "* * * * *"],
    ["30 3 * * MON", "30 3 * * *"],
    ["15 */20 9-11,17 * * *", "0,20,40 9,10,11,17 * * *"],
    ["@daily", "0 0 * * *"],
    ["@hourly", "0 * * * *"],
    ["0 3 * * *", "0 1,2 * * *", "Europe/Berlin"],
    ["30 2 * * *", "0,30 0,1 * * *", "Europe/Berlin"],
    ["0 3 * * *", "30 21 * * *", "Asia/Kolkata"],
    ["0 22 * * *", "0 2,3 * * *", "America/New_York"],
    ["0 3 * * *", "* * * * *", "Nowhere/Town"],
    ["? 3 * * *", "* 3 * * *"],
    ["9-1 */0 * * *", "* * * * *"],
    ["2030-01-01T03:00:00", "* * * * *"],
  ];
  for (const [when, expected, timezone] of cases) {
    assert.equal(new WakeTimes({ when, timezone }, NOW).expression, expected, `${when} ${timezone}`);
  }
});

test("each time of a random schedule is in a minute with a call, also when the clocks change", () => {
  const random = seeded(3);
  const below = (end: number) => Math.floor(random.next() * end);
  const pick = <T>(...all: T[]) => all[below(all.length)]!;
  const field = (end: number) =>
    pick(
      "2",
      `${below(end)},${below(end)}`,
      `*/${5 + below(15)}`,
      `${below(9)}-${9 + below(end - 9)}/${3 + below(9)}`,
    );
  for (let round = 0; round < 40; round++) {
    const when = `${pick("", "30 ")}${field(60)} ${field(24)} * * *`;
    const timezone = pick("UTC", "Europe/Berlin", "Australia/Lord_Howe", "America/St_Johns");
    const from = new Date(pick("2027-03-14", "2027-03-28", "2027-10-02", "2027-10-31"));
    const times = new WakeTimes({ when, timezone }, NOW);
    for (const due of new Cron(when, { timezone }).nextRuns(4, from).map(Number)) {
      assert.ok(due - times.latest(due) < MINUTE, `${when} ${timezone} ${due}`);
    }
    const interval = (1 + below(500)) * pick(1_000, 90_000, 3_600_000);
    const due = Math.ceil(NOW / interval) * interval;
    assert.ok(due - new WakeTimes({ when: interval }, NOW).latest(due) < MINUTE, `${interval}`);
  }
});
