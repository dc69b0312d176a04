/**
 * Blocks a run whose method has thrown an error that is not deliberate. The step that has failed can then run again.
 *
 * @module
 */

import { declaredOf } from "../../../runtime/base/model/declared_detail.ts";
import { isOfCall, type MuonError, type Status } from "../../../runtime/base/model/errors.ts";
import { hasUnknownOutcome, isRaisedByMuon } from "../../../runtime/base/model/own_errors.ts";
import type { WorkflowMethod } from "../../../runtime/server/workflows.ts";
import { isUnexpectedFailure } from "../../responses/failures.ts";
import { explainError, type RunExplanation } from "../replay/explanation.ts";
import { type JournalTaskEntry, reasonTextOf } from "../replay/journal_entries.ts";
import type { Replay, UncaughtError } from "../replay/replay.ts";
import { isStep, taskLabelOf } from "../replay/tasks.ts";
import {
  errorEntriesIn,
  journalBatchesOf,
  rewriteErrorsAsAttempts,
  trialReplay,
} from "../retry/rewriting.ts";
import type { RunRecord } from "../store/run_record.ts";
import type { Journal, JournalBatch } from "../store/run_store.ts";
import type { ParentRunContext } from "./children.ts";
import { activeRunRecord, blockedRunRecord } from "./run_records.ts";
import { noEffectAdvice, otherFailedSteps } from "./no_effect_advice.ts";

/** A run whose method has thrown a fault, and whose running steps are recorded. */
export interface FaultedRun extends Pick<ParentRunContext, "dependencies" | "id" | "runRecord" | "now"> {
  /** The workflow's method, which is the user's code. */
  readonly method: WorkflowMethod;
  /** The state of the method, including the errors that it has thrown. */
  readonly replay: Replay;
}

/** The writes that block a run. */
export interface RunBlockPlan {
  /** The journal batches to replace, one per commit, in this order. */
  readonly batches: readonly JournalBatch[];
  /** The run record for the last commit. */
  readonly runRecord: RunRecord;
}

/**
 * The statuses that point to a setup problem: the called service has not been deployed with the method yet, or this
 * service lacks valid credentials.
 */
const SETUP_FAULT_STATUSES: readonly Status[] = ["unimplemented", "unauthenticated"];
const CANCELED_CHILD_HINT = ". Cancel this run, too, or deploy a method that catches the error";
const HOW_TO_UNDO_HINT =
  ". To fail the run and undo its steps, throw a declared error, or your own MuonError with a status such as failed_precondition";

/** Whether the user's code has raised an error on purpose, so that the error may fail a run and start its undos. */
export function isDeliberate(error: MuonError): boolean {
  return declaredOf(error) !== undefined || !(isUnexpectedFailure(error) || isRaisedByMuon(error));
}

/**
 * Whether an error points to a setup problem. A schema violation counts, because it is seldom a deliberate response:
 * usually a field is misspelt, or two services run different releases.
 */
export function isSetupFault(error: MuonError): boolean {
  const isSchemaViolation = error.details?.some((detail) => detail.type === "muon.Issues") === true;
  return (isSchemaViolation || SETUP_FAULT_STATUSES.includes(error.status)) &&
    declaredOf(error) === undefined;
}

/** Whether a called service has denied its permission, without declaring that error. */
export function isDeniedCall(error: MuonError): boolean {
  return isOfCall(error) && error.status === "permission_denied" && declaredOf(error) === undefined;
}

/** Whether a called service has refused what a run asks for on purpose, so that the method gets the error. */
export function isRefusalOfRun(error: MuonError): boolean {
  return isDeliberate(error) && !isSetupFault(error) && !isDeniedCall(error);
}

/**
 * Plans how to block a run. The errors of its steps are rewritten as failed attempts, unless later journal entries
 * depend on them.
 */
export async function planRunBlock(run: FaultedRun, journal: Journal): Promise<RunBlockPlan> {
  const { runRecord, replay, now } = run;
  const faults = [...replay.thrownErrors, ...replay.lateErrors].filter(({ error }) => !isDeliberate(error));
  const [{ error, task }] = faults as [UncaughtError];
  const batches = journalBatchesOf(journal, runRecord);
  const errorEntriesByName = new Map(
    errorEntriesIn(batches).map((journalEntry) => [journalEntry.name, journalEntry]),
  );
  const failedTaskEntry = task && errorEntriesByName.get(task.name);
  const explain = (prefix: string, advice = ""): RunExplanation =>
    explainError(prefix, (failedTaskEntry?.reason ?? reasonTextOf(error)) + advice, { step: task?.name });
  const blockedRecordOf = (methodState: Replay, { reason, reasonFields }: RunExplanation): RunRecord => ({
    ...blockedRunRecord(activeRunRecord(runRecord, methodState, methodState.tasks()), reason!, now),
    reasonFields,
  });
  // Do not rewrite the error of a child, because a child that has ended would only return the same error again.
  if (failedTaskEntry === undefined || failedTaskEntry.child !== undefined) {
    const prefix = task === undefined
      ? "The method has thrown an error that is not deliberate: "
      : `The method has not caught the error of ${taskLabelOf(task)}: `;
    const hint = task !== undefined && error.status === "canceled" ? CANCELED_CHILD_HINT : HOW_TO_UNDO_HINT;
    return { batches: [], runRecord: blockedRecordOf(replay, explain(prefix, hint)) };
  }

  const stepErrorEntriesOf = (errors: readonly UncaughtError[]): Set<JournalTaskEntry> =>
    new Set(
      errors.flatMap(({ task }) => task && errorEntriesByName.get(task.name) || []).filter(({ child }) =>
        !child
      ),
    );
  const errorsToRetry = stepErrorEntriesOf(faults);
  const trialResult = await trialReplay(
    run,
    run,
    batches.flatMap((batch) => rewriteErrorsAsAttempts(batch, errorsToRetry).journalEntries),
  );
  if (trialResult.mismatchReason !== undefined) {
    const prefix = `The method has gone on after the error of ${taskLabelOf(failedTaskEntry)} ` +
      "with another task, as in catch or finally. " +
      "So resume cannot repeat the failed step. Deploy a method that handles the error, or cancel the run: ";
    return { batches: [], runRecord: blockedRecordOf(replay, explain(prefix)) };
  }

  const errorsNeedingOperator = stepErrorEntriesOf(faults.filter(needsOperator));
  const hasAny = (journalEntries: ReadonlySet<unknown>) => (batch: JournalBatch): boolean =>
    batch.journalEntries.some((journalEntry) => journalEntries.has(journalEntry));
  const changedBatches = batches.filter(hasAny(errorsToRetry));
  // Rewrite the other batches first, and then the batches with an error that needs an operator. If this node dies between
  // two commits, the next owner must still find such an error.
  const orderedBatches = [
    ...changedBatches.filter((batch) => !hasAny(errorsNeedingOperator)(batch)),
    ...changedBatches.filter(hasAny(errorsNeedingOperator)),
  ];
  const [firstErrorNeedingOperator] = errorsNeedingOperator;
  const isOutcomeUnknown = faults.some(({ error, task }) =>
    task?.name === firstErrorNeedingOperator?.name && hasUnknownOutcome(error)
  );
  const otherSteps = firstErrorNeedingOperator === undefined
    ? []
    : otherFailedSteps(firstErrorNeedingOperator, trialResult.tasks(), [...errorsToRetry]);
  const advice = firstErrorNeedingOperator && (isOutcomeUnknown || otherSteps.length > 0)
    ? noEffectAdvice(firstErrorNeedingOperator, otherSteps)
    : "";
  const explanation = firstErrorNeedingOperator === undefined
    ? explain(`An attempt of ${taskLabelOf(failedTaskEntry)} has failed: `)
    : explainError(
      `Only resume repeats ${taskLabelOf(firstErrorNeedingOperator)}: `,
      firstErrorNeedingOperator.reason! + advice,
      {
        step: firstErrorNeedingOperator.name,
      },
    );
  return {
    batches: orderedBatches.map((batch) => rewriteErrorsAsAttempts(batch, errorsToRetry)),
    runRecord: {
      ...blockedRecordOf(trialResult, explanation),
      ...firstErrorNeedingOperator !== undefined && { due: undefined },
      rewrites: (runRecord.rewrites ?? 0) + 1,
    },
  };
}

/**
 * Whether an operator must decide about another attempt, because it could take effect twice, or would exceed the
 * attempts or the time that the method has allowed.
 */
function needsOperator({ error, task }: UncaughtError): boolean {
  if (hasUnknownOutcome(error)) return true;
  if (task === undefined || !isStep(task)) return false;
  return task.timeLimit !== undefined ||
    (task.hasExplicitAttemptLimit && task.failedAttemptCount + 1 >= task.retry.attempts);
}
