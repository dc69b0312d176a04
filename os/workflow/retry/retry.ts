/**
 * Continues a failed run. Its last errors are rewritten as failed attempts, and its `end` entry is removed, so its
 * steps keep their keys.
 *
 * @module
 */

import { CONFLICT } from "../../kv/key_mutexes.ts";
import type { KvStep } from "../../store/kv.ts";
import { encode } from "../replay/journal_entries.ts";
import { resumptionOf, type RunRecord } from "../store/run_record.ts";
import { publicId } from "../store/run_id.ts";
import type { JournalBatch, WorkflowStoreCall } from "../store/run_store.ts";
import { cannotRetryError, planRetry, type RetryingEngine, type RetryPlan } from "./plan.ts";

/**
 * Makes a failed run due again, or puts it into the queue of its limit.
 *
 * @throws {MuonError} `failed_precondition`, if the run has not failed, has undone something, or is a child.
 */
export function retryRun(engine: RetryingEngine, id: string, call: WorkflowStoreCall): Promise<void> {
  const { runs } = engine.dependencies;
  return runs.store.keyMutexes.run(runs.keys.of("run", id), async () => {
    const storedRun = await runs.getExisting(id, call);
    const { parent, remoteParent, state } = storedRun.runRecord;
    if (state !== "failed") throw cannotRetryError(id, `its state is ${state}`);
    if (remoteParent !== undefined) {
      throw cannotRetryError(id, `it is a child, and its parent in ${remoteParent.service} gets its error`);
    }
    if (parent === undefined) return await applyRetryPlan(await planRetry(engine, storedRun, call), call);
    throw cannotRetryError(
      id,
      `it is a child. Retry its parent, the run "${publicId(parent.id)}" of ${parent.workflow}`,
    );
  });
}

/** Applies a retry plan. Only the last commit changes what callers see, so an interrupted retry can be repeated. */
async function applyRetryPlan(plan: RetryPlan, call: WorkflowStoreCall): Promise<void | typeof CONFLICT> {
  const {
    engine: { dependencies: { runs, limiters, system: { clock } }, worker },
    storedRun,
    limit,
  } = plan;
  const { id, runRecord: endedRecord } = storedRun;
  const writeStepOf = ({ index, journalEntries }: JournalBatch): KvStep => ({
    key: runs.keys.log(id, index),
    value: encode(journalEntries),
  });
  for (const childPlan of plan.children) {
    if (await applyRetryPlan(childPlan, call) === CONFLICT) return CONFLICT;
  }
  for (const batch of plan.earlyRewrites) {
    if (await runs.commit([runs.unchangedStep(storedRun), writeStepOf(batch)], call) === undefined) {
      return CONFLICT;
    }
  }
  const limiterEntry = limit && await limiters.prepareEntry(limit, id);
  const now = Math.floor(clock.wall());
  const runRecord: RunRecord = {
    ...endedRecord,
    ended: undefined,
    lastEntry: undefined,
    canceled: undefined,
    byParent: undefined,
    isForced: undefined,
    reason: undefined,
    blocks: undefined,
    takeovers: undefined,
    state: "running",
    rewrites: (endedRecord.rewrites ?? 0) + 1,
    due: now,
    resumed: plan.entriesToResume && resumptionOf(plan.entriesToResume, now),
    ...limiterEntry &&
      { due: undefined, ...limiterEntry.admission, requeued: true },
  };
  const revision = await runs.commit([
    ...runs.replacing(storedRun, runRecord),
    ...plan.finalRewrites.map(writeStepOf),
    { key: runs.keys.log(id, endedRecord.lastEntry!), value: null },
    ...limiterEntry?.steps ?? [],
  ], call);
  if (revision === undefined) return CONFLICT;
  worker.expectDueRun(runRecord.due);
}
