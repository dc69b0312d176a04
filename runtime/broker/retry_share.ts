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
 * Gives half of the capacity to retries and half to new events, while both kinds are waiting. Either kind may use the
 * capacity that the other leaves unused.
 */
export class RetryShare {
  /** Whether a new event gets the extra slot when the number of slots is odd. True if a retry got the last extra slot. */
  prefersNew = false;

  /** Returns how many of `count` slots go to retries before new events get the rest. */
  retrySlotsOf(count: number): number {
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

  /** Removes and returns the next item. */
  shift(): T | undefined {
    if (this.length === 0) return undefined;
    const [retry] = this.#retries;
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
    return Array.from({ length: this.length }, () => this.shift()!);
  }

  /** Returns all items, in no particular order. */
  toArray(): T[] {
    return [...this.#newItems, ...this.#retries.map(({ item }) => item)];
  }
}
