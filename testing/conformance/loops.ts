/**
 * The test of the suites `kv` and `db` for a loop that writes.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { Bucket, Entry } from "../../os/kv/bucket.ts";

/** More entries than the first page of a table has. */
const ENTRY_COUNT = 300;

/** Checks that a loop over `rows` meets each old entry once, although it creates later entries and replaces old ones. */
export async function checkLoopSkipsNewEntries(
  rows: Pick<Bucket<{ cents: number }>, "set" | "get">,
  loop: () => AsyncIterable<Entry<unknown>>,
): Promise<void> {
  const oldKeys = Array.from({ length: ENTRY_COUNT }, (_, index) => `a${1_000 + index}`);
  for (let start = 0; start < ENTRY_COUNT; start += 20) {
    await Promise.all(oldKeys.slice(start, start + 20).map((key) => rows.set(key, { cents: 1 })));
  }
  const metKeys: string[] = [];
  for await (const { key } of loop()) {
    if (metKeys.push(key) > 3) continue;
    await rows.set(`b${key}`, { cents: 2 });
    await rows.set(oldKeys.at(-metKeys.length)!, { cents: 1 });
  }
  assert.deepEqual(metKeys.toSorted(), oldKeys);
  assert.deepEqual(await rows.get(`b${metKeys[0]}`), { cents: 2 });
}
