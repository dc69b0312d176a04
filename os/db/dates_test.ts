import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, jsonLogger, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { kv, rewrite, table, transaction } from "../mod.ts";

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
      await assert.rejects(rows.set("wrong", { ...line(1), at }), { status: "invalid_argument" });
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

test("a value that needs no conversion keeps a form that needs none, so earlier releases can read it", async () => {
  await using mesh = await open();
  const at = z.union([z.date(), z.number().transform((ms) => new Date(ms))]);
  const stored = () => mesh.use(kv("lines", z.any())).get("1");
  await mesh.use(table("lines", z.object({ at, due: z.date().default(day(1)) }), { unique: ["at"] })).set(
    "1",
    { at: 5 },
  );
  assert.deepEqual([(await stored()).at, (await stored()).due], [5, undefined]);
  await rewrite(mesh.use(table("lines", z.object({ at, note: z.string().default("") }))));
  assert.deepEqual([(await stored()).at, (await stored()).note], [5, ""]);
  await rewrite(mesh.use(table("lines", z.object({ at: z.coerce.string(), due: z.date().default(day(1)) }))));
  assert.deepEqual([(await stored()).at, (await stored()).due], ["5", undefined]);
});

test("a default date that is not stored gets one warning, which names the cure", async () => {
  const lines = [];
  const log = jsonLogger((line) => lines.push(line), { level: "warn" });
  await using mesh = await connect({ ...inMemory({ isolated: true }), log });
  const rowsWith = (name, at) => mesh.use(table(name, z.object({ n: z.int(), at })));
  const [now, computed] = [() => new Date(), z.int().optional().transform(() => day(1))];
  for (const key of ["1", "2"]) {
    await rowsWith("written", z.date().default(now)).set(key, { n: 1 });
    await rowsWith("rewritten", z.any().optional()).set(key, { n: 1 });
    await rowsWith("cured", z.coerce.date().default(now)).set(key, { n: 1 });
    await rowsWith("given", z.date().default(now)).set(key, { n: 1, at: day(1) });
    await rowsWith("computed", computed).set(key, { n: 1 });
  }
  await rewrite(rowsWith("rewritten", z.date().default(now)), undefined, { dryRun: true });
  assert.deepEqual(lines.map((line) => JSON.parse(line).bucket), ["written", "rewritten"]);
  assert.match(lines[0], /z\.coerce\.date\(\).*"field":"at"/);
  assert.equal(await rowsWith("cured", z.coerce.date()).count({ where: { at: { from: new Date(0) } } }), 2);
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
  for (const at of [z.iso.datetime(), z.string(), z.any()]) assert.equal(await count(at), 0);
});
