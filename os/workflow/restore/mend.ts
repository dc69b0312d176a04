/**
 * Checks the runs of a workflow after a restore or a copy. Afterwards each run continues or is visibly blocked, even if the
 * entries were read while runs moved, or were written over other entries.
 *
 * @module
 */

import { decode, type StartFact } from "../replay/facts.ts";
import { decodeHead, type Head, type StoredHead, type StoredSignal } from "../store/head.ts";
import { idOf, indexOf } from "../store/keys.ts";
import { publicId } from "../store/run_id.ts";
import type { Journal, RunStore } from "../store/run_store.ts";
import { RestoredEntries } from "./entries.ts";
import { Places } from "./places.ts";
import { atLastRestart } from "./last_restart.ts";
import { reconcile, type RestoredRun } from "./reconcile.ts";

/** Options of {@link mendRuns}. */
export interface MendOptions {
  /** The present time, in ms since the epoch. */
  readonly now: number;
  /** Ends the check early. */
  readonly signal: AbortSignal;
  /** Told what a run has lost. */
  readonly onLoss: (id: string, what: string) => void;
}

/** Mends the runs of a workflow. Returns the number of repairs. */
export async function mendRuns(runs: RunStore, options: MendOptions): Promise<number> {
  const entries = new RestoredEntries(runs, options.signal);
  // The index of runs may be from other moments than the heads. Without this entry, a node checks all of it.
  const progress = await runs.get(runs.keys.progress);
  if (progress !== undefined) {
    await runs.commit([{ key: progress.key, value: null, revision: progress.revision }]);
  }
  const places = new Places(entries);
  await places.read();
  const ids = new Set<string>();
  for await (const page of entries.pages(runs.keys.of("run"))) {
    await Promise.all(page.map(async ({ key, value, revision }) => {
      const id = idOf(key);
      const stored: StoredHead = { id, head: decodeHead(value), revision };
      await addIndexKeys(entries, stored);
      const onLoss = (id: string, what: string): void => options.onLoss(publicId(id), what);
      const head = await mendRun(entries, await atLastRestart(entries, stored, options.now), {
        ...options,
        onLoss,
      });
      if (head === undefined) return;
      ids.add(id);
      places.add({ id, head });
    }));
  }
  await places.mend(options.now);
  await removeOrphans(entries, ids);
  for (const state of ["blocked", "failed"] as const) await removeStaleKeys(entries, state);
  return entries.repairs;
}

/** Nodes remove a due key that is left over, but cannot notice that a key is missing. */
async function addIndexKeys(entries: RestoredEntries, stored: StoredHead): Promise<void> {
  const { runs } = entries;
  const [, ...indexing] = runs.replacing({ id: stored.id, revision: 0 }, stored.head);
  for (const step of indexing) {
    if (await runs.get(step.key) === undefined) await entries.commit(runs.unchanged(stored), step);
  }
}

/** Returns the head that the run has afterwards; `undefined` if the run is removed. */
async function mendRun(
  entries: RestoredEntries,
  stored: StoredHead,
  { now, onLoss }: MendOptions,
): Promise<Head | undefined> {
  const { runs } = entries;
  const { id, head } = stored;
  if (head.ended !== undefined) {
    const hasResult = !head.deleting && head.state !== "canceled";
    if (hasResult && await runs.get(runs.keys.log(id, head.lastEntry!)) === undefined) {
      onLoss(id, "It has ended, but the backup lacks its result");
    }
    return head;
  }
  const journal = await runs.journal(id, head);
  const rest = journal.damage === undefined
    ? []
    : (await entries.all(runs.keys.under("log", id))).filter(({ key }) => indexOf(key) >= journal.entries);
  // An entry that cannot be read is no fault of the backup. A node blocks such a run, and its entries are kept.
  if (rest[0]?.key === runs.keys.log(id, journal.entries)) return head;
  const [first] = journal.facts;
  if (first?.kind !== "start" || (first.restart?.started ?? first.time) !== head.started) {
    await entries.commit(...runs.replacing(stored, undefined));
    onLoss(id, "It is left out, because the backup lacks its input: start it again");
    return undefined;
  }
  const signals = new Map(
    (await entries.all(runs.keys.under("in", id))).map((
      { key, value },
    ) => [idOf(key), decode<StoredSignal>(value)]),
  );
  const mended = reconcile({
    head,
    facts: journal.facts,
    hasGap: rest.length > 0,
    ...sorted(signals, journal),
  }, now);
  const strays = mended.strays.map((digest) => runs.keys.under("in", id) + digest);
  for (const key of [...rest.map(({ key }) => key), ...strays]) {
    await entries.commit(runs.unchanged(stored), { key, value: null });
  }
  if (mended.head !== head) await entries.commit(...runs.replacing(stored, mended.head));
  if (mended.loss !== undefined) {
    onLoss(id, mended.loss + (mended.head.state === "blocked" ? ". It is blocked until you resume it" : ""));
  }
  return mended.head;
}

/** Tells the signals that the journal may still take from those that are spent. A restart has spent all but the unread signals. */
function sorted(
  stored: ReadonlyMap<string, StoredSignal>,
  { facts, entries }: Journal,
): Pick<RestoredRun, "signals" | "spent"> {
  const { restart, unread = [] } = facts[0] as StartFact;
  const signals = new Map<string, Uint8Array>();
  const spent = new Map<string, boolean>();
  for (const [digest, { value, restarts = Infinity, spentBy }] of stored) {
    if (spentBy !== undefined) spent.set(digest, spentBy < entries);
    else if (restarts < (restart?.restarts ?? 0) && !unread.includes(digest)) spent.set(digest, true);
    else signals.set(digest, value!);
  }
  return { signals, spent };
}

/** A journal without a head would keep its id from ever being started. */
async function removeOrphans(entries: RestoredEntries, ids: ReadonlySet<string>): Promise<void> {
  const { runs } = entries;
  for (const area of ["log", "in"] as const) {
    for await (const page of entries.pages(runs.keys.of(area))) {
      for (const { key } of page) {
        const id = idOf(key.slice(0, key.lastIndexOf("/")));
        if (!ids.has(id)) await entries.commit(runs.unchanged({ id, revision: 0 }), { key, value: null });
      }
    }
  }
}

async function removeStaleKeys(entries: RestoredEntries, state: "blocked" | "failed"): Promise<void> {
  const { runs } = entries;
  for (const { key } of await entries.all(runs.keys.of(state))) {
    const id = idOf(key);
    const stored = await runs.head(id);
    if (stored?.head.state !== state) {
      await entries.commit(runs.unchanged(stored ?? { id, revision: 0 }), { key, value: null });
    }
  }
}
