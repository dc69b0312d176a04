/**
 * Warns an operator when a deleted run must not be started again.
 *
 * @module
 */

import type { JournalTaskEntry } from "../replay/journal_entries.ts";
import { taskLabelOf } from "../replay/tasks.ts";
import type { StoredRunRecord } from "../store/run_record.ts";
import { publicId } from "../store/run_id.ts";
import type { RunStore } from "../store/run_store.ts";

/** The log message that accompanies the result of {@link warningOfDeletion}. */
export const DELETED_RUN_WARNING = "a deleted run must not be started again with the same cause";

/**
 * Returns a warning if a run has undone something, and would get the same step keys if it were started again. A payment
 * provider, for example, responds to the key of a charge with the old success, even after the charge was refunded.
 */
export async function warningOfDeletion(
  runs: RunStore,
  { id, head: runRecord }: StoredRunRecord,
): Promise<string | undefined> {
  // A run without a cause or a parent needs no warning: its step keys depend on its start time, so a new run gets new
  // keys.
  if ((runRecord.causes ?? runRecord.parent) === undefined) return undefined;
  const undoEntry = (await runs.journal(id, runRecord)).facts.find((entry): entry is JournalTaskEntry =>
    "name" in entry && (entry.type === "undo" || (entry.type === "call" && entry.kind === "error"))
  );
  if (undoEntry === undefined) return undefined;
  const undoText = undoEntry.type === "undo"
    ? `has run ${taskLabelOf(undoEntry)}`
    : `has a child that may have undone its steps, in ${taskLabelOf(undoEntry)}`;
  const restartText = runRecord.parent === undefined
    ? "the same event or request starts it again"
    : "its parent starts it again";
  const runToStart = runRecord.parent === undefined ? "the run" : "a new run of its parent";
  return `The run "${publicId(id)}" ${undoText}. ` +
    `If ${restartText}, its steps get the same keys, so a charge that was refunded counts as paid. ` +
    `For new keys, start ${runToStart} with a new event id or idempotencyKey, or under another id`;
}
