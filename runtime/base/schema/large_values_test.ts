import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import { asUnknownLibrary } from "../../../tests/support/unknown_library.ts";
import { validate } from "./schema.ts";
import { sizeOf } from "./value_size.ts";

const many = (length: number, item: (at: number) => unknown) => Array.from({ length }, (_, at) => item(at));
const refusal = (detail: RegExp) => ({ status: "invalid_argument", detail });

test("the size of a value counts items and fields at any depth, and ends in a circle", () => {
  assert.equal(sizeOf({ a: [1, { b: 2 }], c: new Uint8Array(9), d: new Set([1]) }, 100), 7);
  const circle: unknown[] = [];
  circle.push(circle);
  assert.equal(sizeOf(circle, 100), 101);
});

describe("zod", () => {
  let checked = 0;
  const Wrong = z.unknown().refine(() => (checked++, false), "wrong");
  const Tree: z.ZodType = z.object({
    x: Wrong,
    get kids() {
      return z.array(Tree);
    },
  });
  const fresh = (): z.ZodType => z.object({ x: Wrong, kids: z.array(z.lazy(fresh)) });
  const list = many(20_000, (at) => at);
  const record = Object.fromEntries(list.map((at) => [`k${at}`, at]));
  const tree = { x: 1, kids: many(200, () => ({ x: 1, kids: many(90, () => ({ x: 1, kids: [] })) })) };
  for (
    const [name, schema, value] of [
      ["a list", z.object({ items: z.array(Wrong).max(5).optional() }), { items: list }],
      ["lists in a list", z.array(z.array(Wrong)), many(400, () => list.slice(0, 50))],
      ["a record", z.record(z.string(), Wrong), record],
      ["other fields", z.object({}).catchall(Wrong), record],
      ["a tuple", z.tuple([z.number()], Wrong), list],
      ["a set", z.set(Wrong), new Set(list)],
      ["a map", z.map(z.string(), Wrong), new Map(Object.entries(record))],
      ["a union in a pipe", z.unknown().pipe(z.union([z.string(), z.array(Wrong)])), list],
      ["an intersection", z.array(z.number()).and(z.array(Wrong)), list],
      ["a compiled list", z.compile(z.array(Wrong)), list],
      ["a list in a compiled object", z.compile(z.object({ items: z.array(Wrong) })), { items: list }],
      ["a compiled field", z.object({ a: z.compile(z.object({ b: z.array(Wrong) })) }), { a: { b: list } }],
      ["the keys of a map", z.map(z.array(Wrong), z.null()), new Map([[list, null]])],
      ["a tree", Tree, tree],
      ["a tree of new schemas", fresh(), tree],
    ] as const
  ) {
    test(`gives up early on ${name} with many wrong items`, () => {
      checked = 0;
      assert.throws(() => validate(schema, value, "input"), (error) => {
        assert.ok(checked < 500, `${checked} items were checked`);
        return error.status === "invalid_argument";
      });
    });
  }

  test("gives up early on a list that a long text becomes", () => {
    checked = 0;
    const schema = z.object({
      a: z.string().transform((all): unknown[] => all.split(",")).pipe(z.array(Wrong)),
    });
    assert.throws(() => validate(schema, { a: ",".repeat(20_000) }, "input"), refusal(/a\[0\]/));
    assert.ok(checked < 500, `${checked} items were checked`);
  });

  const Late = z.unknown().refine(() => Promise.resolve((checked++, false)), "wrong");
  const later = (value: unknown) => Promise.resolve(value);
  for (
    const [name, schema, value] of [
      ["a list", z.object({ items: z.array(Late).min(1) }), { items: list }],
      ["lists in a list", z.array(z.array(Late)), many(400, () => list.slice(0, 50))],
      ["a record", z.record(z.string(), Late), record],
      ["a set", z.set(Late), new Set(list)],
      ["a map", z.map(z.string(), Late), new Map(Object.entries(record))],
      ["a list of transformations", z.array(z.unknown().transform(later).pipe(Wrong)), list],
      ["a list after an await", z.unknown().transform(later).pipe(z.array(Wrong)), list],
    ] as const
  ) {
    test(`gives up early on ${name} that is checked asynchronously`, async () => {
      checked = 0;
      await assert.rejects(async () => await validate(schema, value, "input"), refusal(/wrong/));
      assert.ok(checked < 1_100, `${checked} items were checked`);
    });
  }

  test("checks asynchronous items once, and the whole after them", async () => {
    const seen: number[] = [];
    const Item = z.number().transform((n) => later((seen.push(n), n + 1)));
    const some = list.slice(0, 3_500) as number[];
    const next = some.map((n) => n + 1);
    const sizes: number[] = [];
    const schema = z.array(Item).min(3_500).max(3_500).refine((all) => sizes.push(all.length));
    assert.deepEqual(await validate(schema, some, "input"), next);
    // zod finds out with the first item that the schema is asynchronous.
    assert.deepEqual([seen, sizes], [[0, ...some], [3_500]]);
    await assert.rejects(async () => await validate(schema, [...some, 1], "input"), refusal(/Too big[^;]*$/));
    seen.length = 0;
    const after = z.unknown().transform(later).pipe(schema);
    await assert.rejects(async () => await validate(after, list, "input"), refusal(/Too big[^;]*$/));
    assert.deepEqual(seen, []);
    await assert.rejects(
      async () => await validate(schema, some.with(3_000, NaN), "input"),
      refusal(/\[3000\]/),
    );
    const keyed = (all: number[]) => all.map((n, at) => [`k${at}`, n] as const);
    for (
      const [schema, of] of [
        [z.set(Item), (all) => new Set(all)],
        [z.map(z.string(), Item), (all) => new Map(keyed(all))],
        [z.record(z.string(), Item), (all) => Object.fromEntries(keyed(all))],
      ] as const
    ) assert.deepEqual(await validate(schema, of(some), "input"), of(next));
  });

  test("names the wrong items, also after many right ones", () => {
    const value = { items: [...list, ...many(5_000, () => "x")] };
    const schema = z.object({ items: z.array(z.number()) });
    assert.throws(() => validate(schema, value, "input"), refusal(/: items\[20000\]: .*and many more$/));
    assert.equal(schema.safeParse(value).error!.issues.length, 5_000, "the program's own use is as before");
  });

  test("gives a large value the result that zod gives, and leaves the schema as it is", () => {
    let nextId = 0;
    const Node = z.lazy(() => z.object({ kids: z.array(Node) })).describe("node");
    const Item = z.discriminatedUnion("kind", [
      z.object({ kind: z.literal("a"), id: z.number().default(() => nextId++), node: Node.optional() }),
      z.looseObject({
        kind: z.literal("b"),
        at: z.codec(z.number(), z.date(), { decode: (n) => new Date(n), encode: Number }),
      }),
    ]);
    const Items = z.array(Item).readonly();
    const schema = z.object({
      items: Items,
      some: z.partialRecord(z.literal("x").or(z.literal("y")), z.json()),
    });
    const items = many(
      2_000,
      (at) => at % 2 ? { kind: "a", node: { kids: [{ kids: [] }] } } : { kind: "b", at, z: 1 },
    );
    const value = { items, some: { x: [1] } };
    const expected = schema.parse(value);
    const { run } = Items._zod;
    nextId = 0;
    assert.deepEqual(validate(schema, value, "input"), expected);
    assert.equal(Items._zod.run, run);
    const Labeled = z.array(z.number(), { error: ({ inst }) => inst.meta().title }).meta({ title: "Sizes" });
    assert.throws(() => validate(Labeled, record, "input"), refusal(/Sizes/));
  });

  test("accepts a large value whose items refer to each other", () => {
    const Graph = z.object({ ids: z.array(z.number()), links: z.array(z.number()) }).superRefine(
      (graph, ctx) => {
        const ids = new Set(graph.ids);
        for (const link of graph.links) if (!ids.has(link)) ctx.addIssue("unknown id");
      },
    );
    const ids = many(150_000, (at) => at);
    assert.equal(validate(z.compile(Graph), { ids, links: ids }, "input").links.length, 150_000);
  });

  test("accepts what is valid: by a later member of a union, a fallback, or asynchronously", async () => {
    assert.deepEqual(validate(z.union([z.array(z.string()), z.array(z.number())]), list, "input"), list);
    assert.deepEqual(validate(z.array(z.string()).catch([]), list, "input"), []);
    assert.deepEqual(validate(z.array(z.string().catch("")), list, "input"), list.map(() => ""));
    let runs = 0;
    const later = z.array(z.number()).transform((all) => (runs++, all.length));
    assert.deepEqual([validate(later, list, "input"), runs], [20_000, 1]);
    const awaited = z.array(z.number().refine((n) => Promise.resolve(n < 1_500)));
    assert.deepEqual(await validate(awaited, list.slice(0, 1_500), "input"), list.slice(0, 1_500));
    await assert.rejects(async () => await validate(awaited, list.slice(0, 2_000), "input"), refusal(/1500/));
  });
});

test("valibot stops at the first issue of a large value, and accepts a valid one", async () => {
  let checked = 0;
  const schema = v.array(v.pipe(v.number(), v.check((n) => (checked++, n >= 0))));
  assert.throws(() => validate(schema, many(5_000, () => -1), "input"), refusal(/: \[0\]: /));
  assert.equal(checked, 1);
  const list = many(5_000, (at) => at);
  assert.deepEqual(validate(schema, list, "input"), list);
  assert.deepEqual(await validate(v.arrayAsync(v.number()), list, "input"), list);
});

test("an asynchronous schema of valibot does not start on all items of a large invalid value", async () => {
  let checked = 0;
  const schema = v.arrayAsync(
    v.pipeAsync(v.number(), v.checkAsync((n) => Promise.resolve((checked++, n >= 0)))),
  );
  await assert.rejects(validate(schema, many(300_000, () => -1), "input"), refusal(/Invalid input/));
  assert.ok(checked <= 110_000, `${checked} items were checked`);
});

describe("another library", () => {
  for (const waits of [false, true]) {
    test(`gets a large value in pieces, until they have too many issues${waits ? ", asynchronously" : ""}`, async () => {
      let largest = 0;
      const check = (value) => {
        largest = Math.max(largest, sizeOf(value, Infinity));
        assert.equal(value.kind, "order");
        const issue = (at: number) => ({ message: "wrong", path: ["items", at] });
        return { issues: value.items.flatMap((item, at) => item === 0 ? [] : [issue(at)]) };
      };
      const schema = {
        "~standard": {
          version: 1,
          vendor: "other",
          validate: waits ? (v) => Promise.resolve(check(v)) : check,
        },
      };
      const items = many(400_000, (at) => at < 200_000 ? 0 : 1);
      await assert.rejects(
        async () => await validate(schema, { kind: "order", items }, "input"),
        refusal(/: items\.\*: wrong/),
      );
      assert.ok(largest < 10_010, `it got ${largest} items at once`);
    });
  }

  test("gets larger pieces if a check of a whole list hides the issues of its items", () => {
    let largest = 0;
    const Items = z.array(z.unknown()).min(25_000).pipe(z.array(z.number()));
    const Order = z.object({
      items: z.preprocess((items) => (largest = Math.max(largest, items.length), items), Items),
    });
    const schema = asUnknownLibrary(Order);
    assert.throws(() => validate(schema, { items: many(400_000, () => "x") }, "input"), refusal(/items\.\*/));
    assert.ok(largest <= 40_000, `it got ${largest} items at once`);
    assert.equal(validate(schema, { items: many(30_000, Number) }, "input").items.length, 30_000);
  });

  test("gets each item only twice if the pieces merely lack another field", () => {
    let checked = 0;
    const Order = z.object({ customer: z.object({}), items: z.array(z.number().refine(() => ++checked)) });
    validate(asUnknownLibrary(Order), { customer: {}, items: many(50_000, Number) }, "input");
    assert.equal(checked, 100_000);
  });

  test("accepts a large value whose pieces are not valid by themselves", () => {
    const schema = asUnknownLibrary(
      z.object({ ids: z.array(z.number()).min(15_000), names: z.record(z.string(), z.number()) })
        .refine(({ ids, names }) => ids.length === Object.keys(names).length),
    );
    const ids = many(15_000, (at) => at);
    const value = { ids, names: Object.fromEntries(ids.map((id) => [`k${id}`, id])) };
    assert.deepEqual(validate(schema, value, "input"), value);
  });
});
