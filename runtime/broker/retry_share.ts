/**
 * Divides the capacity of a subscription between retries and new events. Without such a rule, the retries of one
 * customer's failing jobs are always due, and the jobs of other customers never begin.
 *
 * @module
 */

/**
 * How far into the past a broker moves the due time of an event that has only waited for its key, in ms. That time is then
 * negative, so one index finds such new events apart from retries. Released processes see an event that is due.
 */
export const UNBLOCKED_OFFSET = 36_000_000_000_000;

/** Gives retries and new events half of the capacity each, while both wait. Either may use what the other leaves. */
export class RetryShare {
  /** Whether a new event gets the odd slot, because retries have had the last odd slot. */
  prefersNew = false;

  /** Returns how many of `count` slots go to retries before new events get the rest. */
  of(count: number): number {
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
  readonly after: number;
}

/** A first-in, first-out queue, except that a retry never follows another retry while a new item waits. */
export class DeliveryQueue<T> {
  readonly #new: T[] = [];
  readonly #retries: QueuedRetry<T>[] = [];
  readonly #share = new RetryShare();
  #removedNew = 0;

  /** Number of items. */
  get length(): number {
    return this.#new.length + this.#retries.length;
  }

  /** Number of items that are no retries. */
  get newCount(): number {
    return this.#new.length;
  }

  /** Adds an item that has not been delivered yet. */
  push(item: T): void {
    this.#new.push(item);
  }

  /** Adds an item for a further delivery. */
  pushRetry(item: T): void {
    this.#retries.push({ item, after: this.#removedNew + this.#new.length });
  }

  /** Removes and returns the next item. */
  shift(): T | undefined {
    if (this.length === 0) return undefined;
    const [retry] = this.#retries;
    const isRetryNext = this.#new.length === 0 ||
      retry !== undefined && retry.after <= this.#removedNew && !this.#share.prefersNew;
    this.#share.record(isRetryNext ? 1 : 0, 1);
    if (isRetryNext) return this.#retries.shift()!.item;
    this.#removedNew++;
    return this.#new.shift();
  }

  /** Removes all items, and returns them in the order of {@link shift}. */
  takeAll(): T[] {
    return Array.from({ length: this.length }, () => this.shift()!);
  }

  /** Returns all items, in no particular order. */
  toArray(): T[] {
    return [...this.#new, ...this.#retries.map(({ item }) => item)];
  }
}
