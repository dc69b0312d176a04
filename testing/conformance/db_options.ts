/**
 * The part of the suite `db` that tests the optional features, which a store may refuse: `has`, `offset` and unique
 * fields.
 *
 * @module
 */

import assert from "node:assert/strict";
import { describe } from "node:test";
import { type Table, table, type TableOptions } from "../../os/db/table.ts";
import type { Db } from "../../os/store/db.ts";
import type { KvStep } from "../../os/store/kv.ts";
import { duplicateField, type Query } from "../../os/store/search.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import type { KvSuite } from "./kv.ts";
import { notApplicable } from "./not_applicable.ts";
import { anyValueSchema, createTestDefiner, StoreUser, UNIMPLEMENTED_ERROR } from "./store_user.ts";

type ScalarValue = string | number | boolean;

interface RowFields {
  readonly email?: ScalarValue | null;
  readonly nickName?: string;
  readonly rank?: number;
  readonly tags?: readonly ScalarValue[];
  readonly fans?: readonly string[];
}

const LONG_TEXT = "x".repeat(2_000);
const DUPLICATE_ERROR = { status: "already_exists" } as const;

/** Defines the tests of the optional features. A store must refuse an unsupported feature with `unimplemented`. */
export function testDbOptions({ name, create, ttl = 0, skip = false }: KvSuite): void {
  const runWith = (tableName: string, options: TableOptions<RowFields>) =>
    createTestDefiner(async () => {
      const harness = await create();
      const db = harness.here as Db;
      const storeUsers = [await StoreUser.connect(harness.there), await StoreUser.connect(db)] as const;
      const shortTtl = Math.max(ttl, db.can.minTtl);
      /** Returns the commit steps that write these rows. A row that is a string is stored unchanged, as raw JSON text. */
      const stepsOf = (rows: Record<string, unknown>): KvStep[] =>
        Object.entries(rows).map(([key, row]) => ({
          key: `${tableName}/${key}`,
          value: utf8(typeof row === "string" ? row : JSON.stringify(row)),
        }));
      return {
        db,
        stepsOf,
        rows: storeUsers[0].mesh.use(table(tableName, anyValueSchema<RowFields>(), options)),
        /** The same table, as used by a process that declares no table options. */
        plain: storeUsers[1].mesh.use(table(tableName, anyValueSchema<RowFields>())),
        briefly: { ttl: shortTtl },
        expire: () => harness.advance(2 * shortTtl),
        async fill(rows: Record<string, unknown>) {
          for (const steps = stepsOf(rows); steps.length > 0;) await db.commit(steps.splice(0, db.can.steps));
        },
        async [Symbol.asyncDispose]() {
          for (const field of options.unique ?? []) await db.dropUnique?.({ table: tableName, field });
          for (const disposable of [...storeUsers.map(({ mesh }) => mesh), harness]) {
            await disposable[Symbol.asyncDispose]();
          }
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
          async ({ rows, fill, briefly: shortTtlOptions, expire }) => {
            await fill({
              a: { tags: ["tea", "tea", "milk", 7], fans: ["ann"], rank: 1 },
              b: { tags: ["Tea", "tea ", "teapot", "7", true, "", LONG_TEXT], fans: ["tea"] },
              c: { tags: [["tea"], { tea: "tea" }, null, 0, -2.5, 'é"\\%😀'] },
              d: { tags: "tea" },
              e: { tags: { first: "tea" }, inner: { tags: ["tea"] } },
              f: '{ "tags": ["t\\u0065a", 1.234e5] }',
              g: '{"tags":["tea"',
              h: `{"deep":${"[".repeat(150)}${"]".repeat(150)},"tags":["tea","a\\/b"]}`,
            });
            await skipIfUnsupported(rows.count({ where: { tags: { has: "tea" } } }));
            const expectKeys = async (where: Query<RowFields>["where"], keys: string): Promise<void> => {
              assert.equal((await keysOf(rows, { where })).join(""), keys, JSON.stringify(where));
              assert.equal(await rows.count({ where }), keys.length, JSON.stringify(where));
            };
            const itemsByKeys: Record<string, ScalarValue[]> = {
              afh: ["tea"],
              a: [7],
              b: ["Tea", "7", true, "", LONG_TEXT],
              c: [0, -2.5, 'é"\\%😀'],
              f: [123_400],
              h: ["a/b"],
              "": ["te", "%", "first", '["tea"]', `${LONG_TEXT}x`, 8],
            };
            for (const [keys, items] of Object.entries(itemsByKeys)) {
              for (const has of items) await expectKeys({ tags: { has } }, keys);
            }
            await expectKeys({ tags: { has: "tea" }, fans: { has: "ann" } }, "a");
            await expectKeys({ tags: { has: "tea" }, rank: null }, "fh");
            await rows.set("a", { tags: ["milk"] });
            await rows.set("b", { tags: ["tea", "tea"] });
            await rows.set("i", { tags: ["tea"] }, shortTtlOptions);
            await rows.delete("f");
            await expire();
            await expectKeys({ tags: { has: "tea" } }, "bh");
          },
        );

        run("offset skips matching rows once, in each order and after a cursor", async ({ rows, fill }) => {
          await skipIfUnsupported(keysOf(rows, { offset: 1, where: { tags: { has: "tea" } } }));
          const allRows = Array.from({ length: 400 }, (_, n) => (
            { key: `k${1_000 + n}`, rank: n % 5 || undefined, tags: n % 4 ? ["tea"] : [], fans: ["tea"] }
          ));
          await fill(Object.fromEntries(allRows.map((row) => [row.key, row])));
          const rowsSortedByRank = allRows.toSorted((a, b) => (a.rank ?? 0) - (b.rank ?? 0));
          const cases: [Query<RowFields>, typeof allRows][] = [
            [{}, allRows],
            [{ order: "rank" }, rowsSortedByRank],
            [{ where: { rank: { from: 2 } } }, allRows.filter(({ rank = 0 }) => rank >= 2)],
            [
              { where: { tags: { has: "tea" } }, order: "-rank" },
              rowsSortedByRank.filter(({ tags }) => tags.length > 0).reverse(),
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

    run(
      "no process can write a duplicate, and the error has only the field",
      async ({ rows, plain: tableWithoutOptions }) => {
        const ann = await skipIfUnsupported(rows.set("ann", { email: "secret", nickName: "a" }));
        const bob = await rows.set("bob", { email: "b", nickName: "b" });
        for (const writer of [rows, tableWithoutOptions]) {
          await assert.rejects(writer.set("new", { email: "secret" }), {
            ...DUPLICATE_ERROR,
            detail: "Another row of the table Members has the same email",
            details: [{ type: "muon.db.Duplicate", value: { table: "Members", field: "email" } }],
          });
          const rowWithTakenValue = { email: "free", nickName: "a" };
          assert.equal(await writer.set("bob", rowWithTakenValue).catch(duplicateField), "nickName");
          assert.equal(
            await writer.set("new", rowWithTakenValue, { revision: 0 }).catch(duplicateField),
            "nickName",
          );
          assert.equal(await writer.update("bob", () => rowWithTakenValue).catch(duplicateField), "nickName");
        }
        assert.deepEqual(await Array.fromAsync(rows.list()), [ann, bob]);
        assert.deepEqual(await rows.set("ann", { ...ann.value, rank: 1 }), await rows.entry("ann"));
      },
    );

    run(
      "values are compared exactly, within one table, and missing values may repeat",
      async ({ rows, plain: tableWithoutOptions, db }) => {
        await skipIfUnsupported(rows.set("first", {}));
        const values = ["e", "E", "e ", "é", "e\u0301", "", "1", 1, 0];
        for (const [n, email] of [...values, null, null, undefined].entries()) {
          await rows.set(`${n}`, { email });
        }
        for (const email of values) await assert.rejects(rows.set("again", { email }), DUPLICATE_ERROR);
        for (const suffix of "ab") await tableWithoutOptions.set(suffix, { email: LONG_TEXT + suffix });
        await assert.rejects(tableWithoutOptions.set("again", { email: `${LONG_TEXT}a` }), DUPLICATE_ERROR);
        await assert.rejects(rows.set("again", { email: LONG_TEXT }), /at most 1024 bytes/);
        for (const key of ["members/1", "members/2", "Members0/1"]) {
          assert.ok(await db.commit([{ key, value: utf8('{"email":"e"}') }]));
        }
      },
    );

    run(
      "a value is free when its row is changed, deleted or expired",
      async ({ rows, briefly: shortTtlOptions, expire }) => {
        const row = { email: "a", nickName: "a" };
        await skipIfUnsupported(rows.set("1", row));
        await rows.set("1", {});
        await rows.set("2", row);
        await rows.delete("2");
        await rows.set("3", row, shortTtlOptions);
        await expire();
        await rows.set("4", row, { ttl: 600_000 });
        await assert.rejects(rows.set("3", row), DUPLICATE_ERROR);
        await rows.set("3", {});
        await assert.rejects(
          rows.set("5", row),
          DUPLICATE_ERROR,
          "the expired row frees its values only once",
        );
        assert.deepEqual(await keysOf(rows, { where: { email: "a" } }), ["4"]);
      },
    );

    run(
      "one of several concurrent writers gets a value, and other writes succeed",
      async ({ rows, plain: tableWithoutOptions }) => {
        await skipIfUnsupported(rows.set("first", {}));
        const results = await Promise.all(
          Array.from(
            { length: 12 },
            (_, n) =>
              (n % 2 ? rows : tableWithoutOptions).set(`${n}`, { email: n % 3 ? "same" : n }).then(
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
        await skipIfUnsupported(rows.set("a", { email: "a" }));
        if (db.can.steps === 1) notApplicable("the store has no transactions");
        for (const email of ["a", "b"]) {
          await assert.rejects(db.commit(stepsOf({ b: { email: "b" }, c: { email } })), DUPLICATE_ERROR);
        }
        // A commit whose condition fails must report a conflict and not a duplicate, because a transaction with
        // outdated reads must run again instead of failing.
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
      async ({ rows, plain: tableWithoutOptions, fill, briefly: shortTtlOptions, expire }) => {
        await fill({ a: { email: "x" }, b: { email: "x" }, c: { email: "y" }, d: {}, e: {} });
        const error = await skipIfUnsupported(
          rows.set("new", {}).catch((error) =>
            error.status === "failed_precondition" ? error : Promise.reject(error)
          ),
        );
        assert.match(error.detail, /email of the table guests .*: \["a","b"\]\. No row/);
        await tableWithoutOptions.set("f", { email: "y" }, shortTtlOptions);
        await expire();
        assert.deepEqual(await keysOf(rows, {}), [..."abcde"]);
        await rows.delete("b");
        await assert.rejects(rows.update("b", () => ({ email: "x" })), DUPLICATE_ERROR);
      },
    );

    runWith("previews", { unique: ["email"] })(
      "a row with U+0000 or half a surrogate pair is found and unique, or the error has its key",
      async ({ rows, fill }) => {
        const invalidTexts = { a: "Hi \ud83d", b: "\udc00", c: "\0", d: "\\\0", e: "\ud83d\\\ude00" };
        const texts = Object.entries({ ...invalidTexts, f: "\\u0000", g: "\\ud83d" });
        await fill(Object.fromEntries(texts.map(([key, nickName]) => [key, { email: key, nickName }])));
        await fill({ h: '{"email":"h","nickName":"\\uD83D\\ude00"}' });
        const refusal = await skipIfUnsupported(
          rows.set("new", {}).then(
            (): undefined => undefined,
            (error) => error.status === "failed_precondition" ? error : Promise.reject(error),
          ),
        );
        if (refusal !== undefined) {
          assert.match(refusal.detail, /table previews .*: \["a","b","c","d","e"\]\. No row/);
          await fill(Object.fromEntries(Object.keys(invalidTexts).map((key) => [key, { email: key }])));
        }
        for (const email of "abcdefgh") {
          assert.deepEqual(await keysOf(rows, { where: { email } }), [email]);
          await assert.rejects(rows.set("again", { email }), DUPLICATE_ERROR);
        }
      },
    );
  });
}

function skipIfUnsupported<T>(work: Promise<T>): Promise<T> {
  return work.catch((error) =>
    error?.status === UNIMPLEMENTED_ERROR.status ? notApplicable(error.detail) : Promise.reject(error)
  );
}

function keysOf(rows: Table<RowFields>, query: Query<RowFields>): Promise<string[]> {
  return Array.fromAsync(rows.find(query), ({ key }) => key);
}
