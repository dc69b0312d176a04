/**
 * Tracks the events of one partition that a subscription has fetched but not finished. This module does no I/O.
 *
 * @module
 */

import { DeliveryQueue } from "../../../runtime/broker/create_broker.ts";
import { type EventDeliveryState, type OffsetRange, UNDELIVERED_STATE, writeProgress } from "./progress.ts";
import {
  type FetchCursor,
  type FetchedRecords,
  type KafkaRecord,
  RECORD_OVERHEAD,
  recordSizeOf,
} from "./records.ts";

/** More records are fetched while fewer than this many new events are ready for a handler. */
const TARGET_READY_COUNT = 256;
/** Fetching stops while this many events, or this many bytes, wait for an earlier event with their key or for a retry. */
const [MAX_WAITING_EVENTS, MAX_WAITING_BYTES] = [10_000, 8_388_608];
/**
 * Fetching also stops at this many events, or bytes, whose dead letters the server has refused. These events are
 * counted separately from the others.
 */
const REFUSED_EVENT_LIMITS = { events: 100_000, bytes: 33_554_432 };
/**
 * How many offsets a commit claims in advance. After a crash, each claimed event needs its own commit before its
 * handler begins.
 */
const CLAIM_AHEAD_COUNT = 256;
/**
 * How long a partition that must move to another member initially holds back new events while it waits for running
 * handlers, in ms.
 */
const INITIAL_HANDOVER_WAIT = 2_000;
/**
 * The state that is committed for a claimed event. The event's handler may have begun, so its next delivery must be
 * counted before the handler begins again.
 */
const CLAIMED_STATE: EventDeliveryState = { attempts: 0, interrupted: true, due: 0 };

/** A fetched event that is not finished yet. */
export interface PartitionEntry {
  /** The event's Kafka record. */
  record: KafkaRecord;
  /** The number of the event's deliveries that have begun. */
  attempts: number;
  /** Whether the last delivery has no recorded result. */
  interrupted: boolean;
  /** The earliest time of the next delivery, in ms since the epoch. 0 means immediately. */
  due: number;
  /** Whether the event has been passed to the subscription for handling. */
  isInFlight: boolean;
  /** Whether the partition's previous owner handled the event after it had lost the partition. */
  settled: boolean;
  /** The next event with the same key, which waits until this event is finished. */
  nextWithSameKey: PartitionEntry | undefined;
}

/**
 * The unfinished events of one partition. Events with different keys run concurrently, and events with the same key run
 * in order.
 */
export class Partition implements FetchCursor {
  readonly topic: FetchCursor["topic"];
  readonly index: number;
  next: number;
  /** The number of events that the subscription is handling, not counting events whose dead letters were refused. */
  taken = 0;
  /** Whether the result of {@link checkpoint} has changed since it was last committed. */
  dirty = false;
  /** Whether the partition moves to another member as soon as its running handlers have finished. */
  yielding = false;
  /** Whether this member no longer owns the partition. */
  lost = false;
  /** When the earliest retry is due, in ms since the epoch. */
  due = Infinity;
  /** The offset after the newest event whose handler has begun. */
  begunUntilOffset: number;
  /** The limit of {@link Partition.memory}, in bytes. At this limit, no more records are added. */
  memoryLimit = Infinity;
  /**
   * Decodes the already fetched records from `next` on. If `undefined`, no such records are left, and a fetch is
   * needed.
   */
  more: FetchedRecords["more"];
  /** The unfinished events by offset, in ascending order. */
  readonly #unfinishedByOffset = new Map<number, PartitionEntry>();
  /** The newest unfinished event of each key. */
  readonly #newestByKey = new Map<string, PartitionEntry>();
  readonly #offsetsHandledElsewhere = new Set<number>();
  /** The events whose dead letters the server refused at their last delivery. */
  readonly #refusedEntries = new Set<PartitionEntry>();
  #refusedBytes = 0;
  #readyEntries = new DeliveryQueue<PartitionEntry>();
  #delayedEntries: PartitionEntry[] = [];
  /** The progress that earlier owners of the partition have committed for the offsets from `next` on. */
  #inheritedProgress: OffsetRange[];
  /** The offset from which on no event has been taken or claimed, by this owner or an earlier one. */
  #untouchedFrom: number;
  #bytes = 0;
  /** The end of the claimed offsets, and the end of the offsets whose claim has been committed. */
  #claimedEnd = 0;
  #committedClaimEnd = 0;
  /** The events whose handlers were still running when the partition last stopped waiting to move to another member. */
  readonly #slowEntries = new Set<PartitionEntry>();
  #closedAt: number | undefined;
  #handoverWait = INITIAL_HANDOVER_WAIT;

  constructor({ topic, index, next }: FetchCursor, inheritedProgress: readonly OffsetRange[] = []) {
    this.topic = topic;
    this.index = index;
    this.next = next;
    this.#inheritedProgress = [...inheritedProgress];
    this.#untouchedFrom = inheritedProgress.at(-1)?.to ?? next;
    this.begunUntilOffset = inheritedProgress.findLast(({ open }) => open === undefined)?.to ?? next;
  }

  /** Whether the partition has capacity for more records, so that more should be fetched. */
  get hungry(): boolean {
    return !this.closed && this.#readyEntries.newCount < TARGET_READY_COUNT && !this.#isFull &&
      this.memory < this.memoryLimit;
  }

  /**
   * The approximate memory use of the partition's events, in bytes, not counting events whose dead letters were
   * refused.
   */
  get memory(): number {
    return this.#bytes - this.#refusedBytes +
      (this.#unfinishedByOffset.size - this.#refusedEntries.size) * RECORD_OVERHEAD;
  }

  /** Whether the partition can make no progress until the server accepts its dead letters. */
  get stuck(): boolean {
    return this.#refusedEntries.size > 0 && this.#isFull && this.#readyEntries.length === 0 &&
      this.taken === 0;
  }

  get #isFull(): boolean {
    return this.#unfinishedByOffset.size - this.#refusedEntries.size >= MAX_WAITING_EVENTS ||
      this.#bytes - this.#refusedBytes >= MAX_WAITING_BYTES ||
      this.#refusedEntries.size >= REFUSED_EVENT_LIMITS.events ||
      this.#refusedBytes >= REFUSED_EVENT_LIMITS.bytes;
  }

  /** Whether the partition starts no new events, so that its running handlers finish and it can move to another member. */
  get closed(): boolean {
    return this.yielding && this.#slowEntries.size === 0;
  }

  /**
   * Lets the partition start events again if it has been closed for too long, because one slow handler must not stop
   * the other keys. Returns whether it has reopened. The partition closes again when the slow handlers have finished,
   * and then waits twice as long, so that it eventually moves even if all handlers are slow.
   */
  reopen(now: number): boolean {
    if (!this.yielding) this.#handoverWait = INITIAL_HANDOVER_WAIT;
    this.#closedAt = this.closed && this.taken > 0 ? this.#closedAt ?? now : undefined;
    if (this.#closedAt === undefined || now - this.#closedAt < this.#handoverWait) return false;
    for (const entry of this.#unfinishedByOffset.values()) {
      if (entry.isInFlight && !this.#refusedEntries.has(entry)) this.#slowEntries.add(entry);
    }
    this.#closedAt = undefined;
    this.#handoverWait *= 2;
    return true;
  }

  /** Counts the unfinished events before the offset `end`, including those that are not fetched yet. */
  countBefore(end: number): number {
    return this.#unfinishedByOffset.keys().filter((offset) => offset < end).toArray().length +
      Math.max(0, end - this.next);
  }

  /** Adds the records that were fetched from the offset `next` on. */
  add({ records, next, more }: FetchedRecords): void {
    this.more = more;
    for (const record of records) {
      const { offset, key } = record;
      while (this.#inheritedProgress.length > 0 && this.#inheritedProgress[0]!.to <= offset) {
        this.#inheritedProgress.shift();
      }
      const inheritedState = this.#inheritedProgress.length > 0
        ? this.#inheritedProgress[0]!.open
        : UNDELIVERED_STATE;
      if (inheritedState === undefined || this.#offsetsHandledElsewhere.delete(offset)) continue;
      const { attempts, interrupted, due } = inheritedState;
      const entry = {
        record,
        attempts,
        interrupted,
        due,
        isInFlight: false,
        settled: false,
        nextWithSameKey: undefined as undefined,
      };
      const previousWithKey = key === undefined ? undefined : this.#newestByKey.get(key);
      this.#unfinishedByOffset.set(offset, entry);
      this.#bytes += recordSizeOf(record);
      if (key !== undefined) this.#newestByKey.set(key, entry);
      if (previousWithKey === undefined) this.#enqueue(entry);
      else previousWithKey.nextWithSameKey = entry;
    }
    // Commit the new offset although no event was added. Otherwise the queue would appear to lag, because transaction
    // markers also take offsets.
    if (this.#unfinishedByOffset.size === 0 && next > this.next) this.dirty = true;
    this.next = next;
  }

  /** Discards all events, and restarts reading at the given offset. */
  rewind(offset: number): void {
    for (const entry of this.#unfinishedByOffset.values()) this.#markNotTaken(entry);
    for (
      const collection of [
        this.#unfinishedByOffset,
        this.#newestByKey,
        this.#offsetsHandledElsewhere,
        this.#refusedEntries,
      ]
    ) collection.clear();
    this.#refusedBytes = 0;
    this.more = undefined;
    this.begunUntilOffset = offset;
    [this.#readyEntries, this.#delayedEntries, this.#inheritedProgress, this.#bytes] = [
      new DeliveryQueue(),
      [],
      [],
      0,
    ];
    this.next = this.#untouchedFrom = offset;
    this.unclaim();
    this.dirty = true;
  }

  /** Takes the next event that is ready for a handler and whose offset is before `end`. */
  take(now: number, end: number = Infinity, mayRetry: boolean = true): PartitionEntry | undefined {
    if (this.due <= now) {
      const delayedEntries = this.#delayedEntries;
      [this.#delayedEntries, this.due] = [[], Infinity];
      for (const entry of delayedEntries) {
        if (entry.due <= now) this.#readyEntries.pushRetry(Object.assign(entry, { due: 0 }));
        else this.#enqueue(entry);
      }
    }
    for (let entry; (entry = this.#readyEntries.shift(mayRetry)) !== undefined;) {
      if (entry.record.offset >= end) continue;
      this.#forgetRefusal(entry);
      this.begunUntilOffset = Math.max(this.begunUntilOffset, entry.record.offset + 1);
      entry.isInFlight = true;
      this.taken++;
      this.#untouchedFrom = Math.max(this.#untouchedFrom, entry.record.offset + 1);
      if (!entry.settled) return entry;
      this.finish(entry);
    }
    return undefined;
  }

  /**
   * Claims the fetched events after the given event, so that their first deliveries need not wait for a commit. Call
   * the returned function when the checkpoint has been committed.
   */
  claim({ record }: PartitionEntry): () => void {
    const claimedEnd = this.#claimedEnd = Math.max(
      this.#claimedEnd,
      Math.min(this.next, record.offset + CLAIM_AHEAD_COUNT),
    );
    this.#untouchedFrom = Math.max(this.#untouchedFrom, claimedEnd);
    this.dirty = true;
    return () => void (this.#committedClaimEnd = Math.min(claimedEnd, this.#claimedEnd));
  }

  /** Whether this is the first delivery of an event whose claim has been committed. */
  isClaimed({ record, attempts, interrupted }: PartitionEntry): boolean {
    return attempts === 0 && !interrupted && record.offset < this.#committedClaimEnd;
  }

  /** Withdraws the claims. Call it before the partition may move to another member. */
  unclaim(): void {
    this.dirty ||= this.#claimedEnd > (this.#unfinishedByOffset.keys().next().value ?? Infinity);
    this.#claimedEnd = this.#committedClaimEnd = 0;
  }

  /** Marks a taken event as finished, so that the next event with the same key may begin. */
  finish(entry: PartitionEntry): void {
    const { record, nextWithSameKey: nextWithKey } = entry;
    if (!this.#markNotTaken(entry)) return;
    this.#forgetRefusal(entry);
    this.#unfinishedByOffset.delete(record.offset);
    this.#bytes -= recordSizeOf(record);
    if (nextWithKey !== undefined) this.#enqueue(nextWithKey);
    else if (record.key !== undefined) this.#newestByKey.delete(record.key);
  }

  /** Puts a taken event back, to be delivered again at the time `due`, or immediately if `due` is 0. */
  postpone(entry: PartitionEntry, due: number): void {
    if (!this.#markNotTaken(entry)) return;
    entry.due = entry.settled ? 0 : Math.ceil(due);
    this.#enqueue(entry);
  }

  /**
   * Records that the server has refused the dead letter of a taken event. The event still blocks later events with its
   * key, but does not keep the partition from moving to another member.
   */
  refuse(entry: PartitionEntry): void {
    if (!entry.isInFlight || this.#refusedEntries.has(entry)) return;
    entry.record = copyOf(entry.record);
    this.#refusedEntries.add(entry);
    this.#refusedBytes += recordSizeOf(entry.record);
    this.#slowEntries.delete(entry);
    this.taken--;
    this.dirty = true;
  }

  /** Makes the events that were postponed because their dead letters were refused due immediately. */
  resumeRefused(): void {
    for (const entry of this.#refusedEntries) this.#makeDueNow(entry);
  }

  /** Records that another member has handled the event at this offset. */
  settle(offset: number): void {
    const entry = this.#unfinishedByOffset.get(offset);
    if (offset >= this.next) this.#offsetsHandledElsewhere.add(offset);
    if (entry === undefined) return;
    entry.settled = true;
    this.#makeDueNow(entry);
  }

  /**
   * Returns the data to commit: the offset of the oldest unfinished event, and metadata with the state of the events
   * after it.
   */
  checkpoint(): { readonly offset: number; readonly metadata: string } {
    const offset = this.#unfinishedByOffset.keys().next().value ?? this.next;
    return { offset, metadata: writeProgress(this.topic.id, this.#progressRanges(offset)) };
  }

  *#progressRanges(from: number): Generator<OffsetRange> {
    const touchedEnd = Math.min(this.#untouchedFrom, this.next);
    for (const [offset, entry] of this.#unfinishedByOffset) {
      if (offset >= touchedEnd) break;
      if (offset > from) yield { from, to: offset, open: undefined };
      yield {
        from: offset,
        to: from = offset + 1,
        open: this.#storedStateOf(entry),
      };
    }
    if (touchedEnd > from) yield { from, to: touchedEnd, open: undefined };
    for (const run of this.#inheritedProgress) {
      if (run.to > this.next) yield { ...run, from: Math.max(run.from, this.next) };
    }
  }

  #storedStateOf(entry: PartitionEntry): EventDeliveryState {
    const { record, attempts, due } = entry;
    // Store no due time for an event whose dead letter was refused: the next owner may have the missing permission, so
    // it need not wait. Without due times, adjacent events also merge into one range.
    if (this.#refusedEntries.has(entry)) return { attempts, interrupted: false, due: 0 };
    return attempts === 0 && due === 0 && record.offset < this.#claimedEnd ? CLAIMED_STATE : entry;
  }

  #makeDueNow(entry: PartitionEntry): void {
    if (entry.due === 0) return;
    entry.due = 1;
    this.due = 1;
  }

  #forgetRefusal(entry: PartitionEntry): void {
    if (this.#refusedEntries.delete(entry)) this.#refusedBytes -= recordSizeOf(entry.record);
  }

  #markNotTaken(entry: PartitionEntry): boolean {
    if (!entry.isInFlight) return false;
    entry.isInFlight = false;
    if (!this.#refusedEntries.has(entry)) this.taken--;
    this.#slowEntries.delete(entry);
    return this.dirty = true;
  }

  #enqueue(entry: PartitionEntry): void {
    if (entry.due === 0) return void this.#readyEntries.push(entry);
    this.#delayedEntries.push(entry);
    this.due = Math.min(this.due, entry.due);
  }
}

/** Copies a record's bytes, because the bytes of a fetched record keep the whole fetch response in memory. */
function copyOf(record: KafkaRecord): KafkaRecord {
  return {
    ...record,
    value: record.value && new Uint8Array(record.value),
    headers: record.headers.map((
      [name, value],
    ) => [name && new Uint8Array(name), value && new Uint8Array(value)]),
  };
}
