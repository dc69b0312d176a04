/**
 * Finds what a retry must change in a run and in its children, before anything is changed.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { ChildRun } from "../flow.ts";
import type { SiblingEngine } from "../internal/dependencies.ts";
import { reasonFieldsOf } from "../replay/explanation.ts";
import {
  decode,
  type JournalEntry,
  type JournalTaskEntry,
  WORKFLOW_ERROR_ID,
} from "../replay/journal_entries.ts";
import { taskLabelOf } from "../replay/tasks.ts";
import type { RunLimit } from "../store/run_limiters.ts";
import type { StoredRunRecord } from "../store/run_record.ts";
import { publicId, storedId } from "../store/run_id.ts";
import type { JournalBatch, WorkflowStoreCall } from "../store/run_store.ts";
import { errorEntriesIn, journalBatchesOf, rewriteErrorsAsAttempts, trialReplay } from "./rewriting.ts";

/** The parts of a workflow's engine that a retry needs. */
export type RetryingEngine = Pick<SiblingEngine, "dependencies" | "worker">;

/** What a retry changes in one run. */
export interface RetryPlan {
  /** The engine of the run's workflow. */
  readonly engine: RetryingEngine;
  /** The run, which has ended. */
  readonly storedRun: StoredRunRecord;
  /** The limiter of the run's key. @default {no limit applies to the run} */
  readonly limit: RunLimit | undefined;
  /** The journal batches to replace first, while the run still counts as ended. There may be too many for one commit. */
  readonly earlyRewrites: readonly JournalBatch[];
  /** The journal batches to replace in the same commit as the run record. */
  readonly finalRewrites: readonly JournalBatch[];
  /** The run's journal entries, if a step has a time limit. The retry then counts as a resumption. */
  readonly entriesToResume: readonly JournalEntry[] | undefined;
  /** The plans for the children whose errors made the run fail, and for the children that the run has canceled. */
  readonly children: readonly RetryPlan[];
}

/**
 * Plans the retry of a run that has failed, or of a child that its parent has canceled.
 *
 * @throws {MuonError} The error of {@link cannotRetryError}, if the run cannot be retried.
 */
export async function planRetry(
  engine: RetryingEngine,
  stored: StoredRunRecord,
  call: WorkflowStoreCall,
): Promise<RetryPlan> {
  const { id, runRecord } = stored;
  const batches = await readBatches(engine, stored);
  // The `undo` entry may be missing: a child that was canceled before it began has none.
  const undoBatch = batches.find(({ journalEntries }) => journalEntries[0]?.kind === "undo");
  const batchesBeforeUndo = batches.filter(({ index }) => index < (undoBatch?.index ?? Infinity));
  const batchesAfterUndo = batches.filter(({ index }) => index > (undoBatch?.index ?? Infinity));
  const undoTaskEntry = taskEntriesIn(batchesAfterUndo).find(({ type }) => type === "undo");
  if (undoTaskEntry !== undefined) throw cannotRetryError(id, `it has run ${taskLabelOf(undoTaskEntry)}`);

  const undoEntry = undoBatch?.journalEntries[0]?.kind === "undo" ? undoBatch.journalEntries[0] : undefined;
  // The last batch before the undos made the method fail, so no later entry depends on its errors. Skip the empty
  // batches that earlier retries have left.
  const causeBatch = undoEntry?.reason === undefined
    ? undefined
    : batchesBeforeUndo.findLast(({ journalEntries }) => journalEntries.length > 0);
  const errorsToRetry = new Set(errorEntriesIn([...causeBatch ? [causeBatch] : [], ...batchesAfterUndo]));
  const failedStepName = undoEntry && reasonFieldsOf(undoEntry).step;
  const failedStepEntry = errorEntriesIn(batchesBeforeUndo).find(({ name }) => name === failedStepName);
  if (failedStepEntry !== undefined && !errorsToRetry.has(failedStepEntry)) {
    const continuesWith = (errors: ReadonlySet<JournalEntry>): Promise<boolean> =>
      wouldContinue(
        engine,
        stored,
        [...batchesBeforeUndo, ...batchesAfterUndo].flatMap((batch) =>
          rewriteErrorsAsAttempts(batch, errors).journalEntries
        ),
      );
    if (await continuesWith(new Set([...errorsToRetry, failedStepEntry]))) errorsToRetry.add(failedStepEntry);
    else if (!await continuesWith(errorsToRetry)) {
      throw cannotRetryError(id, `it has gone on after the error of ${taskLabelOf(failedStepEntry)}`);
    }
  }

  const childPlans: RetryPlan[] = [];
  for (const { child } of errorsToRetry) {
    if (child?.service !== undefined) {
      throw cannotRetryError(id, `its child "${child.id}" in ${child.service} has failed or was canceled`);
    }
    if (child !== undefined) childPlans.push(...await planChildRetry(engine, child, call));
  }
  const changedBatches = batches.filter(({ journalEntries }) =>
    journalEntries.some((journalEntry) =>
      journalEntry.kind === "cancel" || errorsToRetry.has(journalEntry as JournalTaskEntry)
    )
  );
  const taskEntries = taskEntriesIn(batches);
  const hasTimeLimit = taskEntries.some(({ kind, type }) => kind === "open" && type === "step");
  return {
    engine,
    entriesToResume: hasTimeLimit ? taskEntries : undefined,
    storedRun: stored,
    limit: engine.dependencies.limiters.limitFor(
      decode(batches[0]!.journalEntries[0]!.value),
      runRecord.parent,
    ),
    earlyRewrites: changedBatches.filter((batch) => batch !== causeBatch).map((batch) =>
      rewriteErrorsAsAttempts(batch, errorsToRetry)
    ),
    finalRewrites: [
      ...causeBatch ? [rewriteErrorsAsAttempts(causeBatch, errorsToRetry)] : [],
      ...undoBatch ? [{ ...undoBatch, journalEntries: [] }] : [],
    ],
    children: childPlans,
  };
}

/** Returns the error for a run that cannot be retried. */
export function cannotRetryError(id: string, reason: string): MuonError {
  return new MuonError("failed_precondition", `The run "${publicId(id)}" cannot be retried: ${reason}`, {
    id: WORKFLOW_ERROR_ID,
  });
}

/** Returns the plan for a child. A child needs no plan if an earlier, interrupted retry has already continued it. */
async function planChildRetry(
  parent: RetryingEngine,
  { workflow, id, account }: ChildRun,
  call: WorkflowStoreCall,
): Promise<RetryPlan[]> {
  const engine = parent.dependencies.findSibling(workflow);
  if (engine === undefined) throw cannotRetryError(id, `this code lacks its workflow ${workflow}`);
  const storedChild = await engine.dependencies.runs.read(storedId(id, account), call);
  if (storedChild?.runRecord.parent === undefined || storedChild.runRecord.deleting) {
    throw cannotRetryError(id, "it has been deleted");
  }
  const { state, canceled, byParent } = storedChild.runRecord;
  if (canceled && !byParent) throw cannotRetryError(id, "a caller has canceled it");
  return state === "canceled" || state === "failed" ? [await planRetry(engine, storedChild, call)] : [];
}

/** Returns the batches of a journal, without the last batch, which ends the run. */
async function readBatches(
  { dependencies: { runs } }: RetryingEngine,
  { id, runRecord }: StoredRunRecord,
): Promise<JournalBatch[]> {
  const journal = await runs.journal(id, runRecord);
  if (journal.damage !== undefined || journal.batchCount !== runRecord.lastEntry! + 1) {
    throw cannotRetryError(id, "it has just been changed, or its journal is damaged");
  }
  return journalBatchesOf(journal, runRecord).slice(0, -1);
}

/**
 * Whether the current code can replay the journal entries without a mismatch or a failure.
 */
async function wouldContinue(
  { dependencies, worker: { code } }: RetryingEngine,
  stored: StoredRunRecord,
  journalEntries: readonly JournalEntry[],
): Promise<boolean> {
  if (code === undefined || stored.runRecord.version > dependencies.workflow.settings.version) return false;
  const { mismatchReason, outcome } = await trialReplay(
    { dependencies, method: code.method },
    stored,
    journalEntries,
  );
  return mismatchReason === undefined && outcome?.as !== "failed";
}

function taskEntriesIn(batches: readonly JournalBatch[]): JournalTaskEntry[] {
  return batches.flatMap(({ journalEntries }) =>
    journalEntries.filter((journalEntry) => "name" in journalEntry)
  );
}
