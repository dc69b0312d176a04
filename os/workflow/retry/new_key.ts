/**
 * Gives the step of a blocked run a new key, after an operator has found that the step has not taken effect. The called
 * service keeps refusing the old key, so the operator needs no permission to free it there.
 *
 * @module
 */

import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { reasonFieldsOf } from "../replay/explanation.ts";
import type { JournalEntry, JournalTaskEntry } from "../replay/journal_entries.ts";
import type { RunRecord, StoredRunRecord } from "../store/run_record.ts";
import { publicId } from "../store/run_id.ts";

/**
 * Returns the run record with a new key for the step or undo that the run's `reason` names. Other steps keep their
 * keys, because the operator has checked only that step.
 *
 * @throws {MuonError} `failed_precondition`, unless that step waits for an operator. A step that muon retries by itself
 *   must keep its key, because its last attempt may have taken effect since the operator checked.
 */
export function withNewKey(
  { id, runRecord }: Omit<StoredRunRecord, "revision">,
  journalEntries: readonly JournalEntry[],
): RunRecord {
  const lastStepEntry = stepAwaitingOperator(runRecord, journalEntries);
  if (lastStepEntry === undefined) {
    throw ownError(
      "failed_precondition",
      `The run "${publicId(id)}" has no step that waits for an operator, so no step gets a new key`,
    );
  }
  const taskKey = `${lastStepEntry.type} ${lastStepEntry.name}`;
  return {
    ...runRecord,
    newKeys: { ...runRecord.newKeys, [taskKey]: (runRecord.newKeys?.[taskKey] ?? 0) + 1 },
  };
}

/** Returns the last entry of the step or undo that waits for an operator, if there is one. */
export function stepAwaitingOperator(
  runRecord: RunRecord,
  journalEntries: readonly JournalEntry[],
): JournalTaskEntry | undefined {
  if (runRecord.state !== "blocked" || runRecord.due !== undefined) return undefined;
  const { step } = reasonFieldsOf(runRecord);
  const entry = journalEntries.findLast((each): each is JournalTaskEntry =>
    "name" in each && each.name === step
  );
  return entry?.type === "undo" || (entry?.type === "step" && entry.kind === "retry") ? entry : undefined;
}
