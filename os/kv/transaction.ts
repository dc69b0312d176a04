/**
 * Transactions: a function reads and writes several entries, and runs again if somebody else has changed what it has read.
 *
 * @module
 */

import { counted } from "../../runtime/client/detachment.ts";
import type { Context } from "../../runtime/model/context.ts";
import {
  ignoreAfterFailure,
  type OpenTransaction,
  openTransaction,
  warnOfEscape,
  withinTransaction,
} from "../../runtime/model/open_transaction.ts";
import type { Resource } from "../../runtime/model/resource.ts";
import { bucketOf } from "../store/kv.ts";
import { type BucketCore, coreOf } from "./bucket.ts";
import type { Bucket, WriteOptions } from "./bucket_types.ts";
import { Draft } from "./draft.ts";
import type { Store } from "./stores.ts";
import { CONFLICT } from "./turns.ts";

/** A bucket or table within a transaction. Its reads see the writes of the transaction. */
export interface TransactionBucket<T> extends Pick<Bucket<T>, "get" | "update" | "delete"> {
  /** Writes a value, as {@link Bucket.set} does. The entry gets its revision only with the commit. */
  set(key: string, value: T, options?: WriteOptions): Promise<void>;
}

/** What the function of {@link transaction} gets. */
export interface Transaction {
  /** Returns a bucket or table whose operations belong to the transaction. */
  use<T>(bucket: Resource<Bucket<T>>): TransactionBucket<T>;
  /** The same. With a second signature, the compiler accepts `transaction(tx, …)`, whose own type must not change. */
  use<T>(bucket: Resource<Bucket<T>>): TransactionBucket<T>;
}

type Work<R> = (tx: Transaction) => R | Promise<R>;

/** What all attempts of a transaction share. */
interface SharedByAttempts {
  readonly caller: Pick<Context, "use">;
  /** The transaction whose function has begun this one without `tx`. */
  readonly outer: OpenTransaction | undefined;
}

/** Number of conflicts after which a transaction warns, and the time between two such warnings for a bucket, in ms. */
const LOSING = { conflicts: 5, pause: 60_000 } as const;

const attempts = new WeakMap<object, TransactionAttempt>();
/** When each store has last warned of conflicts in a bucket, in ms on the steady clock. */
const lastWarnings = new WeakMap<Store, Map<string, number>>();

/**
 * Reads and writes entries of the buckets and tables of one store, all or nothing. Returns the result of `work`.
 *
 * @param caller The context of a handler, a service or a mesh. With the `tx` of a transaction, `work` becomes a part of
 * that transaction.
 * @param work Runs again if an entry that it has read has changed, until the deadline of the call. If it throws, or one of
 * its operations fails, nothing is written.
 * @throws {MuonError} `failed_precondition` for buckets of two stores; `unimplemented`, if the store cannot do it;
 * `resource_exhausted` for too many keys and events. After `unavailable`, the commit may still have happened.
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
  return attempts.get(caller)?.track(() => work(caller as Transaction)) ??
    counted({ runUntilCommitted }, caller as Context).runUntilCommitted(caller, work);
}

async function runUntilCommitted<R>(caller: Pick<Context, "use">, work: Work<R>): Promise<R> {
  const shared = { caller, outer: openTransaction() };
  const first = new TransactionAttempt(shared);
  const result = await first.run(work, { hasTurn: false });
  if (result !== CONFLICT) return result;
  const { store, call } = first.draft!;
  const contended = new Set(await first.draft!.contendedKeys());
  for (let conflicts = 1;;) {
    const outcome = await store.turns.retry([...contended], async () => {
      await store.loop.next();
      call?.signal.throwIfAborted();
      const attempt = new TransactionAttempt(shared);
      const result = await attempt.run(work, { hasTurn: true });
      if (result !== CONFLICT) return { result };
      const known = contended.size;
      for (const key of await attempt.draft!.contendedKeys()) contended.add(key);
      if (++conflicts >= LOSING.conflicts) warnOfConflicts(store, contended, conflicts);
      // A further key needs new turns.
      return contended.size === known ? CONFLICT : undefined;
    }, call?.signal).catch((error) => {
      // A slow function has only a few attempts until the deadline.
      if (call?.signal.aborted || call?.remaining() === 0) warnOfConflicts(store, contended, conflicts);
      throw error;
    });
    if (outcome !== undefined) return outcome.result;
  }
}

/** Names the buckets, and not the keys, which may be secrets. */
function warnOfConflicts(store: Store, keys: ReadonlySet<string>, conflicts: number): void {
  const [last, now] = [lastWarnings.get(store) ?? new Map<string, number>(), store.system.clock.now()];
  for (const bucket of Array.from(keys, bucketOf)) {
    if (now < (last.get(bucket) ?? -Infinity) + LOSING.pause) continue;
    lastWarnings.set(store, last.set(bucket, now));
    store.log.warn(
      "a transaction keeps losing to other writes. Make its function shorter, or keep such rows in SQL",
      { bucket, conflicts },
    );
  }
}

/** One run of the user's function. */
class TransactionAttempt implements OpenTransaction {
  /** What the function has read and written; `undefined` until it uses a bucket. */
  draft: Draft | undefined;
  hasEnded = false;
  readonly #shared: SharedByAttempts;
  readonly #buckets = new Map<unknown, BucketCore>();
  /** The errors of operations that have failed while the function ran, each with the function that stops ignoring it. */
  readonly #ignored = new Map<unknown, (() => void) | undefined>();
  #running = 0;
  #failure: { readonly error: unknown } | undefined;
  #hasFailed = false;

  constructor(shared: SharedByAttempts) {
    this.#shared = shared;
  }

  async run<R>(work: Work<R>, { hasTurn }: { readonly hasTurn: boolean }): Promise<R | typeof CONFLICT> {
    try {
      const tx: Transaction = { use: (resource) => this.#use(resource) as never };
      attempts.set(tx, this);
      const result = await withinTransaction(this, () => work(tx));
      this.hasEnded = true;
      // The program may not have seen this error, and the other writes must not be committed alone.
      if (this.#failure !== undefined) {
        this.#hasFailed = true;
        // The runtime reports an unhandled rejection before the end of its turn. The transaction's own must come later.
        await this.#endOfTurn();
        throw this.#failure.error;
      }
      if (this.#running > 0) throw notAwaited("Nothing was written");
      if (this.draft === undefined) return result;
      // Otherwise new transactions would overtake those that have had a conflict, again and again.
      if (!hasTurn && this.draft.overtakes()) return CONFLICT;
      let committing = this.draft.commit();
      for (const bucket of this.#buckets.values()) committing = bucket.explained(committing);
      return await committing ? result : CONFLICT;
    } catch (error) {
      this.hasEnded = this.#hasFailed = true;
      for (const [ignored, stop] of this.#ignored) {
        if (ignored === error) stop?.();
        else void this.#endOfTurn().then(stop);
      }
      if (this.draft === undefined || this.draft.isSent || await this.draft.isConsistent()) throw error;
      return CONFLICT;
    }
  }

  #use(resource: Resource<unknown>): TransactionBucket<unknown> {
    return {
      get: (key) => this.#perform(resource, (bucket) => bucket.get(key)),
      set: (key, value, options) =>
        this.#perform(resource, async (bucket) => void await bucket.set(key, value, options)),
      update: (key, change, options) =>
        this.#perform(resource, (bucket) => bucket.update(key, change, options)),
      delete: (key, options) => this.#perform(resource, (bucket) => bucket.delete(key, options)),
    };
  }

  #perform<T>(resource: Resource<unknown>, operation: (bucket: BucketCore) => Promise<T>): Promise<T> {
    return this.track(() => operation(this.#buckets.get(resource) ?? this.#join(resource)));
  }

  /** Runs a part of the transaction. If the part fails, or has not ended with the function, nothing is written. */
  track<T>(part: () => T | Promise<T>): Promise<T> {
    if (this.hasEnded) {
      const error = notAwaited("This operation has no effect");
      const refusal = Promise.reject(error);
      if (this.#hasFailed) refusal.catch(() => ignoreAfterFailure(error));
      return refusal;
    }
    const result = (async () => await part())();
    this.#running++;
    result.then(() => this.#running--, (error) => {
      if (this.#hasFailed && error !== this.#failure?.error) ignoreAfterFailure(error);
      if (!this.hasEnded && !this.#ignored.has(error)) this.#ignored.set(error, ignoreAfterFailure(error));
      this.#failure ??= { error };
    });
    return result;
  }

  #endOfTurn(): Promise<void> {
    const platform = this.draft?.store.system.platform;
    return new Promise((resolve) => platform === undefined ? resolve() : platform.endOfTurn(resolve));
  }

  #join(resource: Resource<unknown>): BucketCore {
    const outside = coreOf(this.#shared.caller.use(resource), "transaction(ctx, (tx) => tx.use(bucket)…)");
    const { options, call } = outside.binding();
    const { outer } = this.#shared;
    if (outer !== undefined && this.draft === undefined) {
      const cure = "Join the outer transaction with transaction(tx, …)";
      warnOfEscape(outer, { effect: "a further transaction", cure, context: call }, options.store.log);
    }
    (this.draft ??= new Draft(options.store, call)).add(options);
    const bucket = outside.within(call, this.draft);
    this.#buckets.set(resource, bucket);
    return bucket;
  }
}

function notAwaited(consequence: string): TypeError {
  return new TypeError(
    `The function of a transaction has ended before an operation. ${consequence}: await each operation`,
  );
}
