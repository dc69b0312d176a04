/**
 * The part of the suite `db` for what a store may refuse: `has`, `offset` and unique fields.
 *
 * @module
 */

import assert from "node:assert/strict";
import { describe } from "node:test";
import { type Table, table, type TableOptions } from "../../os/db/table.ts";
import type { Db } from "../../os/store/db.ts";
import type { KvStep } from "../../os/store/kv.ts";
import type { Query } from "../../os/store/query.ts";
import { duplicateField } from "../../os/store/unique.ts";
import { utf8 } from "../../runtime/util/bytes.ts";
import type { KvSuite } from "./kv.ts";
import { notApplicable } from "./not_applicable.ts";
import { anything, REFUSED, runner, StoreUser } from "./store_user.ts";

type Item = string | number | boolean;

interface Fields {
  readonly email?: Item | null;
  readonly nickName?: string;
  readonly rank?: number;
  readonly tags?: readonly Item[];
  readonly fans?: readonly string[];
}

const LONG = "x".repeat(2_000);
const DUPLICATE = { status: "already_exists" } as const;

/** Runs the tests. A store must refuse what it cannot do with `unimplemented`. */
export function testDbOptions({ name, create, ttl = 0, skip = false }: KvSuite): void {
  const runWith = (tableName: string, options: TableOptions<Fields>) =>
    runner(async () => {
      const harness = await create();
      const db = harness.here as Db;
      const users = [await StoreUser.connect(harness.there), await StoreUser.connect(db)] as const;
      const short = Math.max(ttl, db.can.minTtl);
      /** A text is stored as it is. */
      const stepsOf = (rows: Record<string, unknown>): KvStep[] =>
        Object.entries(rows).map(([key, row]) => ({
          key: `${tableName}/${key}`,
          value: utf8(typeof row === "string" ? row : JSON.stringify(row)),
        }));
      return {
        db,
        stepsOf,
        rows: users[0].mesh.use(table(tableName, anything<Fields>(), options)),
        /** The same table in a process that declares no options. */
        plain: users[1].mesh.use(table(tableName, anything<Fields>())),
        briefly: { ttl: short },
        expire: () => harness.advance(2 * short),
        async fill(rows: Record<string, unknown>) {
          for (const steps = stepsOf(rows); steps.length > 0;) await db.commit(steps.splice(0, db.can.steps));
        },
        async [Symbol.asyncDispose]() {
          for (const field of options.unique ?? []) await db.dropUnique?.({ table: tableName, field });
          for (const part of [...users.map(({ mesh }) => mesh), harness]) await part[Symbol.asyncDispose]();
        },
      };
    });

  for (const index of [[], ["tags[]", "rank"]] as const) {
    describe(
      `has and offset ${index.length > 0 ? "with" : "without"} indexes in the store ${name}`,
      { skip },
      () => {
        const run = runWith("posts", { index });

        run(
          "has finds whole items of one list, and follows changes",
          async ({ rows, fill, briefly, expire }) => {
            await fill({
              a: { tags: ["tea", "tea", "milk", 7], fans: ["ann"], rank: 1 },
              b: { tags: ["Tea", "tea ", "teapot", "7", true, "", LONG], fans: ["tea"] },
              c: { tags: [["tea"], { tea: "tea" }, null, 0, -2.5, 'é"\\%😀'] },
              d: { tags: "tea" },
              e: { tags: { first: "tea" }, inner: { tags: ["tea"] } },
              f: '{ "tags": ["t\\u0065a", 1.234e5] }',
              g: '{"tags":["tea"',
              h: `{"deep":${"[".repeat(150)}${"]".repeat(150)},"tags":["tea","a\\/b"]}`,
            });
            await unlessRefused(rows.count({ where: { tags: { has: "tea" } } }));
            const expect = async (where: Query<Fields>["where"], keys: string): Promise<void> => {
              assert.equal((await keysOf(rows, { where })).join(""), keys, JSON.stringify(where));
              assert.equal(await rows.count({ where }), keys.length, JSON.stringify(where));
            };
            const itemsByKeys: Record<string, Item[]> = {
              afh: ["tea"],
              a: [7],
              b: ["Tea", "7", true, "", LONG],
              c: [0, -2.5, 'é"\\%😀'],
              f: [123_400],
              h: ["a/b"],
              "": ["te", "%", "first", '["tea"]', `${LONG}x`, 8],
            };
            for (const [keys, items] of Object.entries(itemsByKeys)) {
              for (const has of items) await expect({ tags: { has } }, keys);
            }
            await expect({ tags: { has: "tea" }, fans: { has: "ann" } }, "a");
            await expect({ tags: { has: "tea" }, rank: null }, "fh");
            await rows.set("a", { tags: ["milk"] });
            await rows.set("b", { tags: ["tea", "tea"] });
            await rows.set("i", { tags: ["tea"] }, briefly);
            await rows.delete("f");
            await expire();
            await expect({ tags: { has: "tea" } }, "bh");
          },
        );

        run("offset skips matching rows once, in each order and after a cursor", async ({ rows, fill }) => {
          await unlessRefused(keysOf(rows, { offset: 1, where: { tags: { has: "tea" } } }));
          const all = Array.from({ length: 400 }, (_, n) => (
            { key: `k${1_000 + n}`, rank: n % 5 || undefined, tags: n % 4 ? ["tea"] : [], fans: ["tea"] }
          ));
          await fill(Object.fromEntries(all.map((row) => [row.key, row])));
          const ranked = all.toSorted((a, b) => (a.rank ?? 0) - (b.rank ?? 0));
          const cases: [Query<Fields>, typeof all][] = [
            [{}, all],
            [{ order: "rank" }, ranked],
            [{ where: { rank: { from: 2 } } }, all.filter(({ rank = 0 }) => rank >= 2)],
            [
              { where: { tags: { has: "tea" } }, order: "-rank" },
              ranked.filter(({ tags }) => tags.length > 0).reverse(),
            ],
          ];
          for (const [query, expected] of cases) {
            const keys = expected.map(({ key }) => key);
            const [row] = await Array.fromAsync(rows.find({ ...query, offset: 30, limit: 1 }));
            assert.equal(row!.key, keys[30]);
            assert.deepEqual(await keysOf(rows, { ...query, offset: 3 }), keys.slice(3));
            assert.deepEqual(
              await keysOf(rows, { ...query, after: row!.cursor, offset: 2, limit: 2 }),
              keys.slice(33, 35),
            );
            assert.deepEqual(await keysOf(rows, { ...query, offset: keys.length + 1 }), []);
          }
        });
      },
    );
  }

  describe(`unique fields in the store ${name}`, { skip }, () => {
    const run = runWith("Members", { unique: ["email", "nickName"] });

    run("no process can write a duplicate, and the error has only the field", async ({ rows, plain }) => {
      const ann = await unlessRefused(rows.set("ann", { email: "secret", nickName: "a" }));
      const bob = await rows.set("bob", { email: "b", nickName: "b" });
      for (const writer of [rows, plain]) {
        await assert.rejects(writer.set("new", { email: "secret" }), {
          ...DUPLICATE,
          detail: "Another row of the table Members has the same email",
          details: [{ type: "muon.db.Duplicate", value: { table: "Members", field: "email" } }],
        });
        const taken = { email: "free", nickName: "a" };
        assert.equal(await writer.set("bob", taken).catch(duplicateField), "nickName");
        assert.equal(await writer.set("new", taken, { revision: 0 }).catch(duplicateField), "nickName");
        assert.equal(await writer.update("bob", () => taken).catch(duplicateField), "nickName");
      }
      assert.deepEqual(await Array.fromAsync(rows.list()), [ann, bob]);
      assert.deepEqual(await rows.set("ann", { ...ann.value, rank: 1 }), await rows.entry("ann"));
    });

    run(
      "values are compared exactly, within one table, and missing values may repeat",
      async ({ rows, plain, db }) => {
        await unlessRefused(rows.set("first", {}));
        const values = ["e", "E", "e ", "é", "e\u0301", "", "1", 1, 0];
        for (const [n, email] of [...values, null, null, undefined].entries()) {
          await rows.set(`${n}`, { email });
        }
        for (const email of values) await assert.rejects(rows.set("again", { email }), DUPLICATE);
        for (const end of "ab") await plain.set(end, { email: LONG + end });
        await assert.rejects(plain.set("again", { email: `${LONG}a` }), DUPLICATE);
        await assert.rejects(rows.set("again", { email: LONG }), /at most 1024 bytes/);
        for (const key of ["members/1", "members/2", "Members0/1"]) {
          assert.ok(await db.commit([{ key, value: utf8('{"email":"e"}') }]));
        }
      },
    );

    run("a value is free when its row is changed, deleted or expired", async ({ rows, briefly, expire }) => {
      const row = { email: "a", nickName: "a" };
      await unlessRefused(rows.set("1", row));
      await rows.set("1", {});
      await rows.set("2", row);
      await rows.delete("2");
      await rows.set("3", row, briefly);
      await expire();
      await rows.set("4", row, { ttl: 600_000 });
      await assert.rejects(rows.set("3", row), DUPLICATE);
      await rows.set("3", {});
      await assert.rejects(rows.set("5", row), DUPLICATE, "the expired row frees its values only once");
      assert.deepEqual(await keysOf(rows, { where: { email: "a" } }), ["4"]);
    });

    run(
      "one of several concurrent writers gets a value, and other writes succeed",
      async ({ rows, plain }) => {
        await unlessRefused(rows.set("first", {}));
        const results = await Promise.all(
          Array.from(
            { length: 12 },
            (_, n) =>
              (n % 2 ? rows : plain).set(`${n}`, { email: n % 3 ? "same" : n }).then(
                () => "written",
                duplicateField,
              ),
          ),
        );
        assert.deepEqual(results.toSorted(), [...Array(7).fill("email"), ...Array(5).fill("written")]);
        assert.equal(await rows.count({ where: { email: "same" } }), 1);
      },
    );

    run(
      "a commit with a duplicate changes nothing, and a commit can move a value",
      async ({ rows, db, stepsOf }) => {
        await unlessRefused(rows.set("a", { email: "a" }));
        if (db.can.steps === 1) notApplicable("the store has no transactions");
        for (const email of ["a", "b"]) {
          await assert.rejects(db.commit(stepsOf({ b: { email: "b" }, c: { email } })), DUPLICATE);
        }
        // A transaction whose reads are outdated must run again, and not fail.
        assert.equal(
          await db.commit([...stepsOf({ b: { email: "a" } }), { key: "other/a", revision: 1 }]),
          undefined,
        );
        assert.deepEqual(await keysOf(rows, {}), ["a"]);
        await db.commit(stepsOf({ a: { email: "b" }, b: { email: "a" } }));
        assert.deepEqual(await keysOf(rows, { order: "email" }), ["b", "a"]);
      },
    );

    runWith("guests", { unique: ["email"] })(
      "a field with duplicates does not become unique, and the error has their keys",
      async ({ rows, plain, fill, briefly, expire }) => {
        await fill({ a: { email: "x" }, b: { email: "x" }, c: { email: "y" }, d: {}, e: {} });
        const error = await unlessRefused(
          rows.set("new", {}).catch((error) =>
            error.status === "failed_precondition" ? error : Promise.reject(error)
          ),
        );
        assert.match(error.detail, /email of the table guests .*: \["a","b"\]\. No row/);
        await plain.set("f", { email: "y" }, briefly);
        await expire();
        assert.deepEqual(await keysOf(rows, {}), [..."abcde"]);
        await rows.delete("b");
        await assert.rejects(rows.update("b", () => ({ email: "x" })), DUPLICATE);
      },
    );
  });
}

function unlessRefused<T>(work: Promise<T>): Promise<T> {
  return work.catch((error) =>
    error?.status === REFUSED.status ? notApplicable(error.detail) : Promise.reject(error)
  );
}

function keysOf(rows: Table<Fields>, query: Query<Fields>): Promise<string[]> {
  return Array.fromAsync(rows.find(query), ({ key }) => key);
}
