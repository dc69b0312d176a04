import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { z } from "zod";
import { connect, jsonLogger, MuonError } from "../../mod.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { inMemory } from "../../testing.ts";
import { stores } from "../kv/stores.ts";
import { kv, rewrite, table } from "../mod.ts";
import { PAGE_BYTES } from "../store/internal/ranges.ts";

async function world(values) {
  const lines = [];
  const mesh = await connect({
    ...inMemory({ isolated: true }),
    log: jsonLogger((line) => lines.push(JSON.parse(line))),
  });
  const raw = mesh.use(kv("rows", z.any()));
  for (const [key, value] of Object.entries(values)) await raw.set(key, value);
  return {
    mesh,
    raw,
    lines,
    driver: await mesh.use(stores).of("rows").open(),
    table: (schema, options?) => mesh.use(table("rows", schema, options)),
    stored: () => Array.fromAsync(raw.list(), ({ value }) => value),
    [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose](),
  };
}

class Secret {
  toJSON = () => "hidden";
}
const state = z.string().default("open");
const cents = z.number().transform((euros) => euros * 100);
const zip = z.coerce.string();
const rename = ({ note, ...others }) => ({ wish: note, ...others });
const Wish = z.object({ wish: z.string().optional(), state });

const FORMS = {
  "a default beside an unknown field": [z.object({ state }), { old: 1 }, { old: 1, state: "open" }],
  "a default beside a transform": [z.object({ cents, zip, state }), { cents: 2, zip: 5 }, {
    cents: 2,
    zip: 5,
    state: "open",
  }],
  "defaults in items with unknown fields": [z.object({ items: z.array(z.object({ state })) }), {
    items: [{ old: 1 }],
  }, { items: [{ old: 1, state: "open" }] }],
  "defaults of all types": [z.object({ a: z.any().default({ b: [null, true, 1] }) }), {}, {
    a: { b: [null, true, 1] },
  }],
  "no instance and no bigint": [
    z.object({ key: z.string().transform(() => new Secret()), n: z.coerce.bigint(), state }),
    { key: "k", n: 1 },
    { key: "k", n: 1, state: "open" },
  ],
  "no object with an instance": [z.object({ key: z.any().transform(() => ({ a: new Secret() })), state }), {
    key: "k",
  }, { key: "k", state: "open" }],
  "a field that the schema renames": [z.preprocess(rename, Wish), { note: "cot" }, {
    note: "cot",
    wish: "cot",
    state: "open",
  }],
  "a default of an asynchronous schema": [z.object({ state }).refine(() => Promise.resolve(true)), {}, {
    state: "open",
  }],
};
for (const [what, [schema, old, expected]] of Object.entries(FORMS)) {
  test(`rewrite stores ${what}, once`, async () => {
    for (const declare of [kv, table]) {
      await using w = await world([old]);
      for (const written of [1, 0]) {
        assert.deepEqual(await rewrite(w.mesh.use(declare("rows", schema))), {
          read: 1,
          written,
          invalid: 0,
        });
        assert.deepEqual(await w.stored(), [expected]);
      }
    }
  });
}

test("random defaults become fixed, also beside a transform", async () => {
  await using w = await world([{ cents: 1 }]);
  const id = z.string().default(() => crypto.randomUUID());
  const rows = w.mesh.use(kv("rows", z.object({ a: id, b: id, cents })));
  await rewrite(rows);
  assert.deepEqual(await rows.get("0"), { ...await w.raw.get("0"), cents: 100 });
});

const LOSSY = {
  "a strict rename": [
    z.union([z.strictObject({ wish: zip }), z.strictObject({ note: zip }).transform(rename)]),
    { note: "cot" },
  ],
  "a fallback for an object": [z.object({ a: z.number().catch(0) }), { a: { b: 1 } }],
  "a fallback for a list": [z.object({ a: z.array(z.literal("gift")).catch([]) }), {
    a: ["gift", "retired"],
  }],
  "a fallback for a text": [z.object({ a: z.literal("open").catch("open") }), { a: "held" }],
  "coercions": [z.object({ at: z.coerce.date(), n: z.coerce.number() }), { at: null, n: "" }],
  "a shorter list": [z.object({ tags: z.array(zip).transform((tags) => [...new Set(tags)]) }), {
    tags: [1, 1],
  }],
  "sorted items": [
    z.object({ a: z.array(z.object({ n: z.int() })).transform((a) => a.sort((x, y) => x.n - y.n)) }),
    { a: [{ n: 2, old: 2 }, { n: 1 }] },
  ],
};
for (const [what, [schema, old]] of Object.entries(LOSSY)) {
  test(`a stored value is replaced only if the function does so, as for ${what}`, async () => {
    await using w = await world([old]);
    for (const convert of [undefined, (row) => row]) {
      assert.deepEqual(await rewrite(w.table(schema), convert), { read: 1, written: 0, invalid: 0 });
    }
    await rewrite(w.table(schema), (row) => schema.parse(row));
    assert.deepEqual(await w.stored(), [JSON.parse(JSON.stringify(schema.parse(old)))]);
  });
}

test("only with a function does it store the schema's spelling, also of a unique field", async () => {
  const old = { cents: 2, email: "Ann", at: 0, items: [{ zip: 5, old: 1 }] };
  await using w = await world([old]);
  const fields = {
    cents,
    email: z.string().toLowerCase(),
    at: z.coerce.date(),
    items: z.array(z.object({ zip })),
  };
  const rows = w.table(z.object(fields), { unique: ["email"] });
  await rewrite(rows);
  assert.deepEqual(await w.stored(), [old]);
  await rewrite(rows, (row) => row);
  assert.deepEqual(await w.stored(), [
    { cents: 2, email: "ann", at: "1970-01-01T00:00:00.000Z", items: [{ zip: "5", old: 1 }] },
  ]);
});

test("a function may change its argument, and leave out defaults", async () => {
  const inPlace = (row) => (row.wish ??= row.note, delete row.note, row);
  for (const convert of [rename, inPlace, ({ note, wish = note }) => Promise.resolve({ wish })]) {
    await using w = await world([{ note: "cot" }, { state: "open", wish: "tea" }]);
    assert.equal((await rewrite(w.table(Wish), convert)).written, 1);
    assert.deepEqual(await w.stored(), [{ wish: "cot", state: "open" }, { wish: "tea", state: "open" }]);
  }
});

test("a function that changes or refuses a converted value writes nothing at all", async () => {
  for (const convert of [({ note }) => ({ wish: note }), ({ note }) => ({ wish: note.trim() })]) {
    const values = { ...Array(300).fill({ wish: "tea" }), last: { note: "cot" } };
    await using w = await world(values);
    await assert.rejects(rewrite(w.table(Wish), convert), {
      name: "TypeError",
      message: /own result for rows\/last/,
    });
    assert.deepEqual(await w.stored(), Object.values(values));
  }
  await using w = await world([{}]);
  const afterDefault = (row) => row.state === undefined ? row : { state: `${row.state}!` };
  await assert.rejects(rewrite(w.table(Wish), afterDefault), /^TypeError.*own result/);
});

test("each value that cannot be converted is reported and stays, and the others are converted", async () => {
  await using w = await world({
    date: { email: "d", at: "never" },
    duplicate: { email: "Ann" },
    fine: { email: "ann" },
    large: { email: "x".repeat(80) },
    misfit: { email: 1 },
    none: { email: "none" },
    throws: null,
    zero: { email: "\0", state: "open" },
  });
  await w.driver.commit([{ key: "rows/zz", value: utf8("{secret") }]);
  w.driver.can = { ...w.driver.can, maxValue: 100 };
  const rows = w.table(z.object({ email: z.string().toLowerCase(), at: z.coerce.date().optional(), state }), {
    unique: ["email"],
  });
  const convert = (row) => row.email === "none" ? undefined : { ...row, at: row.at && new Date(row.at) };
  await assert.rejects(rewrite(rows, convert), {
    status: "failed_precondition",
    detail: /^8 of 9 values.*invalid Date/,
  });
  const keys = ["date", "duplicate", "large", "misfit", "none", "throws", "zero", "zz"];
  assert.deepEqual(w.lines.flatMap(({ key }) => key ?? []), keys);
  assert.doesNotMatch(JSON.stringify(w.lines), /secret/);
  assert.equal((await w.raw.get("fine")).state, "open");
  const reported = [];
  assert.deepEqual(await rewrite(rows, convert, { onInvalid: (entry) => reported.push(entry) }), {
    read: 9,
    written: 0,
    invalid: 8,
  });
  assert.deepEqual([reported[1].value, reported[1].error.status], [{ email: "Ann" }, "already_exists"]);
});

test("old rows get the digest of a unique field that cannot be stored as it is read", async () => {
  await using w = await world([{ tag: "a" }]);
  const rows = w.table(z.object({ tag: z.string().transform((tag) => `<${tag.trim()}>`) }), {
    unique: ["tag"],
  });
  for (const written of [1, 0]) assert.equal((await rewrite(rows)).written, written);
  await assert.rejects(rows.set("1", { tag: " a" }), { status: "already_exists" });
});

test("a write or a delete between its read and its write is not lost", async () => {
  await using w = await world([{ n: 0 }, { n: 0 }]);
  const commit = w.driver.commit.bind(w.driver);
  let n = 0;
  w.driver.commit = async (steps) => {
    const [{ key }] = steps;
    if (key === "rows/1") await commit([{ key, value: null }]);
    else if (++n < 3) await commit([{ key, value: utf8(JSON.stringify({ n })) }]);
    return await commit(steps);
  };
  assert.deepEqual(await rewrite(w.table(Wish)), { read: 2, written: 1, invalid: 0 });
  assert.deepEqual(await w.stored(), [{ n: 2, state: "open" }]);
});

test("it reports its progress, ends if the store fails, and a second run does the rest", async () => {
  await using w = await world(Array(2_100).fill({}));
  const onProgress = () => w.driver.commit = () => Promise.reject(new MuonError("unavailable", "away"));
  await assert.rejects(rewrite(w.table(Wish), undefined, { onProgress }), { status: "unavailable" });
  delete w.driver.commit;
  await rewrite(w.table(Wish));
  assert.deepEqual(w.lines.map(({ read, written }) => [read, written]), [[1_000, 0], [2_000, 1_000], [
    2_100,
    1_100,
  ]]);
  assert.equal(await w.table(Wish).count({ where: { state: "open" } }), 2_100);
});

test("it holds at most 100 values at a time, and fewer large values", async () => {
  for (const [count, bytes, expected] of [[250, 1, 100], [5, PAGE_BYTES / 2, 2]]) {
    await using w = await world(Array(count).fill({ wish: "x".repeat(bytes) }));
    let [running, most] = [0, 0];
    w.driver.commit = async () => (most = Math.max(most, ++running), await setImmediate(), running--);
    await rewrite(w.table(Wish));
    assert.equal(most, expected);
  }
});

test("wrong arguments are refused", async () => {
  await using w = await world([]);
  await assert.rejects(rewrite(table("rows", Wish)), /rewrite.mesh.use/);
  await assert.rejects(rewrite(w.raw, { convert: rename }), /undefined, options/);
  await assert.rejects(rewrite(w.raw, rename, { dry_run: true }), /did you mean "dryRun"/);
});

test("a dry run changes nothing, and counts the replaced values of each field as the real run does", async () => {
  const values = [
    { tags: ["gift", "retired"], zip: 5, to: { city: "a" }, old: null },
    { tags: ["gift"], zip: 6, to: { city: 1, state: "open" } },
  ];
  await using w = await world(values);
  const tags = z.array(z.literal("gift")).catch([]);
  const Order = z.object({ tags, zip, state, to: z.object({ city: zip, state }), cents: cents.prefault(1) });
  const rows = w.table(Order, { unique: ["zip"] });
  const convert = ({ old: _, ...row }) => row;
  const replaced = { zip: 2, to: 1, old: 1 };
  w.driver.addUnique = w.driver.commit = () => assert.fail("a write");
  assert.deepEqual(await rewrite(rows, convert, { dryRun: true }), {
    read: 2,
    written: 2,
    invalid: 0,
    replaced,
  });
  for (const name of ["addUnique", "commit"]) delete w.driver[name];
  assert.deepEqual(await w.stored(), values);
  assert.deepEqual((await rewrite(rows, convert)).replaced, replaced);
  assert.deepEqual(w.lines.map((line) => [line.store, line.dryRun, line.replaced]), [
    ["memory:", true, replaced],
    ["memory:", undefined, replaced],
  ]);
});

test("it counts whole values, and at most 1,000 names, and its first pass reports its progress", async () => {
  await using w = await world([[1], ...Array.from({ length: 1_002 }, (_, n) => ({ all: 1, [n]: 1 }))]);
  const { replaced } = await rewrite(w.raw, () => ({}), { dryRun: true });
  assert.deepEqual([replaced["(value)"], replaced.all, replaced["(others)"]], [1, 1_002, 4]);
  assert.equal(w.lines[0].checked, 1_000);
});

test("it warns if the store has no values of the bucket", async () => {
  await using w = await world([]);
  await rewrite(w.raw);
  assert.match(JSON.stringify(w.lines.at(-1)), /warn.*found no values.*memory:/);
});
