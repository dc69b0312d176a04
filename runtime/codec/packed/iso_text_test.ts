import assert from "node:assert/strict";
import { test } from "node:test";
import { below, seeded } from "../../system/random.ts";
import { isoText } from "./iso_text.ts";

const DAY = 86_400_000;
const END = Date.UTC(10_000, 0);

test("each day of 450 years, and random later ones, are formatted as by toISOString", () => {
  const random = seeded(1);
  const times = [0, DAY - 1, END - 1];
  for (let day = 0; day < 450 * 366; day++) times.push(day * DAY + below(random, DAY));
  for (let i = 0; i < 10_000; i++) times.push(below(random, END / DAY) * DAY + below(random, DAY));
  assert.deepEqual(times.filter((time) => isoText(time) !== new Date(time).toISOString()), []);
});

test("other times are left to the runtime", () => {
  assert.deepEqual([-1, END, NaN].map(isoText), [undefined, undefined, undefined]);
});
