import assert from "node:assert/strict";
import { test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import { seeded } from "../system/random.ts";
import { dateOf } from "./json_input.ts";
import { validate } from "./schema.ts";

test("the error for a wrong date names a form that works", () => {
  for (const schema of [z.date(), v.date()]) {
    assert.throws(() => validate(schema, "31.1.2026", "input"), /2026-01-31T12:00:00Z/);
  }
  assert.throws(() => validate(z.number(), "1", "input"), /received string$/);
});

test("a time is read in the forms that databases and other languages write", () => {
  const random = seeded(48);
  const offsets = { "Z": 0, "z": 0, "+0000": 0, "+02": 120, "-0330": -210, " +0100": 60, "+05:45": 345 };
  for (let round = 0; round < 100; round++) {
    const time = Math.floor(random.next() * 4e12);
    for (const [offset, minutes] of Object.entries(offsets)) {
      const text = new Date(time + minutes * 60_000).toISOString().replace("T", "Tt "[round % 3]).replace(
        "Z",
        offset,
      );
      assert.equal(dateOf(text)?.getTime(), time, text);
    }
  }
  assert.deepEqual(dateOf("2026-01-31T24:00:00.000Z"), new Date("2026-02-01"));
  assert.deepEqual(dateOf("2026-01-31"), new Date("2026-01-31T00:00:00Z"));
});

test("a time without an offset, or one that does not exist, is not read", () => {
  for (
    const text of [
      "2026-01-31 12:00:00",
      "2026-02-30 12:00Z",
      "2026-02-30T12:00:00.000Z",
      "2026-01-31 25:00Z",
      "2026-01-31 12:00+000",
    ]
  ) {
    assert.equal(dateOf(text), undefined, text);
  }
});
