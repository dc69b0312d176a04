/**
 * Keeps a run that restarts from growing: its earlier journal is deleted, and the signals that it has taken expire.
 *
 * @module
 */

import { type KvEntry, type KvStep, MAX_TTL } from "../../store/kv.ts";
import { decode, encode } from "../replay/facts.ts";
import type { StoredSignal } from "./head.ts";
import { idOf } from "./keys.ts";
import type { RunStore } from "./run_store.ts";

/** The most entries that one commit deletes or replaces. */
const BATCH = 90;

/** The index and the revision of the journal's entry with a restart, and the retention of the workflow. */
type Restart = Readonly<Record<"index" | "revision" | "retention", number>>;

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
 * Deletes the entries before a restart, also those that a dead node has left. Each commit depends on the entry of the restart,
 * so a slow node cannot delete the entries of a later run with the same id.
 */
export async function tidyAfterRestart(
  runs: RunStore,
  id: string,
  { index, revision, retention }: Restart,
): Promise<void> {
  const key = runs.keys.log(id, index);
  for (;;) {
    const page = await runs.list(runs.keys.under("log", id), { before: key, limit: BATCH });
    if (page[0]?.key === runs.keys.log(id, 0)) {
      await spendTakenSignals(runs, id, { index, revision, retention });
    }
    const deletions = page.map((entry): KvStep => ({ key: entry.key, value: null }));
    if (await runs.commit([{ key, revision }, ...deletions]) === undefined || page.length < BATCH) return;
  }
}

/** Until its first restart, a run keeps the signals that it takes. Afterwards it spends each signal at once. */
async function spendTakenSignals(
  runs: RunStore,
  id: string,
  { index, revision, retention }: Restart,
): Promise<void> {
  const how = { spentBy: index, retention };
  let after: string | undefined;
  for (;;) {
    const page = await runs.list(runs.keys.under("in", id), { after, limit: BATCH });
    // Without the entry of the restart, these may be the signals of a later run with the same id.
    if ((await runs.get(runs.keys.log(id, index)))?.revision !== revision) return;
    // The head is read last, so its inbox has each of these signals that is unread.
    const unread = new Set((await runs.head(id))?.head.inbox.map(({ digest }) => digest));
    const steps = page
      .filter(({ key, value }) => !unread.has(idOf(key)) && decode<StoredSignal>(value).spentBy === undefined)
      .map((signal): KvStep => ({ ...spending(signal, how), revision: signal.revision }));
    if (steps.length > 0 && await runs.commit(steps) === undefined) continue;
    if (page.length < BATCH) return;
    after = page.at(-1)!.key;
  }
}
