// test: once
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { system } from "../../../mod.ts";
import { readPage } from "./pages.ts";
import { SqliteKv } from "./sqlite.ts";

test("pages of large values end at their bytes, and none is left out", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "muon-pages-"));
  t.after(() => rmSync(folder, { recursive: true, force: true }));
  await using kv = new SqliteKv(join(folder, "kv.db"), await system());
  const sizes = [1, 2 ** 21, 0, 2 ** 21, 20_000, 1];
  await kv.commit(sizes.map((size, n) => ({ key: `t/${n}`, value: new Uint8Array(size) })));
  const sizesOf = (entries) => Array.fromAsync(entries, ({ value }) => value.length);
  const query = { table: "t", where: [], limit: 256 };
  for (const all of [kv.list("t/"), kv.dump(), await kv.find(query)]) {
    assert.deepEqual(await sizesOf(all), sizes);
  }
  assert.deepEqual(await sizesOf(await kv.find({ ...query, bytes: 1e6 })), sizes.slice(0, 2));
  // The list sees this delete only if its first page has ended before the key.
  const list = kv.list("t/");
  await list.next();
  await kv.commit([{ key: "t/5", value: null }]);
  assert.deepEqual(await sizesOf(list), sizes.slice(1, 5));
});

test("a page is read again if a value has shrunk since it was measured", () => {
  const small = { value: new Uint8Array(1) };
  const results = [[{ value: 2 ** 22 }, small], [small], [small, small]];
  assert.equal(readPage(() => results.shift(), 256).length, 2);
});
