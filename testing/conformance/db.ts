/**
 * The conformance suite for stores that support queries. Such a store must also pass the suite `kv`.
 *
 * @module
 */

import assert from "node:assert/strict";
import { describe } from "node:test";
import type { Db, DbAbilities } from "../../os/store/db.ts";
import type { AnyQuery } from "../../os/store/search.ts";
import { type Table, table } from "../../os/db/table.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { testDbCompound } from "./db_compound.ts";
import { testDbDefaults } from "./db_defaults.ts";
import { testDbOptions } from "./db_options.ts";
import type { KvSuite } from "./kv.ts";
import { anyValueSchema, createTestDefiner, StoreUser, UNIMPLEMENTED_ERROR } from "./store_user.ts";
import { checkLoopSkipsNewEntries } from "./loops.ts";
import { notApplicable } from "./not_applicable.ts";

type RowFields = Record<string, string | number | boolean | null | undefined>;

const ORDERS = {
  a: { customer: "ann", cents: 250, paid: true },
  b: { customer: "bob", cents: 1_000, paid: false },
  c: { customer: "ann", cents: 30.5, paid: false, note: null },
  d: { customer: "o'); DROP TABLE kv; --", cents: 250, paid: true, note: "gift" },
  e: { customer: "Ann", cents: -5, paid: true, note: "" },
};

/**
 * Defines the conformance tests for a store that supports queries. The stores of the harness must implement `Db`.
 *
 * @example
 * ```ts
 * testDb({ name: "memory", create: () => harness });
 * ```
 */
export function testDb({ name, create, ttl = 0, skip = false }: KvSuite): void {
  for (const index of [[], ["customer", "cents", "note"]] as string[][]) {
    const run = createTestDefiner(async () => {
      const harness = await create();
      const { mesh } = await StoreUser.connect(harness.there);
      const abilities: DbAbilities = harness.there.can;
      return {
        harness,
        can: abilities,
        /** Whether the store must refuse a query, because its declared abilities do not support it. */
        refuses: ({ where = {}, order }: AnyQuery): boolean =>
          order !== undefined && abilities.order === false ||
          abilities.textRanges === false && Object.values(where).some(isTextRange) ||
          abilities.unindexed === false &&
            [...Object.keys(where), ...order ? [order.replace("-", "")] : []].some((field) =>
              !index.includes(field)
            ),
        orders: mesh.use(table("orders", anyValueSchema<RowFields>(), { index })),
        async fill(rows: Record<string, unknown>, table = "orders") {
          const steps = Object.entries(rows).map(([key, row]) => ({
            key: `${table}/${key}`,
            value: utf8(JSON.stringify(row)),
          }));
          const commits: Promise<unknown>[] = [];
          while (steps.length > 0) commits.push(harness.here.commit(steps.splice(0, abilities.steps)));
          await Promise.all(commits);
        },
        async [Symbol.asyncDispose]() {
          for (const disposable of [mesh, harness]) await disposable[Symbol.asyncDispose]();
        },
      };
    });

    describe(`tables ${index.length > 0 ? "with" : "without"} indexes in the store ${name}`, { skip }, () => {
      run(
        "a find never meets the rows that its own process has created meanwhile",
        async ({ orders, refuses }) => {
          const query = index.length === 0 ? {} : { order: "cents" } as const;
          if (refuses(query)) notApplicable("the store cannot sort");
          await checkLoopSkipsNewEntries(orders as never, () => orders.find(query));
        },
      );

      run("dates are compared and sorted by their time", async ({ orders, fill, refuses }) => {
        const [a, b, c] = ["2030-10-01", "2030-09-30T23:59:59.999Z", "0999-12-31"].map((text) =>
          new Date(text)
        );
        await fill({ a: { note: a }, b: { note: b }, c: { note: c }, d: {} });
        const query = { where: { note: { from: c, to: b } }, order: "note" } as unknown as AnyQuery;
        if (refuses(JSON.parse(JSON.stringify(query)))) {
          await assert.rejects(keysOf(orders, query), UNIMPLEMENTED_ERROR);
        } else assert.deepEqual(await keysOf(orders, query), ["c", "b"]);
      });

      run(
        "find and count apply values, ranges and lists to the rows of one table",
        async ({ orders, fill, can: abilities, refuses }) => {
          for (const table of ["orders", "orders.old", "orders0", "Orders"]) await fill(ORDERS, table);
          const cases: [NonNullable<AnyQuery["where"]>, string][] = [
            [{}, "abcde"],
            [{ customer: "ann" }, "ac"],
            [{ customer: ORDERS.d.customer }, "d"],
            [{ customer: "ann", paid: false }, "c"],
            [{ customer: "ann", cents: { from: 100 } }, "a"],
            [{ cents: "250" }, ""],
            [{ cents: { from: 30.5, to: 250 } }, "acd"],
            [{ cents: { to: 0 } }, "e"],
            [{ cents: { from: 251, in: [250, 1_000] } }, "b"],
            [{ customer: { in: [] } }, ""],
            [{ customer: { from: "b" } }, "bd"],
            [{ customer: { from: 0 } }, ""],
            [{ note: null }, "abc"],
            [{ note: { to: "z" } }, "de"],
            [{ note: { in: [null, "gift"] } }, "abcd"],
            [{ note: { in: ["", 0, 'a"\\,{b}'] } }, "e"],
            [{ cents: { in: [30.5, "1000", -5, -5, null] } }, "ce"],
            [{ customer: { in: ["bob", ORDERS.d.customer] }, cents: { in: [250, 30.5] } }, "d"],
          ];
          for (const [where, expectedKeys] of cases) {
            if (refuses({ where })) {
              await assert.rejects(keysOf(orders, { where }), UNIMPLEMENTED_ERROR);
              await assert.rejects(orders.count({ where }), UNIMPLEMENTED_ERROR);
              continue;
            }
            const keys = await keysOf(orders, { where });
            assert.equal(
              (abilities.keyOrder === false ? keys.sort() : keys).join(""),
              expectedKeys,
              JSON.stringify(where),
            );
            assert.equal(await orders.count({ where }), expectedKeys.length, JSON.stringify(where));
          }
        },
      );

      run(
        "the store itself searches a field without an index, or refuses to",
        async ({ harness, can: abilities, fill }) => {
          await fill(ORDERS);
          const db = harness.there as Db;
          const filter = { table: "orders", where: [{ field: "paid", in: [1] }] };
          if (abilities.unindexed !== false) return assert.equal(await db.count(filter), 3);
          await assert.rejects(db.count(filter), UNIMPLEMENTED_ERROR);
          await assert.rejects(db.find({ ...filter, limit: 1 }), UNIMPLEMENTED_ERROR);
        },
      );

      run(
        "order puts missing values first, then numbers, then texts by UTF-8",
        async ({ orders, fill, refuses }) => {
          if (refuses({ order: "note" })) notApplicable("the store cannot order by this field");
          const noteValues = [
            undefined,
            -1e21,
            0.1 + 0.2,
            9,
            10,
            1_798_156_800_000_000_300,
            "",
            "10",
            "9",
            "Z",
            "a",
            "é",
            "\uff5e",
            "😀",
          ];
          const keys = noteValues.map((_, n) => `k${(n * 5) % noteValues.length}`);
          await fill({
            j: { note: { nested: 1 } },
            ...Object.fromEntries(noteValues.map((note, n) => [keys[n], { note }])),
          });
          for (
            const [order, expectedKeys] of [["note", ["j", ...keys]], ["-note", [
              ...keys.toReversed(),
              "j",
            ]]] as const
          ) {
            let afterCursor: string | undefined;
            for (const key of [...expectedKeys, undefined]) {
              const [row] = await Array.fromAsync(orders.find({ order, limit: 1, after: afterCursor }));
              assert.equal(row?.key, key);
              afterCursor = row?.cursor;
            }
          }
        },
      );

      run("an order that the abilities rule out is refused", async ({ orders, refuses }) => {
        if (!refuses({ order: "note" })) notApplicable("the store can order by this field");
        await assert.rejects(keysOf(orders, { order: "note" }), UNIMPLEMENTED_ERROR);
      });

      run("a count that the abilities rule out is refused", async ({ orders, fill, refuses }) => {
        const where = { cents: 250 };
        if (!refuses({ where })) notApplicable("the store can search this field");
        await fill(ORDERS);
        await assert.rejects(orders.count({ where }), UNIMPLEMENTED_ERROR);
      });

      run(
        "pages skip and repeat no row, also with equal values or after a deleted row",
        async ({ orders, fill, can: abilities, refuses }) => {
          const rows = Array.from({ length: 300 }, (_, n) => [String(1_000 + n), { cents: n % 3 }] as const);
          for (let n = 0; n < rows.length; n += 50) await fill(Object.fromEntries(rows.slice(n, n + 50)));
          const allKeys = await keysOf(orders, {});
          assert.deepEqual(
            abilities.keyOrder === false ? allKeys.toSorted() : allKeys,
            rows.map(([key]) => key),
          );
          const order = refuses({ order: "-cents" }) ? undefined : "-cents";
          const expectedKeys = order === undefined
            ? allKeys
            : rows.toSorted((a, b) => a[1].cents - b[1].cents).map(([key]) => key).toReversed();
          const firstPage = await Array.fromAsync(orders.find({ order, limit: 270 }));
          await orders.delete(firstPage.at(-1)!.key);
          const remainingKeys = await keysOf(orders, { order, after: firstPage.at(-1)!.cursor });
          assert.deepEqual([...firstPage.map(({ key }) => key), ...remainingKeys], expectedKeys);
        },
      );

      run(
        "rows that were changed, deleted, expired or are not JSON are not found",
        async ({ orders, fill, harness, refuses }) => {
          const where = { cents: 250 };
          if (refuses({ where })) notApplicable("the store searches no field without an index");
          await fill(ORDERS);
          assert.equal(await orders.count({ where }), 2);
          await harness.here.commit([{ key: "orders/x", value: Uint8Array.of(255, 0) }]);
          await orders.set("a", { cents: 1 });
          await orders.delete("d");
          const { revision } = await orders.set("f", where);
          const shortTtl = Math.max(ttl, harness.here.can.minTtl);
          await orders.set("g", where, { ttl: shortTtl });
          await harness.advance(2 * shortTtl);
          const foundEntries = await Array.fromAsync(
            orders.find({ where }),
            ({ cursor: _, ...entry }) => entry,
          );
          assert.deepEqual(foundEntries, [{ key: "f", value: where, revision }]);
        },
      );
    });
  }
  testDbOptions({ name, create, ttl, skip });
  testDbDefaults({ name, create, ttl, skip });
  testDbCompound({ name, create, ttl, skip });
}

function isTextRange(condition: unknown): boolean {
  const { from, to } = Object(condition);
  return typeof (from ?? to) === "string";
}

function keysOf(table: Table<RowFields>, query: AnyQuery): Promise<string[]> {
  return Array.fromAsync(table.find(query), ({ key }) => key);
}

// Re-export these types, so that a user's declaration files can name them in inferred types.
export type {
  KvListOptions,
  KvMigrateOptions,
  KvOptions,
  KvStep,
  KvWatchOptions,
} from "../../os/store/kv.ts";
export type { ChangeQuery, RecentWritesQuery } from "../../os/store/driver.ts";
export type { KvEntry } from "../../os/store/kv.ts";
