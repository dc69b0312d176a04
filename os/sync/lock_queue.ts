/**
 * The processes that wait for a lock, in the order of their arrival. The queue only makes a lock fair: a process that ignores it
 * still cannot get a lock that is held.
 *
 * @module
 */

import type { Timer } from "../../runtime/base/system/clock.ts";
import type { System } from "../../runtime/base/system/platform.ts";
import { uuid } from "../../runtime/base/system/entropy.ts";
import { iterateUntil } from "../../runtime/base/util/async.ts";
import { text, utf8 } from "../../runtime/base/util/bytes.ts";
import { LOCKS_BUCKET } from "../store/fence.ts";
import type { KvEntry, KvStep } from "../store/kv.ts";
import type { Store } from "../kv/stores.ts";

/**
 * The suffix that turns a lock's key into the key of its queue. With a common prefix, one watch reports both entries,
 * and an access rule for the lock covers both. The suffix cannot collide with a lock, because no lock has a control
 * character in its key.
 */
export const LOCK_QUEUE_SUFFIX = "/\x1fqueue";
/**
 * How long a waiter leaves a free lock to the waiters ahead of it, in ms: `first` for the first waiter, plus `further`
 * for each other waiter. It then skips them, because they may be dead.
 */
const GRACE_PERIOD = { first: 1_000, further: 100 } as const;
/** How long an unchanged queue stays in the store, in ms. Processes that are still waiting afterwards enter it again. */
const QUEUE_TTL = 3_600_000;

/** This process's entry in the queue of one lock, for the duration of one wait. */
export class LockWaiter {
  readonly #store: Store;
  readonly #system: Pick<System, "clock" | "entropy">;
  readonly #lockKey: string;
  readonly #queueKey: string;
  #id = "";
  /**
   * The ids in the queue when it was last read. Until the first read, the queue is assumed to be empty, so that
   * acquiring a free lock costs only one commit.
   */
  #waiterIds: readonly string[] = [];
  #revision = 0;
  #maySkipAhead = false;
  #queueEntryWrite: Promise<void> | undefined;

  constructor(store: Store, lock: string, system: Pick<System, "clock" | "entropy">) {
    this.#store = store;
    this.#system = system;
    this.#lockKey = `${LOCKS_BUCKET}/${lock}`;
    this.#queueKey = this.#lockKey + LOCK_QUEUE_SUFFIX;
  }

  /**
   * Returns the step to commit together with acquiring the lock. The step removes this waiter from the queue, and the
   * waiters ahead that have not taken the lock in time. Returns `undefined` if another waiter comes first.
   */
  dequeueStep(): KvStep | undefined {
    if (this.#revision === 0) return { key: this.#queueKey, revision: 0 };
    const position = this.#waiterIds.indexOf(this.#id);
    return position === 0 || position > 0 && this.#maySkipAhead
      ? this.#writeStepFor(this.#waiterIds.slice(position + 1))
      : undefined;
  }

  /** Enters the queue, unless this waiter is in it. */
  enter(): Promise<void> {
    this.#id ||= uuid(this.#system.entropy);
    this.#maySkipAhead = false;
    return this.#queueEntryWrite = this.#updateQueue((ids) =>
      ids.includes(this.#id) ? ids : [...ids, this.#id]
    );
  }

  /** Leaves the queue. This never rejects, because other waiters skip a waiter that fails to leave. */
  async leave(): Promise<void> {
    if (this.#queueEntryWrite === undefined) return;
    await this.#queueEntryWrite.then(() =>
      this.#updateQueue((ids) => ids.includes(this.#id) ? ids.filter((id) => id !== this.#id) : ids)
    ).catch(() => {});
  }

  /**
   * Waits until the lock is free for this waiter, or the waiter is no longer in the queue. Returns `false` if the watch
   * ends first. Each wait needs a new watch: a watch that has reported a free lock may report nothing if the lock is
   * quickly acquired and released again.
   */
  async waitUntilNext(signal: AbortSignal): Promise<boolean> {
    const kv = await this.#store.open();
    const watchController = new AbortController();
    let timer: Timer | undefined;
    let isLockFree = false;
    /** The id of the first waiter in the queue, whose grace period the timer measures. */
    let firstWaiterId: string | undefined;
    const onGracePeriodOver = () => {
      this.#maySkipAhead = true;
      watchController.abort();
    };
    try {
      const changes = kv.watch(this.#lockKey, { signal: watchController.signal });
      for await (const change of iterateUntil(changes, signal)) {
        if (change.type === "sync") {
          isLockFree = change.entries.every(({ key }) => key !== this.#lockKey);
          this.#readQueueEntry(change.entries.find(({ key }) => key === this.#queueKey));
        } else {
          const [key, entry] = change.type === "set" ? [change.entry.key, change.entry] : [change.key];
          if (key === this.#lockKey) isLockFree = entry === undefined;
          else if (key === this.#queueKey) this.#readQueueEntry(entry);
          else continue;
        }
        // A store without transactions has no queue, so this waiter counts as first.
        const position = this.#queueEntryWrite === undefined ? 0 : this.#waiterIds.indexOf(this.#id);
        if (position < 0 || position === 0 && isLockFree) return true;
        // Keep the timer running while the first waiter is the same, so that new waiters do not prolong the wait for a
        // dead process.
        if (isLockFree && this.#waiterIds[0] === firstWaiterId) continue;
        timer?.cancel();
        firstWaiterId = isLockFree ? this.#waiterIds[0] : undefined;
        timer = isLockFree
          ? this.#system.clock.after(
            GRACE_PERIOD.first + GRACE_PERIOD.further * (position - 1),
            onGracePeriodOver,
          )
          : undefined;
      }
      return this.#maySkipAhead;
    } finally {
      timer?.cancel();
      watchController.abort();
    }
  }

  async #updateQueue(change: (ids: readonly string[]) => readonly string[]): Promise<void> {
    for (;;) {
      this.#readQueueEntry(await this.#store.use((kv, options) => kv.get(this.#queueKey, options)));
      const ids = change(this.#waiterIds);
      if (ids === this.#waiterIds) return;
      const step = this.#writeStepFor(ids);
      const revision = await this.#store.use((kv, options) => kv.commit([step], options));
      if (revision === undefined) continue;
      [this.#waiterIds, this.#revision] = [ids, revision];
      return;
    }
  }

  #readQueueEntry(entry: KvEntry | undefined): void {
    this.#waiterIds = entry === undefined ? [] : JSON.parse(text(entry.value)).waiters;
    this.#revision = entry?.revision ?? 0;
  }

  #writeStepFor(waiters: readonly string[]): KvStep {
    const condition = { key: this.#queueKey, revision: this.#revision };
    if (waiters.length === 0) return { ...condition, value: null };
    return { ...condition, ttl: QUEUE_TTL, value: utf8(JSON.stringify({ waiters })) };
  }
}
