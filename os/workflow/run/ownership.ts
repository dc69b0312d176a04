/**
 * The commits of the node that owns a run. Each commit is conditional on the run record's revision, so a former owner
 * can record nothing. The lease only prevents other nodes from repeating work.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { type Clock, sleep, waitAtMost } from "../../../runtime/base/system/clock.ts";
import { hasAt } from "../../../runtime/base/util/bytes.ts";
import type { KvStep } from "../../store/kv.ts";
import { isRetryable } from "../../store/retries.ts";
import type { EngineDependencies } from "../internal/dependencies.ts";
import { encode, isTryEntry, type JournalEntry, WORKFLOW_ERROR_ID } from "../replay/journal_entries.ts";
import { leaseDurationOf, type RunRecord, type StoredRunRecord } from "../store/run_record.ts";
import { parentNotificationSteps } from "../store/notices.ts";
import type { Journal, JournalBatch, JournalEnd, RunStore, WorkflowStoreCall } from "../store/run_store.ts";

/** A run that this node has claimed. */
export interface RunClaim extends StoredRunRecord {
  /** When the commit of the claim was sent, on the monotonic clock. */
  readonly sentAt: number;
}

/** What the owner of a run writes in one commit. */
export interface OwnerCommit {
  /** The entries to add to the journal. */
  readonly journalEntries: readonly JournalEntry[];
  /** The new run record. If it has an owner, the lease is renewed. @default {the run record is unchanged} */
  readonly runRecord?: RunRecord | undefined;
  /** An existing journal batch to overwrite. Such a commit adds no journal entries. */
  readonly replacedBatch?: JournalBatch | undefined;
  /** Further steps of the commit. */
  readonly steps?: readonly KvStep[] | undefined;
}

/** Options of {@link RunOwnership}. */
export interface OwnershipOptions {
  /** The dependencies of the workflow's engine. */
  readonly dependencies: EngineDependencies;
  /** Whether the node is stopping, and so waits for the store only while the lease lasts. */
  readonly isStopping: () => boolean;
  /** Called if the store is still unreachable when the lease expires. Another node may then take over the run. */
  readonly onLeaseExpired: (error: unknown) => void;
}

/** Thrown if the run no longer belongs to this node. */
export class LostRun extends Error {}

/** The delay before a failed store operation is retried, in ms. */
const RETRY_DELAY = 200;

/** This node's right to add entries to the journal of a run. */
export class RunOwnership {
  readonly #options: OwnershipOptions;
  readonly #runs: RunStore;
  readonly #clock: Clock;
  /**
   * The configured option `lease`. It determines the interval between renewals, even while takeovers make the actual
   * lease longer.
   */
  readonly #configuredLease: number;
  readonly #storeCallOptions: WorkflowStoreCall;
  #storedRun: StoredRunRecord;
  #renewedAt: number;
  #size: { readonly entryCount: number; readonly batchCount: number; readonly bytes: number };
  #lastRevision: number;
  #lastBatch: Uint8Array;

  constructor(options: OwnershipOptions, claim: RunClaim, journal: Journal) {
    const { dependencies } = options;
    this.#options = options;
    this.#runs = dependencies.runs;
    this.#clock = dependencies.system.clock;
    this.#configuredLease = dependencies.workflow.settings.lease;
    // Give the store some time even if the lease has expired, because after a freeze of the process the run may still
    // belong to this node.
    this.#storeCallOptions = {
      service: dependencies.workflow.service,
      remaining: () => Math.max(this.#leaseLeft(), this.#configuredLease / 3),
    };
    this.#storedRun = claim;
    this.#renewedAt = claim.sentAt;
    this.#size = {
      entryCount: journal.skippedEntryCount + countLimitedEntries(journal.journalEntries),
      batchCount: journal.batchCount,
      bytes: journal.bytes,
    };
    this.#lastRevision = journal.revision;
    this.#lastBatch = journal.last;
  }

  /** The run record as this node last saw it. */
  get runRecord(): RunRecord {
    return this.#storedRun.runRecord;
  }

  /** The size of the journal. */
  get size(): Readonly<Record<"entryCount" | "batchCount" | "bytes", number>> {
    return this.#size;
  }

  /** Where the journal ends. */
  get journalEnd(): JournalEnd {
    return { ...this.#size, last: this.#lastBatch };
  }

  /** The revision of the journal's last batch. */
  get lastRevision(): number {
    return this.#lastRevision;
  }

  /** Returns the time until the lease should be renewed, in ms. */
  untilRenewal(): number {
    return this.#leaseLeft() - (this.#leaseDuration - this.#configuredLease / 3);
  }

  /**
   * Whether enough of the lease is left to begin a step. A successful commit does not prove that: the process may have
   * been frozen before it read the response.
   */
  isSure(): boolean {
    return this.#leaseLeft() > Math.max(RETRY_DELAY, this.#configuredLease / 10);
  }

  /** Whether the lease has expired. The run still belongs to this node until another node claims it. */
  hasExpired(): boolean {
    return this.#leaseLeft() <= 0;
  }

  /**
   * Reads the run record again, because a signal or a cancellation may have changed it.
   *
   * @throws {LostRun}
   */
  async refresh(): Promise<void> {
    const storedRun = await this.retryWhileStoreIsDown((storeCallOptions) =>
      this.#runs.read(this.#storedRun.id, storeCallOptions)
    );
    if (this.runRecord.owner === undefined || storedRun?.runRecord.owner !== this.runRecord.owner) {
      throw new LostRun();
    }
    this.#storedRun = storedRun;
  }

  /**
   * Commits a change. Returns `false` if an entry that it depends on has changed meanwhile, so that the owner must decide again.
   *
   * @throws {LostRun}
   */
  commit(change: OwnerCommit): Promise<boolean> {
    const { limiters } = this.#options.dependencies;
    const { gate, parent } = this.runRecord;
    const { runRecord } = change;
    if (runRecord?.ended === undefined) return this.#commit(change, change.steps ?? []);
    const commitEnd = async (): Promise<boolean> =>
      await this.#commit(
        change,
        await this.retryWhileStoreIsDown(async (storeCallOptions) => [
          ...change.steps ?? [],
          ...await limiters.prepareExit(this.runRecord),
          ...await parentNotificationSteps(this.#runs, runRecord, storeCallOptions),
        ]),
      );
    if (gate !== undefined) return limiters.commitExclusively(gate, commitEnd);
    if (parent === undefined) return this.#commit(change, change.steps ?? []);
    return this.#runs.store.keyMutexes.run(
      this.#runs.keys.ofSibling(parent.workflow).of("run", parent.id),
      commitEnd,
    );
  }

  /**
   * Waits for work that must not reject, and renews the lease meanwhile.
   *
   * @throws {LostRun}
   */
  async renewDuring<T>(work: Promise<T>): Promise<T> {
    let isDone = false;
    const tracked = work.finally(() => isDone = true);
    for (;;) {
      await waitAtMost(this.#clock, Math.max(0, Math.ceil(this.untilRenewal())), tracked, {
        background: false,
      });
      if (isDone) return await tracked;
      await this.commit({ journalEntries: [], runRecord: this.runRecord });
    }
  }

  /**
   * Retries an operation while the store is unreachable. It continues even after the lease has expired, because other
   * nodes may be cut off, too.
   */
  async retryWhileStoreIsDown<T>(operation: (storeCallOptions: WorkflowStoreCall) => Promise<T>): Promise<T> {
    const { isStopping, onLeaseExpired } = this.#options;
    for (let isReported = false;;) {
      try {
        return await operation(this.#storeCallOptions);
      } catch (error) {
        const isLeaseExpiring = this.#leaseLeft() <= RETRY_DELAY;
        const mustStop = this.runRecord.owner === undefined || (isLeaseExpiring && isStopping()) ||
          this.#runs.store.closed;
        if (mustStop || !isRetryable(error)) throw error;
        if (isLeaseExpiring && !isReported) onLeaseExpired(error);
        isReported ||= isLeaseExpiring;
        await sleep(this.#clock, RETRY_DELAY);
      }
    }
  }

  async #commit(change: OwnerCommit, extraSteps: readonly KvStep[]): Promise<boolean> {
    const runs = this.#runs;
    const { id } = this.#storedRun;
    const { entryCount, batchCount, bytes } = this.#size;
    const sentAt = this.#clock.now();
    const entry = change.journalEntries.length === 0
      ? undefined
      : runs.appending(id, batchCount, change.journalEntries);
    const isRestart = change.journalEntries[0]?.kind === "start";
    const mebibytes = Math.floor(((isRestart ? 0 : bytes) + (entry?.value.length ?? 0)) / 2 ** 20) ||
      undefined;
    const recordWithSize = mebibytes === this.runRecord.mebibytes
      ? change.runRecord
      : { ...change.runRecord ?? this.runRecord, mebibytes };
    const runRecord = recordWithSize?.owner === undefined ? recordWithSize : {
      ...recordWithSize,
      due: Math.ceil(this.#clock.wall() + leaseDurationOf(recordWithSize, this.#configuredLease)),
    };
    const lastKey = runs.keys.log(id, batchCount - 1);
    const { replacedBatch } = change;
    const rewriteStep = replacedBatch &&
      { key: runs.keys.log(id, replacedBatch.index), value: encode(replacedBatch.journalEntries) };
    const lastRewrite = rewriteStep?.key === lastKey ? rewriteStep : undefined;
    const steps = [
      ...runRecord === undefined
        ? [runs.unchangedStep(this.#storedRun)]
        : runs.replacing(this.#storedRun, runRecord),
      // Make the commit conditional on the journal's last batch. A failover may lose the last batches but keep the run
      // record, and the next batch must then not leave a gap.
      ...this.#lastRevision === 0 ? [] : [{ ...lastRewrite, key: lastKey, revision: this.#lastRevision }],
      ...rewriteStep === lastRewrite ? [] : [rewriteStep!],
      ...entry === undefined ? [] : [entry],
      ...extraSteps,
    ];
    // Retrying is safe: each attempt sends identical steps, so it does not matter which one takes effect.
    let revision = await this.retryWhileStoreIsDown((storeCallOptions) =>
      runs.commit(steps, storeCallOptions)
    );
    if (revision === undefined) {
      await this.refresh();
      revision = await this.#revisionIfWritten(entry);
      if (revision === undefined) return false;
    } else if (runRecord !== undefined) {
      this.#storedRun = { id, runRecord, revision };
      this.#renewedAt = sentAt;
    }
    if (lastRewrite !== undefined) {
      this.#lastRevision = revision;
      this.#lastBatch = lastRewrite.value;
    }
    if (entry !== undefined) {
      this.#size = {
        entryCount: entryCount + countLimitedEntries(change.journalEntries),
        batchCount: batchCount + 1,
        bytes: bytes + entry.value.length,
      };
      this.#lastRevision = revision;
      this.#lastBatch = entry.value;
    }
    return true;
  }

  /**
   * After a refused commit, checks whether an earlier attempt, whose response was lost, has written the journal batch.
   * If so, returns the batch's revision.
   */
  async #revisionIfWritten(entry: { readonly value: Uint8Array } | undefined): Promise<number | undefined> {
    const { batchCount } = this.#size;
    const [lastBatch, nextBatch] = await Promise.all(
      [batchCount - 1, batchCount].map((index) =>
        this.retryWhileStoreIsDown((storeCallOptions) =>
          this.#runs.get(this.#runs.keys.log(this.#storedRun.id, index), storeCallOptions)
        )
      ),
    );
    if ((lastBatch?.revision ?? 0) === this.#lastRevision) {
      if (nextBatch === undefined) return undefined;
      const { length } = nextBatch.value;
      if (entry?.value.length === length && hasAt(nextBatch.value, 0, entry.value, length)) {
        return nextBatch.revision;
      }
    }
    throw new MuonError("data_loss", "The journal in the store is not what this node has written", {
      id: WORKFLOW_ERROR_ID,
    });
  }

  get #leaseDuration(): number {
    return leaseDurationOf(this.runRecord, this.#configuredLease);
  }

  /**
   * Returns the time left on the lease, as the smaller value of two clocks. Other nodes use the wall clock, which can
   * be set back. The monotonic clock may stand still while a machine sleeps.
   */
  #leaseLeft(): number {
    return Math.min(
      this.#renewedAt + this.#leaseDuration - this.#clock.now(),
      (this.runRecord.due ?? 0) - this.#clock.wall(),
    );
  }
}

/**
 * Counts journal entries toward the size limit. Failed attempts that are retried do not count, or else an outage would
 * fill the journal. The byte limit still applies to them.
 */
export function countLimitedEntries(journalEntries: readonly JournalEntry[]): number {
  return journalEntries.reduce((count, journalEntry) => isTryEntry(journalEntry) ? count : count + 1, 0);
}
