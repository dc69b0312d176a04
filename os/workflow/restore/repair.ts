/**
 * Checks and repairs the runs of a workflow after a restore or a copy. Afterwards each run continues or is visibly
 * blocked, even if the entries were copied while runs were changing, or were written over other entries.
 *
 * @module
 */

import { decode, type JournalStartEntry } from "../replay/journal_entries.ts";
import {
  decodeRunRecord,
  isWaitingToBegin,
  type RunRecord,
  type StoredRunRecord,
  type StoredSignal,
  wokenRunRecord,
} from "../store/run_record.ts";
import { idOfKey, journalIndexOfKey } from "../store/keys.ts";
import { publicId } from "../store/run_id.ts";
import type { Journal, RunStore } from "../store/run_store.ts";
import { firstViewPositionOf, readView, viewDigestOf } from "../store/views.ts";
import { RestoredEntries } from "./entries.ts";
import { LimiterRepair } from "./limiter_repair.ts";
import { alignWithLastRestart } from "./last_restart.ts";
import { reconcile, type RestoredRun } from "./reconcile.ts";

/** Options of {@link repairRuns}. */
export interface RunRepairOptions {
  /** The current time, in ms since the epoch. */
  readonly now: number;
  /** Aborts the repair. */
  readonly signal: AbortSignal;
  /** Called with a description of what a run has lost. */
  readonly onLoss: (id: string, loss: string) => void;
}

/** Repairs the runs of a workflow. Returns the number of repairs. */
export async function repairRuns(runs: RunStore, options: RunRepairOptions): Promise<number> {
  const entries = new RestoredEntries(runs, options.signal);
  // Delete the progress entry of the run index, so that a node checks the whole index. The index may have been backed
  // up at other moments than the run records.
  const progress = await runs.get(runs.keys.progress);
  if (progress !== undefined) {
    await runs.commit([{ key: progress.key, value: null, revision: progress.revision }]);
  }
  const limiterRepair = new LimiterRepair(entries);
  await limiterRepair.read();
  const ids = new Set<string>();
  for await (const page of entries.pages(runs.keys.of("run"))) {
    await Promise.all(page.map(async ({ key, value, revision }) => {
      const id = idOfKey(key);
      const storedRun: StoredRunRecord = { id, runRecord: decodeRunRecord(value), revision };
      await addIndexKeys(entries, storedRun);
      const onLoss = (id: string, loss: string): void => options.onLoss(publicId(id), loss);
      const runRecord = await repairRun(
        entries,
        await alignView(entries, await alignWithLastRestart(entries, storedRun, options.now), options.now),
        {
          ...options,
          onLoss,
        },
      );
      if (runRecord === undefined) return;
      ids.add(id);
      limiterRepair.add({ id, runRecord });
    }));
  }
  await limiterRepair.repair(options.now);
  await removeOrphans(entries, ids);
  for (const state of ["blocked", "failed"] as const) await removeStaleKeys(entries, state);
  return entries.repairs;
}

/**
 * Adds the missing index keys of a run. Nodes remove a stale due key by themselves, but cannot notice that a key is
 * missing.
 */
async function addIndexKeys(entries: RestoredEntries, storedRun: StoredRunRecord): Promise<void> {
  const { runs } = entries;
  const [, ...indexSteps] = runs.replacing({ id: storedRun.id, revision: 0 }, storedRun.runRecord);
  for (const step of indexSteps) {
    if (await runs.get(step.key) === undefined) await entries.commit(runs.unchangedStep(storedRun), step);
  }
}

/**
 * Lets a live run show its view again, and drops its asks, whose callers are gone. The view, the record and the journal may
 * each be from another moment.
 */
async function alignView(
  entries: RestoredEntries,
  storedRun: StoredRunRecord,
  now: number,
): Promise<StoredRunRecord> {
  const { runs } = entries;
  const { id, runRecord, runRecord: { view, asks, answering, ended, state } } = storedRun;
  if (ended !== undefined || (view ?? asks ?? answering) === undefined) return storedRun;
  const [value, { journalEntries }] = await Promise.all([
    readView(runs, storedRun),
    runs.journal(id, runRecord),
  ]);
  const fits = view?.digest === (value && viewDigestOf(value)) &&
    firstViewPositionOf(runRecord) <= journalEntries.length;
  if (fits && !asks?.length && answering === undefined) return storedRun;
  await entries.commit(...runs.replacing(storedRun, {
    ...state === "waiting" && !isWaitingToBegin(runRecord) ? wokenRunRecord(runRecord, now) : runRecord,
    view: fits ? view : { digest: "", position: 0, edition: 0 },
    asks: undefined,
    answering: undefined,
  }));
  return await runs.read(id) ?? storedRun;
}

/** Repairs one run. Returns its run record afterwards, or `undefined` if the run is removed. */
async function repairRun(
  entries: RestoredEntries,
  storedRun: StoredRunRecord,
  { now, onLoss }: RunRepairOptions,
): Promise<RunRecord | undefined> {
  const { runs } = entries;
  const { id, runRecord } = storedRun;
  if (runRecord.ended !== undefined) {
    const hasResult = !runRecord.deleting && runRecord.state !== "canceled";
    if (hasResult && await runs.get(runs.keys.log(id, runRecord.lastEntry!)) === undefined) {
      onLoss(id, "It has ended, but the backup lacks its result");
    }
    return runRecord;
  }
  const journal = await runs.journal(id, runRecord);
  const entriesAfterGap = journal.damage === undefined
    ? []
    : (await entries.all(runs.keys.under("log", id))).filter(({ key }) =>
      journalIndexOfKey(key) >= journal.batchCount
    );
  // If a journal entry exists but cannot be read, the backup is not at fault. Leave the run's entries as they are: a
  // node will block the run.
  if (entriesAfterGap[0]?.key === runs.keys.log(id, journal.batchCount)) return runRecord;
  const [firstJournalEntry] = journal.journalEntries;
  if (
    firstJournalEntry?.kind !== "start" ||
    (firstJournalEntry.restart?.started ?? firstJournalEntry.time) !== runRecord.started
  ) {
    await entries.commit(...runs.replacing(storedRun, undefined));
    onLoss(id, "It is left out, because the backup lacks its input: start it again");
    return undefined;
  }
  const signals = new Map(
    (await entries.all(runs.keys.under("in", id))).map((
      { key, value },
    ) => [idOfKey(key), decode<StoredSignal>(value)]),
  );
  const reconciledRun = reconcile({
    runRecord,
    journalEntries: journal.journalEntries,
    hasGap: entriesAfterGap.length > 0,
    ...classifySignals(signals, journal),
  }, now);
  const straySignalKeys = reconciledRun.staleSignalDigests.map((digest) =>
    runs.keys.under("in", id) + digest
  );
  for (const key of [...entriesAfterGap.map(({ key }) => key), ...straySignalKeys]) {
    await entries.commit(runs.unchangedStep(storedRun), { key, value: null });
  }
  if (reconciledRun.runRecord !== runRecord) {
    await entries.commit(...runs.replacing(storedRun, reconciledRun.runRecord));
  }
  if (reconciledRun.loss !== undefined) {
    onLoss(
      id,
      reconciledRun.loss +
        (reconciledRun.runRecord.state === "blocked" ? ". It is blocked until you resume it" : ""),
    );
  }
  return reconciledRun.runRecord;
}

/**
 * Splits the stored signals into those that the run may still receive, and those that it has consumed
 * (`consumedSignals`). A restart has consumed all signals except those that it lists as unread.
 */
function classifySignals(
  storedSignals: ReadonlyMap<string, StoredSignal>,
  { journalEntries, batchCount }: Journal,
): Pick<RestoredRun, "signals" | "consumedSignals"> {
  const { restart, unread = [] } = journalEntries[0] as JournalStartEntry;
  const signals = new Map<string, Uint8Array>();
  const consumedSignalsByDigest = new Map<string, boolean>();
  for (const [digest, { value, restarts = Infinity, spentBy }] of storedSignals) {
    if (spentBy !== undefined) consumedSignalsByDigest.set(digest, spentBy < batchCount);
    else if (restarts < (restart?.restarts ?? 0) && !unread.includes(digest)) {
      consumedSignalsByDigest.set(digest, true);
    } else signals.set(digest, value!);
  }
  return { signals, consumedSignals: consumedSignalsByDigest };
}

/**
 * Removes journals, signals and views that have no run record. A leftover journal would prevent its id from ever being started
 * again.
 */
async function removeOrphans(entries: RestoredEntries, ids: ReadonlySet<string>): Promise<void> {
  const { runs } = entries;
  for (const area of ["log", "in", "view"] as const) {
    for await (const page of entries.pages(runs.keys.of(area))) {
      for (const { key } of page) {
        const id = idOfKey(area === "view" ? key : key.slice(0, key.lastIndexOf("/")));
        if (!ids.has(id)) await entries.commit(runs.unchangedStep({ id, revision: 0 }), { key, value: null });
      }
    }
  }
}

async function removeStaleKeys(entries: RestoredEntries, state: "blocked" | "failed"): Promise<void> {
  const { runs } = entries;
  for (const { key } of await entries.all(runs.keys.of(state))) {
    const id = idOfKey(key);
    const storedRun = await runs.read(id);
    if (storedRun?.runRecord.state !== state) {
      await entries.commit(runs.unchangedStep(storedRun ?? { id, revision: 0 }), { key, value: null });
    }
  }
}
