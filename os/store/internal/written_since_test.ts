/** What each store with `writtenSince` tells about its writes. */
// test: slow, on bun
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { openStore } from "../../../tests/support/engines.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";

const folder = mkdtempSync(join(tmpdir(), "muon-written-"));
after(() => rmSync(folder, { recursive: true, force: true }));

const value = new Uint8Array(1);
const ask = (kv, since, limit = 10) => kv.writtenSince({ prefix: "b/run/", since, limit });
const STORES = {
  sqlite: { skip: false, url: `sqlite:${join(folder, "kv.db")}` },
  postgres: await serverOrSkip("postgres"),
  redis: await serverOrSkip("redis"),
};

for (const [name, { skip, url }] of Object.entries(STORES)) {
  test(
    `${name} returns the entries under a prefix that were written after a position`,
    { skip },
    async () => {
      await using store = await openStore(url);
      const { kv } = store;
      await kv.commit([{ key: "b/run/old", value }]);
      const first = await ask(kv, undefined);
      assert.equal(first.entries, undefined);
      for (const key of ["b/run/1", "b/run/2", "b/run/gone", "b/run/1", "b/run", "b/run0"]) {
        await kv.commit([{ key, value }]);
      }
      await kv.commit([{ key: "b/run/gone", value: null }]);
      const { entries, position } = await ask(kv, first.position);
      assert.deepEqual(entries.map(({ key }) => key).sort(), ["b/run/1", "b/run/2"]);
      assert.deepEqual((await ask(kv, position)).entries, []);
      assert.equal((await ask(kv, first.position, 1)).entries, undefined, "there are too many");
      assert.equal((await ask(kv, position.replace("|", " of a copy|"))).entries, undefined);
    },
  );
}

test("on sqlite, a position moves on before the writes of one other key make the file forget it", async () => {
  await using store = await openStore(STORES.sqlite.url);
  const { kv } = store;
  let { position } = await ask(kv, undefined);
  for (let round = 0; round < 12; round++) {
    await Promise.all(Array.from({ length: 1_000 }, () => kv.commit([{ key: "b/counter", value }])));
    const writes = await ask(kv, position);
    assert.deepEqual(writes.entries, [], `round ${round}`);
    position = writes.position;
  }
});

test("on postgres, a position holds in each time zone, and keeps the origin that 0.1.0 compares", {
  skip: STORES.postgres.skip,
}, async () => {
  const inZone = (zone) => openStore(`${STORES.postgres.url}?TimeZone=${zone}`);
  await using east = await inZone("Asia/Kolkata");
  await using west = await inZone("America/Lima");
  await east.kv.commit([{ key: "b/other", value }]);
  const first = await ask(east.kv, undefined);
  const [origin] = first.position.split("|");
  assert.match(origin, /^postgres \d+ [\d-]+ [\d:.]+\+05:30\d+$/);
  await east.kv.commit([{ key: "b/run/zone", value }]);
  const { entries, position } = await ask(west.kv, first.position);
  assert.deepEqual(entries?.map(({ key }) => key), ["b/run/zone"]);
  assert.equal(position.split("|")[0], origin);
  // Another start of the server, another table, and another format
  for (
    const [part, other] of [["+05:30", "+05:31"], ["+05", "1+05"], ["|", "1|"], ["postgres ", "postgres 1"]]
  ) {
    assert.equal((await ask(west.kv, position.replace(part, other))).entries, undefined, other);
  }
});
