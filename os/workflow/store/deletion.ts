/**
 * Deletes a run. The run record is deleted last, so that a new run with the same id finds no old entries.
 *
 * @module
 */

import type { KvStep } from "../../store/kv.ts";
import { closingStep } from "./closed_calls.ts";
import type { RunRecord, StoredRunRecord } from "./run_record.ts";
import type { RunStore } from "./run_store.ts";

/** The maximum number of journal batches that one commit deletes. It deletes up to the same number of signals. */
const DELETIONS_PER_COMMIT = 46;

/** One commit of a deletion. */
interface DeletionCommit {
  readonly steps: readonly KvStep[];
  /** The run record after the commit, or `undefined` if the commit completes the deletion. */
  readonly runRecord: RunRecord | undefined;
}

/**
 * Deletes a run that has ended. Several nodes may do so at once. Each commit is conditional on the run record, so a
 * slow node cannot delete the entries of a later run with the same id. If the node dies, the run is still due, and
 * another node deletes the rest.
 */
export async function deleteRun(runs: RunStore, endedRun: StoredRunRecord): Promise<void> {
  let storedRun = endedRun;
  for (;;) {
    const { steps, runRecord } = await prepareDeletionCommit(runs, storedRun);
    const revision = await runs.commit(steps);
    if (revision === undefined || runRecord === undefined) return;
    storedRun = { id: storedRun.id, runRecord, revision };
  }
}

/** Prepares the next commit of the deletion of a run. */
export async function prepareDeletionCommit(
  runs: RunStore,
  stored: StoredRunRecord,
): Promise<DeletionCommit> {
  const pages = await Promise.all(
    (["log", "in"] as const).map((area) =>
      runs.list(runs.keys.under(area, stored.id), { limit: DELETIONS_PER_COMMIT })
    ),
  );
  const isLastCommit = pages.every((page) => page.length < DELETIONS_PER_COMMIT);
  const runRecord = isLastCommit ? undefined : { ...stored.runRecord, deleting: true as const };
  const deletions = pages.flat().map(({ key }): KvStep => ({ key, value: null }));
  const { remoteParent, isReleased = false, view } = stored.runRecord;
  if (isLastCommit && view !== undefined) {
    deletions.push({ key: runs.keys.of("view", stored.id), value: null });
  }
  const closingSteps = isLastCommit && remoteParent !== undefined
    ? [closingStep(runs, remoteParent, { reason: "lost", hasParentMovedOn: isReleased })]
    : [];
  return { steps: [...runs.replacing(stored, runRecord), ...deletions, ...closingSteps], runRecord };
}
