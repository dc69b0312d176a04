/**
 * An in-memory queue that retains its messages while it has no consumer.
 *
 * @module
 */

import type { Clock } from "../../system/clock.ts";
import { type HeapTimer, TimerHeap } from "../../util/timer_heap.ts";
import type { QueueState, StoredMessage } from "../broker.ts";
import { ChangeNotifier } from "../changes.ts";
import type { RetryShare } from "../retry_share.ts";

/**
 * The longest delay that a timer accepts, in ms. It serves as the maximum wait, because in memory no change
 * notification gets lost, so polling is unnecessary.
 */
export const MAX_CHANGE_WAIT: number = 2 ** 31 - 1;

/** A message that its queue has not handled yet. */
export interface MemoryQueueEntry extends StoredMessage {
  /** Number of deliveries of the message that count as attempts. */
  attempts: number;
}

/** An entry that is available for delivery: no consumer holds it, and no earlier message with the same key blocks it. */
interface Offer extends HeapTimer {
  readonly entry: MemoryQueueEntry;
  /** Whether the entry has been delivered to a consumer before. */
  readonly isRetry: boolean;
}

/** Delivers each message to one consumer at a time. Messages with the same key are delivered one after the other. */
export class StoredMemoryQueue {
  /** The name of the queue. If `undefined`, the queue belongs to one subscription and ends with that subscription. */
  readonly name: string | undefined;
  /** Reports that a message may have become due. */
  readonly changeNotifier: ChangeNotifier;
  /** Number of consumers of the queue. */
  consumerCount = 0;
  /** The consumer that took the last message. */
  lastTaker: object | undefined;
  readonly #clock: Clock;
  readonly #entries = new Set<MemoryQueueEntry>();
  /** The offers that `take` has not yet found to be due, ordered by their due time on the monotonic clock. */
  readonly #delayedOffers = new TimerHeap<Offer>();
  /**
   * The offers that are due, with new messages and retries in separate heaps. Their time is set to 0, so they are taken
   * in the order in which they were offered.
   */
  readonly #dueNew = new TimerHeap<Offer>();
  readonly #dueRetries = new TimerHeap<Offer>();
  #offerCount = 0;
  readonly #byKey = new Map<string, MemoryQueueEntry[]>();

  constructor(name: string | undefined, clock: Clock) {
    this.name = name;
    this.changeNotifier = new ChangeNotifier(clock, MAX_CHANGE_WAIT);
    this.#clock = clock;
  }

  /** The number of unhandled messages, and the time of the oldest. */
  get backlog(): Pick<QueueState, "waiting" | "oldest"> {
    const [oldestEntry] = this.#entries;
    return { waiting: this.#entries.size, oldest: oldestEntry?.time };
  }

  /** Time until the next message is due that `take` has not yet found to be due, in ms. */
  get untilNext(): number {
    return (this.#delayedOffers.first?.at ?? Infinity) - this.#clock.now();
  }

  /** Adds a message at the end. */
  add(stored: StoredMessage): void {
    const entry: MemoryQueueEntry = { ...stored, attempts: 0 };
    const { key } = entry.message;
    this.#entries.add(entry);
    if (key !== undefined) {
      const earlier = this.#byKey.get(key);
      if (earlier !== undefined) return void earlier.push(entry);
      this.#byKey.set(key, [entry]);
    }
    this.#offer(entry, { delay: 0, isRetry: false });
  }

  /** Reserves up to `count` entries that are due. */
  take(count: number, share: RetryShare): MemoryQueueEntry[] {
    const now = this.#clock.now();
    for (
      let offer = this.#delayedOffers.first;
      offer !== undefined && offer.at <= now;
      offer = this.#delayedOffers.first
    ) {
      this.#delayedOffers.remove(offer);
      (offer.isRetry ? this.#dueRetries : this.#dueNew).add({ ...offer, at: 0 });
    }
    const takenEntries: MemoryQueueEntry[] = [];
    for (let retryCapacity = share.capacity; takenEntries.length < count;) {
      const [newOffer, retryOffer] = [
        this.#dueNew.first,
        retryCapacity > 0 ? this.#dueRetries.first : undefined,
      ];
      const isRetryNext = newOffer === undefined ||
        retryOffer !== undefined && retryOffer.order < newOffer.order && !share.prefersNew;
      const offer = isRetryNext ? retryOffer : newOffer;
      if (offer === undefined) break;
      (isRetryNext ? this.#dueRetries : this.#dueNew).remove(offer);
      share.record(isRetryNext ? 1 : 0, 1);
      if (isRetryNext) retryCapacity--;
      takenEntries.push(offer.entry);
    }
    return takenEntries;
  }

  /** Makes a reserved entry available to consumers again after `delay` ms. */
  offer(entry: MemoryQueueEntry, delay: number): void {
    this.#offer(entry, { delay, isRetry: true });
  }

  /** Removes a reserved entry, and offers the next entry with its key. */
  remove(entry: MemoryQueueEntry): void {
    const { key } = entry.message;
    this.#entries.delete(entry);
    if (key === undefined) return;
    const sameKey = this.#byKey.get(key)!;
    sameKey.shift();
    if (sameKey.length === 0) this.#byKey.delete(key);
    else this.#offer(sameKey[0]!, { delay: 0, isRetry: false });
  }

  #offer(
    entry: MemoryQueueEntry,
    { delay, isRetry }: { readonly delay: number; readonly isRetry: boolean },
  ): void {
    this.#delayedOffers.add({
      entry,
      isRetry,
      at: this.#clock.now() + delay,
      order: this.#offerCount++,
      index: -1,
    });
    this.changeNotifier.wake();
  }
}
