/** A release and the current code on one file of Deno KV. */
// test: once
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect, SILENT } from "../../mod.ts";
import { stores } from "../../os/kv/stores.ts";
import { inMemory } from "../../testing.ts";
import { lastRelease } from "../support/releases.ts";
import { testPartners } from "./partners.ts";

const old = lastRelease();

testPartners("Deno KV", { old, variables: { MUON_KV: `deno:${join(old.folder, "partners.db")}` } });

test(`the watches of ${old.commit} and the current code see the concurrent writes of both`, {
  skip: old.skip,
}, async () => {
  const url = `deno:${join(old.folder, "watched.db")}`;
  await using released = await old.openStore(url);
  // A release first checks the file with another SQLite library, which crashes a process that has the file open.
  await released.kv.get("b/");
  await using mesh = await connect({ ...inMemory(), log: SILENT, settings: { kv: url } });
  const both = [released.kv, await mesh.use(stores).of("").open()];
  const watches = both.map((kv) => kv.watch("b/")[Symbol.asyncIterator]());
  // The timers of a poll do not keep a process alive.
  using stack = new DisposableStack();
  stack.adopt(setTimeout(() => {}, 60_000), clearTimeout);
  for (const watch of watches) await watch.next();
  let last = 0;
  for (const writers of [[0], [1], [0, 1], [1], [0]]) {
    const revisions = await Promise.all(
      writers.flatMap((who) =>
        Array.from(
          { length: 5 },
          async (_, n) => (await both[who]!.commit([{ key: `b/${who}.${n}`, value: Uint8Array.of(1) }]))!,
        )
      ),
    );
    assert.equal(new Set(revisions).size, revisions.length);
    assert.ok(Math.min(...revisions) > last);
    last = Math.max(...revisions);
    for (const watch of watches) {
      const seen = await Array.fromAsync(revisions, async () => (await watch.next()).value.entry.revision);
      assert.deepEqual(seen.sort(), revisions.toSorted());
    }
  }
});
