/**
 * An in-memory queue that retains its messages while it has no consumer.
 *
 * @module
 */

import { type Clock, MAX_DELAY } from "../../base/system/clock.ts";
import { type HeapTimer, TimerHeap } from "../../base/util/timer_heap.ts";
import type { QueueState, StoredMessage } from "../broker.ts";
import { ChangeNotifier } from "../internal/changes.ts";
import { countToReachBytes, PAGE_BYTES } from "../internal/pages.ts";
import { type ChangeResult, type PurgeMark, type WaitingMessage, waitingStateOf } from "../queue_control.ts";
import type { RetryShare } from "../internal/retry_share.ts";

/**
 * The longest delay that a timer accepts, in ms. It serves as the maximum wait, because in memory no change
 * notification gets lost, so polling is unnecessary.
 */
export const MAX_CHANGE_WAIT: number = MAX_DELAY;

/** A message that its queue has not handled yet. */
export interface MemoryQueueEntry extends StoredMessage {
  /** Number of deliveries of the message that count as attempts. */
  attempts: number;
  /** Why the last failed attempt has failed. */
  lastError?: string | undefined;
  /** When the entry is or was due, in ms since the epoch. `undefined`: it is blocked by its key, or runs as a retry. */
  due?: number | undefined;
  /** Whether a consumer holds the entry. */
  isRunning?: boolean;
  /** For a dead letter that is delivered again, `redriveCount` of the queue at that time. Otherwise 0. */
  readonly redrive: number;
  /** `order` of the entry's valid offer. Its earlier offers are skipped. It is negative if an operator runs the entry. */
  offerOrder?: number;
}

/** An entry that is available for delivery: no consumer holds it, and no earlier message with the same key blocks it. */
interface Offer extends HeapTimer {
  readonly entry: MemoryQueueEntry;
  /** Whether the entry has used an attempt. */
  readonly isRetry: boolean;
}

/** Delivers each message to one consumer at a time. Messages with the same key are delivered one after the other. */
export class StoredMemoryQueue {
  /** The name of the queue. If `undefined`, the queue belongs to one subscription and ends with that subscription. */
  readonly name: string | undefined;
  /** The service that owns the queue. */
  owner?: string;
  /** Reports that a message may have become due. */
  readonly changeNotifier: ChangeNotifier;
  /** Number of consumers of the queue. */
  consumerCount = 0;
  /** The consumer that took the last message. */
  lastTaker: object | undefined;
  /** How many dead letters the queue has got again. */
  redriveCount = 0;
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
  #isPaused = false;
  readonly #byKey = new Map<string, MemoryQueueEntry[]>();

  constructor(name: string | undefined, clock: Clock) {
    this.name = name;
    this.changeNotifier = new ChangeNotifier(clock, MAX_CHANGE_WAIT);
    this.#clock = clock;
  }

  /** The number of unhandled messages, since when the oldest has been due, and whether the queue is paused. */
  get backlog(): Pick<QueueState, "waiting" | "oldest" | "paused"> {
    const oldest = this.#entries.values().reduce((time, { due = Infinity }) => Math.min(time, due), Infinity);
    return {
      waiting: this.#entries.size,
      oldest: oldest <= this.#clock.wall() ? oldest : undefined,
      ...this.#isPaused && { paused: true },
    };
  }

  /** Time until the next message is due that `take` has not yet found to be due, in ms. */
  get untilNext(): number {
    if (this.#isPaused) return Infinity;
    return (this.#delayedOffers.first?.at ?? Infinity) - this.#clock.now();
  }

  /** Adds a message at the end. With `isRedrive`, it is a dead letter that is delivered again. */
  add({ position, time, message }: StoredMessage, isRedrive = false): void {
    const redrive = isRedrive ? ++this.redriveCount : 0;
    const entry: MemoryQueueEntry = { position, time, message, attempts: 0, redrive };
    const { key } = message;
    this.#entries.add(entry);
    if (key !== undefined) {
      const earlier = this.#byKey.get(key);
      if (earlier !== undefined) return void earlier.push(entry);
      this.#byKey.set(key, [entry]);
    }
    this.#offer(entry, { delay: 0, due: time });
  }

  /** Reserves up to `count` entries that are due. During a pause, those are only the entries that an operator runs. */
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
    for (let retryCapacity = this.#isPaused ? 0 : share.capacity; takenEntries.length < count;) {
      const [newOffer, retryOffer] = [
        this.#dueNew.first,
        retryCapacity > 0 ? this.#dueRetries.first : undefined,
      ];
      const isRetryNext = newOffer === undefined ||
        retryOffer !== undefined && retryOffer.order < newOffer.order && !share.prefersNew;
      const offer = isRetryNext ? retryOffer : newOffer;
      if (offer === undefined || this.#isPaused && offer.order >= 0) break;
      (isRetryNext ? this.#dueRetries : this.#dueNew).remove(offer);
      // Skip the offer of an entry that an operator has removed or offered again.
      if (!this.#entries.has(offer.entry) || offer.order !== offer.entry.offerOrder) continue;
      offer.entry.isRunning = true;
      if (offer.entry.attempts > 0) offer.entry.due = undefined;
      share.record(isRetryNext ? 1 : 0, 1);
      if (isRetryNext) retryCapacity--;
      takenEntries.push(offer.entry);
    }
    return takenEntries;
  }

  /** Makes a reserved entry available to consumers again after `delay` ms. */
  offer(entry: MemoryQueueEntry, delay: number): void {
    this.#offer(entry, { delay, due: this.#clock.wall() + delay });
  }

  /** Removes an entry. If it was the first entry with its key, offers the next. */
  remove(entry: MemoryQueueEntry): void {
    const { key } = entry.message;
    this.#entries.delete(entry);
    if (key === undefined) return;
    const sameKey = this.#byKey.get(key)!;
    const index = sameKey.indexOf(entry);
    sameKey.splice(index, 1);
    if (sameKey.length === 0) this.#byKey.delete(key);
    else if (index === 0) this.#offer(sameKey[0]!, { delay: 0, due: sameKey[0]!.time });
  }

  /** Stops or continues the deliveries. */
  setPaused(isPaused: boolean): void {
    this.#isPaused = isPaused;
    this.changeNotifier.wake();
  }

  /** Returns the first `limit` unhandled messages after a position. */
  list(after: number, limit: number): WaitingMessage[] {
    const entries = [...this.#entries].filter(({ position }) => Number(position) > after)
      .sort((a, b) => Number(a.position) - Number(b.position));
    const count = countToReachBytes(entries.map(({ message }) => message.body.length), PAGE_BYTES);
    return entries.slice(0, Math.min(limit, count)).map((
      { position, message, time, attempts, lastError, due, isRunning },
    ) => ({
      position,
      message,
      attempts,
      lastError,
      ...isRunning
        ? { state: "running" }
        : waitingStateOf({ due: due ?? null, time, isReserved: false }, this.#clock.wall()),
    }));
  }

  /** Removes the entries up to a mark that no consumer holds, and returns their number. */
  purge(through: PurgeMark): number {
    const entries = [...this.#entries].filter(({ position, redrive, isRunning }) =>
      Number(position) <= through.position && redrive <= through.redrives && !isRunning
    );
    for (const entry of entries) this.remove(entry);
    return entries.length;
  }

  /** Makes the entry at a position the next to be taken, or removes it. */
  change(position: string, action: "run" | "delete"): ChangeResult {
    const entry = this.#entries.values().find((candidate) => candidate.position === position);
    if (entry === undefined) return "missing";
    if (entry.isRunning) return "running";
    if (action === "delete") {
      this.remove(entry);
      return "done";
    }
    if (entry.due === undefined) return "blocked";
    entry.due = entry.time;
    entry.offerOrder = -++this.#offerCount;
    this.#dueNew.add({ entry, isRetry: false, at: 0, order: entry.offerOrder, index: -1 });
    this.changeNotifier.wake();
    return "done";
  }

  #offer(entry: MemoryQueueEntry, { delay, due }: { readonly delay: number; readonly due: number }): void {
    entry.isRunning = false;
    entry.due = due;
    entry.offerOrder = this.#offerCount++;
    this.#delayedOffers.add({
      entry,
      isRetry: entry.attempts > 0,
      at: this.#clock.now() + delay,
      order: entry.offerOrder,
      index: -1,
    });
    this.changeNotifier.wake();
  }
}
