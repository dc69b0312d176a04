/**
 * Divides the capacity of a subscription between retries and new events. Without such a rule, the retries of one
 * customer's failing jobs are always due, and the jobs of other customers never begin.
 *
 * @module
 */

/**
 * The amount that a broker subtracts from the due time of an event that was only waiting for an earlier event with the
 * same key, in ms. The due time becomes negative, so a single index can distinguish these new events from retries.
 */
export const UNBLOCKED_OFFSET = 36_000_000_000_000;

/**
 * Returns how many retries may run at a time. The other slots stay free even while no new event waits, because a retry
 * that has begun may hold its slot for as long as its timeout.
 */
export function maxRunningRetries(concurrency: number): number {
  return Math.max(1, Math.floor(concurrency / 2));
}

/**
 * Tells a broker how many retries a subscription takes next. A retry is an event that has used an attempt. While both
 * kinds wait, retries and new events also take turns, which shares a single slot.
 *
 * A postponed event has a due time, but has used no attempt, so it never waits for {@link RetryShare.capacity}. A broker
 * that stores due times fills a batch in this order, so that no kind starves another:
 *
 * 1. Due events of both kinds, up to {@link RetryShare.retrySlotsOf}.
 * 2. Postponed events, until those of both steps reach {@link RetryShare.turnSlotsOf}.
 * 3. New events, and then further postponed events. Both count as new for {@link RetryShare.record}.
 * 4. Further retries, up to the capacity.
 */
export class RetryShare {
  /** Whether a new event gets the extra slot when the number of slots is odd. True if a retry got the last extra slot. */
  prefersNew = false;
  readonly #wake: (() => void) | undefined;
  #capacity = Infinity;

  /** @param wake Called when retries may begin again, to end a wait that has ignored the due retries. */
  constructor(wake?: () => void) {
    this.#wake = wake;
  }

  /** How many more retries may begin. The subscription's consumer sets it. */
  get capacity(): number {
    return this.#capacity;
  }

  set capacity(capacity: number) {
    const wasFull = this.#capacity === 0;
    this.#capacity = Math.max(0, capacity);
    if (wasFull && capacity > 0) this.#wake?.();
  }

  /** Returns how many of `count` slots go to retries before new events get the rest. */
  retrySlotsOf(count: number): number {
    return Math.min(this.#capacity, this.turnSlotsOf(count));
  }

  /** Returns how many of `count` slots go to retries and postponed events before new events get the rest. */
  turnSlotsOf(count: number): number {
    return this.prefersNew ? Math.floor(count / 2) : Math.ceil(count / 2);
  }

  /** Records that `total` events were taken, and how many of them were retries. */
  record(retries: number, total: number): void {
    if (2 * retries !== total) this.prefersNew = 2 * retries > total;
  }
}

/** A retry in a {@link DeliveryQueue}. */
interface QueuedRetry<T> {
  readonly item: T;
  /** Number of new items that were added before the retry. */
  readonly precedingNewItemCount: number;
}

/** A first-in, first-out queue, except that a retry never follows another retry while a new item waits. */
export class DeliveryQueue<T> {
  readonly #newItems: T[] = [];
  readonly #retries: QueuedRetry<T>[] = [];
  readonly #retryShare = new RetryShare();
  #removedNewCount = 0;

  /** Number of items. */
  get length(): number {
    return this.#newItems.length + this.#retries.length;
  }

  /** Number of new items, which excludes retries. */
  get newCount(): number {
    return this.#newItems.length;
  }

  /** Adds an item that has not been delivered yet. */
  push(item: T): void {
    this.#newItems.push(item);
  }

  /** Adds an item that is to be delivered again. */
  pushRetry(item: T): void {
    this.#retries.push({ item, precedingNewItemCount: this.#removedNewCount + this.#newItems.length });
  }

  /** Removes and returns the next item. Unless `mayRetry` is true, that is a new item. */
  shift(mayRetry: boolean): T | undefined {
    const retry = mayRetry ? this.#retries[0] : undefined;
    if (retry === undefined && this.#newItems.length === 0) return undefined;
    const isRetryNext = this.#newItems.length === 0 ||
      retry !== undefined && retry.precedingNewItemCount <= this.#removedNewCount &&
        !this.#retryShare.prefersNew;
    this.#retryShare.record(isRetryNext ? 1 : 0, 1);
    if (isRetryNext) return this.#retries.shift()!.item;
    this.#removedNewCount++;
    return this.#newItems.shift();
  }

  /** Removes all items, and returns them in the order of {@link shift}. */
  takeAll(): T[] {
    return Array.from({ length: this.length }, () => this.shift(true)!);
  }

  /** Returns all items, in no particular order. */
  toArray(): T[] {
    return [...this.#newItems, ...this.#retries.map(({ item }) => item)];
  }
}
