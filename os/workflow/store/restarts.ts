/**
 * Keeps a run that restarts from growing: its earlier journal is deleted, and the signals that it has taken expire.
 *
 * @module
 */

import { type KvEntry, type KvStep, MAX_TTL } from "../../store/kv.ts";
import { decode, encode } from "../replay/facts.ts";
import type { Head, StoredSignal } from "./head.ts";
import { idOf } from "./keys.ts";
import type { RunStore } from "./run_store.ts";

/** The most entries that one commit deletes or replaces. */
const BATCH = 90;

/**
 * Returns the step that drops the data of a signal. The rest is kept for `retention`, so that a repeated `send` is recognized.
 *
 * @param spentBy As {@link StoredSignal.spentBy}.
 */
export function spending(
  { key, value }: Pick<KvEntry, "key" | "value">,
  { spentBy, retention }: Readonly<Record<"spentBy" | "retention", number>>,
): KvStep {
  const spent: StoredSignal = { digest: decode<StoredSignal>(value).digest, spentBy };
  return { key, value: encode(spent), ...retention <= MAX_TTL && { ttl: Math.ceil(retention) } };
}

/**
 * Yields the signals that a run has taken before its first restart, as many at a time as fit into a commit. Such a commit must
 * depend on the head: a signal that is sent meanwhile is not in this inbox.
 */
export async function* takenSignals(
  runs: RunStore,
  id: string,
  inbox: Head["inbox"],
): AsyncIterable<readonly KvEntry[]> {
  const unread = new Set(inbox.map(({ digest }) => digest));
  for (let after: string | undefined;;) {
    const page = await runs.list(runs.keys.under("in", id), { after, limit: BATCH });
    const taken = page.filter(({ key, value }) =>
      !unread.has(idOf(key)) && decode<StoredSignal>(value).spentBy === undefined
    );
    if (taken.length > 0) yield taken;
    if (page.length < BATCH) return;
    after = page.at(-1)!.key;
  }
}

/**
 * Deletes the entries before a restart, also those that a dead node has left. Each commit depends on the entry of the restart,
 * so a slow node cannot delete the entries of a later run with the same id.
 */
export async function dropEarlierEntries(
  runs: RunStore,
  id: string,
  { index, revision }: Readonly<Record<"index" | "revision", number>>,
): Promise<void> {
  const key = runs.keys.log(id, index);
  for (;;) {
    const page = await runs.list(runs.keys.under("log", id), { before: key, limit: BATCH });
    const deletions = page.map((entry): KvStep => ({ key: entry.key, value: null }));
    if (await runs.commit([{ key, revision }, ...deletions]) === undefined || page.length < BATCH) return;
  }
}
