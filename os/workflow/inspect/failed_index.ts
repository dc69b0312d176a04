/**
 * Completes and reads the index of failed runs. Nodes of preview 4 neither write nor remove its keys.
 *
 * @module
 */

import type { KvStep } from "../../store/kv.ts";
import type { EngineParts } from "../parts.ts";
import { indexValue, type StoredHead } from "../store/head.ts";
import { idOf } from "../store/keys.ts";
import type { RunIndex } from "../store/run_index.ts";
import { causeOf, groupOf, isFault, stepPatternOf } from "./causes.ts";
import { mergedGroups } from "./failure_groups.ts";
import { type FailureGroup, type FailurePage, PAGE_SIZE, type RunFilter } from "./messages.ts";
import { findRuns } from "./search.ts";

/** One step of the search reads at most so many heads, and looks at the keys of so many failed runs. */
const SLICE = { heads: 5_000, failed: 1_000 } as const;
/** For how long a finished search is trusted, in ms for each of its steps after the first. */
const TRUST = 30_000;
/** How many runs one commit mends. Each takes two of its steps. */
const MENDED = 50;
const DAY = 86_400_000;

/** The failed runs of one workflow, as one node sees them. */
export class FailedIndex {
  readonly #parts: EngineParts;
  readonly #index: RunIndex;
  /** The stored id after which the search continues. */
  #after: string | undefined;
  #slices = 0;
  #trustedUntil = -Infinity;
  #searching: Promise<boolean> | undefined;

  constructor(parts: EngineParts, index: RunIndex) {
    this.#parts = parts;
    this.#index = index;
  }

  /**
   * Returns whether the index is complete, as it is with the index of runs. Without that, it continues the search for failed
   * runs without a key. The search is repeated after a while, because an older node may still run. The more runs there are,
   * the longer that while is.
   */
  async search(): Promise<boolean> {
    if (await this.#index.update() || this.#parts.system.clock.now() < this.#trustedUntil) return true;
    return await (this.#searching ??= this.#searchSlice().finally(() => this.#searching = undefined));
  }

  /** Returns the groups of the runs on a page of the index, and removes the keys of runs that are no longer failed. */
  async page({ after, limit = PAGE_SIZE.most }: RunFilter): Promise<FailurePage> {
    const { runs, workflow: { settings: { retention } }, system: { clock } } = this.#parts;
    const range = { after: after && runs.keys.of("failed", after), limit };
    const ids = (await runs.list(runs.keys.of("failed"), range)).map(({ key }) => idOf(key));
    const recentFrom = clock.wall() - Math.min(DAY, retention / 7);
    const groups: FailureGroup[] = [];
    for (let at = 0; at < ids.length; at += MENDED) {
      const stale: KvStep[] = [];
      await Promise.all(
        ids.slice(at, at + MENDED).map(async (id) => {
          const stored = await runs.head(id);
          if (stored?.head.state !== "failed") {
            stale.push(runs.unchanged(stored ?? { id, revision: 0 }), {
              key: runs.keys.of("failed", id),
              value: null,
            });
          } else if (!stored.head.deleting) groups.push(groupOfOne(stored, recentFrom));
        }),
      );
      // After a conflict, the next count removes them.
      if (stale.length > 0) await runs.commit(stale);
    }
    return { groups: mergedGroups(groups), ...ids.length === limit && { next: ids.at(-1) } };
  }

  async #searchSlice(): Promise<boolean> {
    const { runs, system: { clock } } = this.#parts;
    const after = this.#after;
    const { found, next } = await findRuns(runs, {
      area: "run",
      after,
      limit: SLICE.failed,
      most: SLICE.heads,
      keep: ({ head }) => head.state === "failed",
    });
    // Stale keys may push a present key out of this range. It is then written again, which does no harm.
    const range = { after: after && runs.keys.of("failed", after), limit: SLICE.failed };
    const entries = found.length === 0 ? [] : await runs.list(runs.keys.of("failed"), range);
    const indexed = new Set(entries.map(({ key }) => idOf(key)));
    const missing = found.filter(({ id }) => !indexed.has(id));
    for (let at = 0; at < missing.length; at += MENDED) {
      const some = missing.slice(at, at + MENDED);
      if (!await this.#add(some)) await Promise.all(some.map((stored) => this.#add([stored])));
    }
    this.#after = next;
    if (next === undefined) this.#trustedUntil = clock.now() + this.#slices * TRUST;
    this.#slices = next === undefined ? 0 : this.#slices + 1;
    return next === undefined;
  }

  /** Adds the keys of some runs. Returns `false` if one of their heads has changed. */
  async #add(failed: readonly StoredHead[]): Promise<boolean> {
    const { runs } = this.#parts;
    const steps = failed.flatMap((stored): KvStep[] => [
      runs.unchanged(stored),
      { key: runs.keys.of("failed", stored.id), value: indexValue(stored.head) },
    ]);
    return await runs.commit(steps) !== undefined;
  }
}

function groupOfOne(stored: StoredHead, recentFrom: number): FailureGroup {
  const cause = causeOf(stored);
  const latest = stored.head.ended!;
  return {
    group: groupOf(cause),
    step: cause.step && stepPatternOf(cause.step),
    error: cause.error,
    count: 1,
    recent: latest >= recentFrom ? 1 : 0,
    latest,
    isFault: isFault(cause),
    ...stored.head.hasUndone && { hasUndone: true },
    ...stored.head.parent && { parent: stored.head.parent.workflow },
  };
}
