// test: programs
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { connect } from "../../mod.ts";
import { kv } from "../../os/mod.ts";
import { runMuon } from "../../tests/support/command.ts";
import { serverOrSkip } from "../../tests/support/server.ts";
import { checkedForChanges } from "./whole_source.ts";

const NOW = 100_000;
const entry = (key, revision, expires) => ({ key, revision, expires });

/** Reads a source twice, whose store has these entries at its readings. Returns the number of changes that it reports. */
async function changesIn(...readings) {
  let changes = 0;
  const source = checkedForChanges({
    async *entries() {
      yield* readings.length > 1 ? readings.shift() : readings[0];
    },
  }, { clock: { wall: () => NOW }, onChange: () => changes++ });
  const [first] = readings;
  assert.deepEqual(await Array.fromAsync(source.entries()), first);
  const atFirst = changes;
  await Array.fromAsync(source.entries());
  return [atFirst, changes];
}

test("each write, addition and deletion between two readings is a change, and is reported once", async () => {
  const [a, b, brief] = [entry("a/1", 1), entry("muon.flow/1", 2), entry("a/2", 3, NOW + 1_001)];
  const changed = [[a, b, brief, entry("a/3", 4)], [a, b], [a, brief], [entry("a/1", 4), b, brief]];
  for (const after of changed) {
    assert.deepEqual(await changesIn([a, b, brief], after), [1, 1]);
    assert.deepEqual(await changesIn([a, b, brief], [a, b, brief], after), [0, 1]);
  }
});

test("another order, an expiry and a renewed lease are no change", async () => {
  const [a, b] = [entry("a/1", 1), entry("a/2", 2)];
  const lease = (revision) => entry("muon.outbox.relay", revision, NOW + 5_000);
  assert.deepEqual(await changesIn([a, b, entry("a/3", 3, NOW + 1_000), lease(4)], [lease(5), b, a]), [0, 0]);
});

const { skip, url } = await serverOrSkip("redis");

test(
  "a backup of Redis during writes fails and keeps the last file, unless it is forced",
  { skip },
  async (t) => {
    const folder = mkdtempSync(join(tmpdir(), "muon-whole-"));
    t.after(() => rmSync(folder, { recursive: true, force: true }));
    const path = join(folder, "file");
    const backUp = (flags = "") => runMuon(`store backup ${path} ${url} --registry memory ${flags}`.trim());
    await using mesh = await connect({ registry: "memory", settings: { kv: url } });
    const accounts = mesh.use(kv("accounts", z.int()));
    await Promise.all(Array.from({ length: 3_000 }, (_, index) => accounts.set(`${index}`, 100)));
    await mesh.use(kv("notes", z.int())).set("a", 1);
    assert.match(await backUp(), /^3001 entries/);
    const lastFile = readFileSync(path, "utf8");

    let isWriting = true;
    const writing = (async () => {
      for (let count = 0; isWriting; count++) await accounts.set(`new ${count}`, 0);
    })();
    try {
      assert.match(await backUp(), /^error .* no snapshot of one moment[^]*--force[^]*exit 1/);
      assert.deepEqual([readFileSync(path, "utf8"), readdirSync(folder)], [lastFile, ["file"]]);
      assert.match(await backUp("--buckets notes"), /^1 entry from .*\n$/);
      assert.doesNotMatch(await backUp("--force"), /exit/);
      assert.match(readFileSync(path, "utf8"), /accounts\/new/);
    } finally {
      isWriting = false;
      await writing;
    }
  },
);
