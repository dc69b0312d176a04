/**
 * Decides what happens to a step that has no running attempt: it begins, it waits, or its time limit begins or ends.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import {
  encodeError,
  type JournalTaskEntry,
  reasonTextOf,
  WORKFLOW_ERROR_ID,
} from "../replay/journal_entries.ts";
import { type Step, stepDeadlineOf, taskLabelOf } from "../replay/tasks.ts";
import type { Resumption } from "../store/run_record.ts";

/** What to do with the steps that have no running attempt. */
export interface IdleStepsPlan {
  /** The steps whose next attempt begins now. */
  readonly stepsToBegin: Step[];
  /** The entries that begin time limits. Each is recorded before its step begins, so that the limit outlasts a crash. */
  readonly limitEntries: JournalTaskEntry[];
  /** The steps whose time limit is over, the earliest first. */
  readonly expiredSteps: Step[];
  /** All steps, each with the time at which it needs the next decision as `until`. */
  readonly waitingSteps: Step[];
}

/** What the plan for idle steps depends on. */
interface IdleStepsSituation {
  /** The last resumption of the run. */
  readonly resumed: Resumption | undefined;
  /** Whether no further step may begin. */
  readonly isStopping: boolean;
  /** The current time, in ms since the epoch. */
  readonly now: number;
}

/** Returns what to do with the steps that have no running attempt. */
export function planIdleSteps(
  steps: readonly Step[],
  { resumed, isStopping, now }: IdleStepsSituation,
): IdleStepsPlan {
  const plan: IdleStepsPlan = { stepsToBegin: [], limitEntries: [], expiredSteps: [], waitingSteps: [] };
  for (const step of steps) {
    const { type, name, timeLimit, until = now } = step;
    const deadline = stepDeadlineOf(step);
    const dueAt = isResumed(step, resumed) ? now : Math.min(until, deadline);
    plan.waitingSteps.push(dueAt < until ? { ...step, until: dueAt } : step);
    if (deadline <= now && !isResumedAfterLimit(step, resumed)) plan.expiredSteps.push(step);
    else if (isStopping || dueAt > now) continue;
    else if (timeLimit === undefined || step.limitBeganAt !== undefined) plan.stepsToBegin.push(step);
    else plan.limitEntries.push({ kind: "open", type, name, time: now, until: now });
  }
  plan.expiredSteps.sort((a, b) => stepDeadlineOf(a) - stepDeadlineOf(b));
  return plan;
}

/** Whether a step gets an attempt although its time limit is over, because the run was resumed after that time. */
export function isResumedAfterLimit(step: Step, resumed: Resumption | undefined): boolean {
  return isResumed(step, resumed) && resumed!.time >= stepDeadlineOf(step);
}

/** Returns the journal entry that ends a step whose time limit is over. */
export function expiryEntryOf(step: Step, now: number): JournalTaskEntry {
  const { type, name, lastEntry } = step;
  const entry = { kind: "error", type, name, time: now, isUncounted: true } as const;
  if (lastEntry?.value !== undefined) return { ...entry, value: lastEntry.value, reason: lastEntry.reason! };
  const error = timeLimitError(step);
  return { ...entry, value: encodeError(error), reason: reasonTextOf(error) };
}

/** Returns the error of an attempt that the time limit of its step has ended. */
export function timeLimitError(step: Step): MuonError {
  const detail = `The time limit of ${taskLabelOf(step)} is over after ${step.timeLimit} ms`;
  return new MuonError("deadline_exceeded", detail, { id: WORKFLOW_ERROR_ID });
}

/** Whether the run was resumed after the last recorded attempt of a step. The next recorded attempt ends that. */
function isResumed({ lastEntry }: Step, resumed: Resumption | undefined): boolean {
  return lastEntry !== undefined && resumed !== undefined && lastEntry.number <= resumed.stepEntries;
}
