/**
 * The sample of mutants that a run tries. Stryker has no such option, so the reporter picks the sample when Stryker has
 * listed the mutants, and the runners, which are other processes, read it from a file.
 *
 * @module
 */

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { seeded } from "../../runtime/base/system/random.ts";
import type { Settings } from "./settings.ts";

/** Picks the sample from the ids of all mutants, and stores it. The same ids and seed give the same sample. */
export function pickSample(ids: readonly string[], { folder, sample, seed }: Settings): ReadonlySet<string> {
  const random = seeded(seed);
  const picked = ids.map((id) => ({ id, rank: random.next() }))
    .sort((a, b) => a.rank - b.rank)
    .slice(0, sample)
    .map(({ id }) => id);
  writeFileSync(join(folder, "sample.json"), JSON.stringify(picked));
  return new Set(picked);
}

/** Returns what {@link pickSample} has stored. */
export function readSample({ folder }: Settings): ReadonlySet<string> {
  return new Set(JSON.parse(readFileSync(join(folder, "sample.json"), "utf8")));
}
