/**
 * The part of the suite `db` that tests compound indexes (indexes of several fields), and `deleteMany`.
 *
 * @module
 */

import assert from "node:assert/strict";
import { describe } from "node:test";
import { deleteMany } from "../../os/db/delete_many.ts";
import { table } from "../../os/db/table.ts";
import type { Db } from "../../os/store/db.ts";
import type { KvEntry, KvStep } from "../../os/store/kv.ts";
import {
  type AnyQuery,
  compileQuery,
  cursorOf,
  cursorPositionOf,
  searchEntries,
  toDbValue,
} from "../../os/store/search.ts";
import { seeded } from "../../runtime/base/system/random.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import type { KvSuite } from "./kv.ts";
import { notApplicable } from "./not_applicable.ts";
import { anyValueSchema, createTestDefiner, StoreUser } from "./store_user.ts";

type RowFields = Record<string, string | number | boolean | null | undefined>;

const INDEXES = [["owner", "at"], ["owner", "state", "rank"], "state"] as const;
/** The combinations of fields that a random query filters on, in addition to `owner`. */
const EXTRA_CONDITION_FIELDS = [[], [], ["at"], ["at"], ["state"], ["state", "rank"], ["state", "at"], [
  "rank",
]] as const;
/** Sample values of all types. Dates are included as the strings that they are stored as. */
const MIXED_VALUES: readonly unknown[] = [
  ...[undefined, null, {}, true, false, 0, 1, -1, -2.5, 2.5, -1e300, 1e21, 5e-7, 2 ** 53],
  ...["", "1", "a", "a\x01", "ab", "B", "é", "\uffee", "😀", new Date(0).toJSON(), new Date(2e12).toJSON()],
];

/** Defines the tests of compound indexes and of `deleteMany`. */
export function testDbCompound({ name, create, ttl = 0, skip = false }: KvSuite): void {
  const run = createTestDefiner(async () => {
    const harness = await create();
    const db = harness.here as Db;
    const { mesh } = await StoreUser.connect(harness.there);
    const rows = mesh.use(table("visits", anyValueSchema<RowFields>(), { index: INDEXES }));
    return {
      db,
      rows,
      briefly: { ttl: Math.max(ttl, db.can.minTtl) },
      expire: () => harness.advance(2 * Math.max(ttl, db.can.minTtl)),
      async fill(values: Record<string, unknown>, stepOptions: Partial<KvStep> = {}) {
        const steps = Object.entries(values).map(([key, row]) => ({
          key: `visits/${key}`,
          value: utf8(JSON.stringify(row)),
          ...stepOptions,
        }));
        while (steps.length > 0) await db.commit(steps.splice(0, db.can.steps));
      },
      async [Symbol.asyncDispose]() {
        for (const disposable of [mesh, harness]) await disposable[Symbol.asyncDispose]();
      },
    };
  });

  describe(`indexes of several fields in the store ${name}`, { skip }, () => {
    run(
      "random queries find what a search in memory finds",
      async ({ db, rows, fill, briefly: shortTtlOptions, expire }) => {
        if (db.can.order === false || db.can.textRanges === false) notApplicable("the store cannot sort");
        const random = seeded(11);
        const pickRandom = <T>(...all: readonly T[]): T => all[Math.floor(random.next() * all.length)]!;
        const values = {
          owner: () => pickRandom<unknown>("ann", "ann", "ann", "an", "", 1, true, -1, undefined),
          state: () => pickRandom<unknown>("open", "paid", null),
          at: () => pickRandom(...MIXED_VALUES),
          rank: () => pickRandom(-3, -1, 0, 2),
        };
        const rowsOf = (prefix: string, length: number): Record<string, unknown> =>
          Object.fromEntries(Array.from({ length }, (_, n) => [
            prefix + n,
            Object.fromEntries(Object.entries(values).map(([field, value]) => [field, value()])),
          ]));
        // Write some rows before the indexes are built, and other rows afterwards from a process that does not declare
        // the indexes. The indexes must cover both.
        await fill(rowsOf("", 100));
        await rows.count();
        await fill({ ...rowsOf("", 30), ...rowsOf("new", 50) });
        await fill(rowsOf("gone", 30), shortTtlOptions);
        for (const key of ["1", "50", "new1"]) await rows.delete(key);
        await expire();
        const all: KvEntry[] = await Array.fromAsync(db.list("visits/"));
        assert.equal(all.length, 147);
        const conditionOn = (field: keyof typeof values): unknown => {
          const value = (): unknown => toDbValue(values[field]());
          const [lowerBound, upperBound] = pickRandom<unknown[]>([-2.5, 1], [0, 1e21], [2, -2], ["a", "é"], [
            "1970",
            "2034",
          ]);
          const ranges = field === "owner"
            ? []
            : [{ from: lowerBound, to: upperBound }, { from: lowerBound }, { to: upperBound }];
          return pickRandom(value(), value(), value(), { in: [value(), value(), value()] }, ...ranges);
        };
        for (let n = 0; n < 150; n++) {
          const fields = pickRandom<readonly (keyof typeof values)[]>(...EXTRA_CONDITION_FIELDS);
          const where = Object.fromEntries(
            ["owner" as const, ...fields].map((field) => [field, conditionOn(field)]),
          );
          const order = pickRandom(undefined, "at", "-at", "-at", "state", "-state", "rank", "-rank");
          const offset = db.queryOptions?.includes("offset") ? pickRandom(0, 0, 3) : 0;
          const baseQuery = compileQuery("visits", { where, order } as AnyQuery);
          const afterCursor = pickRandom(
            undefined,
            cursorOf(cursorPositionOf(pickRandom(...all), baseQuery), baseQuery),
          );
          const query = {
            where,
            order,
            offset,
            after: afterCursor,
            limit: pickRandom(1, 5, 200),
          } as AnyQuery;
          assert.deepEqual(
            await Array.fromAsync(rows.find(query), ({ key }) => `visits/${key}`),
            searchEntries(all, compileQuery("visits", query)).map(({ key }) => key),
            JSON.stringify(query),
          );
          assert.equal(
            await rows.count({ where } as AnyQuery),
            searchEntries(all, baseQuery).length,
            JSON.stringify(where),
          );
        }
      },
    );

    run("deleteMany deletes the rows that match, and returns their number", async ({ rows, fill }) => {
      const ownerRows = Array.from(
        { length: 90 },
        (_, n) => [`${n % 3}/${n}`, { owner: `o${n % 2}`, at: n }],
      );
      await fill(Object.fromEntries(ownerRows));
      assert.equal(await deleteMany(rows, { where: { owner: "o1", at: { from: 30 } } }), 30);
      assert.equal(await deleteMany(rows, { where: { owner: "nobody" } }), 0);
      assert.equal(await deleteMany(rows, { prefix: "1/" }), 20);
      assert.deepEqual(
        (await Array.fromAsync(rows.list(), ({ value }) => Number(value.at))).sort((a, b) => a - b),
        ownerRows.map((_, n) => n).filter((n) => n % 3 !== 1 && (n % 2 === 0 || n < 30)),
      );
    });
  });
}
