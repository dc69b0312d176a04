/**
 * Collects the reads and writes of a transaction, and sends them as one commit. Each read becomes a condition on the
 * revision of its entry, so the store needs no open transaction and no lock.
 *
 * @module
 */

import { endedContext } from "../../runtime/base/model/ended_context.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type { RepeatedFunction } from "../../runtime/base/model/repeated_function.ts";
import type { Parent } from "../../runtime/server/server_call.ts";
import { orderStepsForCommit } from "../outbox/outbox_entries.ts";
import { missingAbilityError, storeWeaknessOf } from "../store/abilities.ts";
import { fenceConditionOf } from "../store/fence.ts";
import { bucketOf, type Kv, type KvEntry, type KvOptions, type KvStep, markExpiring } from "../store/kv.ts";
import {
  type BucketOptions,
  type BucketWrite,
  checkCallMayWrite,
  checkLocksAreHeld,
  checkStoreSupportsWrite,
  revisionConflictError,
} from "./bucket_writes.ts";
import type { Store, StoreCall } from "./stores.ts";
import { CONFLICT, type UpdateAttempt, type WaitingCall } from "./key_mutexes.ts";

/**
 * The reads and writes of one attempt of a transaction. Within a transaction, buckets use the draft instead of their
 * store.
 */
export class Draft {
  readonly store: Store;
  readonly call: StoreCall | undefined;
  /** The run of the transaction's function that fills this draft. */
  readonly transaction: RepeatedFunction;
  /** Whether the commit has been sent. If an error occurs after that, the commit's outcome may be unknown. */
  isSent = false;
  readonly #bucketNames = new Set<string>();
  readonly #readsByKey = new Map<string, Promise<KvEntry | undefined>>();
  /** The revision that each finished read has found, by key. A missing entry has revision 0. */
  readonly #readRevisions = new Map<string, number>();
  readonly #writes: BucketWrite[] = [];
  /**
   * The combined effect of the writes to each key. Each has a synthetic revision, by which `update` detects further
   * writes within the transaction.
   */
  readonly #writtenByKey = new Map<string, { readonly step: KvStep; readonly revision: number }>();

  constructor(store: Store, call: StoreCall | undefined, transaction: RepeatedFunction) {
    this.transaction = transaction;
    this.store = store;
    this.call = call;
  }

  /**
   * @throws {MuonError} `failed_precondition`, if the bucket is in a different store than the transaction's other
   *   buckets.
   */
  add({ name, store }: BucketOptions): void {
    // Accept two `muon:` stores, which are one service for buckets and another for tables. `#checkSupported` later
    // refuses several buckets there with a clearer error.
    if (store === this.store || [store, this.store].every(({ url }) => /^muon(:|$)/.test(url))) {
      return void this.#bucketNames.add(name);
    }
    const [firstBucket] = this.#bucketNames;
    throw new MuonError(
      "failed_precondition",
      `A transaction needs one store, but ${firstBucket} is in ${this.store.url} and ${name} in another, ${store.url}. ` +
        "Choose one database for both with --kv, and without --db. In a Worker, set MUON_KV",
      { id: "muon.kv" },
    );
  }

  /** Returns an entry as the transaction sees it, including its own writes. Each key is read from the store only once. */
  read(key: string): Promise<KvEntry | undefined> {
    const ownWrite = this.#writtenByKey.get(key);
    if (ownWrite !== undefined) {
      return Promise.resolve(
        ownWrite.step.value === null
          ? undefined
          : { key, value: ownWrite.step.value!, revision: ownWrite.revision },
      );
    }
    return this.#readStored(key);
  }

  /** Like {@link Draft.read}, and also says whether the entry expires after the transaction's own writes. */
  async readWithExpiry(key: string): Promise<KvEntry | undefined> {
    const step = this.#writtenByKey.get(key)?.step;
    const entry = await this.read(key);
    if (entry === undefined || step === undefined) return entry;
    const keptEntry = step.keepTtl ? await this.#readStored(key) : undefined;
    return markExpiring(entry, keptEntry === undefined ? step.ttl !== undefined : keptEntry.isExpiring);
  }

  #readStored(key: string): Promise<KvEntry | undefined> {
    if (!this.#readsByKey.has(key)) {
      const readCount = this.#readsByKey.size + 1;
      const loadEntry = async (kv: Kv, { progressed }: KvOptions): Promise<KvEntry | undefined> => {
        this.#checkSupported(kv, readCount);
        const entry = await kv.get(key, { progressed, withExpiry: true });
        this.#readRevisions.set(key, entry?.revision ?? 0);
        return entry;
      };
      this.#readsByKey.set(key, this.store.use(loadEntry, this.call, `get ${bucketOf(key)}`));
    }
    return this.#readsByKey.get(key)!;
  }

  /** Records a write for the commit. */
  async write(write: BucketWrite): Promise<number> {
    const { step, step: { key } } = write;
    write.publish?.prepared.keep();
    if (step.revision !== undefined && !this.#readRevisions.has(key)) await this.read(key);
    const earlierWrite = this.#writtenByKey.get(key);
    const currentRevision = earlierWrite?.revision ?? this.#readRevisions.get(key);
    if (step.revision !== undefined && step.revision !== currentRevision) throw revisionConflictError(step);
    this.#writes.push(write);
    const revision = step.value === null ? 0 : Number.MAX_SAFE_INTEGER - this.#writes.length;
    this.#writtenByKey.set(key, { step: combineWrites(earlierWrite?.step, step), revision });
    return revision;
  }

  /**
   * Runs an `update`, and repeats it if another operation of the same transaction wrote the key between its read and
   * its write.
   */
  async run<T>(_key: string, attempt: UpdateAttempt<T>, call?: WaitingCall): Promise<T> {
    for (;;) {
      const result = await attempt(() => {});
      if (result !== CONFLICT) return result;
      await this.store.loop.next();
      if (call?.remaining() === 0) throw endedContext(undefined, "muon.kv");
    }
  }

  /** Commits all writes. Returns `false` if an entry has changed since it was read. */
  async commit(): Promise<boolean> {
    if (this.#writes.length === 0) return await this.isConsistent();
    let afterCommit: readonly Promise<void>[] = [];
    const isCommitted = await this.#withStore(async (kv, options) => {
      const { store } = this;
      const writesByFence = new Map<string, BucketWrite>();
      const eventSteps: KvStep[] = [];
      this.#checkSupported(kv, this.#writtenByKey.size);
      const entrySteps = this.#buildSteps();
      const pendingHiding = store.openLoops.hideCreated(kv, entrySteps, options);
      if (pendingHiding !== undefined) await pendingHiding;
      for (const write of this.#writes) {
        checkStoreSupportsWrite(kv, write);
        // A transaction that has read an entry is conditional as a whole.
        if (this.#readRevisions.size === 0) checkCallMayWrite(this.call, write);
        for (const fence of write.fences) {
          writesByFence.set(`${fence.token} ${fence.lock}`, { ...write, fences: [fence] });
        }
        if (write.publish !== undefined) {
          eventSteps.push(store.publication(write.publish, this.call as Parent | undefined));
        }
      }
      const events = orderStepsForCommit(eventSteps);
      const steps = entrySteps.concat(events);
      for (const { fences } of writesByFence.values()) steps.push(fenceConditionOf(fences[0]!));
      this.#checkSupported(kv, steps.length);
      this.isSent = true;
      const revision = await kv.commit(steps, options);
      if (revision !== undefined) {
        afterCommit = events.flatMap((event): Promise<void> | never[] =>
          store.committed(event, revision, this.call) ?? []
        );
        return true;
      }
      for (const write of writesByFence.values()) await checkLocksAreHeld(kv, write, options);
      return false;
    });
    for (const pending of afterCommit) await pending;
    return isCommitted;
  }

  /**
   * Whether the reads form a consistent snapshot: at some moment, all entries had the revisions that were read. Writes
   * nothing.
   */
  async isConsistent(): Promise<boolean> {
    if (this.#readRevisions.size < 2) return true;
    const conditions = Array.from(this.#readRevisions, ([key, revision]) => ({ key, revision }));
    this.isSent = true;
    return await this.#withStore((kv, options) => kv.commit(conditions, options)) !== undefined;
  }

  /** Whether the draft has read and written a key whose mutex another operation of this process holds or waits for. */
  wouldOvertakeWaiters(): boolean {
    for (const key of this.#writtenByKey.keys()) {
      if (this.#readRevisions.has(key) && this.store.keyMutexes.isLocked(key)) return true;
    }
    return false;
  }

  /** After a conflict, returns the keys whose mutexes the next attempts should hold. */
  async contendedKeys(): Promise<string[]> {
    const keys = [...this.#readRevisions.keys()];
    if (!this.isSent) return keys.filter((key) => this.store.keyMutexes.isLocked(key));
    const entries = await this.#withStore((kv, options) =>
      Promise.all(keys.map((key) => kv.get(key, options)))
    );
    return keys.filter((key, index) => (entries[index]?.revision ?? 0) !== this.#readRevisions.get(key));
  }

  /** Returns one step for each key. Deletes come first, because they free unique values for the other steps. */
  #buildSteps(): KvStep[] {
    const [deleteSteps, otherSteps]: [KvStep[], KvStep[]] = [[], []];
    for (const { step } of this.#writtenByKey.values()) {
      (step.value === null ? deleteSteps : otherSteps).push(
        withCondition(step, this.#readRevisions.get(step.key)),
      );
    }
    for (const [key, revision] of this.#readRevisions) {
      if (!this.#writtenByKey.has(key)) otherSteps.push({ key, revision });
    }
    return deleteSteps.concat(otherSteps);
  }

  #checkSupported({ name, can }: Kv, steps: number): void {
    const { url } = this.store;
    if (can.steps === 1 || storeWeaknessOf(can) !== undefined) throw missingAbilityError(url, "steps");
    if (name === "muon" && this.#bucketNames.size > 1) {
      const message =
        `In the store ${url}, each bucket may be in another database, so a transaction cannot have ` +
        `${[...this.#bucketNames].join(" and ")}. Use one bucket, or choose the database itself with --kv`;
      throw new MuonError("unimplemented", message, { id: "muon.kv" });
    }
    if (steps <= can.steps) return;
    const message =
      `A transaction in the store ${url} may have at most ${can.steps} keys, events and locks. Nothing was written`;
    throw new MuonError("resource_exhausted", message, { id: "muon.kv" });
  }

  #withStore<T>(work: (kv: Kv, options: KvOptions) => Promise<T>): Promise<T> {
    return this.store.use(work, this.call, `transaction ${[...this.#bucketNames].join()}`);
  }
}

/** Returns one step that has the effect of two consecutive writes to a key. */
function combineWrites(earlierWrite: KvStep | undefined, step: KvStep): KvStep {
  if (earlierWrite === undefined || !step.keepTtl) return step;
  return earlierWrite.value === null ? { ...step, keepTtl: false } : { ...earlierWrite, value: step.value! };
}

/** Replaces a step's revision condition, which may be synthetic, with the revision that was read from the store. */
function withCondition(step: KvStep, revision: number | undefined): KvStep {
  if (step.revision === revision) return step;
  const { revision: _, ...write } = step;
  return revision === undefined ? write : { ...write, revision };
}
