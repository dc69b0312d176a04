/**
 * The heads that the owner of a run writes. No I/O.
 *
 * @module
 */

import type { Fact } from "../replay/facts.ts";
import type { Replay } from "../replay/replay.ts";
import { describeTask, type Task } from "../replay/tasks.ts";
import { dueAt, type Head, type UnreadSignal } from "../store/head.ts";

/** The facts of a commit. */
export interface Recording {
  /** The facts to record. @default {none} */
  readonly facts?: readonly Fact[];
  /** The signal that the last fact takes. Its data is still to be read. */
  readonly taken?: UnreadSignal | undefined;
}

/** The most open tasks that a head lists. */
export const MOST_LISTED = 100;
/** The first and the longest time until a blocked run is tried again, in ms. */
const BLOCKED = { first: 60_000, longest: 3_600_000 } as const;

/** Returns the head of a run that is blocked, and is tried again later. */
export function blockedHead(head: Head, reason: string, now: number): Head {
  const blocks = head.blocks ?? 0;
  const due = dueAt(now + Math.min(BLOCKED.first * 2 ** blocks, BLOCKED.longest));
  return {
    ...head,
    state: "blocked",
    reason,
    blocks: blocks + 1,
    due,
    owner: undefined,
    takeovers: undefined,
  };
}

/** Returns the head of a run that makes progress. */
export function activeHead(head: Head, { undoing }: Replay, tasks: readonly Task[]): Head {
  return {
    ...head,
    state: undoing === undefined ? "running" : "undoing",
    reason: undoing?.reason,
    reasonFields: undefined,
    open: tasks.slice(0, MOST_LISTED).map(describeTask),
  };
}

/** Returns the head of a run that begins anew. */
export function restartedHead(
  head: Head,
  restart: Readonly<Record<"restarts" | "version" | "firstEntry" | "due", number>> & Pick<Head, "format">,
): Head {
  return {
    ...head,
    ...restart,
    state: "running",
    firstVersion: head.firstVersion ?? head.version,
    owner: undefined,
    open: undefined,
    reason: undefined,
    takeovers: undefined,
    blocks: undefined,
    notices: undefined,
    newKeys: undefined,
  };
}

/** Whether the head must be written with some facts. Most steps leave it as it is. */
export function changesHead(head: Head, replay: Replay, { facts = [], taken }: Recording): boolean {
  const { state, takeovers, blocks } = progressBy(head, replay, facts);
  return taken !== undefined || state !== head.state || takeovers !== head.takeovers ||
    blocks !== head.blocks;
}

/** Returns the head of a run whose owner records some facts, and goes on. */
export function headAfter(head: Head, replay: Replay, { facts = [], taken }: Recording): Head {
  const ending = new Set(
    facts.map((fact) => fact.kind === "ok" || fact.kind === "error" ? fact.name : undefined),
  );
  const tasks = replay.tasks().filter(({ name }) => !ending.has(name));
  const calls = head.notices && new Set(tasks.map((task) => task.type === "call" ? task.tag : undefined));
  return {
    ...activeHead(head, replay, tasks),
    ...progressBy(head, replay, facts),
    ...facts[0]?.kind === "undo" && { reason: facts[0].reason, open: undefined },
    inbox: head.inbox.filter((signal) => signal !== taken),
    notices: head.notices?.filter(({ call }) => calls!.has(call)),
  };
}

function progressBy(
  { takeovers, blocks }: Head,
  { undoing }: Replay,
  facts: readonly Fact[],
): Pick<Head, "state" | "takeovers" | "blocks"> {
  return {
    state: undoing === undefined && facts[0]?.kind !== "undo" ? "running" : "undoing",
    takeovers: facts.length === 0 ? takeovers : undefined,
    // A failed attempt shows that the node is alive, but not that the cause of a block is gone.
    blocks: facts.every(({ kind }) => kind === "retry" || kind === "error") ? blocks : undefined,
  };
}
