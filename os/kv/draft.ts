/**
 * Collects the reads and writes of a transaction, and sends them as one commit. Each read becomes a condition on the revision
 * of its entry, so the store needs no open transaction and no lock.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { Parent } from "../../runtime/server/server_call.ts";
import { inOneCommit } from "../outbox/outbox_entries.ts";
import { cannot, weaknessOf } from "../store/abilities.ts";
import { conditionOf } from "../store/fence.ts";
import { bucketOf, type Kv, type KvEntry, type KvOptions, type KvStep } from "../store/kv.ts";
import { type BucketOptions, type BucketWrite, checkLocks, checkWrite, conflictOf } from "./bucket_writes.ts";
import type { Store, StoreCall } from "./stores.ts";
import { type Attempt, CONFLICT } from "./turns.ts";

/** The reads and writes of one attempt. Buckets use a draft in place of their store. */
export class Draft {
  readonly store: Store;
  readonly call: StoreCall | undefined;
  /** Whether the commit has left. After an error, its outcome may then be unknown. */
  isSent = false;
  readonly #buckets = new Set<string>();
  readonly #reads = new Map<string, Promise<KvEntry | undefined>>();
  /** What the finished reads have found; 0 for a missing entry. */
  readonly #revisions = new Map<string, number>();
  readonly #writes: BucketWrite[] = [];
  /** The result of the writes of each key, with a made-up revision by which `update` notices further writes. */
  readonly #written = new Map<string, { readonly step: KvStep; readonly revision: number }>();

  constructor(store: Store, call: StoreCall | undefined) {
    this.store = store;
    this.call = call;
  }

  /** @throws {MuonError} `failed_precondition`, if the bucket is in another store. */
  add({ name, store }: BucketOptions): void {
    // `muon:` is one service for buckets, and another for tables. It refuses several buckets with a clearer error.
    if (store === this.store || [store, this.store].every(({ url }) => /^muon(:|$)/.test(url))) {
      return void this.#buckets.add(name);
    }
    const [first] = this.#buckets;
    throw new MuonError(
      "failed_precondition",
      `A transaction needs one store, but ${first} is in ${this.store.url} and ${name} in another, ${store.url}. ` +
        "Choose one database for both with --kv, and without --db. In a Worker, set MUON_KV",
      { id: "muon.kv" },
    );
  }

  /** Returns an entry as the transaction sees it. The store is asked once for each key. */
  read(key: string): Promise<KvEntry | undefined> {
    const own = this.#written.get(key);
    if (own !== undefined) {
      return Promise.resolve(
        own.step.value === null ? undefined : { key, value: own.step.value!, revision: own.revision },
      );
    }
    if (!this.#reads.has(key)) {
      const count = this.#reads.size + 1;
      const load = async (kv: Kv, { progressed }: KvOptions): Promise<KvEntry | undefined> => {
        this.#check(kv, count);
        const entry = await kv.get(key, { progressed });
        this.#revisions.set(key, entry?.revision ?? 0);
        return entry;
      };
      this.#reads.set(key, this.store.use(load, this.call, `get ${bucketOf(key)}`));
    }
    return this.#reads.get(key)!;
  }

  /** Keeps a write for the commit. */
  async write(write: BucketWrite): Promise<number> {
    const { step, step: { key } } = write;
    write.publish?.passed.keep();
    if (step.revision !== undefined && !this.#revisions.has(key)) await this.read(key);
    const earlier = this.#written.get(key);
    const current = earlier?.revision ?? this.#revisions.get(key);
    if (step.revision !== undefined && step.revision !== current) throw conflictOf(step);
    this.#writes.push(write);
    const revision = step.value === null ? 0 : Number.MAX_SAFE_INTEGER - this.#writes.length;
    this.#written.set(key, { step: combined(earlier?.step, step), revision });
    return revision;
  }

  /** Repeats an `update` until no other operation of the transaction has come between its read and its write. */
  async run<T>(_key: string, attempt: Attempt<T>, signal?: AbortSignal): Promise<T> {
    for (;; signal?.throwIfAborted()) {
      const result = await attempt(() => {});
      if (result !== CONFLICT) return result;
      await this.store.loop.next();
    }
  }

  /** Writes everything. Returns `false` if an entry has changed since it was read. */
  commit(): Promise<boolean> {
    if (this.#writes.length === 0) return this.isConsistent();
    return this.#use(async (kv, options) => {
      const { store } = this;
      const fenced = new Map<string, BucketWrite>();
      const published: KvStep[] = [];
      this.#check(kv, this.#written.size);
      for (const write of this.#writes) {
        checkWrite(kv, write);
        for (const fence of write.fences) {
          fenced.set(`${fence.token} ${fence.lock}`, { ...write, fences: [fence] });
        }
        if (write.publish !== undefined) {
          published.push(store.publication(write.publish, this.call as Parent | undefined));
        }
      }
      const events = inOneCommit(published);
      const steps = this.#steps().concat(events);
      for (const { fences } of fenced.values()) steps.push(conditionOf(fences[0]!));
      this.#check(kv, steps.length);
      this.isSent = true;
      const revision = await kv.commit(steps, options);
      if (revision !== undefined) {
        for (const event of events) store.committed(event, revision);
        return true;
      }
      for (const write of fenced.values()) await checkLocks(kv, write, options);
      return false;
    });
  }

  /** Whether there was a moment at which all entries were as they were read. Writes nothing. */
  async isConsistent(): Promise<boolean> {
    if (this.#revisions.size < 2) return true;
    const conditions = Array.from(this.#revisions, ([key, revision]) => ({ key, revision }));
    this.isSent = true;
    return await this.#use((kv, options) => kv.commit(conditions, options)) !== undefined;
  }

  /** Whether it changes an entry for which others in this process have or await a turn. */
  overtakes(): boolean {
    for (const key of this.#written.keys()) {
      if (this.#revisions.has(key) && this.store.turns.isTaken(key)) return true;
    }
    return false;
  }

  /** After a conflict, returns the keys for which the next attempts should take turns. */
  async contendedKeys(): Promise<string[]> {
    const keys = [...this.#revisions.keys()];
    if (!this.isSent) return keys.filter((key) => this.store.turns.isTaken(key));
    const entries = await this.#use((kv, options) => Promise.all(keys.map((key) => kv.get(key, options))));
    return keys.filter((key, at) => (entries[at]?.revision ?? 0) !== this.#revisions.get(key));
  }

  /** Returns one step for each key. Deletes go first, because they free unique values. */
  #steps(): KvStep[] {
    const [deletes, others]: [KvStep[], KvStep[]] = [[], []];
    for (const { step } of this.#written.values()) {
      (step.value === null ? deletes : others).push(withCondition(step, this.#revisions.get(step.key)));
    }
    for (const [key, revision] of this.#revisions) {
      if (!this.#written.has(key)) others.push({ key, revision });
    }
    return deletes.concat(others);
  }

  #check({ name, can }: Kv, steps: number): void {
    const { url } = this.store;
    if (can.steps === 1 || weaknessOf(can) !== undefined) throw cannot(url, "steps");
    if (name === "muon" && this.#buckets.size > 1) {
      const message =
        `In the store ${url}, each bucket may be in another database, so a transaction cannot have ` +
        `${[...this.#buckets].join(" and ")}. Use one bucket, or choose the database itself with --kv`;
      throw new MuonError("unimplemented", message, { id: "muon.kv" });
    }
    if (steps <= can.steps) return;
    const message =
      `A transaction in the store ${url} may have at most ${can.steps} keys, events and locks. Nothing was written`;
    throw new MuonError("resource_exhausted", message, { id: "muon.kv" });
  }

  #use<T>(work: (kv: Kv, options: KvOptions) => Promise<T>): Promise<T> {
    return this.store.use(work, this.call, `transaction ${[...this.#buckets].join()}`);
  }
}

/** Returns the step that has the effect of two writes of a key. */
function combined(earlier: KvStep | undefined, step: KvStep): KvStep {
  if (earlier === undefined || !step.keepTtl) return step;
  return earlier.value === null ? { ...step, keepTtl: false } : { ...earlier, value: step.value! };
}

/** Replaces the condition of a step, which may be a made-up revision, with the revision that was read from the store. */
function withCondition(step: KvStep, revision: number | undefined): KvStep {
  if (step.revision === revision) return step;
  const { revision: _, ...write } = step;
  return revision === undefined ? write : { ...write, revision };
}
