import assert from "node:assert/strict";
import { test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import { connect, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { deleteMany, kv, rewrite, table, transaction } from "../mod.ts";

const open = () => connect({ ...inMemory({ isolated: true }), log: SILENT });
const day = (n) => new Date(Date.UTC(2030, 0, n));
const keys = async (rows) => (await Array.fromAsync(rows, ({ key }) => key)).join();

const DATES = {
  "z.date()": z.date(),
  "z.coerce.date()": z.coerce.date(),
  "an asynchronous schema": z.date().refine(() => Promise.resolve(true)),
};
for (const [name, date] of Object.entries(DATES)) {
  test(`${name} is stored as ISO text, read, searched, sorted, unique and rewritten`, async () => {
    await using mesh = await open();
    const Line = z.object({
      at: date,
      seen: z.array(z.object({ at: date })),
      paid: date.nullable(),
      note: z.string(),
    });
    const lines = table("lines", Line, { unique: ["at"] });
    const rows = mesh.use(lines);
    const line = (n) => ({ at: day(n), seen: [{ at: day(n) }], paid: null, note: day(n).toJSON() });
    for (const n of [9, 10, 11]) await rows.set(`${n}`, line(n));
    assert.deepEqual(await rows.get("9"), line(9));
    assert.deepEqual(await mesh.use(kv("lines", z.any())).get("9"), JSON.parse(JSON.stringify(line(9))));
    await transaction(mesh, (tx) => tx.use(lines).update("9", (row) => ({ ...row, paid: day(1) })));
    assert.equal(await keys(rows.find({ where: { at: { to: day(10) } }, order: "-at" })), "10,9");
    assert.equal(await keys(rows.find({ where: { at: { in: [day(9), day(11)] }, paid: null } })), "11");
    assert.equal(await rows.count({ where: { paid: day(1) } }), 1);
    await assert.rejects(rows.set("again", line(9)), { status: "already_exists" });
    await assert.rejects(rows.set("again", { ...line(9), at: "2030-01-09T01:00+01:00" }), {
      status: "already_exists",
    });
    for (const at of [new Date(NaN), "never"]) {
      await assert.rejects(rows.set("wrong", { ...line(1), at }), { status: "internal" });
    }
    for (const to of [new Date(NaN), new Date("+010000-01-01T00:00Z"), new Date("-000001-12-31T00:00Z")]) {
      await assert.rejects(rows.count({ where: { at: { to } } }), /where\.at\.to must be a valid date/);
    }
    assert.equal(
      await rows.count({ where: { at: { from: new Date("0000-01-01"), to: new Date("9999-12-31") } } }),
      3,
    );
    const next = mesh.use(table("lines", Line.extend({ due: date.default(day(20)) })));
    assert.deepEqual(await rewrite(next), { read: 3, written: 3, invalid: 0 });
    assert.equal(await next.count({ where: { due: day(20) } }), 3);
  });
}

test("a schema that takes the text of a date itself still gets that text, once for each read", async () => {
  await using mesh = await open();
  const got = [];
  const at = z.preprocess((text) => (got.push(text), new Date(text)), z.date());
  const rows = mesh.use(kv("lines", z.object({ at, either: z.union([z.date(), z.string()]) })));
  await rows.set("1", { at: day(1), either: day(2) });
  got.length = 0;
  assert.deepEqual([await rows.get("1"), got], [{ at: day(1), either: day(2).toJSON() }, [day(1).toJSON()]]);
});

test("a date may be the whole value, or stand beside a transform and a text", async () => {
  await using mesh = await open();
  await mesh.use(kv("times", z.date())).set("1", day(1));
  assert.deepEqual(await mesh.use(kv("times", z.date())).get("1"), day(1));
  const Line = z.object({
    at: z.date(),
    cents: z.int().transform((n) => n * 100),
    either: z.date().or(z.string()),
  });
  const rows = mesh.use(table("lines", Line, { unique: ["at"] }));
  await rows.set("1", { at: day(1), cents: 2, either: "2030-01-01" });
  const [row] = await Array.fromAsync(rows.find({ where: { at: day(1) } }));
  assert.deepEqual(row.value, { at: day(1), cents: 200, either: "2030-01-01" });
});

test("a value that needs no conversion keeps a form that needs none, as stored rows with a unique field have it", async () => {
  await using mesh = await open();
  const at = z.union([z.date(), z.number().transform((ms) => new Date(ms))]);
  const stored = () => mesh.use(kv("lines", z.any())).get("1");
  const Line = z.object({ at, due: z.coerce.date().default(day(1)) });
  await mesh.use(table("lines", Line, { unique: ["at"] })).set("1", { at: 5 });
  assert.deepEqual([(await stored()).at, (await stored()).due], [5, day(1).toJSON()]);
  await rewrite(mesh.use(table("lines", z.object({ at, note: z.string().default("") }))));
  assert.deepEqual([(await stored()).at, (await stored()).note], [5, ""]);
});

test("the default of a date is stored by a write and by rewrite, at any depth and beside a transform", async () => {
  await using mesh = await open();
  let days = 0;
  const created = z.date().default(() => day(++days));
  const besides = { plain: z.string(), doubled: z.string().transform((text) => text + text) };
  for (const [name, title] of Object.entries(besides)) {
    await mesh.use(table(name, z.any())).set("old", { title: "a", meta: {} });
    const posts = mesh.use(table(name, z.object({ title, created, meta: z.object({ created }) })));
    assert.deepEqual(await rewrite(posts), { read: 1, written: 1, invalid: 0 });
    assert.deepEqual(await rewrite(posts), { read: 1, written: 0, invalid: 0 });
    await posts.set("new", { title: "b", meta: {} });
    for (const key of ["old", "new"]) {
      const post = await posts.get(key);
      assert.deepEqual(await posts.get(key), post);
      assert.equal(await keys(posts.find({ where: { created: post.created } })), key);
    }
  }
  const links = mesh.use(
    table("links", z.object({ url: z.string().transform((url) => new URL(url)), created })),
  );
  await links.set("1", { url: "file:///a" });
  assert.equal(await links.count({ where: { created: (await links.get("1")).created } }), 1);
});

test("the default of a date is stored in a union and under a catch", async () => {
  await using mesh = await open();
  const at = z.date().default(day(1));
  const Plan = z.object({ plan: z.string(), at });
  for (const schema of [z.union([Plan, z.object({})]), Plan.catch({ plan: "free", at: day(2) })]) {
    const plans = mesh.use(table("plans", schema));
    await plans.set("1", { plan: "pro" });
    assert.deepEqual(await plans.get("1"), { plan: "pro", at: day(1) });
    assert.deepEqual(await mesh.use(table("plans", z.any())).get("1"), { plan: "pro", at: day(1).toJSON() });
  }
});

const Open = z.object({ cents: z.int() });
const Paid = Open.extend({ paid: z.date() });
const caught = z.date().nullable().catch(null);
const paid = { cents: 1, paid: day(1) };
const asJson = (value) => JSON.parse(JSON.stringify(value));

test("a union or a catch keeps a date", async () => {
  await using mesh = await open();
  const either = z.union([z.object({ at: z.date() }), z.looseObject({})]);
  const email = z.preprocess((text) => text.toLowerCase(), z.string());
  const parsed = z.preprocess((text) => new Date(text.trim()), z.date());
  for (
    const [schema, value] of [
      [z.union([Paid, Open]), paid],
      [z.union([Paid, Open]).refine(() => Promise.resolve(true)), paid],
      [Open.extend({ paid: caught }), paid],
      [Paid.catch({ cents: 0 }), paid],
      [z.record(z.string(), z.array(z.union([Paid, Open]))), { all: [paid, { cents: 2 }] }],
      [z.date().or(z.literal("never").catch("never")), day(1)],
      [z.union([z.iso.date(), z.date()]).nullable().catch(null).array(), [day(1), "2030-01-02"]],
      [z.object({ paid: caught, either }), { paid: day(1), either: { at: day(2).toJSON() } }],
      [z.object({ paid: caught, email, parsed }), { paid: day(1), email: "a", parsed: day(2) }],
    ]
  ) {
    const rows = mesh.use(kv("invoices", schema));
    await rows.set("1", value);
    assert.deepEqual(await rows.get("1"), value);
    assert.deepEqual(await mesh.use(kv("invoices", z.any())).get("1"), asJson(value));
  }
});

test("a value that fits only without its date is refused by a write, but a stored one still opens", async () => {
  await using mesh = await open();
  const Unpaid = z.union([Paid, Open]).refine((row) => !("paid" in row));
  for (const schema of [Unpaid, Unpaid.and(z.object({ cents: z.preprocess((n) => n, z.int()) }))]) {
    const rows = mesh.use(kv("invoices", schema));
    await assert.rejects(rows.set("1", paid), { status: "internal" });
    await mesh.use(kv("invoices", z.any())).set("1", paid);
    assert.deepEqual(await rows.get("1"), { cents: 1 });
  }
});

test("a text stays a text if any option of a union takes it", async () => {
  await using mesh = await open();
  const text = day(1).toJSON();
  const At = z.object({ at: z.date() });
  const tagged = (kind, at) => z.object({ kind, at });
  for (
    const [date, other, value] of [
      [z.date(), z.string(), text],
      [z.date(), z.literal(text), text],
      [z.date(), z.custom(() => true), text],
      [At, z.object({ at: z.iso.datetime() }), { at: text }],
      [At, z.looseObject({}), { at: text }],
      [At, z.record(z.string(), z.string()), { at: text }],
      [At, z.looseRecord(z.string().regex(/^x/), z.int()), { at: text }],
      [z.array(At), z.any(), [{ at: text }]],
      [z.tuple([z.date()]), z.array(z.string()), [text]],
      [z.array(z.date()), z.tuple([z.string()]), [text]],
      [tagged(z.literal("a"), z.date()), tagged(z.literal("b").catch("a"), z.string()), {
        kind: "a",
        at: text,
      }],
    ]
  ) {
    for (const options of [[date, other], [other, date]]) {
      const rows = mesh.use(kv("lines", z.union(options)));
      await rows.set("1", value);
      assert.deepEqual(await rows.get("1"), value);
    }
  }
});

test("a library whose JSON Schema may hide what it takes gets the text first", async () => {
  await using mesh = await open();
  const standard = v.union([v.object({ at: v.date() }), v.looseObject({})])["~standard"];
  const input = () => ({ anyOf: [{ properties: { at: { "x-type": "Date" } } }, { properties: {} }] });
  const rows = mesh.use(
    kv("lines", { "~standard": { ...standard, vendor: "other", jsonSchema: { input } } }),
  );
  await rows.set("1", { at: day(1) });
  assert.deepEqual(await rows.get("1"), { at: day(1).toJSON() });
});

test("with valibot, a union keeps a date, and a loose object keeps a text", async () => {
  await using mesh = await open();
  // Converts as @valibot/to-json-schema does, which writes the same for an object and a loose object.
  const convert = (valibotSchema, options) => {
    const { type, entries, options: all } = valibotSchema;
    if (type === "date" && options.errorMode !== "ignore") throw new Error("a date has no JSON Schema");
    const fields = Object.entries(entries ?? {}).map(([name, field]) => [name, convert(field, options)]);
    const jsonSchema = entries
      ? { type: "object", properties: Object.fromEntries(fields) }
      : all
      ? { anyOf: all.map((one) => convert(one, options)) }
      : {};
    return options.overrideSchema({ valibotSchema, jsonSchema }) ?? jsonSchema;
  };
  for (const [other, at] of [[v.object({}), day(1)], [v.looseObject({}), day(1).toJSON()]]) {
    const schema = v.union([v.object({ at: v.date() }), other]);
    const input = ({ libraryOptions }) => convert(schema, libraryOptions);
    const rows = mesh.use(kv("lines", { "~standard": { ...schema["~standard"], jsonSchema: { input } } }));
    await rows.set("1", { at: day(1) });
    assert.deepEqual(await rows.get("1"), { at });
  }
});

test("a row of a plain schema is parsed and validated once", async (t) => {
  await using mesh = await open();
  for (const Row of [Paid, z.union([Paid, Open]), Open.extend({ paid: caught })]) {
    const schema = Row.clone();
    const validate = t.mock.method(schema["~standard"], "validate");
    const rows = mesh.use(table("invoices", schema));
    await rows.set("1", paid);
    assert.equal(validate.mock.callCount(), 1);
    const [row] = await Array.fromAsync(rows.find({ order: "paid" }));
    assert.deepEqual([row.value, await rows.get("1"), validate.mock.callCount()], [paid, paid, 3]);
  }
  await using onDisk = await connect({ log: SILENT });
  const rows = onDisk.use(table("invoices", Paid));
  await rows.set("1", paid);
  const parse = t.mock.method(JSON, "parse");
  const [row] = await Array.fromAsync(rows.find({ order: "paid" }));
  assert.equal(parse.mock.calls.filter((call) => call.arguments[0] === JSON.stringify(paid)).length, 1);
  assert.equal(Object.getOwnPropertyDescriptor(row, "cursor").value, row.cursor);
});

test("the defaults of a schema without dates run only for a value that lacks the field", async () => {
  await using mesh = await open();
  let last = 0;
  const rows = mesh.use(table("lines", z.object({ n: z.int().default(() => ++last), at: z.string() })));
  await rows.set("1", { at: day(1).toJSON() });
  assert.equal(await rows.count({ where: { at: "2030-01-01T00:00Z" } }), 0);
  assert.deepEqual([(await rows.get("1")).n, last], [1, 1]);
});

test("so do the defaults of a schema whose dates need no conversion", async () => {
  await using mesh = await open();
  const parsed = z.preprocess((text) => new Date(text), z.date());
  for (const [at, given] of [[z.coerce.date(), day(1)], [parsed, day(1)], [z.date().optional(), undefined]]) {
    let last = 0;
    const rows = mesh.use(kv("lines", z.object({ n: z.int().default(() => ++last), at })));
    await rows.set("1", { at: given });
    assert.deepEqual([(await rows.get("1")).n, last], [1, 1]);
  }
});

test("a schema that creates a new schema for each level is read", async () => {
  await using mesh = await open();
  const tree = () => z.object({ at: z.coerce.date(), next: z.lazy(tree).optional() });
  const rows = mesh.use(kv("trees", tree()));
  await rows.set("1", { at: day(1), next: { at: day(2) } });
  assert.deepEqual(await rows.get("1"), { at: day(1), next: { at: day(2) } });
});

test("a preprocess gets the text first, and the date only if the schema refuses the text", async () => {
  await using mesh = await open();
  const got = [];
  const rows = mesh.use(kv("lines", z.preprocess((row) => (got.push(row.paid), row), Paid)));
  await rows.set("1", paid);
  got.length = 0;
  assert.deepEqual([await rows.get("1"), got], [paid, [day(1).toJSON(), day(1)]]);
});

test("an invalid value is internal, also if a preprocess throws for a date", async () => {
  await using mesh = await open();
  const strict = (text) => typeof text === "string" ? new Date(text) : assert.fail("no text");
  for (const parse of [(text) => new Date(text.trim()), strict]) {
    const rows = mesh.use(table("lines", Open.extend({ paid: z.preprocess(parse, z.date()) })));
    await assert.rejects(rows.set("1", { ...paid, cents: "x" }), {
      status: "internal",
      message: /cents/,
    });
  }
  const german = z.preprocess((text) => new Date(text.split(".").reverse().join("-")), z.date());
  await assert.rejects(mesh.use(kv("days", german)).set("1", day(1)), { status: "internal" });
  const away = z.preprocess((row) => row, Paid).refine(() => Promise.reject(new Error("away")));
  await assert.rejects(mesh.use(kv("lines", away)).set("1", paid), /away/);
});

test("in where, a text with a time and a zone means that time if the field is a date", async () => {
  await using mesh = await open();
  const codec = z.codec(z.iso.datetime(), z.date(), { decode: (text) => new Date(text), encode: String });
  for (const at of [z.date(), z.coerce.date(), caught, z.date().or(z.literal("never")), codec]) {
    const rows = mesh.use(table("bookings", z.object({ at })));
    await rows.set("1", { at: new Date("2030-01-01T10:00Z") });
    for (
      const [condition, count] of [
        ["2030-01-01T10:00:00Z", 1],
        [{ in: ["2030-01-01 12:00+02"] }, 1],
        [{ from: "2030-01-01T10:00:00Z", to: "2030-01-01T05:00:00-05:00" }, 1],
        [{ from: "2030-01-01T09:00:00-02:00" }, 0],
        [{ to: "2030-01-01T11:00:00+02:00" }, 0],
        // These texts are no times, or none that sorts, so they are compared as texts.
        [{ from: "2030-01" }, 1],
        [{ to: "9999-12-31T23:00-05:00" }, 1],
      ]
    ) assert.equal(await rows.count({ where: { at: condition } }), count, JSON.stringify(condition));
    await rows.set("1", { at: day(1) });
    assert.equal(await rows.count({ where: { at: "2030-01-01" } }), 0);
  }
});

test("equality also matches the given text, and a field of texts is compared as text", async () => {
  await using mesh = await open();
  const given = "2030-01-01T01:00+01:00";
  const rowsWith = (at) => mesh.use(table("bookings", z.object({ at, other: z.date().optional() })));
  await rowsWith(z.string()).set("given", { at: given });
  await rowsWith(z.string()).set("utc", { at: day(1) });
  assert.equal(await keys(rowsWith(z.date()).find({ where: { at: given } })), "given,utc");
  const many = Array.from({ length: 1_000 }, (_, n) => `${2030 + n}${given.slice(4)}`);
  assert.equal(await keys(rowsWith(z.date()).find({ where: { at: { in: many } } })), "given,utc");
  for (
    const at of [
      z.string(),
      z.string().regex(/^2/),
      z.any(),
      z.date().or(z.string()),
      z.string().or(z.date()),
    ]
  ) {
    assert.equal(await keys(rowsWith(at).find({ where: { at: given } })), "given");
    assert.equal(await keys(rowsWith(at).find({ where: { at: { from: given } } })), "given");
  }
});

test("a schema that changes its input does so once, and a date may stand beside listed texts", async () => {
  await using mesh = await open();
  const Line = z.object({ n: z.int(), ends: z.array(z.date().or(z.literal("never"))) });
  const rows = mesh.use(kv("lines", z.preprocess((row) => (row.n *= 100, row), Line)));
  await rows.set("1", { n: 1, ends: [day(1), "never"] });
  assert.deepEqual(await rows.get("1"), { n: 100, ends: [day(1), "never"] });
});

test("a query with a date is refused for a field that stores another form", async () => {
  await using mesh = await open();
  const count = (at) => mesh.use(table("lines", z.object({ at }))).count({ where: { at: day(1) } });
  for (const at of [z.number(), z.iso.date()]) {
    await assert.rejects(count(at), { status: "invalid_argument" });
  }
  for (const at of [z.iso.datetime({ precision: 3 }), z.string(), z.any()]) assert.equal(await count(at), 0);
});

test("a write refuses a date that would sort wrongly, unless an update leaves it as it is", async () => {
  await using mesh = await open();
  const fields = {
    at: z.coerce.date().optional(),
    time: z.iso.datetime({ offset: true }).optional(),
    note: z.string().optional(),
  };
  const [rows, bucket] = [mesh.use(table("rows", z.object(fields))), mesh.use(kv("rows", z.object(fields)))];
  const refusal = { status: "internal", message: /would sort wrongly.*For "never", use 9999-12-31/ };
  for (
    const row of [{ at: new Date(8.64e15) }, { at: new Date(-8.64e15) }]
  ) {
    await assert.rejects(rows.set("1", row), refusal);
    await assert.rejects(rows.update("2", () => row), refusal);
    await bucket.set("1", row);
    assert.deepEqual(await rows.update("1", (old) => ({ ...old, note: "a" })), { ...row, note: "a" });
  }
  await rows.set("1", {
    at: new Date("9999-12-31"),
    time: "2030-01-01T01:00:00+01:00",
    note: new Date(8.64e15).toJSON(),
  });
});

test("a bound with an offset means its time for dates as texts", async () => {
  await using mesh = await open();
  const rows = mesh.use(table("rows", z.object({ at: z.iso.datetime({ precision: 0 }) })));
  for (const hour of [10, 11, 12]) await rows.set(`${hour}`, { at: `2030-01-01T${hour}:00:00Z` });
  assert.equal(
    await keys(
      rows.find({ where: { at: { from: "2030-01-01T13:00+02:00", to: "2030-01-01T13:00+02:00" } } }),
    ),
    "11",
  );
});

test("valibot's dates as texts refuse a bound that is no date, too", async () => {
  await using mesh = await open();
  const rows = mesh.use(
    table("rows", v.object({ at: v.optional(v.pipe(v.string(), v.isoDate())), note: v.string() })),
  );
  await assert.rejects(rows.count({ where: { at: { to: "30d" } } }), /must be a date/);
  assert.equal(await rows.count({ where: { at: { from: "2030" }, note: { to: "30d" } } }), 0);
});

const time = (second) => `2030-01-01T10:00:${second}`;
const SEARCHES = {
  find: (rows, where) => keys(rows.find({ where })),
  count: (rows, where) => rows.count({ where }),
  deleteMany: (rows, where) => deleteMany(rows, { where }),
};

test("an end that is less exact than its field is refused on each path, with both spellings", async () => {
  await using mesh = await open();
  for (
    const [at, value, to, last, first] of [
      [z.date(), day(1), "2030-02-28", "2030-02-28T23:59:59.999Z", "2030-02-28T00:00:00.000Z"],
      [z.coerce.date(), day(1), "2032-02", "2032-02-29T23:59:59.999Z", "2032-02-01T00:00:00.000Z"],
      [z.date(), day(1), "2030-01-01T10:01", "2030-01-01T10:01:59.999Z", "2030-01-01T10:01:00.000Z"],
      [z.iso.datetime({ precision: 0 }), time("00Z"), "2030", "2030-12-31T23:59:59Z", "2030-01-01T00:00:00Z"],
      [z.iso.date(), "2030-01-01", "2030-04", "2030-04-30", "2030-04-01"],
    ]
  ) {
    const rows = mesh.use(table("rows", z.object({ at })));
    await rows.set("1", { at: value });
    for (const search of Object.values(SEARCHES)) {
      await assert.rejects(search(rows, { at: { from: "2030", to } }), {
        status: "invalid_argument",
        message: new RegExp(`"${last}" for the end.*"${first}" for its beginning`),
      });
    }
    assert.equal(await rows.count({ where: { at: { from: "2030", to: last } } }), 1);
  }
});

const MIXED = {
  "any precision": z.object({ at: z.iso.datetime().optional() }),
  "offsets": z.object({ at: z.iso.datetime({ precision: 0, offset: true }).optional() }),
  "a day or a time": z.object({ at: z.iso.date().or(z.iso.datetime({ precision: 0 })).optional() }),
  "a transformed row": z.object({ at: z.iso.datetime().optional() }).transform((row) => row),
  "valibot": v.object({ at: v.optional(v.pipe(v.string(), v.isoTimestamp())) }),
  "another library": {
    "~standard": {
      version: 1,
      vendor: "other",
      validate: (value) => ({ value }),
      jsonSchema: { input: () => ({ properties: { at: { type: "string", format: "date-time" } } }) },
    },
  },
  "local times": z.object({ at: z.iso.datetime({ precision: 0, local: true }).optional() }),
};
for (const [name, schema] of Object.entries(MIXED)) {
  test(`dates as texts in several spellings are stored, but neither indexed nor searched: ${name}`, async () => {
    await using mesh = await open();
    const refusal = /at cannot be indexed or searched.*rewrite/;
    for (const options of [{ index: ["at"] }, { index: [["other", "at"]] }, { unique: ["at"] }]) {
      assert.throws(() => mesh.use(table("rows", schema, options)), refusal);
    }
    const rows = mesh.use(table("rows", schema));
    await rows.set("1", { at: time("00Z") });
    await rows.set("none", {});
    for (const search of Object.values(SEARCHES)) {
      for (const at of [time("00Z"), day(1), { in: [time("00Z")] }, { from: "2030" }]) {
        await assert.rejects(search(rows, { at }), refusal);
      }
    }
    await assert.rejects(keys(rows.find({ order: "-at" })), refusal);
    assert.deepEqual([await keys(rows.find()), await keys(rows.find({ where: { at: null } }))], [
      "1,none",
      "none",
    ]);
  });
}

for (const [name, at] of Object.entries({ dates: z.date(), texts: z.iso.datetime({ precision: 3 }) })) {
  test(`after a rewrite of mixed precision to ${name}, equality, order and unique agree`, async () => {
    await using mesh = await open();
    const old = mesh.use(table("rows", z.object({ at: z.iso.datetime({ offset: true }) })));
    const stored = {
      a: time("00Z"),
      b: time("00.5Z"),
      c: time("00.510000Z"),
      d: "2030-01-01T11:00:01+01:00",
    };
    for (const [key, at] of Object.entries(stored)) await old.set(key, { at });
    const rows = mesh.use(table("rows", z.object({ at }), { unique: ["at"] }));
    await rewrite(rows, (row) => ({ ...row, at: row.at && new Date(row.at) }));
    assert.equal(await keys(rows.find({ order: "at" })), "a,b,c,d");
    for (const [key, at] of Object.entries(stored)) {
      assert.equal(await keys(rows.find({ where: { at } })), key);
      await assert.rejects(rows.set("again", { at: new Date(at) }), { status: "already_exists" });
    }
  });
}

test("a condition on texts of one spelling takes a time in any spelling", async () => {
  await using mesh = await open();
  for (
    const [precision, texts, conditions] of [
      [0, [time("00Z"), time("01Z"), time("02Z")], [
        [new Date(time("01Z")), "1"],
        [time("01.5Z"), ""],
        [{ from: time("00.001Z") }, "1,2"],
        [{ from: time("01.000Z"), to: time("01.999Z") }, "1"],
      ]],
      [6, [time("00.000001Z"), time("00.500000Z")], [[time("00.5Z"), "1"], [
        { to: time("00.000001Z") },
        "0",
      ]]],
      [-1, ["2030-01-01T10:00Z", "2030-01-01T10:01Z"], [[time("00Z"), "0"], [{ from: time("01Z") }, "1"]]],
    ]
  ) {
    const rows = mesh.use(table(`rows${precision}`, z.object({ at: z.iso.datetime({ precision }) })));
    for (const [key, at] of texts.entries()) await rows.set(`${key}`, { at });
    for (const [at, expected] of conditions) {
      assert.equal(await keys(rows.find({ where: { at } })), expected, JSON.stringify(at));
    }
  }
});

test("beside a transform, a date that is given as a text is stored in the spelling of dates", async () => {
  await using mesh = await open();
  const rows = mesh.use(
    table("rows", z.object({ at: z.coerce.date(), n: z.int().transform((n) => n * 100) })),
  );
  await rows.set("1", { at: "2030-01-01T01:00+01:00", n: 1 });
  assert.equal(await rows.count({ where: { at: day(1) } }), 1);
});

test("a time as a bound of days means its day in UTC", async () => {
  await using mesh = await open();
  const rows = mesh.use(table("rows", z.object({ at: z.iso.date() })));
  for (const n of [1, 2, 3]) await rows.set(`${n}`, { at: `2030-01-0${n}` });
  const at = { from: "2030-01-01T12:00Z", to: "2030-01-03T00:30+01:00" };
  assert.equal(await keys(rows.find({ where: { at } })), "2");
});

const MADE_DATES = {
  zod: z.object({ at: z.string().transform((text) => new Date(text)) }),
  valibot: v.object({ at: v.pipe(v.string(), v.toDate()) }),
};
for (const [library, Visit] of Object.entries(MADE_DATES)) {
  test(`a date that a transform of ${library} makes is found by each spelling of its time`, async () => {
    await using mesh = await open();
    for (const kind of ["index", "unique"]) {
      const rows = mesh.use(table(kind, Visit, { [kind]: ["at"] }));
      await rows.set("a", { at: "2030-02-28T10:00:00Z" });
      const count = (at) => rows.count({ where: { at } });
      for (const time of ["2030-02-28T10:00:00Z", "2030-02-28T11:00+01:00", new Date("2030-02-28T10:00Z")]) {
        assert.deepEqual([await count(time), await count({ from: time, to: time })], [1, 1], `${time}`);
      }
      assert.deepEqual([await count("2030-02-28T10:00:01Z"), await count({ from: "2030-02-28" })], [0, 1]);
      await assert.rejects(count({ to: "2030-02-28" }), /to must be as exact as its field/);
    }
  });
}

test("a field of days refuses a Date as its bound, with each library", async () => {
  await using mesh = await open();
  for (const Visit of [z.object({ at: z.iso.date() }), v.object({ at: v.pipe(v.string(), v.isoDate()) })]) {
    const where = { at: { from: day(1) } };
    await assert.rejects(mesh.use(table("visits", Visit)).count({ where }), /the form that the field stores/);
  }
});
