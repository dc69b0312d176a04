/**
 * Finds where a restored run continues if its run record was backed up before a restart and its journal after it, or
 * the other way round.
 *
 * @module
 */

import type { RunRecord, StoredRunRecord } from "../store/run_record.ts";
import { journalIndexOfKey } from "../store/keys.ts";
import { decodeJournalBatch } from "../store/run_store.ts";
import type { RestoredEntries } from "./entries.ts";

/**
 * Makes the record of a run that has not ended point to the last start or restart in its journal. A backup always
 * contains a start or a restart, because a node deletes old journal entries only after it has written a restart under a
 * later key.
 */
export async function alignWithLastRestart(
  entries: RestoredEntries,
  stored: StoredRunRecord,
  now: number,
): Promise<StoredRunRecord> {
  const { runs } = entries;
  const { id, runRecord } = stored;
  if (runRecord.ended !== undefined) return stored;
  let lastStartFields: Partial<RunRecord> | undefined;
  let unreadDigests: readonly string[] = [];
  for await (const page of entries.pages(runs.keys.under("log", id))) {
    for (const { key, value } of page) {
      const [journalEntry] = decodeJournalBatch(value) ?? [];
      // Check the start time, because entries of another run with the same id may be left in the store.
      if (
        journalEntry?.kind !== "start" ||
        (journalEntry.restart?.started ?? journalEntry.time) !== runRecord.started
      ) continue;
      unreadDigests = journalEntry.unread ?? [];
      lastStartFields = {
        restarts: undefined,
        version: runRecord.firstVersion ?? runRecord.version,
        ...journalEntry.restart,
        firstEntry: journalIndexOfKey(key),
      };
    }
  }
  if (lastStartFields === undefined || lastStartFields.firstEntry === (runRecord.firstEntry ?? 0)) {
    return stored;
  }
  // If the run record is older than the restart, keep only the signals that the restart lists as unread. The run had
  // received the others before it restarted.
  const isRecordOlder = lastStartFields.firstEntry! > (runRecord.firstEntry ?? 0);
  const inbox = runRecord.inbox.filter(({ digest }) => !isRecordOlder || unreadDigests.includes(digest));
  const resetFields = {
    inbox,
    owner: undefined,
    unclaimed: undefined,
    queued: undefined,
    open: undefined,
    reason: undefined,
  };
  await entries.commit(
    ...runs.replacing(stored, {
      ...runRecord,
      ...resetFields,
      ...lastStartFields,
      state: "running",
      due: now,
    }),
  );
  return await runs.getExisting(id);
}
