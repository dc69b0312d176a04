/**
 * Finds where a run goes on whose head and journal are from different sides of a restart.
 *
 * @module
 */

import type { Head, StoredHead } from "../store/head.ts";
import { indexOf } from "../store/keys.ts";
import { factsIn } from "../store/run_store.ts";
import type { RestoredEntries } from "./entries.ts";

/**
 * Lets the head of a run that has not ended name the last start or restart in its journal. A backup always has one: a node
 * deletes entries only after it has written a restart under a later key.
 */
export async function atLastRestart(
  entries: RestoredEntries,
  stored: StoredHead,
  now: number,
): Promise<StoredHead> {
  const { runs } = entries;
  const { id, head } = stored;
  if (head.ended !== undefined) return stored;
  let last: Partial<Head> | undefined;
  let unread: readonly string[] = [];
  for await (const page of entries.pages(runs.keys.under("log", id))) {
    for (const { key, value } of page) {
      const [fact] = factsIn(value) ?? [];
      // Entries of another run with the same id may be left in the store.
      if (fact?.kind !== "start" || (fact.restart?.started ?? fact.time) !== head.started) continue;
      unread = fact.unread ?? [];
      last = {
        restarts: undefined,
        version: head.firstVersion ?? head.version,
        ...fact.restart,
        firstEntry: indexOf(key),
      };
    }
  }
  if (last === undefined || last.firstEntry === (head.firstEntry ?? 0)) return stored;
  // The run has taken the other signals of an older head before it restarted.
  const isOlder = last.firstEntry! > (head.firstEntry ?? 0);
  const inbox = head.inbox.filter(({ digest }) => !isOlder || unread.includes(digest));
  const begun = {
    inbox,
    owner: undefined,
    unclaimed: undefined,
    queued: undefined,
    open: undefined,
    reason: undefined,
  };
  await entries.commit(
    ...runs.replacing(stored, {
      ...head,
      ...begun,
      ...last,
      format: head.format ?? 2,
      state: "running",
      due: now,
    }),
  );
  return await runs.existing(id);
}
