/**
 * Locks as entries of a store. A lock is a key with a time to live, and its revision is the fencing token.
 *
 * @module
 */

import type { BuiltInResource, Resource, ResourceContext } from "../../runtime/base/model/resource.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { untilAborted } from "../../runtime/base/util/async.ts";
import { text, utf8 } from "../../runtime/base/util/bytes.ts";
import { type Fence, fenceConditionOf, LOCKS_BUCKET } from "../store/fence.ts";
import type { KvEntry, KvStep } from "../store/kv.ts";
import { isRetryable } from "../store/retries.ts";
import { type Store, type StoreCall, stores } from "../kv/stores.ts";
import { LOCK_QUEUE_SUFFIX, LockWaiter } from "./lock_queue.ts";
import type { LockHolder } from "./sync.ts";

/** The default, shortest and longest time to live of a lock, in ms. */
export const LOCK_TTL = { default: 15_000, min: 100, max: 86_400_000 } as const;
/** The delay before the next attempt after the store could not be reached, in ms. */
const RETRY_DELAY = 250;

/** A request for a lock. */
export interface LockRequest {
  /** Name of the lock, or `name/key`. */
  readonly lock: string;
  /** Name of the holder. */
  readonly node: string;
  /** Time to live, in ms. */
  readonly ttl: number;
  /** The call whose handler requests the lock. */
  readonly call?: StoreCall | undefined;
}

/** A lock that the store has granted. */
export interface LockGrant extends Fence {
  /** Time to live, in ms. */
  readonly ttl: number;
  /**
   * When the request was sent, in ms on the monotonic clock. The lock's time to live cannot have begun before this
   * time.
   */
  readonly requestedAt: number;
}

/** A lock as it is stored. */
export interface StoredLock extends LockHolder, Fence {
  /** Time to live, in ms. */
  readonly ttl: number;
}

/** Acquires, renews and releases locks. Leases and the service `muon.sync` use it. */
export class LockStore {
  /** The store of the locks. */
  readonly store: Store;
  readonly #context: ResourceContext;
  /**
   * For each lock, a promise that settles when this process's last waiter is done. Waiters run one after another, so
   * only the first waiter in a process watches the store.
   */
  readonly #lastWaiters = new Map<string, Promise<unknown>>();
  readonly #pendingQueueExits = new Set<Promise<void>>();

  constructor(context: ResourceContext) {
    this.#context = context;
    this.store = context.use(stores).of(LOCKS_BUCKET);
  }

  /**
   * Acquires a lock if it is free.
   *
   * @param queueStep The commit step that checks and updates the lock's queue of waiters. @default {the queue is ignored}
   */
  async take(
    { lock, node, ttl, call }: LockRequest,
    signal: AbortSignal,
    queueStep?: KvStep,
  ): Promise<LockGrant | undefined> {
    signal.throwIfAborted();
    const { clock } = this.#context.system;
    let pendingGrant: Promise<LockGrant | undefined> | undefined;
    const storeOperation = this.store.use(
      (kv, options) => {
        signal.throwIfAborted();
        const requestedAt = clock.now();
        const value = utf8(JSON.stringify({ node, since: Math.round(clock.wall()), ttl }));
        const step = { key: `${LOCKS_BUCKET}/${lock}`, revision: 0, ttl, value };
        return pendingGrant = kv.commit(
          queueStep === undefined || kv.can.steps === 1 ? [step] : [step, queueStep],
          options,
        )
          .then((token) => token === undefined ? undefined : { lock, token, ttl, requestedAt });
      },
      call,
      `lock ${lock.split("/", 1)[0]}`,
    );
    try {
      return await untilAborted(storeOperation, signal);
    } catch (error) {
      // Release the lock if the store still grants it after this error. If the release fails, too, the lock expires.
      pendingGrant?.then((lateGrant) => lateGrant && this.release(lateGrant)).catch(() => {});
      throw error;
    }
  }

  /** Waits for a lock and acquires it. Rejects with the signal's reason. */
  async wait(claim: LockRequest, signal: AbortSignal): Promise<LockGrant> {
    const previousWaiter = this.#lastWaiters.get(claim.lock) ?? Promise.resolve();
    const pendingGrant = untilAborted(previousWaiter, signal).then(() =>
      this.#acquireThroughQueue(claim, signal)
    );
    const waiterDone = Promise.allSettled([previousWaiter, pendingGrant]).then(() => {
      if (this.#lastWaiters.get(claim.lock) === waiterDone) this.#lastWaiters.delete(claim.lock);
    });
    this.#lastWaiters.set(claim.lock, waiterDone);
    // Keep the process alive with a timer, because a watch alone does not.
    const keepAliveTimer = this.#context.system.clock.after(2 ** 31 - 1, () => {}, { background: false });
    try {
      return await pendingGrant;
    } finally {
      keepAliveTimer.cancel();
    }
  }

  /** Restarts the time to live. Returns whether the lock was still held. */
  async renew(fence: Fence, ttl: number): Promise<boolean> {
    const steps = [{ ...fenceConditionOf(fence), ttl }];
    return await this.store.use((kv, options) => kv.commit(steps, options)) !== undefined;
  }

  /** Releases a lock. Returns whether it was still held. */
  async release(fence: Fence): Promise<boolean> {
    const steps: KvStep[] = [{ ...fenceConditionOf(fence), value: null }];
    return await this.store.use((kv, options) => kv.commit(steps, options)) !== undefined;
  }

  /** Returns a lock, or `undefined` if it is free. */
  async read(lock: string, call?: StoreCall): Promise<StoredLock | undefined> {
    const entry = await this.store.use((kv, options) => kv.get(`${LOCKS_BUCKET}/${lock}`, options), call);
    return entry && lockOf(entry);
  }

  /** Yields the named lock and the locks of its keys, but only those that are held. */
  async *held(name: string): AsyncGenerator<StoredLock, void> {
    const unkeyedLock = await this.read(name);
    if (unkeyedLock !== undefined) yield unkeyedLock;
    for await (const entry of this.store.list(`${LOCKS_BUCKET}/${name}/`)) {
      if (!entry.key.endsWith(LOCK_QUEUE_SUFFIX)) yield lockOf(entry);
    }
  }

  /** Resolves when all aborted waiters have left their queues. */
  async close(): Promise<void> {
    await Promise.all(this.#pendingQueueExits);
  }

  async #acquireThroughQueue(claim: LockRequest, signal: AbortSignal): Promise<LockGrant> {
    const { log, system } = this.#context;
    const waiter = new LockWaiter(this.store, claim.lock, system);
    const leaveQueue = () => {
      const queueExit = waiter.leave().then((): void => void this.#pendingQueueExits.delete(queueExit));
      this.#pendingQueueExits.add(queueExit);
    };
    // Start leaving the queue as soon as the signal aborts, because a closing mesh waits only for waiters that have
    // begun to leave.
    signal.addEventListener("abort", leaveQueue);
    try {
      for (let hasWarned = false;; await sleep(system.clock, RETRY_DELAY, { signal })) {
        try {
          do {
            const queueStep = waiter.dequeueStep();
            const grant = queueStep && await this.take(claim, signal, queueStep);
            if (grant !== undefined) return grant;
            const { can } = await this.store.open();
            signal.throwIfAborted();
            if (can.steps > 1) await untilAborted(waiter.enter(), signal);
          } while (await waiter.waitUntilNext(signal));
        } catch (error) {
          signal.throwIfAborted();
          if (!isRetryable(error)) throw error;
          if (!hasWarned) {
            log.warn("the store cannot be reached; still waiting for the lock", { lock: claim.lock, error });
          }
          hasWarned = true;
        }
      }
    } catch (error) {
      if (!signal.aborted) leaveQueue();
      throw error;
    } finally {
      signal.removeEventListener("abort", leaveQueue);
    }
  }
}

function lockOf({ key, value, revision }: KvEntry): StoredLock {
  const { node, since, ttl } = JSON.parse(text(value)) as StoredLock;
  return { lock: key.slice(LOCKS_BUCKET.length + 1), node, since, ttl, token: revision };
}

/** The resource that provides the {@link LockStore} to other resources. */
export const lockStore: Resource<LockStore> & BuiltInResource = {
  name: "locks",
  isBuiltIn: true,
  open: (context) => new LockStore(context),
  ready: ({ store }) => store.ready(LOCKS_BUCKET),
  close: (locks) => locks.close(),
};
