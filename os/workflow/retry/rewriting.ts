/**
 * Rewrites errors in a journal as failed attempts, so that their tasks run again with the same keys.
 *
 * @module
 */

import type { WorkflowMethod } from "../../../runtime/server/workflows.ts";
import type { EngineDependencies } from "../internal/dependencies.ts";
import type { JournalEntry, JournalTaskEntry } from "../replay/journal_entries.ts";
import { Replay } from "../replay/replay.ts";
import { createMethodTickRunner } from "../run/method_ticks.ts";
import type { RunRecord, StoredRunRecord } from "../store/run_record.ts";
import { publicId } from "../store/run_id.ts";
import type { Journal, JournalBatch } from "../store/run_store.ts";

/** Splits a journal into its batches, each of which holds the entries of one commit. */
export function journalBatchesOf(
  { journalEntries, lengths }: Journal,
  { firstEntry = 0 }: RunRecord,
): JournalBatch[] {
  let offset = 0;
  return lengths.map((length, position) => ({
    index: firstEntry + position,
    journalEntries: journalEntries.slice(offset, offset += length),
  }));
}

/** Returns a journal batch in which the given errors are failed attempts, and the cancellations of children are removed. */
export function rewriteErrorsAsAttempts(
  { index, journalEntries }: JournalBatch,
  errors: ReadonlySet<JournalEntry>,
): JournalBatch {
  return {
    index,
    journalEntries: journalEntries.filter(({ kind }) => kind !== "cancel").map((journalEntry) => {
      if (!errors.has(journalEntry)) return journalEntry;
      const { value: _, ...attempt } = journalEntry as JournalTaskEntry;
      return { ...attempt, kind: "retry", until: journalEntry.time };
    }),
  };
}

/** Replays journal entries of a run with the current code, to check whether they match it. */
export async function trialReplay(
  { dependencies, method }: { readonly dependencies: EngineDependencies; readonly method: WorkflowMethod },
  { id, runRecord: { version, begun } }: Omit<StoredRunRecord, "revision">,
  journalEntries: readonly JournalEntry[],
): Promise<Replay> {
  const runInTick = createMethodTickRunner(dependencies, dependencies.log.with({ run: publicId(id) }));
  const replay = new Replay({
    workflow: dependencies.workflow,
    method,
    id: publicId(id),
    version,
    firstClaimedAt: begun,
    runInOwnTick: runInTick,
  });
  for (const journalEntry of journalEntries) await replay.apply(journalEntry);
  return replay;
}

/** Returns the `error` entries of the tasks in the given journal batches. */
export function errorEntriesIn(batches: readonly JournalBatch[]): JournalTaskEntry[] {
  return batches.flatMap(({ journalEntries }) =>
    journalEntries.filter((journalEntry): journalEntry is JournalTaskEntry => journalEntry.kind === "error")
  );
}
