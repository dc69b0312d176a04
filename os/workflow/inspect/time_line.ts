/**
 * Turns the facts of a journal into tasks with a beginning and an end. It needs no replay, so it also works for a run that
 * the code does not fit.
 *
 * @module
 */

import type { OpenTask } from "../flow.ts";
import type { Fact, TaskFact } from "../replay/facts.ts";
import type { TimedTask } from "./messages.ts";

/** The most failed attempts of a task whose times are kept. */
const MOST_FAILURES = 20;

/**
 * Returns the tasks of a run in the order in which they began.
 *
 * @param open What the head or the owner lists. A step has no fact before its first attempt has ended.
 */
export function timeLineOf(facts: readonly Fact[], open: readonly OpenTask[] = []): TimedTask[] {
  const tasks = new Map<string, TimedTask>();
  for (const fact of facts) {
    if ("name" in fact) tasks.set(keyOf(fact), afterFact(tasks.get(keyOf(fact)), fact));
    else {
      for (const [key, task] of tasks) {
        if (task.outcome !== "open") continue;
        tasks.set(key, { ...task, outcome: "dropped", ended: fact.time, until: undefined });
      }
    }
  }
  const began = facts.at(-1)?.time;
  for (const task of open) {
    const known = tasks.get(keyOf(task));
    if (known?.outcome === "open") tasks.set(keyOf(task), { ...task, ...known });
    else if (known === undefined && began !== undefined) {
      tasks.set(keyOf(task), { ...task, outcome: "open", began, failures: 0, failedAt: [] });
    }
  }
  return [...tasks.values()].sort((a, b) => a.began - b.began);
}

/**
 * Marks the sleeps and waits that a race has closed. No fact says when, so they end with the first task that has ended since
 * they began.
 *
 * @param open All tasks that are open.
 */
export function withClosedPauses(tasks: readonly TimedTask[], open: readonly OpenTask[]): TimedTask[] {
  const openKeys = new Set(open.map(keyOf));
  const ends = tasks.flatMap(({ ended }) => ended ?? []).sort((a, b) => a - b);
  return tasks.map((task) => {
    const isPause = task.type === "sleep" || task.type === "wait";
    if (!isPause || task.outcome !== "open" || openKeys.has(keyOf(task))) return task;
    const ended = ends.find((time) => time > task.began) ?? task.began;
    return { ...task, outcome: "dropped", ended, until: undefined };
  });
}

/** An undo has the name of its step. */
function keyOf({ type, name }: Pick<OpenTask, "type" | "name">): string {
  return `${type} ${name}`;
}

function afterFact(before: TimedTask | undefined, fact: TaskFact): TimedTask {
  const { kind, type, name, time, until, signal } = fact;
  const { began = fact.began ?? time, failures = 0, failedAt = [], reason } = before ?? {};
  const attempts = kind === "retry" || kind === "error"
    ? { failures: failures + 1, failedAt: [...failedAt, time].slice(-MOST_FAILURES), reason: fact.reason }
    : { failures, failedAt, reason };
  const child = fact.child ?? before?.child;
  const task = { type, name, began, ...attempts, ...child && { child } };
  if (kind === "open" || kind === "retry" || kind === "cancel") return { ...task, outcome: "open", until };
  if (kind === "error") return { ...task, outcome: "failed", ended: time };
  return {
    ...task,
    outcome: type === "wait" && signal === undefined ? "timeout" : "ok",
    ended: time,
    signal,
  };
}
