/**
 * Finds out what a `resume` would achieve, before anything is changed.
 *
 * @module
 */

import { ownError } from "../../../runtime/base/model/own_errors.ts";
import type { WorkflowCode } from "../../../runtime/server/workflows.ts";
import { timeLineOf } from "../inspect/time_line.ts";
import { type EngineDependencies, onFaultOf } from "../internal/dependencies.ts";
import { concludeReplay } from "../run/conclusion.ts";
import { decide } from "../run/decision.ts";
import { countLimitedEntries } from "../run/ownership.ts";
import { planRunBlock } from "../run/uncaught_faults.ts";
import { isWaitingToBegin, type RunRecord } from "../store/run_record.ts";
import { publicId } from "../store/run_id.ts";
import type { Journal } from "../store/run_store.ts";
import { trialReplay } from "./rewriting.ts";

/** A run that is about to be resumed. */
export interface RunToResume {
  /** The id under which the run is stored. */
  readonly id: string;
  /** The run record. */
  readonly runRecord: RunRecord;
  /** The run's journal. */
  readonly journal: Journal;
  /** The current time, in ms since the epoch. */
  readonly now: number;
}

/** Whether a run is blocked, or has a step, an undo or a call to another service that waits for its next attempt. */
export function isResumable({ runRecord, journal, now }: RunToResume): boolean {
  if (runRecord.state === "blocked") return true;
  if (runRecord.contacts?.some(({ failingSince }) => failingSince !== undefined)) return true;
  // Do not wake a run that waits for its limit, because only its limiter may make that run due.
  return !isWaitingToBegin(runRecord) &&
    timeLineOf(journal.journalEntries).some(({ type, until = now }) =>
      (type === "step" || type === "undo") && until > now
    );
}

/**
 * Checks that a `resume` has an effect. Otherwise an operator would think that it has ended a wait or a block.
 *
 * @param code The workflow's code on this node.
 * @throws {MuonError} `failed_precondition`, if the run is not resumable, or this code would block it again at once.
 */
export async function checkResumeHelps(
  run: RunToResume,
  { dependencies, code }: {
    readonly dependencies: EngineDependencies;
    readonly code: WorkflowCode | undefined;
  },
): Promise<void> {
  const { runRecord: { state, version } } = run;
  const label = `The run "${publicId(run.id)}"`;
  if (!isResumable(run)) {
    throw ownError(
      "failed_precondition",
      `${label} is not blocked, and no step waits for its next attempt: its state is ${state}`,
    );
  }
  // Leave a run of a higher version to the nodes that have its code.
  if (state !== "blocked" || code === undefined || version > dependencies.workflow.settings.version) return;
  const findObstacle = (): Promise<string | undefined> => obstacleOf(run, dependencies, code);
  const obstacle = await (code.inScope?.(findObstacle) ?? findObstacle());
  if (obstacle !== undefined) throw ownError("failed_precondition", `${label} stays blocked. ${obstacle}`);
}

/** Returns the cures and the reason if a node with this code would block the run before it begins any task. */
async function obstacleOf(
  run: RunToResume,
  dependencies: EngineDependencies,
  { method, service }: WorkflowCode,
): Promise<string | undefined> {
  const { runRecord, journal, journal: { journalEntries, batchCount, bytes, damage }, now } = run;
  if (damage !== undefined) return `Restore a backup, or delete the run, which undoes nothing. ${damage}`;
  const replay = await trialReplay({ dependencies, method }, run, journalEntries);
  // Do not advise `cancel` for a mismatch, because the undos are known only to code that fits the journal.
  if (replay.mismatchReason !== undefined) {
    return `Deploy code that fits its journal, or delete the run, which undoes nothing. ${replay.mismatchReason}`;
  }
  const { version, retention } = dependencies.workflow.settings;
  const { recordOnRelease, blocksForThrown } = decide({
    replay,
    conclusion: replay.outcome && await concludeReplay(replay, { dependencies, runRecord, service }),
    runRecord,
    size: { entryCount: countLimitedEntries(journalEntries), batchCount, bytes },
    activeAttempts: new Map(),
    finishedEntries: [],
    callFault: undefined,
    version,
    isStopping: false,
    retention,
    blocksWhenFull: onFaultOf(dependencies, runRecord) === "block",
    now,
  });
  const plan = blocksForThrown && await planRunBlock({ ...run, dependencies, method, replay }, journal);
  // A block that rewrites errors is progress, because their steps can then run again.
  const nextRecord = plan?.batches.length === 0 ? plan.runRecord : recordOnRelease;
  return nextRecord?.state === "blocked"
    ? `Deploy code that can continue it, or cancel the run, which undoes its steps. ${nextRecord.reason}`
    : undefined;
}
