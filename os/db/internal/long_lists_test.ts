import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService } from "../../../mod.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { withStore } from "../../../tests/support/stores.ts";
import { stores } from "../../kv/stores.ts";
import { table } from "../../mod.ts";
import { serveOs } from "../../services.ts";
import type { Db, DbQuery } from "../../store/db.ts";
import { findInParts } from "./long_lists.ts";

const lowerCase = z.string().toLowerCase();
const items = table("items", z.object({ sku: lowerCase, name: lowerCase, rank: z.number() }));
const skus = Array.from({ length: 1_000 }, (_, n) => `SKU-${n}`);

test("a list of 1,000 values finds the rows of both forms, also through the service muon.db", async () => {
  await using service = serveOs(createService(withStore({ kv: "memory:" })), ["db"]);
  await service.start();
  await using mesh = await connect(withStore({ db: "muon:" }));
  const store = await service.use(stores).of("").open();
  await store.commit(skus.map((sku, rank) => {
    const [first, second] = [2, 3].map((each) => rank % each === 0 ? sku : sku.toLowerCase());
    return { key: `items/${rank}`, value: utf8(JSON.stringify({ sku: first, name: second, rank })) };
  }));
  const where = { sku: { in: skus } };
  for (const rows of [mesh.use(items), service.use(items)]) {
    const keysOf = (query: object) => Array.fromAsync(rows.find({ where, ...query }), ({ key }) => key);
    assert.equal(await rows.count({ where }), 1_000);
    assert.equal(await rows.count({ where: { ...where, name: { in: skus.slice(200) } } }), 800);
    assert.deepEqual(await keysOf({}), skus.map((_, rank) => `${rank}`).sort());
    assert.deepEqual(await keysOf({ order: "-rank", offset: 600, limit: 3 }), ["399", "398", "397"]);
    assert.deepEqual(await keysOf({ offset: 1_001 }), []);
  }
});

const query = { table: "items", where: [{ field: "sku", in: [...skus, "more"] }], limit: 5, bytes: 1 };

/** Returns a store that has the same row for each query. */
function storeOf(can: object, queries: DbQuery[]): Db {
  const row = { key: "items/1", value: utf8("{}"), revision: 1 };
  return { can, find: (asked: DbQuery) => (queries.push(asked), Promise.resolve([row])) } as never;
}

test("no part ends its page early, and a row that moves between parts is returned once", async () => {
  const queries: DbQuery[] = [];
  assert.equal((await findInParts(storeOf({}, queries), query, {})).length, 1);
  assert.deepEqual(queries.map(({ bytes }) => bytes), [undefined, undefined]);
});

test("a store with an order of its own gets the whole list", async () => {
  const queries: DbQuery[] = [];
  await findInParts(storeOf({ keyOrder: false }, queries), query, {});
  assert.deepEqual(queries, [query]);
});
