import assert from "node:assert/strict";
import { test } from "node:test";
import { hasFourDigitYear, isoTime } from "./iso_time.ts";
import { below, seeded } from "../system/random.ts";

const DAY = 86_400_000;
const [FIRST, END] = [Date.parse("0000-01-01T00:00:00Z"), Date.UTC(10_000, 0)];

test("times are written as the runtime's own Date writes them", () => {
  const known = [
    0,
    1_700_000_000_000,
    951_782_400_000,
    951_868_799_999,
    4_107_542_400_000,
    -1,
    -62_135_596_800_000,
  ];
  for (const ms of known) assert.equal(isoTime(ms), new Date(ms).toISOString());
  const random = seeded(7);
  for (let i = 0; i < 10_000; i++) {
    const ms = Math.floor(random.next() * 9e12) - 3e12;
    assert.equal(isoTime(ms), new Date(ms).toISOString());
  }
});

test("fractions of a millisecond are cut off", () => assert.equal(isoTime(1.9), "1970-01-01T00:00:00.001Z"));

test("each day of the first 450 years, and random later ones, are written as by toISOString", () => {
  const random = seeded(1);
  const times = [FIRST, END - 1];
  for (let day = 0; day < 450 * 366; day++) times.push(FIRST + day * DAY + below(random, DAY));
  for (let i = 0; i < 10_000; i++) times.push(below(random, END / DAY) * DAY + below(random, DAY));
  assert.deepEqual(times.filter((time) => isoTime(time) !== new Date(time).toISOString()), []);
});

test("a time outside of the years 0 to 9999 is recognized, and written as the nearest time in them", () => {
  assert.deepEqual([FIRST - 1, FIRST, END - 1, END, NaN].map(hasFourDigitYear), [
    false,
    true,
    true,
    false,
    false,
  ]);
  assert.deepEqual([-Infinity, END].map(isoTime), ["0000-01-01T00:00:00.000Z", "9999-12-31T23:59:59.999Z"]);
});
