/**
 * The conformance suite for stores that can search. Such a store must pass the suite `kv`, too.
 *
 * @module
 */

import assert from "node:assert/strict";
import { describe } from "node:test";
import type { AnyQuery } from "../../os/db/query.ts";
import { type Table, table } from "../../os/db/table.ts";
import { utf8 } from "../../runtime/util/bytes.ts";
import type { KvSuite } from "./kv.ts";
import { anything, runner, StoreUser } from "./store_user.ts";

type Fields = Record<string, string | number | boolean | null | undefined>;

const ORDERS = {
  a: { customer: "ann", cents: 250, paid: true },
  b: { customer: "bob", cents: 1_000, paid: false },
  c: { customer: "ann", cents: 30.5, paid: false, note: null },
  d: { customer: "o'); DROP TABLE kv; --", cents: 250, paid: true, note: "gift" },
  e: { customer: "Ann", cents: -5, paid: true, note: "" },
};

/**
 * Runs the suite. The stores of the harness must implement `Db`.
 *
 * @example
 * ```ts
 * testDb({ name: "memory", create: () => harness });
 * ```
 */
export function testDb({ name, create, ttl = 0, skip = false }: KvSuite): void {
  for (const index of [[], ["customer", "cents", "note"]]) {
    const run = runner(async () => {
      const harness = await create();
      const { mesh } = await StoreUser.connect(harness.there);
      return {
        harness,
        orders: mesh.use(table("orders", anything<Fields>(), { index })),
        fill: (rows: Record<string, unknown>, table = "orders") =>
          harness.here.commit(
            Object.entries(rows).map(([key, row]) => ({
              key: `${table}/${key}`,
              value: utf8(JSON.stringify(row)),
            })),
          ),
        async [Symbol.asyncDispose]() {
          for (const part of [mesh, harness]) await part[Symbol.asyncDispose]();
        },
      };
    });

    describe(`tables ${index.length > 0 ? "with" : "without"} indexes in the store ${name}`, { skip }, () => {
      run(
        "find and count apply values, ranges and lists to the rows of one table",
        async ({ orders, fill }) => {
          for (const table of ["orders", "orders.old", "orders0", "Orders"]) await fill(ORDERS, table);
          const cases: [NonNullable<AnyQuery["where"]>, string][] = [
            [{}, "abcde"],
            [{ customer: "ann" }, "ac"],
            [{ customer: ORDERS.d.customer }, "d"],
            [{ customer: "ann", paid: false }, "c"],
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
          ];
          for (const [where, expected] of cases) {
            assert.equal((await keysOf(orders, { where })).join(""), expected, JSON.stringify(where));
            assert.equal(await orders.count({ where }), expected.length, JSON.stringify(where));
          }
        },
      );

      run("order puts missing values first, then numbers, then texts by UTF-8", async ({ orders, fill }) => {
        const notes = [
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
        const keys = notes.map((_, n) => `k${(n * 5) % notes.length}`);
        await fill({
          j: { note: { nested: 1 } },
          ...Object.fromEntries(notes.map((note, n) => [keys[n], { note }])),
        });
        for (
          const [order, expected] of [["note", ["j", ...keys]], ["-note", [
            ...keys.toReversed(),
            "j",
          ]]] as const
        ) {
          let after: string | undefined;
          for (const key of [...expected, undefined]) {
            const [row] = await Array.fromAsync(orders.find({ order, limit: 1, after }));
            assert.equal(row?.key, key);
            after = row?.cursor;
          }
        }
      });

      run(
        "pages skip and repeat no row, also with equal values or after a deleted row",
        async ({ orders, fill }) => {
          const rows = Array.from({ length: 300 }, (_, n) => [String(1_000 + n), { cents: n % 3 }] as const);
          for (let n = 0; n < rows.length; n += 50) await fill(Object.fromEntries(rows.slice(n, n + 50)));
          assert.deepEqual(await keysOf(orders, {}), rows.map(([key]) => key));
          const expected = rows.toSorted((a, b) => a[1].cents - b[1].cents).map(([key]) => key).toReversed();
          const first = await Array.fromAsync(orders.find({ order: "-cents", limit: 270 }));
          await orders.delete(first.at(-1)!.key);
          const rest = await keysOf(orders, { order: "-cents", after: first.at(-1)!.cursor });
          assert.deepEqual([...first.map(({ key }) => key), ...rest], expected);
        },
      );

      run(
        "rows that were changed, deleted, expired or are not JSON are not found",
        async ({ orders, fill, harness }) => {
          await fill(ORDERS);
          const where = { cents: 250 };
          assert.equal(await orders.count({ where }), 2);
          await harness.here.commit([{ key: "orders/x", value: Uint8Array.of(255, 0) }]);
          await orders.set("a", { cents: 1 });
          await orders.delete("d");
          const { revision } = await orders.set("f", where);
          const short = Math.max(ttl, harness.here.can.minTtl);
          await orders.set("g", where, { ttl: short });
          await harness.advance(2 * short);
          const found = await Array.fromAsync(orders.find({ where }), ({ cursor: _, ...entry }) => entry);
          assert.deepEqual(found, [{ key: "f", value: where, revision }]);
        },
      );
    });
  }
}

function keysOf(table: Table<Fields>, query: AnyQuery): Promise<string[]> {
  return Array.fromAsync(table.find(query), ({ key }) => key);
}
