/**
 * Decides what a run must do next for its children. No I/O.
 *
 * @module
 */

import type { Call } from "../replay/tasks.ts";
import type { Head } from "../store/head.ts";

/** Work on the runs of some calls. */
export interface Errand {
  /** `collect` reads the results of children. `check` looks for children that have ended without a notice. */
  readonly to: "start" | "collect" | "cancel" | "check";
  /** The calls that it is for. */
  readonly calls: readonly Call[];
}

/** The next errand, and its time. */
export interface DueErrand {
  /** What to do. */
  readonly errand: Errand;
  /** It may be in the past, if no node was running: a child that has ended in time still wins its race. */
  readonly at: number;
}

/** The most children that are started, read or canceled at a time. A commit has 100 steps, and a start needs 3. */
export const MOST_CHILDREN = 30;
/** The shortest and the longest time between two checks, in ms. */
const CHECK = { first: 60_000, longest: 86_400_000 } as const;

/**
 * Returns the next errand for the open calls of a run.
 *
 * @param until Children that have ended after this time are left for later.
 */
export function nextErrand(
  calls: readonly Call[],
  { head, isUndoing, now, until }:
    & Readonly<Record<"now" | "until", number>>
    & { readonly head: Head; readonly isUndoing: boolean },
): DueErrand | undefined {
  if (calls.length === 0) return undefined;
  const unstarted = calls.filter(({ child }) => child === undefined);
  const byTag = new Map(calls.flatMap((call) => call.child === undefined ? [] : [[call.tag, call]]));
  const notices = (head.notices ?? []).filter(({ call, time }) => byTag.has(call) && time <= until);
  // Starts come first, but each end of a child writes all notices again.
  if (notices.length >= (unstarted.length === 0 ? 1 : MOST_CHILDREN)) {
    const ended = notices.slice(0, MOST_CHILDREN).map(({ call }) => byTag.get(call)!);
    return { errand: { to: "collect", calls: ended }, at: Math.min(now, notices[0]!.time) };
  }
  if (unstarted.length > 0) {
    return { errand: { to: "start", calls: unstarted.slice(0, MOST_CHILDREN) }, at: now };
  }
  const uncanceled = isUndoing ? calls.filter(({ isCanceled }) => !isCanceled) : [];
  if (uncanceled.length > 0) {
    return { errand: { to: "cancel", calls: uncanceled.slice(0, MOST_CHILDREN) }, at: now };
  }
  return { errand: { to: "check", calls }, at: nextCheck(calls, head) };
}

/** A restore, a failover or a node of preview 4 can end or lose a child without a notice. The checks become rarer. */
function nextCheck(calls: readonly Call[], { checked = 0 }: Head): number {
  const oldest = calls.reduce((earliest, { began }) => Math.min(earliest, began!), Infinity);
  return checked + Math.min(Math.max(CHECK.first, checked - oldest), CHECK.longest);
}
