/**
 * The rows and indexes of tables.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import type { Query } from "../../../os/mod.ts";
import { recovered } from "../../support/faulty_store.ts";
import type { Part } from "./part.ts";
import { outputOf } from "./release.ts";
import { checkExpiry, connectAsTool } from "./store_parts.ts";

const Row = z.object({ cents: z.number() });

/** A cursor into a sorted table. */
export const CURSOR: Part = {
  since: "d510b07",
  async write(muon, options) {
    await using mesh = await connectAsTool(muon, options);
    const rows = mesh.use(muon.table("rows", Row, { index: ["cents"] }));
    for (const cents of [1, 2, 3]) await rows.set(`row${cents}`, { cents });
    const [first] = await Array.fromAsync(rows.find({ order: "-cents" }));
    return { cursor: first!.cursor };
  },
  async check(muon, options, { cursor }) {
    await using mesh = await muon.connect(options);
    const rows = mesh.use(muon.table("rows", Row, { index: ["cents"] }));
    const found = rows.find({ order: "-cents", after: cursor });
    assert.deepEqual(await Array.fromAsync(found, ({ key }) => key), ["row2", "row1"]);
  },
};

const Sale = z.object({ city: z.string(), cents: z.number(), paid: z.boolean(), _id: z.string().optional() });
type Sale = z.infer<typeof Sale>;

/** Elasticsearch reserves the field `_id`, and an index takes no longer text than this. */
const SALES = {
  "a/ü": { city: "Köln", cents: -1.5, paid: true },
  brief: { city: "Oslo", cents: 20, paid: false },
  long: { city: "x".repeat(1_024), cents: 300, paid: true, _id: "own" },
} satisfies Record<string, Sale>;

/**
 * Rows with an index on a text, a number and a boolean. One of them expires.
 *
 * @param table The name of the table. Some stores spell a name with capital letters differently.
 * @param ttl When that row expires, in ms.
 */
export function indexedRows(table: string, ttl: number): Part {
  const index = ["city", "cents", "paid"] as const;
  return {
    since: "7c65f33",
    async write(muon, options) {
      await using mesh = await connectAsTool(muon, options);
      const sales = mesh.use(muon.table(table, Sale, { index }));
      // A new Cassandra may need longer to create a table and its indexes than an operation waits.
      await recovered(() => sales.count({ where: { paid: true } }));
      for (const [key, sale] of Object.entries(SALES)) {
        await sales.set(key, sale, key === "brief" ? { ttl } : {});
      }
      await sales.set("deleted", SALES.brief);
      await sales.delete("deleted");
      assert.equal(await sales.count({ where: { paid: true } }), 2);
      return { [`${table}Expires`]: String(Date.now() + ttl) };
    },
    async check(muon, options, kept) {
      await using mesh = await muon.connect(options);
      const sales = mesh.use(muon.table(table, Sale, { index }));
      const keysOf = async (where: Query<Sale>["where"]): Promise<string[]> =>
        (await Array.fromAsync(sales.find({ where }), ({ key }) => key)).sort();
      for (const [key, sale] of Object.entries(SALES)) {
        assert.deepEqual(await sales.get(key), sale);
        assert.deepEqual(await keysOf({ city: sale.city }), [key]);
      }
      assert.equal(await sales.get("deleted"), undefined);
      assert.deepEqual(await keysOf({ cents: { from: -2, to: 299 } }), ["a/ü", "brief"]);
      assert.deepEqual(await keysOf({ paid: true }), ["a/ü", "long"]);
      const expires = Number(kept[`${table}Expires`]);
      await checkExpiry(mesh.use(muon.databases).of(table), { prefix: table, ttl, expires });
      await sales.update("long", (sale) => ({ ...sale!, paid: false }));
      assert.deepEqual(await keysOf({ paid: false }), ["brief", "long"]);
    },
  };
}

/** More entries than an SQLite file may have for an ordinary index. */
const MANY = 5_100;

/** An index that was added to a large file of SQLite, where it is a table with triggers. */
export const LARGE_INDEX: Part = {
  since: "7c65f33",
  async write(muon, options) {
    await using mesh = await connectAsTool(muon, options);
    const plain = mesh.use(muon.table("many", Row));
    await Promise.all(Array.from({ length: MANY }, (_, cents) => plain.set(`row${cents}`, { cents })));
    const indexed = mesh.use(muon.table("many", Row, { index: ["cents"] }));
    assert.equal(await indexed.count({ where: { cents: 7 } }), 1);
    return {};
  },
  async check(muon, options) {
    await using mesh = await muon.connect(options);
    const rows = mesh.use(muon.table("many", Row, { index: ["cents"] }));
    await rows.set("row0", { cents: MANY });
    const found = rows.find({ where: { cents: { from: MANY - 1 } }, order: "-cents" });
    assert.deepEqual(await Array.fromAsync(found, ({ key }) => key), ["row0", `row${MANY - 1}`]);
    assert.equal(await rows.count({ where: { cents: { from: 0 } } }), MANY);
  },
};

const Member = z.object({ email: z.string(), tags: z.array(z.string()) });
const DECLARED = { unique: ["email"], index: ["tags[]"] } as const;

/** A unique field with values that are taken and one that is free again, and the index of a list. */
export const UNIQUE_FIELD: Part = {
  since: "793fbd99",
  async write(muon, options) {
    await using mesh = await connectAsTool(muon, options);
    const members = mesh.use(muon.table("members", Member, DECLARED));
    await members.set("ada", { email: "former@ada", tags: ["milk"] });
    await members.set("ada", { email: "ü@ada", tags: ["tea", "chess"] });
    await members.set("bob", { email: "b@bob", tags: ["tea"] });
    return {};
  },
  async check(muon, options) {
    const duplicate = { email: "ü@ada", tags: [] };
    {
      await using mesh = await muon.connect(options);
      // A declaration would add the rule again. Without it, only the stored rule can refuse the value.
      const undeclared = mesh.use(muon.table("members", Member));
      await assert.rejects(undeclared.set("cleo", duplicate), { status: "already_exists" });
      await undeclared.set("cleo", { email: "former@ada", tags: ["chess"] });

      const members = mesh.use(muon.table("members", Member, DECLARED));
      await assert.rejects(members.set("bob", duplicate), (error) => muon.duplicateField(error) === "email");
      const keysWith = (tag: string): Promise<string[]> =>
        Array.fromAsync(members.find({ where: { tags: { has: tag } } }), ({ key }) => key);
      const found = await Array.fromAsync(["tea", "chess", "milk"], keysWith);
      assert.deepEqual(found, [["ada", "bob"], ["ada", "cleo"], []]);
    }
    // If the reader had not recognized the writer's rule, it would have added a second one, and would drop only that.
    await outputOf(muon, options, ["store", "drop_unique", "members", "email"]);
    await using mesh = await muon.connect(options);
    const undeclared = mesh.use(muon.table("members", Member));
    await undeclared.set("bob", duplicate);
    assert.equal(await undeclared.count({ where: { email: duplicate.email } }), 2);
  },
};

/** The transform of `roles` makes a table store its input. The output of `badge` is no input, so it gets a digest. */
const Employee = z.object({
  email: z.string().toLowerCase(),
  badge: z.string().transform((digits) => Number(digits)),
  roles: z.string().transform((text) => text.split(",")),
});

/** A table's `set` has the type of the schema's output, but parses what it gets. */
function asRow(input: z.input<typeof Employee>): z.output<typeof Employee> {
  return input as never;
}

/** Unique fields that the schema changes: one is stored as it is parsed, and one has a digest beside it. */
export const PARSED_UNIQUE_FIELDS: Part = {
  since: "00c1d0e5",
  async write(muon, options) {
    await using mesh = await connectAsTool(muon, options);
    const staff = mesh.use(muon.table("staff", Employee, { unique: ["email", "badge"] }));
    await staff.set("ada", asRow({ email: "Ada@Shop.example", badge: "007", roles: "sales,admin" }));
    return {};
  },
  async check(muon, options) {
    await using mesh = await muon.connect(options);
    const staff = mesh.use(muon.table("staff", Employee, { unique: ["email", "badge"] }));
    const ada = { email: "ada@shop.example", badge: 7, roles: ["sales", "admin"] };
    assert.deepEqual(await staff.get("ada"), ada);
    for (const email of ["Ada@Shop.example", "ada@shop.example"]) {
      assert.deepEqual(await Array.fromAsync(staff.find({ where: { email } }), ({ key }) => key), ["ada"]);
    }
    const bob = asRow({ email: "bob@shop.example", badge: "8", roles: "sales" });
    for (const [field, value] of Object.entries({ email: "ADA@shop.example", badge: "7" })) {
      const isDuplicate = (error: unknown): boolean => muon.duplicateField(error) === field;
      await assert.rejects(staff.set("bob", { ...bob, [field]: value }), isDuplicate);
    }
    await staff.set("bob", bob);
  },
};

const Visit = z.object({ guest: z.string(), at: z.number() });

/** An index of two fields, and a cursor into it. */
export const COMPOUND_INDEX: Part = {
  since: "fca51196",
  async write(muon, options) {
    await using mesh = await connectAsTool(muon, options);
    const visits = mesh.use(muon.table("visits", Visit, { index: [["guest", "at"]] }));
    for (const at of [-1.5, 2, 10, 30]) await visits.set(`visit${at}`, { guest: "Jürgen", at });
    await visits.set("other", { guest: "Jürgen Jr.", at: 5 });
    const [latest] = await Array.fromAsync(visits.find({ where: { guest: "Jürgen" }, order: "-at" }));
    return { compoundCursor: latest!.cursor };
  },
  async check(muon, options, { compoundCursor }) {
    await using mesh = await muon.connect(options);
    // A declaration would build the index again. Without it, only the stored index can follow these writes.
    const undeclared = mesh.use(muon.table("visits", Visit));
    await undeclared.set("added", { guest: "Jürgen", at: 7 });
    await undeclared.delete("visit2");

    const visits = mesh.use(muon.table("visits", Visit, { index: [["guest", "at"]] }));
    const found = visits.find({ where: { guest: "Jürgen" }, order: "-at", after: compoundCursor });
    assert.deepEqual(await Array.fromAsync(found, ({ key }) => key), ["visit10", "added", "visit-1.5"]);
  },
};
