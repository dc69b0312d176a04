/**
 * Rewrites errors in a journal as failed attempts, so that their tasks run again with the same keys.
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

/** Splits a journal into its batches, each of which holds the entries of one commit. */
export function entriesIn({ facts, lengths }: Journal, { firstEntry = 0 }: Head): Entry[] {
  let offset = 0;
  return lengths.map((length, position) => ({
    index: firstEntry + position,
    facts: facts.slice(offset, offset += length),
  }));
}

/** Returns a journal batch in which the given errors are failed attempts, and the cancellations of children are removed. */
export function rewritten({ index, facts }: Entry, errors: ReadonlySet<Fact>): Entry {
  return {
    index,
    facts: facts.filter(({ kind }) => kind !== "cancel").map((journalEntry) => {
      if (!errors.has(journalEntry)) return journalEntry;
      const { value: _, ...attempt } = journalEntry as TaskFact;
      return { ...attempt, kind: "retry", until: journalEntry.time };
    }),
  };
}

/** Replays journal entries of a run with the current code, to check whether they match it. */
export async function replayed(
  { parts: dependencies, method }: { readonly parts: EngineParts; readonly method: WorkflowMethod },
  { id, head: { version, begun } }: Omit<StoredHead, "revision">,
  facts: readonly Fact[],
): Promise<Replay> {
  const runInTick = methodTurns(dependencies, dependencies.log.with({ run: publicId(id) }));
  const replay = new Replay({
    workflow: dependencies.workflow,
    method,
    id: publicId(id),
    version,
    begun,
    inTurn: runInTick,
  });
  for (const journalEntry of facts) await replay.apply(journalEntry);
  return replay;
}

/** Returns the `error` entries of the tasks in the given journal batches. */
export function errorsIn(batches: readonly Entry[]): TaskFact[] {
  return batches.flatMap(({ facts }) =>
    facts.filter((journalEntry): journalEntry is TaskFact => journalEntry.kind === "error")
  );
}
