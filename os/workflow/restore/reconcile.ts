/**
 * Makes the run record, the journal and the signals of one run consistent. In a backup that is not a snapshot, each of
 * them is from a different moment. The journal takes precedence: a step that is missing from it runs again.
 *
 * @module
 */

import { toBase64 } from "../../../runtime/base/util/bytes.ts";
import { timeLineOf } from "../inspect/time_line.ts";
import type { JournalEntry } from "../replay/journal_entries.ts";
import type { RunRecord, UnreadSignal } from "../store/run_record.ts";

/** The restored data of a run that has not ended. */
export interface RestoredRun {
  /** The run record, which may be older or newer than the journal. */
  readonly runRecord: RunRecord;
  /** The journal entries up to the first gap. */
  readonly journalEntries: readonly JournalEntry[];
  /** Whether the journal continued after a gap. */
  readonly hasGap: boolean;
  /** The data of the run's stored signals, by digest. */
  readonly signals: ReadonlyMap<string, Uint8Array>;
  /**
   * The run's consumed signals, by digest. The value is whether the restored journal includes the entry that consumed
   * the signal. @default {none}
   */
  readonly consumedSignals?: ReadonlyMap<string, boolean>;
}

/** How a restored run continues. */
export interface ReconciledRun {
  /** The run record to store. It is the same object as before if the run needs no repair. */
  readonly runRecord: RunRecord;
  /** The digests of the stored signals to delete. Otherwise a repeated `send` would be mistaken for a duplicate. */
  readonly staleSignalDigests: readonly string[];
  /** A description of what was lost. A person must be informed, because no node can recover it. */
  readonly loss?: string | undefined;
}

/** Returns the run record with which a restored run continues, or is visibly blocked. */
export function reconcile(run: RestoredRun, now: number): ReconciledRun {
  const { runRecord, journalEntries, hasGap } = run;
  const { inbox, missing, staleSignalDigests } = matchSignals(run);
  const losses = new Set([
    ...hasGap ? ["a part of its journal, whose steps will run again"] : [],
    ...missing.map(({ signal }) => `the signal "${signal}", which must be sent again`),
    ...staleSignalDigests.length > 0 ? ["a signal, which must be sent again"] : [],
  ]);
  const loss = losses.size === 0 ? undefined : `The backup lacks ${[...losses].join(", and ")}`;
  const isInboxUnchanged = inbox.length === runRecord.inbox.length;
  // A run that has not begun keeps its position in the queue of its limit.
  if (((runRecord.unclaimed && journalEntries.length === 1) || runRecord.requeued) && !hasGap) {
    return {
      runRecord: isInboxUnchanged ? runRecord : { ...runRecord, inbox },
      staleSignalDigests,
      loss,
    };
  }
  const lacksCancellation = !runRecord.canceled &&
    journalEntries.some(({ kind, value }) => (kind === "undo" || kind === "end") && value === undefined);
  const isInconsistent = runRecord.unclaimed || lacksCancellation ||
    (runRecord.state === "waiting" && !hasSameWaits(run));
  if (loss === undefined && isInboxUnchanged && !isInconsistent) {
    return { runRecord, staleSignalDigests };
  }
  const resetRecord: RunRecord = {
    ...runRecord,
    inbox,
    owner: undefined,
    unclaimed: undefined,
    requeued: undefined,
    queued: undefined,
    ...lacksCancellation && { canceled: true },
  };
  return {
    runRecord: loss === undefined
      ? { ...resetRecord, due: now }
      : { ...resetRecord, state: "blocked", reason: loss, due: undefined },
    staleSignalDigests,
    loss,
  };
}

/**
 * Whether the open tasks in a parked run's record match those in its journal. If they do not, the run might never be
 * woken.
 */
function hasSameWaits({ runRecord: { open = [] }, journalEntries }: RestoredRun): boolean {
  const recordedOpenTasks = timeLineOf(journalEntries).filter(({ outcome }) => outcome === "open");
  return recordedOpenTasks.length === open.length &&
    open.every(({ name, until }) =>
      recordedOpenTasks.some((task) => task.name === name && task.until === until)
    );
}

/**
 * Matches the stored signals with the run: each must be either unread or received. If a journal entry lacks the digest
 * of its signal, the data is compared instead.
 */
function matchSignals(
  { runRecord, journalEntries, signals, consumedSignals = new Map() }: RestoredRun,
): Readonly<
  Record<"inbox" | "missing", readonly UnreadSignal[]> & Pick<ReconciledRun, "staleSignalDigests">
> {
  const receivedDigests = new Set(
    journalEntries.map((journalEntry) => journalEntry.kind === "ok" ? journalEntry.digest : undefined),
  );
  const unreadSignals = runRecord.inbox.filter(({ digest }) =>
    !receivedDigests.has(digest) && !consumedSignals.get(digest)
  );
  const base64ByDigest = new Map([...signals].map(([digest, value]) => [digest, toBase64(value)]));
  const knownDigests = new Set([...receivedDigests, ...unreadSignals.map(({ digest }) => digest)]);
  const unknownDigestsByData = Map.groupBy(
    [...base64ByDigest.keys()].filter((digest) => !knownDigests.has(digest)),
    (digest) => base64ByDigest.get(digest),
  );
  for (const journalEntry of journalEntries) {
    if (
      journalEntry.kind !== "ok" || journalEntry.signal === undefined || journalEntry.digest !== undefined
    ) continue;
    const receivedData = toBase64(journalEntry.value!);
    if (unknownDigestsByData.get(receivedData)?.pop() !== undefined) continue;
    const index = unreadSignals.findIndex(({ signal, digest }) =>
      signal === journalEntry.signal && (base64ByDigest.get(digest) ?? receivedData) === receivedData
    );
    if (index >= 0) unreadSignals.splice(index, 1);
  }
  return {
    inbox: unreadSignals.filter(({ digest }) => base64ByDigest.has(digest)),
    missing: unreadSignals.filter(({ digest }) => !base64ByDigest.has(digest)),
    staleSignalDigests: [
      ...[...unknownDigestsByData.values()].flat(),
      ...[...consumedSignals.keys()].filter((digest) => !consumedSignals.get(digest)),
    ],
  };
}
