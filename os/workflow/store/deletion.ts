/**
 * Deletes a run. Its head goes last, so that a new run with the same id meets nothing old.
 *
 * @module
 */

import type { KvStep } from "../../store/kv.ts";
import type { Head, StoredHead } from "./head.ts";
import type { RunStore } from "./run_store.ts";

/** The most entries of the journal, and the most signals, that one commit deletes. */
const BATCH = 46;

/** One commit of a deletion. */
interface Deletion {
  readonly steps: readonly KvStep[];
  /** The head afterwards, if entries are left. */
  readonly head: Head | undefined;
}

/**
 * Deletes a run that has ended. Several nodes may do so at once. Each commit depends on the head, so a slow node cannot
 * delete the entries of a later run. If the node dies, the run is still due, and another node deletes the rest.
 */
export async function deleteRun(runs: RunStore, ended: StoredHead): Promise<void> {
  let stored = ended;
  for (;;) {
    const { steps, head } = await deleting(runs, stored);
    const revision = await runs.commit(steps);
    if (revision === undefined || head === undefined) return;
    stored = { id: stored.id, head, revision };
  }
}

/** Prepares the next commit of the deletion of a run. */
export async function deleting(runs: RunStore, stored: StoredHead): Promise<Deletion> {
  const pages = await Promise.all(
    (["log", "in"] as const).map((area) => runs.list(runs.keys.under(area, stored.id), { limit: BATCH })),
  );
  const isLast = pages.every((page) => page.length < BATCH);
  const head = isLast ? undefined : { ...stored.head, deleting: true as const };
  const deletions = pages.flat().map(({ key }): KvStep => ({ key, value: null }));
  return { steps: [...runs.replacing(stored, head), ...deletions], head };
}
