/**
 * The part of the suite `db` that tests queries on a field whose default is not stored in all rows.
 *
 * @module
 */

import assert from "node:assert/strict";
import { describe } from "node:test";
import { table } from "../../os/db/table.ts";
import type { DbAbilities } from "../../os/store/db.ts";
import type { Query } from "../../os/store/search.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { createTestDefiner, type KvSuite, StoreUser } from "./store_user.ts";

interface Ranked {
  readonly rank: number;
}

const RANKED_SCHEMA: StandardSchemaV1<unknown, Ranked> = {
  "~standard": {
    version: 1,
    vendor: "muon",
    validate: (row) => ({ value: { rank: 5, ...Object(row) } }),
    jsonSchema: {
      input: () => ({ properties: { rank: { type: "number", default: 5 } } }),
      output: () => ({}),
    },
  },
};
const ROWS = { a: { rank: 9 }, b: {}, c: { rank: 5 }, d: { rank: 1 }, e: {} };

/** Defines the tests of defaults. */
export function testDbDefaults({ name, create, skip = false }: KvSuite): void {
  describe(`defaults in the store ${name}`, { skip }, () => {
    createTestDefiner(create)(
      "a row that lacks a field matches and sorts by its default",
      async ({ here, there }) => {
        const can: DbAbilities = there.can;
        await using mesh = (await StoreUser.connect(there)).mesh;
        const rows = mesh.use(table("ranked", RANKED_SCHEMA, { index: ["rank"] }));
        for (const [key, row] of Object.entries(ROWS)) {
          await here.commit([{ key: `ranked/${key}`, value: utf8(JSON.stringify(row)) }]);
        }
        const keysOf = (query: Query<Ranked>) => Array.fromAsync(rows.find(query), ({ key }) => key);
        for (const rank of [5, { from: 2, to: 6 }]) {
          assert.equal((await keysOf({ where: { rank } })).sort().join(""), "bce");
          assert.equal(await rows.count({ where: { rank } }), 3);
        }
        if (can.order === false) await assert.rejects(keysOf({ order: "rank" }), { status: "unimplemented" });
        else {
          assert.equal((await keysOf({ order: "rank" })).join(""), "dbcea");
          assert.equal((await keysOf({ order: "-rank" })).join(""), "aecbd");
        }
      },
    );
  });
}
