/**
 * Decides what a run must do next for its children. This module does no I/O.
 *
 * @module
 */

import { delayAfterOutageOf, MAX_QUIET_OUTAGE } from "../remote/outage.ts";
import { type ChildCall, serviceOfCall } from "../replay/tasks.ts";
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
  /** The other service that has all these children. @default {the parent's own service} */
  readonly service?: string;
  /** In another service: the result of a child that has ended after this time is left for later. */
  readonly until?: number;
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
 * The intervals between two checks for children that have ended without notifying their parent, in ms: the shortest in the
 * parent's service and in another service, and the longest.
 */
const CHILD_CHECK_INTERVAL = { local: 60_000, remote: 600_000, longest: 86_400_000 } as const;
/** If a sleep or a wait ends later than this, the parent's service may have been down, and have missed notices. In ms. */
const MAX_USUAL_LATENESS = 5_000;

/** The state of a parent. */
interface ParentSituation {
  readonly runRecord: RunRecord;
  readonly isUndoing: boolean;
  readonly now: number;
  /** The end of the sleep or wait that is to be recorded. Children that have ended after this time are left for later. */
  readonly until: number;
}

/** Returns the next child task for the open calls of a run. */
export function nextChildTask(
  calls: readonly ChildCall[],
  situation: ParentSituation,
): DueChildTask | undefined {
  if (calls.length === 0) return undefined;
  const checked = situation.runRecord.checked ?? 0;
  return Array.from(
    Map.groupBy(calls, serviceOfCall),
    ([service, callsInService]) =>
      service === undefined
        ? nextAction(callsInService, situation) ??
          nextCheck(callsInService, checked, CHILD_CHECK_INTERVAL.local)
        : nextRemoteTask(service, callsInService, situation),
  ).reduce((earliest, task) => task.dueAt < earliest.dueAt ? task : earliest);
}

/** Returns why the calls to the service of an open call are failing, if they are. */
export function outageReasonOf(calls: readonly ChildCall[], { contacts }: RunRecord): string | undefined {
  return contacts?.find(({ service, reason }) =>
    reason && calls.some((call) => serviceOfCall(call) === service)
  )
    ?.reason;
}

function nextRemoteTask(
  service: string,
  calls: readonly ChildCall[],
  situation: ParentSituation,
): DueChildTask {
  const { runRecord, now, until } = situation;
  const { time = 0, failingSince } = runRecord.contacts?.find((contact) => contact.service === service) ?? {};
  const startedCalls = calls.filter(isStarted);
  // Check the children before a late timeout wins their race, because they may have ended in time.
  if (now - until > MAX_USUAL_LATENESS && time < until && startedCalls.length > 0) {
    return { childTask: { action: "check", calls: startedCalls, service }, dueAt: time };
  }
  const { childTask, dueAt } = nextAction(calls, situation) ??
    nextCheck(calls, time, CHILD_CHECK_INTERVAL.remote);
  if (failingSince === undefined || runRecord.isForced || childTask.action === "check") {
    return { childTask: { ...childTask, service, until }, dueAt };
  }
  // During an outage, try only one child at a time. Once the run is blocked, the block decides when.
  const outage = time - failingSince;
  return {
    childTask: { ...childTask, calls: childTask.calls.slice(0, 1), service, until },
    dueAt: Math.max(dueAt, outage < MAX_QUIET_OUTAGE ? time + delayAfterOutageOf(outage) : now),
  };
}

/** Returns the task that starts, reads or cancels children, or `undefined` if all of them are running as they should. */
function nextAction(
  calls: readonly ChildCall[],
  { runRecord, isUndoing, now, until }: ParentSituation,
): DueChildTask | undefined {
  const unstartedCalls = calls.filter((call) => !isStarted(call));
  const startedCallsByTag = new Map(calls.filter(isStarted).map((call) => [call.tag, call]));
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
  if (uncanceledCalls.length === 0) return undefined;
  return {
    childTask: { action: "cancel", calls: uncanceledCalls.slice(0, MAX_CHILDREN_PER_TASK) },
    dueAt: now,
  };
}

/**
 * Returns the next check of children. The checks become rarer over time. They are needed because a restore or a
 * failover can end or lose a child without a notification.
 */
function nextCheck(calls: readonly ChildCall[], checked: number, shortestInterval: number): DueChildTask {
  const oldestStart = calls.reduce((earliest, { began }) => Math.min(earliest, began!), Infinity);
  const interval = Math.min(Math.max(shortestInterval, checked - oldestStart), CHILD_CHECK_INTERVAL.longest);
  return { childTask: { action: "check", calls }, dueAt: checked + interval };
}

function isStarted({ child, isStarting }: ChildCall): boolean {
  return child !== undefined && !isStarting;
}
