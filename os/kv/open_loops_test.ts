/** A loop never meets the entries that its own process has created since it began. */
// test: once
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { z } from "zod";
import { connect, SILENT } from "../../mod.ts";
import { sharedBy } from "../../runtime/base/util/shared.ts";
import { inMemory } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { table, transaction } from "../mod.ts";
import { OpenLoops } from "./open_loops.ts";

const folder = mkdtempSync(join(tmpdir(), "muon-loops-"));
after(() => rmSync(folder, { recursive: true }));

const periods = table("periods", z.object({ month: z.int() }), { index: ["month"] });
const OLD_KEYS = Array.from({ length: 1_100 }, (_, index) => `a${1_000 + index}`);

const LOOPS = {
  list: (rows) => rows.list(),
  find: (rows) => rows.find({ where: { month: { from: 1 } } }),
  "sorted find": (rows) => rows.find({ order: "month" }),
};
const CREATIONS = {
  set: ({ mesh }, key) => mesh.use(periods).set(key, { month: 2 }),
  "set with revision 0": ({ mesh }, key) => mesh.use(periods).set(key, { month: 2 }, { revision: 0 }),
  update: ({ mesh }, key) => mesh.use(periods).update(key, () => ({ month: 2 })),
  transaction: ({ mesh }, key) => transaction(mesh, (tx) => tx.use(periods).set(key, { month: 2 })),
  "another mesh": ({ other }, key) => other.use(periods).set(key, { month: 2 }),
  async "a draft that is changed later"({ mesh }, key) {
    await mesh.use(periods).set(key, { month: 0 });
    await mesh.use(periods).update(key, () => ({ month: 2 }));
  },
};

for (const [name, loop] of Object.entries(LOOPS)) {
  test(`a ${name} meets no new entry, however it is created, and each old one that is written`, async () => {
    const open = (file, more = {}) =>
      connect({ ...inMemory(), log: SILENT, settings: { kv: `sqlite:${join(folder, file)}` }, ...more });
    await using mesh = await open(name);
    await using other = await open(name);
    await using otherFile = await open(`other ${name}`);
    await using otherNamespace = await open(name, { namespace: "other" });
    const rows = mesh.use(periods);
    await Promise.all(OLD_KEYS.map((key) => rows.set(key, { month: 1 })));
    const metKeys = [];
    for await (const { key } of loop(rows)) {
      if (metKeys.push(key) > 1) continue;
      for (const [how, create] of Object.entries(CREATIONS)) await create({ mesh, other }, `b ${how}`);
      await rows.set("0 before the cursor", { month: 2 });
      await rows.set(OLD_KEYS.at(-1), { month: 1 });
      await assert.rejects(rows.set(OLD_KEYS.at(-2), { month: 1 }, { revision: 0 }), { status: "aborted" });
      await otherFile.use(periods).set(OLD_KEYS.at(-3), { month: 1 });
      await otherNamespace.use(periods).set(OLD_KEYS.at(-4), { month: 1 });
    }
    assert.deepEqual(metKeys, OLD_KEYS);
    assert.equal(
      (await Array.fromAsync(loop(rows))).length,
      OLD_KEYS.length + Object.keys(CREATIONS).length + 1,
    );
  });
}

const value = new Uint8Array(1);

function loopOver(prefix, can = {}) {
  const [loops, reads] = [new OpenLoops({ system: { clock: {} } }, "memory:"), []];
  const kv = { can, get: (key) => (reads.push(key), Promise.resolve(key.endsWith("old") ? {} : undefined)) };
  return { loop: loops.open(prefix), reads, write: (...steps) => loops.hideCreated(kv, steps, {}) };
}

test("a loop remembers only the new keys that it could meet, and costs other writes no read", async () => {
  const { loop, reads, write } = loopOver("rows/a/");
  assert.equal(write({ key: "rows/a/6", value }), undefined);
  loop.advanceTo("rows/a/5");
  const keys = ["other/a/6", "rows/b/6", "rows/a/4", "rows/a/5", "rows/a/6", "rows/a/old"];
  await write(...keys.map((key) => ({ key, value })));
  const needNoRead = [{ value: null }, { revision: 0 }, { value, revision: 1 }, { key: "rows/a/6", value }];
  assert.equal(write(...needNoRead.map((step) => ({ key: "rows/a/7", ...step }))), undefined);
  loop[Symbol.dispose]();
  assert.equal(write({ key: "rows/a/8", value }), undefined);
  assert.deepEqual([reads, [...loop.hiddenKeys]], [["rows/a/6", "rows/a/old"], ["rows/a/6"]]);
});

test("a loop hides a lower key in a store that lists in another order", async () => {
  const { loop, write } = loopOver("rows/", { keyOrder: false });
  loop.advanceTo("rows/5");
  await write({ key: "rows/4", value });
  assert.equal(loop.advanceTo("rows/4"), false);
});

test("the writes of a key keep their order while a loop runs", async () => {
  await using mesh = await connect(inMemory({ isolated: true }));
  const rows = mesh.use(periods);
  await rows.set("a", { month: 1 });
  for await (const _ of rows.list()) {
    await Promise.all([rows.set("b", { month: 1 }), rows.set("b", { month: 2 }), rows.delete("b")]);
    await Promise.all([rows.set("c", { month: 1 }), rows.set("c", { month: 2 })]);
  }
  assert.deepEqual([await rows.get("b"), await rows.get("c")], [undefined, { month: 2 }]);
});

test("a sorted loop meets a row once, also if a write moves it", () => {
  const loop = new OpenLoops({ system: { clock: {} } }, "memory:").open("rows/", { isSorted: true });
  assert.deepEqual(["rows/b", "rows/a", "rows/b"].map((key) => loop.advanceTo(key)), [true, true, false]);
});

test(
  "a loop whose iterator was dropped is forgotten",
  { skip: !globalThis.Bun && "needs Bun.gc" },
  async () => {
    const clock = {};
    const loops = new OpenLoops({ system: { clock } }, "memory:");
    const kv = { can: {}, get: () => Promise.resolve({}) };
    for (let n = 0; n < 100; n++) loops.open("rows/").advanceTo("rows/a");
    const references = sharedBy(clock, "loops  memory:", assert.fail).get("rows");
    // The collector takes any number on the stack for a reference, so a few loops may stay.
    await until(() => {
      globalThis.Bun.gc(true);
      void loops.hideCreated(kv, [{ key: "rows/0", value }], {});
      return references.size < 10;
    });
  },
);
