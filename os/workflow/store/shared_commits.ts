/**
 * Combines the changes of many runs into a few commits.
 *
 * @module
 */

import type { KvStep } from "../../store/kv.ts";
import { type RunStore, STORE_REQUIREMENTS } from "./run_store.ts";

/** Options of {@link commitEach}. */
export interface SharedCommitOptions<T> {
  /**
   * Returns the steps for an item, with their conditions. After a conflict, it must read again whatever the steps
   * depend on.
   */
  stepsOf(item: T, isRepeat: boolean): Promise<readonly KvStep[]>;
  /** How often an item is tried. Only the first attempt shares its commit with other items. */
  readonly attempts: number;
}

/** Commits the steps of each item. Returns `false` if any item has had a conflict in all its attempts. */
export async function commitEach<T>(
  runs: RunStore,
  items: readonly T[],
  { stepsOf, attempts }: SharedCommitOptions<T>,
): Promise<boolean> {
  const commits: { readonly items: T[]; readonly steps: KvStep[] }[] = [];
  const stepsPerItem = await Promise.all(items.map((item) => stepsOf(item, false)));
  let keys = new Set<string>();
  for (const [position, steps] of stepsPerItem.entries()) {
    if (steps.length === 0) continue;
    // Start a new commit if this one is full or already has one of the keys, because a commit must not name a key
    // twice.
    const needsNewCommit = keys.size + steps.length > STORE_REQUIREMENTS.steps ||
      steps.some(({ key }) => keys.has(key));
    if (commits.length === 0 || needsNewCommit) {
      commits.push({ items: [], steps: [] });
      keys = new Set();
    }
    commits.at(-1)!.items.push(items[position]!);
    commits.at(-1)!.steps.push(...steps);
    for (const { key } of steps) keys.add(key);
  }
  const commitAlone = async (item: T): Promise<boolean> => {
    for (let attempt = 1; attempt < attempts; attempt++) {
      const steps = await stepsOf(item, true);
      if (steps.length === 0 || await runs.commit(steps) !== undefined) return true;
    }
    return false;
  };
  const results = await Promise.all(
    commits.map(async ({ items, steps }) =>
      await runs.commit(steps) !== undefined || !(await Promise.all(items.map(commitAlone))).includes(false)
    ),
  );
  return !results.includes(false);
}
