// test: every runtime
import assert from "node:assert/strict";
import { test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import * as mini from "zod/mini";
import { accepts, validate } from "./schema.ts";

const turn = () => new Promise((resolve) => setTimeout(resolve));
const away = () => turn().then(() => Promise.reject(new Error("away")));
const slow = (value) => turn().then(turn).then(() => value);
const broken = () => assert.fail("away");
const tree = () => z.object({ n: z.int().refine((n) => n > 0 || away()), next: z.lazy(tree).optional() });

// The runner fails a file that leaves a rejection unhandled.
const REJECTING = {
  "refine": () => [z.int().refine(away), 1],
  "superRefine": () => [z.object({}).superRefine(away), {}],
  "custom": () => [z.custom(away), 1],
  "property": () => [z.string().check(z.property("length", z.int().refine(away))), "a"],
  "transform in a list": () => [z.object({ a: z.array(z.int().transform(away)) }), { a: [1, 2] }],
  "preprocess": () => [z.preprocess(away, z.int()), 1],
  "codec": () => [z.codec(z.int(), z.int(), { decode: away, encode: Number }), 1],
  "the second of two checks": () => [z.int().refine(slow).refine(away), 1],
  "both checks": () => [z.int().refine(away).refine(away), 1],
  "a transform under a catch": () => [z.int().transform(away).catch(0), 1],
  "a field beside one that throws": () => [z.tuple([z.int().refine(away), z.int().refine(broken)]), [1, 1]],
  "a step after an asynchronous one": () => [z.int().transform(slow).transform(broken), 1],
  "a deep level": () => [tree(), { n: 1, next: { n: 1, next: { n: 0 } } }],
  "a large list": () => [z.array(z.int().refine((n) => n > 0 || away())), [...Array(3_000).fill(1), 0]],
  "zod/mini": () => [mini.object({ a: mini.pipe(mini.int(), mini.transform(away)) }), { a: 1 }],
  "valibot": () => [v.pipeAsync(v.number(), v.checkAsync(away)), 1],
};
for (const [name, create] of Object.entries(REJECTING)) {
  test(`a rejection fails only its validation: ${name}`, async () => {
    for (const status of ["invalid_argument", "internal"]) {
      const [schema, value] = create();
      for (const _ of [1, 2]) await assert.rejects(validate(schema, value, "input", status), /away/);
    }
    assert.equal(accepts(...create()), false);
    await slow();
  });
}

test("an option of a union that zod no longer awaits may fail", async () => {
  const promised = z.promise(z.int().refine(broken));
  for (const first of [z.int().transform(away), z.int().transform(slow).transform(broken), promised]) {
    const [result] = await Promise.allSettled([validate(z.union([first, z.int()]), 1, "input")]);
    assert.ok(result.value === 1 || /away/.test(result.reason));
    await slow().then(slow);
  }
});

test("validations at the same time have their own results", async () => {
  const schema = z.object({ n: z.int().transform((n) => n === 2 ? away() : slow(n * 10)) });
  const results = await Promise.allSettled(
    [1, 2, "x", 3].map(async (n) => await validate(schema, { n }, "input")),
  );
  assert.deepEqual(
    results.map(({ value, reason }) => value?.n ?? reason.status ?? reason.message),
    [10, "away", "invalid_argument", 30],
  );
});

test("a synchronous schema stays synchronous, and runs its functions once", () => {
  let runs = 0;
  const schema = z.object({ n: z.int().refine(() => ++runs).transform((n) => n + ++runs) });
  assert.deepEqual([validate(schema, { n: 1 }, "input"), runs], [{ n: 3 }, 2]);
});

test("a program's own use of a schema works as before, also inside of a validation", async () => {
  const inner = z.int().transform(away);
  await assert.rejects(validate(inner, 1, "input"), /away/);
  await assert.rejects(inner.parseAsync(1), /away/);
  assert.throws(() => inner.parse(1), z.core.$ZodAsyncError);
  const outer = z.int().transform((n) => inner.parseAsync(n).catch(() => "fallback"));
  assert.equal(await validate(outer, 1, "input"), "fallback");
});

test("an asynchronous schema still gives up on a large value with many issues", async () => {
  const schema = z.object({ a: z.int().refine(slow), b: z.tuple([], z.int()).refine(() => true) });
  await assert.rejects(validate(schema, { a: 1, b: Array(3_000).fill("x") }, "input"), /and many more/);
});
