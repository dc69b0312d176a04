/**
 * Prevents a run that restarts from growing without bound: its earlier journal is deleted, and the signals that it has
 * received expire.
 *
 * @module
 */

import { type KvEntry, type KvStep, MAX_TTL } from "../../store/kv.ts";
import { decode, encode } from "../replay/journal_entries.ts";
import type { StoredSignal } from "./run_record.ts";
import { idOfKey } from "./keys.ts";
import type { RunStore } from "./run_store.ts";

/** The maximum number of store entries that one commit deletes or replaces. */
const ENTRIES_PER_COMMIT = 90;

/** The index and the revision of the journal batch that holds a restart, and the retention of the workflow. */
type RestartInfo = Readonly<Record<"index" | "revision" | "retention", number>>;

/**
 * Returns the step that drops the data of a received signal. The rest of its entry is stored for `retention`, so that a
 * repeated `send` is recognized.
 *
 * @param spentBy The index of a journal batch that proves that the signal was received. See
 *   {@link StoredSignal.spentBy}.
 */
export function dropSignalDataStep(
  { key, value }: Pick<KvEntry, "key" | "value">,
  spent: Readonly<Record<"spentBy" | "retention", number>>,
): KvStep {
  return spentSignalStep({ key, digest: decode<StoredSignal>(value).digest }, spent);
}

/** Returns the step that stores a received signal without its data, as {@link dropSignalDataStep} does. */
export function spentSignalStep(
  { key, digest }: Readonly<Record<"key" | "digest", string>>,
  { spentBy, retention }: Readonly<Record<"spentBy" | "retention", number>>,
): KvStep {
  const consumedSignal: StoredSignal = { digest, spentBy };
  return { key, value: encode(consumedSignal), ...retention <= MAX_TTL && { ttl: Math.ceil(retention) } };
}

/**
 * Deletes the journal batches before a restart, including those that a dead node has left. Each commit is conditional
 * on the restart's batch, so a slow node cannot delete the entries of a later run with the same id.
 */
export async function cleanUpAfterRestart(
  runs: RunStore,
  id: string,
  { index, revision, retention }: RestartInfo,
): Promise<void> {
  const key = runs.keys.log(id, index);
  for (;;) {
    const page = await runs.list(runs.keys.under("log", id), { before: key, limit: ENTRIES_PER_COMMIT });
    if (page[0]?.key === runs.keys.log(id, 0)) {
      await dropReceivedSignalData(runs, id, { index, revision, retention });
    }
    const deletions = page.map((entry): KvStep => ({ key: entry.key, value: null }));
    if (
      await runs.commit([{ key, revision }, ...deletions]) === undefined || page.length < ENTRIES_PER_COMMIT
    ) return;
  }
}

/**
 * Drops the data of the signals that a run has received before its first restart. Until then a run retains that data;
 * afterwards it drops the data as soon as it receives a signal.
 */
async function dropReceivedSignalData(
  runs: RunStore,
  id: string,
  { index, revision, retention }: RestartInfo,
): Promise<void> {
  const dropOptions = { spentBy: index, retention };
  let afterKey: string | undefined;
  for (;;) {
    const page = await runs.list(runs.keys.under("in", id), { after: afterKey, limit: ENTRIES_PER_COMMIT });
    // Stop if the restart's batch is gone, because these may then be the signals of a later run with the same id.
    if ((await runs.get(runs.keys.log(id, index)))?.revision !== revision) return;
    // Read the run record after the signals, so that its inbox includes every listed signal that is still unread.
    const unreadDigests = new Set((await runs.read(id))?.runRecord.inbox.map(({ digest }) => digest));
    const steps = page
      .filter(({ key, value }) =>
        !unreadDigests.has(idOfKey(key)) && decode<StoredSignal>(value).spentBy === undefined
      )
      .map((signal): KvStep => ({ ...dropSignalDataStep(signal, dropOptions), revision: signal.revision }));
    if (steps.length > 0 && await runs.commit(steps) === undefined) continue;
    if (page.length < ENTRIES_PER_COMMIT) return;
    afterKey = page.at(-1)!.key;
  }
}
