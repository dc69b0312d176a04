/**
 * Protects the runs that have undone a step from an early deletion. A repeat of such a run's start would get the same step
 * keys, and a payment provider responds to the key of a charge with the old success, even after a refund.
 *
 * @module
 */

import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { taskLabelOf } from "../replay/tasks.ts";
import { publicId } from "./run_id.ts";
import { owesNotice, type StoredRunRecord } from "./run_record.ts";
import type { RunStore } from "./run_store.ts";

/** Describes what a run has undone, as a predicate for the run. Returns `undefined` if it has undone nothing. */
export async function undoneWorkOf(
  runs: RunStore,
  { id, runRecord }: Omit<StoredRunRecord, "revision">,
): Promise<string | undefined> {
  for (const entry of (await runs.journal(id, runRecord)).journalEntries) {
    if (!("name" in entry)) continue;
    if (entry.type === "undo") return `has run ${taskLabelOf(entry)}`;
    // Count each failed child in a run of an earlier format, because its entries may lack `hasUndone`.
    if (entry.hasUndone || (runRecord.format !== 3 && entry.type === "call" && entry.kind === "error")) {
      return `has a child that may have undone its steps, in ${taskLabelOf(entry)}`;
    }
  }
  if (runRecord.hasUndone) return "has undone a step";
  return runRecord.replacesUndone && "has replaced a run that has undone a step";
}

/** @throws {MuonError} `failed_precondition`, if a run has undone a step, and its retention has not ended. */
export async function checkMayBeDeleted(
  runs: RunStore,
  run: Omit<StoredRunRecord, "revision">,
  now: number,
): Promise<void> {
  const { ended, due = Infinity } = run.runRecord;
  const undoneWork = ended !== undefined && due <= now && !owesNotice(run.runRecord)
    ? undefined
    : await undoneWorkOf(runs, run);
  if (undoneWork === undefined) return;
  throw ownError(
    "failed_precondition",
    `The run "${
      publicId(run.id)
    }" ${undoneWork}. After its deletion, a repeat of its start would get the same keys, ` +
      "so a refunded charge would count as paid. For a new run, use another id or the option reuseId. " +
      "To delete it anyway, add --force",
  );
}
