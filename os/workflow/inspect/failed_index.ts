/**
 * Completes and reads the index of failed runs. The runs that eefecb9 has failed have no key in it, and the keys of
 * runs that it has deleted remain.
 *
 * @module
 */

import type { KvStep } from "../../store/kv.ts";
import type { EngineDependencies } from "../internal/dependencies.ts";
import { runIndexValueOf, type StoredRunRecord } from "../store/run_record.ts";
import { idOfKey } from "../store/keys.ts";
import type { RunIndex } from "../store/run_index.ts";
import { failureCauseOf, failureGroupIdOf, isFault, stepPatternOf } from "./causes.ts";
import { mergeFailureGroups } from "./failure_groups.ts";
import { type FailureGroup, type FailurePage, PAGE_SIZE, type RunFilter } from "./messages.ts";
import { findRuns } from "./search.ts";

/**
 * The limits of one slice of the search for unindexed runs: how many run records it reads, and how many
 * failed runs it checks against the index.
 */
const SEARCH_SLICE_LIMITS = { runRecords: 5_000, failed: 1_000 } as const;
/** How many index keys one commit repairs. Each key takes two of the commit's steps. */
const REPAIR_BATCH_SIZE = 50;
const DAY = 86_400_000;

/** One node's access to the index of a workflow's failed runs. */
export class FailedRunIndex {
  readonly #dependencies: EngineDependencies;
  readonly #runIndex: RunIndex;
  /** The stored run id after which the search continues. */
  #searchCursor: string | undefined;
  #isSearchDone = false;
  #pendingSearch: Promise<boolean> | undefined;

  constructor(dependencies: EngineDependencies, index: RunIndex) {
    this.#dependencies = dependencies;
    this.#runIndex = index;
  }

  /**
   * Returns whether the index of failed runs is complete, which it is whenever the index of all runs is complete.
   * Otherwise this continues the search for failed runs that have no index key.
   */
  async search(): Promise<boolean> {
    if (await this.#runIndex.update() || this.#isSearchDone) {
      return true;
    }
    return await (this.#pendingSearch ??= this.#searchSlice().finally(() => this.#pendingSearch = undefined));
  }

  /**
   * Returns the failure groups of the runs on one page of the index, and removes the keys of runs that are no longer
   * failed.
   */
  async page({ after, limit = PAGE_SIZE.most }: RunFilter): Promise<FailurePage> {
    const { runs, workflow: { settings: { retention } }, system: { clock } } = this.#dependencies;
    const range = { after: after && runs.keys.of("failed", after), limit };
    const ids = (await runs.list(runs.keys.of("failed"), range)).map(({ key }) => idOfKey(key));
    const recentFrom = clock.wall() - Math.min(DAY, retention / 7);
    const groups: FailureGroup[] = [];
    for (let offset = 0; offset < ids.length; offset += REPAIR_BATCH_SIZE) {
      const cleanupSteps: KvStep[] = [];
      await Promise.all(
        ids.slice(offset, offset + REPAIR_BATCH_SIZE).map(async (id) => {
          const storedRun = await runs.read(id);
          if (storedRun?.runRecord.state !== "failed") {
            cleanupSteps.push(runs.unchangedStep(storedRun ?? { id, revision: 0 }), {
              key: runs.keys.of("failed", id),
              value: null,
            });
          } else if (!storedRun.runRecord.deleting) groups.push(singleRunGroupOf(storedRun, recentFrom));
        }),
      );
      // Ignore a conflict: the next count removes the stale keys.
      if (cleanupSteps.length > 0) await runs.commit(cleanupSteps);
    }
    return { groups: mergeFailureGroups(groups), ...ids.length === limit && { next: ids.at(-1) } };
  }

  async #searchSlice(): Promise<boolean> {
    const { runs } = this.#dependencies;
    const searchCursor = this.#searchCursor;
    const { found, next } = await findRuns(runs, {
      area: "run",
      after: searchCursor,
      limit: SEARCH_SLICE_LIMITS.failed,
      maxScanned: SEARCH_SLICE_LIMITS.runRecords,
      keep: ({ runRecord }) => runRecord.state === "failed",
    });
    // Stale keys may push an existing key out of this range. That key is then written again, which does no harm.
    const range = {
      after: searchCursor && runs.keys.of("failed", searchCursor),
      limit: SEARCH_SLICE_LIMITS.failed,
    };
    const entries = found.length === 0 ? [] : await runs.list(runs.keys.of("failed"), range);
    const indexedIds = new Set(entries.map(({ key }) => idOfKey(key)));
    const unindexedRuns = found.filter(({ id }) => !indexedIds.has(id));
    for (let offset = 0; offset < unindexedRuns.length; offset += REPAIR_BATCH_SIZE) {
      const batch = unindexedRuns.slice(offset, offset + REPAIR_BATCH_SIZE);
      if (!await this.#addKeys(batch)) {
        await Promise.all(batch.map((storedRun) => this.#addKeys([storedRun])));
      }
    }
    this.#searchCursor = next;
    return this.#isSearchDone = next === undefined;
  }

  /** Adds the index keys of failed runs. Returns `false` if one of their run records has changed. */
  async #addKeys(failed: readonly StoredRunRecord[]): Promise<boolean> {
    const { runs } = this.#dependencies;
    const steps = failed.flatMap((storedRun): KvStep[] => [
      runs.unchangedStep(storedRun),
      { key: runs.keys.of("failed", storedRun.id), value: runIndexValueOf(storedRun.runRecord) },
    ]);
    return await runs.commit(steps) !== undefined;
  }
}

function singleRunGroupOf(storedRun: StoredRunRecord, recentFrom: number): FailureGroup {
  const cause = failureCauseOf(storedRun);
  const endedAt = storedRun.runRecord.ended!;
  return {
    group: failureGroupIdOf(cause),
    step: cause.step && stepPatternOf(cause.step),
    error: cause.error,
    count: 1,
    recent: endedAt >= recentFrom ? 1 : 0,
    latest: endedAt,
    isFault: isFault(cause),
    ...storedRun.runRecord.hasUndone && { hasUndone: true },
    ...storedRun.runRecord.parent && { parent: storedRun.runRecord.parent.workflow },
    ...storedRun.runRecord.remoteParent && { hasRemoteParent: true },
    ...storedRun.runRecord.hasFailedRemoteChild && { hasFailedRemoteChild: true },
  };
}
