/**
 * Builds the run records that the owner of a run writes. This module does no I/O.
 *
 * @module
 */

import { isTryEntry, type JournalEntry } from "../replay/journal_entries.ts";
import type { Replay } from "../replay/replay.ts";
import { describeTask, type Task } from "../replay/tasks.ts";
import { MAX_LISTED_OPEN_TASKS, type RunRecord, toDueTime, type UnreadSignal } from "../store/run_record.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";

/** The journal entries that one commit records. */
export interface EntriesToRecord {
  /** The journal entries to record. @default {none} */
  readonly journalEntries?: readonly JournalEntry[];
  /** The signal that the wait in the last journal entry receives. Its data has not been read yet. */
  readonly receivedSignal?: UnreadSignal | undefined;
}

/** The first and the longest delay until a blocked run is tried again, in ms. */
const BLOCKED_RETRY_DELAY = { first: 60_000, longest: 3_600_000 } as const;

/** Returns the record of a run that is blocked, and will be tried again later. */
export function blockedRunRecord(runRecord: RunRecord, reason: string, now: number): RunRecord {
  const blockCount = runRecord.blocks ?? 0;
  const dueAt = toDueTime(now + backoff(BLOCKED_RETRY_DELAY, blockCount + 1));
  return {
    ...runRecord,
    state: "blocked",
    reason,
    blocks: blockCount + 1,
    due: dueAt,
    owner: undefined,
    takeovers: undefined,
  };
}

/** Returns the record of a run that is running or undoing, with its open tasks. */
export function activeRunRecord(
  runRecord: RunRecord,
  { undoStartEntry }: Replay,
  tasks: readonly Task[],
): RunRecord {
  const openCallTags = runRecord.notices &&
    new Set(tasks.map((task) => task.type === "call" ? task.tag : undefined));
  return {
    ...runRecord,
    state: undoStartEntry === undefined ? "running" : "undoing",
    reason: undoStartEntry?.reason,
    reasonFields: undefined,
    open: tasks.slice(0, MAX_LISTED_OPEN_TASKS).map(describeTask),
    notices: runRecord.notices?.filter(({ call }) => openCallTags!.has(call)),
  };
}

/** Returns the record of a run that has just restarted. */
export function restartedRunRecord(
  runRecord: RunRecord,
  restart:
    & Readonly<Record<"restarts" | "version" | "firstEntry" | "due", number>>
    & Pick<RunRecord, "format">,
): RunRecord {
  return {
    ...runRecord,
    ...restart,
    state: "running",
    firstVersion: runRecord.firstVersion ?? runRecord.version,
    owner: undefined,
    open: undefined,
    reason: undefined,
    takeovers: undefined,
    blocks: undefined,
    notices: undefined,
    contacts: undefined,
    newKeys: undefined,
    resumed: undefined,
  };
}

/**
 * Whether recording these journal entries also requires a write of the run record. Most steps leave the record
 * unchanged.
 */
export function changesRunRecord(
  runRecord: RunRecord,
  replay: Replay,
  { journalEntries = [], receivedSignal }: EntriesToRecord,
): boolean {
  const { state, takeovers, blocks } = progressFieldsAfter(runRecord, replay, journalEntries);
  return receivedSignal !== undefined || state !== runRecord.state || takeovers !== runRecord.takeovers ||
    blocks !== runRecord.blocks;
}

/** Returns the run record for a commit in which the owner records journal entries, and keeps the run. */
export function runRecordAfter(
  runRecord: RunRecord,
  replay: Replay,
  { journalEntries = [], receivedSignal }: EntriesToRecord,
): RunRecord {
  const endedTaskNames = new Set(
    journalEntries.map((journalEntry) =>
      journalEntry.kind === "ok" || journalEntry.kind === "error" ? journalEntry.name : undefined
    ),
  );
  const tasks = replay.tasks().filter(({ name }) => !endedTaskNames.has(name));
  return {
    ...activeRunRecord(runRecord, replay, tasks),
    ...progressFieldsAfter(runRecord, replay, journalEntries),
    ...journalEntries[0]?.kind === "undo" && { reason: journalEntries[0].reason, open: undefined },
    inbox: runRecord.inbox.filter((signal) => signal !== receivedSignal),
    asks: runRecord.asks?.filter((ask) => ask !== receivedSignal),
  };
}

function progressFieldsAfter(
  { takeovers, blocks }: RunRecord,
  { undoStartEntry }: Replay,
  journalEntries: readonly JournalEntry[],
): Pick<RunRecord, "state" | "takeovers" | "blocks"> {
  return {
    state: undoStartEntry === undefined && journalEntries[0]?.kind !== "undo" ? "running" : "undoing",
    takeovers: journalEntries.length === 0 ? takeovers : undefined,
    // Do not reset `blocks` after a failed attempt. The attempt shows that the node is alive, but not that the cause of
    // the block is gone.
    blocks: journalEntries.every((journalEntry) => isTryEntry(journalEntry) || journalEntry.kind === "error")
      ? blocks
      : undefined,
  };
}
