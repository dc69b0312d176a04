/**
 * Transactions: a function reads and writes several entries, and runs again if another writer has changed an entry that
 * it has read.
 *
 * @module
 */

import { withTrackedCalls } from "../../runtime/client/detachment.ts";
import type { Context } from "../../runtime/base/model/context.ts";
import {
  ignoreAfterFailure,
  type RepeatedFunction,
  withinRepeatedFunction,
} from "../../runtime/base/model/repeated_function.ts";
import type { Resource } from "../../runtime/base/model/resource.ts";
import { bucketOf } from "../store/kv.ts";
import { type BucketCore, bucketCoreOf } from "./bucket.ts";
import type { Bucket, WriteOptions } from "./bucket_types.ts";
import { Draft } from "./draft.ts";
import type { Store } from "./stores.ts";
import { CONFLICT } from "./key_mutexes.ts";

/** A bucket or table within a transaction. Its reads see the writes of the transaction. */
export interface TransactionBucket<T> extends Pick<Bucket<T>, "get" | "update" | "delete"> {
  /**
   * Writes a value, as {@link Bucket.set} does. It returns no entry, because the revision is known only after the
   * commit.
   */
  set(key: string, value: T, options?: WriteOptions): Promise<void>;
}

/** The argument that {@link transaction} passes to its function. */
export interface Transaction {
  /** Returns a bucket or table whose operations belong to the transaction. */
  use<T>(bucket: Resource<Bucket<T>>): TransactionBucket<T>;
  /**
   * The same as the first signature. This duplicate makes the compiler accept `transaction(tx, …)`, without a change to
   * the type of `transaction`.
   */
  use<T>(bucket: Resource<Bucket<T>>): TransactionBucket<T>;
}

type TransactionWork<R> = (tx: Transaction) => R | Promise<R>;

/** A transaction warns after `conflicts` conflicts, and at most once in `pause` ms for each bucket. */
const CONFLICT_WARNING = { conflicts: 5, pause: 60_000 } as const;

const attemptsByTx = new WeakMap<object, TransactionAttempt>();

/**
 * Reads and writes entries in the buckets and tables of one store atomically: all writes take effect, or none. Returns
 * the result of `work`.
 *
 * @param caller The context of a handler, a service or a mesh. With the `tx` of a transaction, `work` becomes a part of
 * that transaction.
 * @param work Runs again if an entry that it has read has changed, until the deadline of the call. If it throws, or one of
 * its operations fails, nothing is written.
 * @throws {TypeError} If `work` reads or writes a bucket without `tx`, publishes an event, or changes a run.
 * @throws {MuonError} `failed_precondition` for buckets of two stores; `unimplemented`, if the store has no
 *   transactions; `resource_exhausted` for too many keys and events. After `unavailable`, the commit may still have
 *   happened.
 *
 * @example
 * ```ts
 * await transaction(ctx, async (tx) => {
 *   await tx.use(accounts).update(from, (cents = 0) => cents - amount);
 *   await tx.use(accounts).update(to, (cents = 0) => cents + amount);
 * });
 * ```
 */
export function transaction<R>(
  caller: Pick<Context, "use">,
  work: (tx: Transaction) => R | Promise<R>,
): Promise<R> {
  if (typeof caller?.use !== "function" || typeof work !== "function") {
    return Promise.reject(
      new TypeError("Call transaction(ctx, async (tx) => …) with a context, a service or a mesh"),
    );
  }
  return attemptsByTx.get(caller)?.track(() => work(caller as Transaction)) ??
    withTrackedCalls({ runUntilCommitted }, caller as Context).runUntilCommitted(caller, work);
}

async function runUntilCommitted<R>(caller: Pick<Context, "use">, work: TransactionWork<R>): Promise<R> {
  const firstAttempt = new TransactionAttempt(caller);
  const result = await firstAttempt.run(work, { holdsMutexes: false });
  if (result !== CONFLICT) return result;
  const { store, call } = firstAttempt.draft!;
  const contendedKeys = new Set(await firstAttempt.draft!.contendedKeys());
  for (let conflictCount = 1;;) {
    const outcome = await store.keyMutexes.retry([...contendedKeys], async () => {
      await store.loop.next();
      const attempt = new TransactionAttempt(caller);
      const result = await attempt.run(work, { holdsMutexes: true });
      if (result !== CONFLICT) return { result };
      const previousCount = contendedKeys.size;
      for (const key of await attempt.draft!.contendedKeys()) contendedKeys.add(key);
      if (++conflictCount >= CONFLICT_WARNING.conflicts) warnOfConflicts(store, contendedKeys, conflictCount);
      // If another key has become contended, leave this retry loop, and start a new one that also holds that key's
      // mutex.
      return contendedKeys.size === previousCount ? CONFLICT : undefined;
    }, call).catch((error) => {
      // Also warn at the deadline, because a slow function may not reach the number of conflicts before then.
      if (call?.signal.aborted || call?.remaining() === 0) {
        warnOfConflicts(store, contendedKeys, conflictCount);
      }
      throw error;
    });
    if (outcome !== undefined) return outcome.result;
  }
}

/**
 * Logs that a transaction keeps having conflicts. The warning names the buckets, and not the keys, which may be
 * secrets.
 */
function warnOfConflicts(store: Store, keys: ReadonlySet<string>, conflicts: number): void {
  const { conflictWarningTimes } = store;
  const now = store.system.clock.now();
  for (const bucket of Array.from(keys, bucketOf)) {
    if (now < (conflictWarningTimes.get(bucket) ?? -Infinity) + CONFLICT_WARNING.pause) continue;
    conflictWarningTimes.set(bucket, now);
    store.log.warn(
      "a transaction keeps losing to other writes. Make its function shorter, or keep such rows in SQL",
      { bucket, conflicts },
    );
  }
}

/** One attempt of a transaction: one run of the user's function. */
class TransactionAttempt implements RepeatedFunction {
  readonly caller = "a transaction";
  /** What the function has read and written; `undefined` until it uses a bucket. */
  draft: Draft | undefined;
  hasEnded = false;
  readonly #context: Pick<Context, "use">;
  readonly #buckets = new Map<unknown, BucketCore>();
  /**
   * The errors of operations that failed while the function ran. Their unhandled rejections are ignored, and each error
   * maps to the function that ends that.
   */
  readonly #ignoredErrors = new Map<unknown, (() => void) | undefined>();
  #runningCount = 0;
  #failure: { readonly error: unknown } | undefined;
  #hasFailed = false;

  constructor(context: Pick<Context, "use">) {
    this.#context = context;
  }

  async run<R>(
    work: TransactionWork<R>,
    { holdsMutexes }: { readonly holdsMutexes: boolean },
  ): Promise<R | typeof CONFLICT> {
    try {
      const tx: Transaction = { use: (resource) => this.#useBucket(resource) as never };
      attemptsByTx.set(tx, this);
      const result = await withinRepeatedFunction(this, () => work(tx));
      this.hasEnded = true;
      // Fail the attempt if any operation has failed. The program may not have seen the error, and the other writes
      // must not be committed without that operation.
      if (this.#failure !== undefined) {
        this.#hasFailed = true;
        // Wait for the end of this tick of the event loop. The runtime reports an unhandled rejection before then, and
        // the transaction's own rejection must come after it.
        await this.#endOfTick();
        throw this.#failure.error;
      }
      if (this.#runningCount > 0) throw notAwaitedError("Nothing was written");
      if (this.draft === undefined) return result;
      // Treat it as a conflict if other operations wait for one of the keys. Otherwise new transactions would keep
      // overtaking those that have had a conflict.
      if (!holdsMutexes && this.draft.wouldOvertakeWaiters()) return CONFLICT;
      let pendingCommit = this.draft.commit();
      for (const bucket of this.#buckets.values()) pendingCommit = bucket.withPublicErrors(pendingCommit);
      return await pendingCommit ? result : CONFLICT;
    } catch (error) {
      this.hasEnded = this.#hasFailed = true;
      for (const [ignored, stopIgnoring] of this.#ignoredErrors) {
        if (ignored === error) stopIgnoring?.();
        else void this.#endOfTick().then(stopIgnoring);
      }
      if (this.draft === undefined || this.draft.isSent || await this.draft.isConsistent()) throw error;
      return CONFLICT;
    }
  }

  #useBucket(resource: Resource<unknown>): TransactionBucket<unknown> {
    return {
      get: (key) => this.#performOperation(resource, (bucket) => bucket.get(key)),
      set: (key, value, options) =>
        this.#performOperation(resource, async (bucket) => void await bucket.set(key, value, options)),
      update: (key, change, options) =>
        this.#performOperation(resource, (bucket) => bucket.update(key, change, options)),
      delete: (key, options) => this.#performOperation(resource, (bucket) => bucket.delete(key, options)),
    };
  }

  #performOperation<T>(
    resource: Resource<unknown>,
    operation: (bucket: BucketCore) => Promise<T>,
  ): Promise<T> {
    return this.track(() => operation(this.#buckets.get(resource) ?? this.#joinBucket(resource)));
  }

  /**
   * Runs one operation or nested function of the transaction. If it fails, or is still running when the transaction's
   * function ends, nothing is written.
   */
  track<T>(part: () => T | Promise<T>): Promise<T> {
    if (this.hasEnded) {
      const error = notAwaitedError("This operation has no effect");
      const rejectedPromise = Promise.reject(error);
      if (this.#hasFailed) rejectedPromise.catch(() => ignoreAfterFailure(error));
      return rejectedPromise;
    }
    const result = (async () => await part())();
    this.#runningCount++;
    result.then(() => this.#runningCount--, (error) => {
      if (this.#hasFailed && error !== this.#failure?.error) ignoreAfterFailure(error);
      if (!this.hasEnded && !this.#ignoredErrors.has(error)) {
        this.#ignoredErrors.set(error, ignoreAfterFailure(error));
      }
      this.#failure ??= { error };
    });
    return result;
  }

  #endOfTick(): Promise<void> {
    const platform = this.draft?.store.system.platform;
    return new Promise((resolve) => platform === undefined ? resolve() : platform.endOfTurn(resolve));
  }

  #joinBucket(resource: Resource<unknown>): BucketCore {
    const plainBucket = bucketCoreOf(
      this.#context.use(resource),
      "transaction(ctx, (tx) => tx.use(bucket)…)",
    );
    const { options, call } = plainBucket.binding();
    (this.draft ??= new Draft(options.store, call, this)).add(options);
    const bucket = plainBucket.within(call, this.draft);
    this.#buckets.set(resource, bucket);
    return bucket;
  }
}

function notAwaitedError(consequence: string): TypeError {
  return new TypeError(
    `The function of a transaction has ended before an operation. ${consequence}: await each operation`,
  );
}
