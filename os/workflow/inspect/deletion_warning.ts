/**
 * Tells an operator when a deleted run must not be started again.
 *
 * @module
 */

import type { TaskFact } from "../replay/facts.ts";
import { labelOf } from "../replay/tasks.ts";
import type { StoredHead } from "../store/head.ts";
import { publicId } from "../store/run_id.ts";
import type { RunStore } from "../store/run_store.ts";

/** The line of the log that goes with a warning. */
export const NOT_AGAIN = "a deleted run must not be started again with the same cause";

/** A provider answers the key of a charge with its old success, also after the refund. */
export async function warningOfDeletion(
  runs: RunStore,
  { id, head }: StoredHead,
): Promise<string | undefined> {
  // The keys of any other run depend on the time of its start.
  if ((head.causes ?? head.parent) === undefined) return undefined;
  const undone = (await runs.journal(id, head)).facts.find((fact): fact is TaskFact =>
    "name" in fact && (fact.type === "undo" || (fact.type === "call" && fact.kind === "error"))
  );
  if (undone === undefined) return undefined;
  const what = undone.type === "undo"
    ? `has run ${labelOf(undone)}`
    : `has a child that may have undone its steps, in ${labelOf(undone)}`;
  const repeat = head.parent === undefined
    ? "the same event or request starts it again"
    : "its parent starts it again";
  const whose = head.parent === undefined ? "the run" : "a new run of its parent";
  return `The run "${publicId(id)}" ${what}. ` +
    `If ${repeat}, its steps get the same keys, so a charge that was refunded counts as paid. ` +
    `For new keys, start ${whose} with a new event id or idempotencyKey, or under another id`;
}
