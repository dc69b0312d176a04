/** A query sees what `get` sees. */
// test: heavy
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import { connect, SILENT } from "../../../mod.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { inMemory } from "../../../testing.ts";
import { deleteMany, table } from "../../mod.ts";
import { databases } from "../databases.ts";

async function open(store = "memory") {
  const folder = mkdtempSync(join(tmpdir(), "muon-search-"));
  const settings = { kv: store === "memory" ? "memory:" : `sqlite:${join(folder, "kv.db")}` };
  const mesh = await connect({ ...inMemory({ isolated: true }), log: SILENT, settings });
  const driver = await mesh.use(databases).of("rows").open();
  return {
    driver,
    table: (schema, options?) => mesh.use(table("rows", schema, options)),
    fill: (rows) =>
      driver.commit(
        rows.map((row, n) => ({ key: `rows/${`${n}`.padStart(4, "0")}`, value: utf8(JSON.stringify(row)) })),
      ),
    async [Symbol.asyncDispose]() {
      await mesh[Symbol.asyncDispose]();
      rmSync(folder, { recursive: true });
    },
  };
}

const keysOf = (rows) => Array.fromAsync(rows, ({ key }) => key);
const pick = (n, values) => values[n % values.length];

const Row = z.object({
  state: z.string().default("open"),
  rank: z.int().default(5),
  note: z.string().nullable().default("none"),
  tags: z.array(z.string()).default(["new"]),
  paid: z.boolean().default(false),
  size: z.int().default(1),
});
const rowOf = (_, n) => ({
  state: pick(n, [undefined, "open", "done"]),
  rank: pick(n, [undefined, 1, 5, 9, undefined]),
  note: pick(n, [undefined, null, "none", "a", "z", null, undefined]),
  tags: pick(n, [undefined, [], ["new"], ["old"]]),
  paid: pick(n >> 1, [undefined, true, false, undefined]),
  size: pick(n >> 2, [undefined, 1, 2]),
});
const CONDITIONS = [
  {},
  { state: "open" },
  { state: "done" },
  { state: null },
  { state: { in: ["done", null] } },
  { rank: { from: 2, to: 5 } },
  { rank: { from: 6 } },
  { rank: { in: [1, 5], from: 2 } },
  { note: "none" },
  { note: null },
  { note: { in: [null, "none", "z"] } },
  { tags: { has: "new" } },
  { tags: { has: "old" }, state: "open" },
  { state: { from: "o" }, rank: { to: 5 }, note: "none", paid: false, size: { to: 1 } },
  { state: { from: "o" }, rank: { to: 5 }, size: { to: 1 }, note: "none" },
];

function meets(value, condition) {
  if (condition === null || typeof condition !== "object") return value === condition;
  if ("has" in condition) return value.includes(condition.has);
  const { from = value, to = value, in: values = [value] } = condition;
  return values.includes(value) && from <= value && value <= to;
}

/** Runs a query on the rows as `list` returns them. */
function expectedKeys(entries, { where, order }) {
  const field = order?.replace("-", "");
  const compare = (a, b) => a === b ? 0 : a === null ? -1 : b === null ? 1 : a < b ? -1 : 1;
  const keys = entries.filter(({ value }) =>
    Object.keys(where).every((name) => meets(value[name], where[name]))
  )
    .sort((a, b) => compare(a.value[field], b.value[field])).map(({ key }) => key);
  return order?.startsWith("-") ? keys.reverse() : keys;
}

for (const [store, index] of [["memory", []], ["sqlite", ["state", "note", "tags[]", ["paid", "rank"]]]]) {
  test(`find, count and deleteMany see the defaults of old rows, in ${store}`, async () => {
    await using world = await open(store);
    const [rows, stored] = [world.table(Row, { index }), Array.from({ length: 45 }, rowOf)];
    for (const where of CONDITIONS) {
      await world.fill(stored);
      const entries = await Array.fromAsync(rows.list());
      for (const order of [undefined, "rank", "-rank", "note", "-note"]) {
        const [query, label] = [{ where, order }, JSON.stringify({ where, order })];
        const [expected, paged] = [expectedKeys(entries, query), []];
        assert.deepEqual(await keysOf(rows.find(query)), expected, label);
        assert.deepEqual(
          await keysOf(rows.find({ ...query, offset: 4, limit: 9 })),
          expected.slice(4, 13),
          label,
        );
        do paged.push(
          await Array.fromAsync(rows.find({ ...query, limit: 11, after: paged.at(-1)?.at(-1).cursor })),
        ); while (paged.at(-1).length === 11);
        assert.deepEqual(await keysOf(paged.flat()), expected, label);
      }
      const matching = expectedKeys(entries, { where });
      assert.equal(await rows.count({ where }), matching.length);
      if (Object.keys(where).length === 0) continue;
      assert.equal(await deleteMany(rows, { where }), matching.length);
      assert.deepEqual(
        await keysOf(rows.list()),
        (await keysOf(entries)).filter((key) => !matching.includes(key)),
      );
    }
  });
}

test("a query for a default gives the store only conditions that an index serves", async (t) => {
  await using world = await open();
  await world.fill([{}, { state: "open" }]);
  const rows = world.table(Row, { index: ["state"] });
  await rows.count();
  const find = t.mock.method(world.driver, "find");
  await keysOf(rows.find({ where: { state: "open" }, limit: 5 }));
  assert.deepEqual(
    find.mock.calls.map(({ arguments: [{ where, limit }] }) => [where, limit]),
    [null, "open"].map((value) => [[{ field: "state", in: [value] }], 5]),
  );
});

test("the defaults of other schemas count, too", async () => {
  await using world = await open();
  await world.fill([{ kind: "a" }, { kind: "a", state: "done" }, { kind: "b" }]);
  const kindOf = (kind, state) => z.object({ kind: z.literal(kind), state });
  for (
    const [schema, open, none] of [
      [v.object({ state: v.optional(v.string(), "open") }), 2, 0],
      [z.object({ state: z.string().catch("open") }), 2, 0],
      [z.object({ state: z.string().toLowerCase().prefault("OPEN") }), 2, 0],
      [z.object({ state: z.string().optional() }), 0, 2],
      [z.union([kindOf("a", Row.shape.state), kindOf("b", z.string().default("held"))]), 1, 0],
      [z.union([kindOf("a", Row.shape.state), z.object({ kind: z.literal("b") })]), 1, 1],
    ]
  ) {
    const count = (state) => world.table(schema).count({ where: { state } });
    assert.deepEqual([await count("open"), await count(null)], [open, none]);
  }
});

test("a computed default is that of the moment, and stays the same for all pages", async () => {
  await using world = await open();
  await world.fill([{}, {}, { at: 2 }, {}, { at: 50 }]);
  let now = 1;
  const rows = world.table(z.object({ at: z.int().default(() => now) }));
  const [first] = await Array.fromAsync(rows.find({ order: "at", limit: 1 }));
  now = 100;
  assert.deepEqual(await keysOf(rows.find({ order: "at", after: first.cursor })), [
    "0001",
    "0003",
    "0002",
    "0004",
  ]);
  assert.equal(await deleteMany(rows, { where: { at: { to: 10 } } }), 1);
});

test("a row that gets its default stored during a query is found once", async () => {
  await using world = await open();
  await world.fill(Array(600).fill({}));
  const [rows, found] = [world.table(Row, { index: ["state"] }), []];
  for await (const { key } of rows.find({ where: { state: "open" } })) {
    if (found.push(key) === 300) await world.fill(Array(600).fill({ state: "open" }));
  }
  assert.deepEqual(found, await keysOf(rows.list()));
});

test("a loop that changes the field of its order gets each row once", async () => {
  await using world = await open();
  await world.fill(Array.from({ length: 600 }, (_, cents) => ({ cents })));
  const rows = world.table(z.object({ cents: z.int() }));
  let raises = 0;
  for await (const { key } of rows.find({ order: "cents" })) {
    await rows.update(key, ({ cents }) => ({ cents: cents + 500 }));
    assert.ok(++raises <= 600);
  }
  assert.equal(raises, 600);
});
