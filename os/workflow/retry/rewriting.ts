/**
 * Takes back errors in a journal: they become failed attempts, so their tasks run again with the same keys.
 *
 * @module
 */

import type { WorkflowMethod } from "../../../runtime/model/workflow.ts";
import type { EngineParts } from "../parts.ts";
import type { Fact, TaskFact } from "../replay/facts.ts";
import { Replay } from "../replay/replay.ts";
import { methodTurns } from "../run/method_turns.ts";
import type { Head, StoredHead } from "../store/head.ts";
import { publicId } from "../store/run_id.ts";
import type { Entry, Journal } from "../store/run_store.ts";

/** Splits a journal into its entries. */
export function entriesIn({ facts, lengths }: Journal, { firstEntry = 0 }: Head): Entry[] {
  let taken = 0;
  return lengths.map((length, at) => ({
    index: firstEntry + at,
    facts: facts.slice(taken, taken += length),
  }));
}

/** Turns some errors into failed attempts, and takes back the cancellations of children. */
export function rewritten({ index, facts }: Entry, errors: ReadonlySet<Fact>): Entry {
  return {
    index,
    facts: facts.filter(({ kind }) => kind !== "cancel").map((fact) => {
      if (!errors.has(fact)) return fact;
      const { value: _, ...attempt } = fact as TaskFact;
      return { ...attempt, kind: "retry", until: fact.time };
    }),
  };
}

/** Runs the present code on some facts of a run, to see whether they would fit. */
export async function replayed(
  { parts, method }: { readonly parts: EngineParts; readonly method: WorkflowMethod },
  { id, head: { version, begun } }: Omit<StoredHead, "revision">,
  facts: readonly Fact[],
): Promise<Replay> {
  const inTurn = methodTurns(parts, parts.log.with({ run: publicId(id) }));
  const replay = new Replay({ workflow: parts.workflow, method, id: publicId(id), version, begun, inTurn });
  for (const fact of facts) await replay.apply(fact);
  return replay;
}

/** Returns the errors of tasks in some entries. */
export function errorsIn(entries: readonly Entry[]): TaskFact[] {
  return entries.flatMap(({ facts }) => facts.filter((fact): fact is TaskFact => fact.kind === "error"));
}
