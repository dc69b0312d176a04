/**
 * Gives the step of a blocked run a new key, after an operator has found that the step has not taken effect. The old key stays
 * refused at the called service, and needs no permission there to be freed.
 *
 * @module
 */

import { ownError } from "../../../runtime/model/own_errors.ts";
import { fieldsOf } from "../replay/explanation.ts";
import type { TaskFact } from "../replay/facts.ts";
import type { Head, StoredHead } from "../store/head.ts";
import { publicId } from "../store/run_id.ts";
import type { RunStore } from "../store/run_store.ts";

/**
 * Returns the head of a run with a new key for the step or the undo that its reason names. The operator has checked only that one.
 *
 * @throws {MuonError} `failed_precondition`, unless that step waits for an operator. A step that muon repeats by itself needs its
 * key, because its last attempt may have taken effect since the operator has looked.
 */
export async function withNewKey(runs: RunStore, { id, head }: Omit<StoredHead, "revision">): Promise<Head> {
  const { step } = fieldsOf(head);
  const waits = head.state === "blocked" && head.due === undefined;
  const facts = waits ? (await runs.journal(id, head)).facts : [];
  const last = facts.findLast((fact): fact is TaskFact => "name" in fact && fact.name === step);
  if (last === undefined || !(last.type === "undo" || (last.type === "step" && last.kind === "retry"))) {
    throw ownError(
      "failed_precondition",
      `The run "${publicId(id)}" has no step that waits for an operator, so no step gets a new key`,
    );
  }
  const task = `${last.type} ${last.name}`;
  return { ...head, newKeys: { ...head.newKeys, [task]: (head.newKeys?.[task] ?? 0) + 1 } };
}
