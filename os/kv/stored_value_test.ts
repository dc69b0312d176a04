import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { checkReadsBack, toStoredValue } from "./stored_value.ts";

const AT = "2027-01-08T12:00:00.000Z";

test("a value with dates is stored in the order of its schema, and the schema runs once", async () => {
  let runs = 0;
  const schema = z.object({ id: z.int(), at: z.date(), log: z.array(z.date()) }).refine(() => ++runs);
  for (const given of [{ id: 1, at: AT, log: [AT] }, { log: [AT], at: AT, id: 1 }]) {
    runs = 0;
    const { json, stored, read, isInput } = await toStoredValue(schema, JSON.stringify(given), "value");
    assert.equal(json, JSON.stringify({ id: 1, at: AT, log: [AT] }));
    assert.equal(JSON.stringify(stored), json);
    assert.deepEqual([read, isInput, runs], [{ id: 1, at: new Date(AT), log: [new Date(AT)] }, false, 1]);
  }
});

test("beside a date, the output of a transform that would change it again is not stored", async () => {
  const transforms = [
    [[1, 2], (list) => [...list, 3]],
    [[1, 2], (list) => list.slice(0, -1)],
    [[1, 2], ([first, second]) => [first, second + 1]],
    [[], () => ({ length: 0 })],
    [{}, () => []],
    [{}, () => 1],
    [[1], () => [new Date(AT)]],
    [{ a: 1 }, (fields) => ({ ...fields, [`field${Object.keys(fields).length}`]: 1 })],
  ];
  for (const [part, transform] of transforms) {
    const input = Array.isArray(part) ? z.array(z.number()) : z.record(z.string(), z.number());
    const schema = z.object({ at: z.date(), part: input.transform(transform) });
    const json = JSON.stringify({ at: AT, part });
    const value = await toStoredValue(schema, json, "value");
    assert.equal(value.isInput, true, String(transform));
  }
});

test("an update with a date is refused only if a read would change it", async () => {
  const json = JSON.stringify({ at: AT, cents: 1 });
  const update = async (cents) =>
    checkReadsBack(json, await toStoredValue(z.object({ at: z.date(), cents }), json, "value"), "key");
  await update(z.number());
  await assert.rejects(update(z.number().transform((cents) => cents + 1)), /would change cents again/);
});
