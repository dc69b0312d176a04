/**
 * Decides what a run must do next for its children. This module does no I/O.
 *
 * @module
 */

import type { ChildCall } from "../replay/tasks.ts";
import type { RunRecord } from "../store/run_record.ts";

/** A child task: one action that a parent performs on the child runs of several calls. */
export interface ChildTask {
  /**
   * The action. `collect` reads the results of children. `check` finds children that have ended without notifying the
   * parent.
   */
  readonly action: "start" | "collect" | "cancel" | "check";
  /** The calls whose children the action applies to. */
  readonly calls: readonly ChildCall[];
}

/** The next child task, and when it is due. */
export interface DueChildTask {
  /** What to do. */
  readonly childTask: ChildTask;
  /**
   * When the child task is due. The time may be in the past if no node was running, so that a child that ended in time
   * still wins its race.
   */
  readonly dueAt: number;
}

/**
 * The maximum number of children that are started, read or canceled at a time. A commit may have 100 steps, and
 * starting a child needs 3.
 */
export const MAX_CHILDREN_PER_TASK = 30;
/**
 * The shortest and the longest interval between two checks for children that have ended without notifying their parent,
 * in ms.
 */
const CHILD_CHECK_INTERVAL = { first: 60_000, longest: 86_400_000 } as const;

/**
 * Returns the next child task for the open calls of a run.
 *
 * @param until Children that have ended after this time are left for later.
 */
export function nextChildTask(
  calls: readonly ChildCall[],
  { runRecord, isUndoing, now, until }:
    & Readonly<Record<"now" | "until", number>>
    & { readonly runRecord: RunRecord; readonly isUndoing: boolean },
): DueChildTask | undefined {
  if (calls.length === 0) return undefined;
  const unstartedCalls = calls.filter(({ child }) => child === undefined);
  const startedCallsByTag = new Map(
    calls.flatMap((call) => call.child === undefined ? [] : [[call.tag, call]]),
  );
  const notices = (runRecord.notices ?? []).filter(({ call, time }) =>
    startedCallsByTag.has(call) && time <= until
  );
  // Start children before collecting results, unless many notifications have piled up: each child that ends rewrites
  // all notifications in the run record.
  if (notices.length >= (unstartedCalls.length === 0 ? 1 : MAX_CHILDREN_PER_TASK)) {
    const endedCalls = notices.slice(0, MAX_CHILDREN_PER_TASK).map(({ call }) =>
      startedCallsByTag.get(call)!
    );
    return { childTask: { action: "collect", calls: endedCalls }, dueAt: Math.min(now, notices[0]!.time) };
  }
  if (unstartedCalls.length > 0) {
    return {
      childTask: { action: "start", calls: unstartedCalls.slice(0, MAX_CHILDREN_PER_TASK) },
      dueAt: now,
    };
  }
  const uncanceledCalls = isUndoing ? calls.filter(({ isCanceled }) => !isCanceled) : [];
  if (uncanceledCalls.length > 0) {
    return {
      childTask: { action: "cancel", calls: uncanceledCalls.slice(0, MAX_CHILDREN_PER_TASK) },
      dueAt: now,
    };
  }
  return { childTask: { action: "check", calls }, dueAt: nextCheckTime(calls, runRecord) };
}

/**
 * Returns when to check the children next. The checks become rarer over time. They are needed because a restore or a
 * failover can end or lose a child without a notification.
 */
function nextCheckTime(calls: readonly ChildCall[], { checked = 0 }: RunRecord): number {
  const oldestStart = calls.reduce((earliest, { began }) => Math.min(earliest, began!), Infinity);
  return checked +
    Math.min(Math.max(CHILD_CHECK_INTERVAL.first, checked - oldestStart), CHILD_CHECK_INTERVAL.longest);
}
