/** An `update` changes only what its function has changed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import { connect } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";
import { kv, table, transaction } from "../../mod.ts";

const [text, row] = [z.string(), z.object];
const Item = row({ sku: text, count: z.int() });
const Items = row({ items: z.array(Item), done: z.array(Item).optional() });
const [tea, jam] = [{ sku: "tea", count: 1, note: "green" }, { sku: "jam", count: 1, note: "red" }];
const items = [tea, jam];
const pay = (order) => ({ ...order, state: "paid" });
const eachItem = (change) => (order) => ({ items: change(order.items) });
const Counts = row({ items: z.array(row({ count: z.int() })) });

/** The schema, the stored value, the function, and what is stored afterwards. */
const UPDATES = {
  "unknown fields at any depth": [
    row({ state: text, to: row({ city: text }) }),
    { state: "placed", to: { city: "Bonn", floor: 3 }, note: null },
    (order) => ({ state: "paid", to: { city: `${order.to.city}!` } }),
    { state: "paid", to: { city: "Bonn!", floor: 3 }, note: null },
  ],
  "an object that moves to another field takes its unknown fields along": [
    row({ to: row({ city: text }), from: row({ city: text }) }),
    { to: { city: "Bonn", floor: 3 }, from: { city: "Ulm", door: 1 } },
    ({ to, from }) => ({ to: from, from: to }),
    { to: { city: "Ulm", door: 1 }, from: { city: "Bonn", floor: 3 } },
  ],
  "a list keeps a value behind a fallback": [
    row({ state: text, counts: z.array(z.int().catch(0)) }),
    { state: "", counts: [1, "many"] },
    pay,
    { state: "paid", counts: [1, "many"] },
  ],
  "unknown fields with valibot": [v.object({ state: v.string() }), { state: "", a: 1 }, pay, {
    state: "paid",
    a: 1,
  }],
  "unknown fields in a change in place": [
    row({ state: text }),
    { state: "", a: 1 },
    (order) => Object.assign(order, { state: "paid" }),
    { state: "paid", a: 1 },
  ],
  "no field that the function has removed": [
    row({ a: text.optional(), to: row({}).optional() }),
    { a: "", to: { floor: 3 }, b: 1 },
    () => ({}),
    { b: 1 },
  ],
  "no undeclared field that the function adds": [row({}), { a: 1 }, () => ({ a: 2, b: 2 }), { a: 1 }],
  "the values behind fallbacks and conversions, and adds defaults": [
    row({
      tags: z.array(z.literal("gift")).catch([]),
      to: row({ city: text }).catch({ city: "" }),
      at: z.coerce.date(),
      size: z.int().optional().catch(undefined),
      state: text,
      kind: text.default("new"),
    }),
    { tags: ["gift", "retired"], to: "Bonn", at: null, size: "L", state: "" },
    pay,
    { tags: ["gift", "retired"], to: "Bonn", at: null, size: "L", state: "paid", kind: "new" },
  ],
  "no value behind a fallback that the function has changed": [
    row({ a: z.int().catch(0), b: z.int().optional().catch(undefined) }),
    { a: "x", b: "x" },
    () => ({ a: 1, b: 1 }),
    { a: 1, b: 1 },
  ],
  "an item behind a fallback": [
    row({ items: z.array(z.enum(["gift", "other"]).catch("other")) }),
    { items: ["retired", "gift"] },
    eachItem((tags) => [...tags, "gift"]),
    { items: ["retired", "gift", "gift"] },
  ],
  "the items that the schema hides": [
    row({ state: text, items: z.array(text).transform((tags) => tags.filter((tag) => tag !== "retired")) }),
    { state: "", items: ["retired", "gift"] },
    pay,
    { state: "paid", items: ["retired", "gift"] },
  ],
  "the fields of untouched items, and adds their defaults": [
    row({ state: text, items: z.array(Item.extend({ unit: text.default("kg") })) }),
    { state: "", items: [tea] },
    pay,
    { state: "paid", items: [{ ...tea, unit: "kg" }] },
  ],
  "the fields of items that move": [
    Items,
    { items },
    eachItem(([a, b]) => [{ sku: "new", count: 1 }, b, a]),
    { items: [{ sku: "new", count: 1 }, jam, tea] },
  ],
  "the fields of an item that moves to another list": [
    Items,
    { items },
    ({ items: [a, b] }) => ({ items: [b], done: [a] }),
    { items: [jam], done: [tea] },
  ],
  "the fields of the right one of two items that look alike": [
    Items,
    { items: [tea, { ...tea, note: "black" }] },
    eachItem((all) => all.slice(1)),
    { items: [{ ...tea, note: "black" }] },
  ],
  "the fields of cloned items": [
    Items,
    { items: [tea, { ...tea, note: "black" }, jam] },
    eachItem((all) => structuredClone([all[2], all[0], all[1]])),
    { items: [jam, tea, { ...tea, note: "black" }] },
  ],
  "the fields of items that are copied, changed and moved": [
    Items,
    { items },
    eachItem((all) => all.map((item) => ({ ...item, count: 2 })).reverse()),
    { items: [{ ...jam, count: 2 }, { ...tea, count: 2 }] },
  ],
  "the fields that are nested in an item that is copied and changed": [
    row({
      items: z.array(Item.extend({ box: row({ size: z.int() }), parts: z.array(row({ id: z.int() })) })),
    }),
    {
      items: [
        { sku: "tea", count: 1, box: { size: 1, colour: "green" }, parts: [] },
        { sku: "jam", count: 2, box: { size: 2 }, parts: [{ id: 1, colour: "red" }] },
      ],
    },
    eachItem(([a, b]) => [
      { ...b, sku: "b", count: 4, box: { size: 4 }, parts: [{ id: 1 }, { id: 2 }] },
      { ...a, sku: "a", count: 3, box: { ...a.box, size: 3 }, parts: [{ id: 3 }] },
    ]),
    {
      items: [
        { sku: "b", count: 4, box: { size: 4 }, parts: [{ id: 1, colour: "red" }, { id: 2 }] },
        { sku: "a", count: 3, box: { size: 3, colour: "green" }, parts: [{ id: 3 }] },
      ],
    },
  ],
  "the fields of items that only their places tell apart": [
    Items,
    { items: [tea, { ...tea, note: "black" }] },
    eachItem((all) => all.map((item) => ({ ...item, count: 2 }))),
    { items: [{ ...tea, count: 2 }, { ...tea, count: 2, note: "black" }] },
  ],
  "the fields of an item that gets the value of its neighbour": [
    Items,
    { items: [{ ...jam, count: 2 }, tea] },
    eachItem((all) => all.map((item) => ({ ...item, count: item.count + 1 }))),
    { items: [{ ...jam, count: 3 }, { ...tea, count: 2 }] },
  ],
  "no field of a replaced item": [
    Items,
    { items: [tea] },
    eachItem(() => [{ sku: "new", count: 2 }]),
    { items: [{ sku: "new", count: 2 }] },
  ],
  "no field of a removed item in a new one that shares a value with all others": [
    Items,
    { items },
    eachItem(([_, kept]) => [kept, { sku: "new", count: 1 }]),
    { items: [jam, { sku: "new", count: 1 }] },
  ],
  "the fields of a copy in which everything has changed": [
    Items,
    { items },
    eachItem(([first]) => [{ ...first, sku: "jam", count: 7 }]),
    { items: [{ sku: "jam", count: 7, note: "green" }] },
  ],
  "the fields of items that the schema sorts": [
    row({ items: z.array(Item).transform((all) => all.sort((a, b) => a.sku.localeCompare(b.sku))) }),
    { items },
    eachItem(([a, b]) => [{ ...a, count: 2 }, b]),
    { items: [{ ...jam, count: 2 }, tea] },
  ],
  "the fields of an item that is changed in place": [
    Counts,
    { items: [tea] },
    (order) => (order.items[0].count++, order),
    { items: [{ ...tea, count: 2 }] },
  ],
  "only those fields that leave the new value as it is": [
    z.preprocess(({ note, wish }) => ({ wish: note ?? wish }), row({ wish: text })),
    { note: "cot", a: 1 },
    () => ({ wish: "tea" }),
    { wish: "tea", a: 1 },
  ],
  "the digest of a unique field, unless that has changed": [
    row({ a: text, b: text }),
    { a: "", a__sha256: "1", b: "", b__sha256: "2", c: "", c__sha256: "3" },
    () => ({ a: "", b: "new" }),
    { a: "", a__sha256: "1", b: "new", c: "", c__sha256: "3" },
  ],
};

for (const [what, [schema, stored, change, expected]] of Object.entries(UPDATES)) {
  test(`update keeps ${what}`, async () => {
    await using mesh = await connect(inMemory({ isolated: true }));
    const raw = mesh.use(kv("rows", z.any()));
    for (const rows of [kv("rows", schema), table("rows", schema)]) {
      const updates = [
        () => mesh.use(rows).update("1", change),
        () => transaction(mesh, (tx) => tx.use(rows).update("1", change)),
      ];
      for (const update of updates) {
        await raw.set("1", stored);
        assert.equal(JSON.stringify(await update()), JSON.stringify(await mesh.use(rows).get("1")));
        assert.deepEqual(await raw.get("1"), expected);
      }
    }
  });
}

test("update refuses to guess whose unknown fields they are, and set removes them", async () => {
  await using mesh = await connect(inMemory({ isolated: true }));
  const [raw, rows] = [mesh.use(kv("rows", z.any())), mesh.use(kv("rows", Counts))];
  const double = eachItem((all) => all.map(({ count }) => ({ count: 2 * count })));
  await raw.set("1", { items: [tea] });
  await assert.rejects(rows.update("1", double), {
    status: "failed_precondition",
    detail: /value\.items.*in place/,
  });
  assert.deepEqual(await raw.get("1"), { items: [tea] });
  await rows.set("1", await rows.get("1"));
  await raw.update("1", (order) => ({ ...order, a: 1 }));
  await rows.update("1", double);
  assert.deepEqual(await raw.get("1"), { items: [{ count: 2 }], a: 1 });
});

test("update refuses an item that is built anew, and shares a value with a missing one", async () => {
  await using mesh = await connect(inMemory({ isolated: true }));
  const [raw, rows] = [mesh.use(kv("rows", z.any())), mesh.use(kv("rows", Items))];
  await raw.set("1", { items: [tea] });
  await assert.rejects(rows.update("1", eachItem(() => [{ sku: "new", count: 1 }])), /changed or replaced/);
  assert.deepEqual(await raw.get("1"), { items: [tea] });
});

const Price = row({ price: z.int().transform((euros) => euros * 100) });

/** The schema, the stored value, the value of the `set`, and what is stored afterwards. */
const SETS = {
  "keeps unknown fields at any depth": [
    row({ to: row({ city: text }), note: text.optional() }),
    { to: { city: "Bonn", floor: 3 }, note: "removed", a: 1 },
    { to: { city: "Ulm" } },
    { to: { city: "Ulm", floor: 3 }, a: 1 },
  ],
  "keeps the fields of unchanged items, and takes the others as new": [
    Items,
    { items, a: 1 },
    { items: [{ sku: "jam", count: 1 }, { sku: "tea", count: 2 }] },
    { items: [jam, { sku: "tea", count: 2 }], a: 1 },
  ],
  "takes the input of a transform": [Price, { price: 2, a: 1 }, { price: 3 }, { price: 3, a: 1 }],
  "takes an input that equals the old output": [Price, { price: 2, a: 1 }, { price: 200 }, {
    price: 200,
    a: 1,
  }],
  "replaces a value that does not fit": [row({ n: z.int() }), { n: "x", a: 1 }, { n: 1 }, { n: 1 }],
};

for (const [what, [schema, stored, value, expected]] of Object.entries(SETS)) {
  test(`set with a revision ${what}`, async () => {
    await using mesh = await connect(inMemory({ isolated: true }));
    const raw = mesh.use(kv("rows", z.any()));
    for (const rows of [kv("rows", schema), table("rows", schema)]) {
      const sets = [
        (options) => mesh.use(rows).set("1", value, options),
        (options) => transaction(mesh, (tx) => tx.use(rows).set("1", value, options)),
      ];
      for (const set of sets) {
        const { revision } = await raw.set("1", stored, { ttl: 600_000 });
        await assert.rejects(set({ revision }), /TypeError.*set with a revision needs an option/);
        await assert.rejects(set({ revision: revision - 1 }), { status: "aborted" });
        await set({ revision, keepTtl: true });
        assert.deepEqual(await raw.get("1"), expected);
        await raw.delete("1");
        await assert.rejects(set({ revision }), { status: "aborted" });
      }
    }
  });
}
