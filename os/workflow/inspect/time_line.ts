/**
 * Turns the entries of a journal into a timeline of tasks with a start and an end. This needs no replay, so it also
 * works for a run that no longer matches the code.
 *
 * @module
 */

import type { OpenTask } from "../flow.ts";
import type { JournalEntry, JournalTaskEntry } from "../replay/journal_entries.ts";
import type { TimedTask } from "./messages.ts";

/** The maximum number of failed attempts whose times are listed for a task. */
const MAX_LISTED_FAILURES = 20;

/**
 * Returns the tasks of a run in the order in which they began.
 *
 * @param openTasks The open tasks, according to the run record or the run's owner. They are needed because a step has
 *   no journal entry until its first attempt has ended.
 * @param options `isIdle` means that no node works on the run, so a task without a journal entry is not under way.
 */
export function timeLineOf(
  journalEntries: readonly JournalEntry[],
  openTasks: readonly OpenTask[] = [],
  { isIdle = false }: { readonly isIdle?: boolean } = {},
): TimedTask[] {
  const tasksByKey = new Map<string, TimedTask>();
  for (const journalEntry of journalEntries) {
    if ("name" in journalEntry) {
      tasksByKey.set(
        taskKeyOf(journalEntry),
        applyJournalEntry(tasksByKey.get(taskKeyOf(journalEntry)), journalEntry),
      );
    } else {
      for (const [key, task] of tasksByKey) {
        // Keep a call open while the run undoes, because the run waits for the end of the child.
        if (task.outcome !== "open" || journalEntry.kind === "undo" && task.child !== undefined) continue;
        tasksByKey.set(key, { ...task, outcome: "dropped", ended: journalEntry.time, until: undefined });
      }
    }
  }
  const began = journalEntries.at(-1)?.time;
  for (const task of openTasks) {
    const recordedTask = tasksByKey.get(taskKeyOf(task));
    if (recordedTask?.outcome === "open") tasksByKey.set(taskKeyOf(task), { ...task, ...recordedTask });
    else if (recordedTask === undefined && began !== undefined) {
      tasksByKey.set(taskKeyOf(task), {
        ...task,
        outcome: "open",
        began,
        failures: 0,
        failedAt: [],
        ...isIdle && { isWaitingToBegin: true },
      });
    }
  }
  return [...tasksByKey.values()].sort((a, b) => a.began - b.began);
}

/**
 * Marks the sleeps and waits that a race has closed as dropped. The journal does not record when that happened, so each
 * gets the end time of the first task that ended after it began.
 *
 * @param open All tasks that are open.
 */
export function withClosedPauses(tasks: readonly TimedTask[], open: readonly OpenTask[]): TimedTask[] {
  const openKeys = new Set(open.map(taskKeyOf));
  const endTimes = tasks.flatMap(({ ended: endedAt }) => endedAt ?? []).sort((a, b) => a - b);
  return tasks.map((task) => {
    const isPause = task.type === "sleep" || task.type === "wait";
    if (!isPause || task.outcome !== "open" || openKeys.has(taskKeyOf(task))) return task;
    const endedAt = endTimes.find((time) => time > task.began) ?? task.began;
    return { ...task, outcome: "dropped", ended: endedAt, until: undefined };
  });
}

/** Returns a unique key for a task. The key includes the type, because an undo has the same name as its step. */
function taskKeyOf({ type, name }: Pick<OpenTask, "type" | "name">): string {
  return `${type} ${name}`;
}

function applyJournalEntry(previous: TimedTask | undefined, journalEntry: JournalTaskEntry): TimedTask {
  const { kind, type, name, time, signal } = journalEntry;
  // The time limit of a step begins and ends with entries that are no attempts.
  const until = kind === "open" && type === "step" ? previous?.until : journalEntry.until;
  const isAttempt = !journalEntry.isUncounted || journalEntry.began !== undefined;
  const { began = journalEntry.began ?? time, failures = 0, failedAt = [], reason } = previous ?? {};
  const failureFields = (kind === "retry" || kind === "error") && isAttempt
    ? {
      failures: failures + 1,
      failedAt: [...failedAt, time].slice(-MAX_LISTED_FAILURES),
      reason: journalEntry.reason,
    }
    : { failures, failedAt, reason: journalEntry.reason ?? reason };
  // Forget a child in another service whose start was taken back or refused, because its id names no run, or another one.
  const isChildless = previous?.child?.service !== undefined && (kind === "retry" || kind === "error");
  const child = journalEntry.child ?? (isChildless ? undefined : previous?.child);
  const task = { type, name, began, ...failureFields, ...child && { child } };
  if (kind !== "ok" && kind !== "error") return { ...task, outcome: "open", until };
  if (kind === "error") return { ...task, outcome: "failed", ended: time };
  return {
    ...task,
    outcome: type === "wait" && signal === undefined ? "timeout" : "ok",
    ended: time,
    signal,
  };
}
