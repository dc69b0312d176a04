/**
 * The events of one partition that a subscription has fetched and not finished. No I/O.
 *
 * @module
 */

import { DeliveryQueue } from "../../../runtime/broker/retry_share.ts";
import { type Attempts, type Run, UNTOUCHED, writeProgress } from "./progress.ts";
import { type Cursor, type Fetched, type KafkaRecord, RECORD_OVERHEAD, sizeOf } from "./records.ts";

/** More is fetched while fewer new events than this could begin. */
const READY = 256;
/** Nothing is fetched while so many events, or bytes, wait for their key or a retry. */
const [MOST, MOST_BYTES] = [10_000, 8_388_608];
/** The same for the events whose dead letters the server refuses, which are counted apart. */
const MOST_REFUSED = { events: 100_000, bytes: 33_554_432 };
/** How many offsets are claimed ahead. After a crash, each of them needs a commit before it begins. */
const AHEAD = 256;
/** How long a partition that should move first holds back its events while handlers run, in ms. */
const HOLD = 2_000;
/** What is stored of an event that is claimed: it may have begun, so its next delivery is counted before it begins. */
const CLAIMED: Attempts = { attempts: 0, interrupted: true, due: 0 };

/** An event that is not done. */
export interface Entry {
  /** Its record. */
  record: KafkaRecord;
  /** Number of deliveries that have begun. */
  attempts: number;
  /** Whether the last one has no result. */
  interrupted: boolean;
  /** When the next may begin, in ms since the epoch. 0: now. */
  due: number;
  /** Whether the subscription has it. */
  taken: boolean;
  /** Whether a member that has lost the partition has handled it. */
  settled: boolean;
  /** The next event with its key. */
  behind: Entry | undefined;
}

/** Runs keys side by side, and each key in order. */
export class Partition implements Cursor {
  readonly topic: Cursor["topic"];
  readonly index: number;
  next: number;
  /** Number of events that the subscription has, without those whose dead letters are refused. */
  taken = 0;
  /** Whether {@link checkpoint} has changed since it was stored. */
  dirty = false;
  /** Whether it goes to another member as soon as its handlers have finished. */
  yielding = false;
  /** Whether it is no longer this member's. */
  lost = false;
  /** When the first retry is due, in ms since the epoch. */
  due = Infinity;
  /** The offset after the newest event that has begun. */
  begun: number;
  /** How much {@link Partition.memory} it may take before nothing more is added. */
  share = Infinity;
  /** Unpacks what was fetched from `next` on. `undefined`: a fetch is needed. */
  more: Fetched["more"];
  /** In the order of their offsets. */
  readonly #open = new Map<number, Entry>();
  /** The newest open event of each key. */
  readonly #last = new Map<string, Entry>();
  readonly #settled = new Set<number>();
  /** The events whose dead letters the server has refused at their last delivery. */
  readonly #refused = new Set<Entry>();
  #refusedBytes = 0;
  #ready = new DeliveryQueue<Entry>();
  #delayed: Entry[] = [];
  /** What earlier owners know of the offsets from `next` on. */
  #inherited: Run[];
  /** No event from this offset on has been touched. */
  #frontier: number;
  #bytes = 0;
  /** The ends of the offsets that are claimed, and of those whose claim is stored. */
  #claimed = 0;
  #stored = 0;
  /** The events whose handlers have outlasted the last wait for a move. */
  readonly #slow = new Set<Entry>();
  #closedAt: number | undefined;
  #hold = HOLD;

  constructor({ topic, index, next }: Cursor, inherited: readonly Run[] = []) {
    this.topic = topic;
    this.index = index;
    this.next = next;
    this.#inherited = [...inherited];
    this.#frontier = inherited.at(-1)?.to ?? next;
    this.begun = inherited.findLast(({ open }) => open === undefined)?.to ?? next;
  }

  /** Whether more should be fetched. */
  get hungry(): boolean {
    return !this.closed && this.#ready.newCount < READY && !this.#full && this.memory < this.share;
  }

  /** About how many bytes its events take, without those whose dead letters are refused. */
  get memory(): number {
    return this.#bytes - this.#refusedBytes + (this.#open.size - this.#refused.size) * RECORD_OVERHEAD;
  }

  /** Whether it stands still until the server takes its dead letters. */
  get stuck(): boolean {
    return this.#refused.size > 0 && this.#full && this.#ready.length === 0 && this.taken === 0;
  }

  get #full(): boolean {
    return this.#open.size - this.#refused.size >= MOST || this.#bytes - this.#refusedBytes >= MOST_BYTES ||
      this.#refused.size >= MOST_REFUSED.events || this.#refusedBytes >= MOST_REFUSED.bytes;
  }

  /** Whether no event may begin, so that its handlers run out and it can move. */
  get closed(): boolean {
    return this.yielding && this.#slow.size === 0;
  }

  /**
   * Lets events begin again if it has been closed for too long, and returns whether it did: one slow handler must not
   * stop the other keys. It closes when those handlers have ended, and then for twice as long, so that it also moves
   * if all handlers are slow.
   */
  reopen(now: number): boolean {
    if (!this.yielding) this.#hold = HOLD;
    this.#closedAt = this.closed && this.taken > 0 ? this.#closedAt ?? now : undefined;
    if (this.#closedAt === undefined || now - this.#closedAt < this.#hold) return false;
    for (const entry of this.#open.values()) {
      if (entry.taken && !this.#refused.has(entry)) this.#slow.add(entry);
    }
    this.#closedAt = undefined;
    this.#hold *= 2;
    return true;
  }

  /** Counts the events before an offset that are not done. */
  countBefore(end: number): number {
    return this.#open.keys().filter((offset) => offset < end).toArray().length + Math.max(0, end - this.next);
  }

  /** Adds what was fetched from `next` on. */
  add({ records, next, more }: Fetched): void {
    this.more = more;
    for (const record of records) {
      const { offset, key } = record;
      while (this.#inherited.length > 0 && this.#inherited[0]!.to <= offset) this.#inherited.shift();
      const known = this.#inherited.length > 0 ? this.#inherited[0]!.open : UNTOUCHED;
      if (known === undefined || this.#settled.delete(offset)) continue;
      const { attempts, interrupted, due } = known;
      const entry = {
        record,
        attempts,
        interrupted,
        due,
        taken: false,
        settled: false,
        behind: undefined as undefined,
      };
      const before = key === undefined ? undefined : this.#last.get(key);
      this.#open.set(offset, entry);
      this.#bytes += sizeOf(record);
      if (key !== undefined) this.#last.set(key, entry);
      if (before === undefined) this.#offer(entry);
      else before.behind = entry;
    }
    // Without this, a queue would seem to lag behind the markers of transactions.
    if (this.#open.size === 0 && next > this.next) this.dirty = true;
    this.next = next;
  }

  /** Begins again at an offset, and forgets all events. */
  rewind(offset: number): void {
    for (const entry of this.#open.values()) this.#giveBack(entry);
    for (const known of [this.#open, this.#last, this.#settled, this.#refused]) known.clear();
    this.#refusedBytes = 0;
    this.more = undefined;
    this.begun = offset;
    [this.#ready, this.#delayed, this.#inherited, this.#bytes] = [new DeliveryQueue(), [], [], 0];
    this.next = this.#frontier = offset;
    this.unclaim();
    this.dirty = true;
  }

  /** Returns an event that may begin, and that lies before `end`. */
  take(now: number, end: number = Infinity): Entry | undefined {
    if (this.due <= now) {
      const delayed = this.#delayed;
      [this.#delayed, this.due] = [[], Infinity];
      for (const entry of delayed) {
        if (entry.due <= now) this.#ready.pushRetry(Object.assign(entry, { due: 0 }));
        else this.#offer(entry);
      }
    }
    for (let entry; (entry = this.#ready.shift()) !== undefined;) {
      if (entry.record.offset >= end) continue;
      this.#forgetRefusal(entry);
      this.begun = Math.max(this.begun, entry.record.offset + 1);
      entry.taken = true;
      this.taken++;
      this.#frontier = Math.max(this.#frontier, entry.record.offset + 1);
      if (!entry.settled) return entry;
      this.finish(entry);
    }
    return undefined;
  }

  /**
   * Claims the fetched events that follow one that was taken, so that their first deliveries need not wait for a commit.
   * Call the result when the checkpoint is stored.
   */
  claim({ record }: Entry): () => void {
    const end = this.#claimed = Math.max(this.#claimed, Math.min(this.next, record.offset + AHEAD));
    this.#frontier = Math.max(this.#frontier, end);
    this.dirty = true;
    return () => void (this.#stored = Math.min(end, this.#claimed));
  }

  /** Whether this is the first delivery of an event whose claim is stored. */
  isClaimed({ record, attempts, interrupted }: Entry): boolean {
    return attempts === 0 && !interrupted && record.offset < this.#stored;
  }

  /** Withdraws the claims, before the partition may go to another member. */
  unclaim(): void {
    this.dirty ||= this.#claimed > (this.#open.keys().next().value ?? Infinity);
    this.#claimed = this.#stored = 0;
  }

  /** Ends an event that was taken. The next one with its key may begin. */
  finish(entry: Entry): void {
    const { record, behind } = entry;
    if (!this.#giveBack(entry)) return;
    this.#forgetRefusal(entry);
    this.#open.delete(record.offset);
    this.#bytes -= sizeOf(record);
    if (behind !== undefined) this.#offer(behind);
    else if (record.key !== undefined) this.#last.delete(record.key);
  }

  /** Lets an event that was taken begin again at a time, or at once with 0. */
  postpone(entry: Entry, due: number): void {
    if (!this.#giveBack(entry)) return;
    entry.due = entry.settled ? 0 : Math.ceil(due);
    this.#offer(entry);
  }

  /** Notes that the dead letter of a taken event was refused. It holds back its key, but lets the partition move. */
  refuse(entry: Entry): void {
    if (!entry.taken || this.#refused.has(entry)) return;
    entry.record = copyOf(entry.record);
    this.#refused.add(entry);
    this.#refusedBytes += sizeOf(entry.record);
    this.#slow.delete(entry);
    this.taken--;
    this.dirty = true;
  }

  /** Lets the refused events that were postponed begin at once. */
  resumeRefused(): void {
    for (const entry of this.#refused) this.#hasten(entry);
  }

  /** Notes that another member has handled an event. */
  settle(offset: number): void {
    const entry = this.#open.get(offset);
    if (offset >= this.next) this.#settled.add(offset);
    if (entry === undefined) return;
    entry.settled = true;
    this.#hasten(entry);
  }

  /** Returns what to commit: the oldest offset that is not done, and what has happened after it. */
  checkpoint(): { readonly offset: number; readonly metadata: string } {
    const offset = this.#open.keys().next().value ?? this.next;
    return { offset, metadata: writeProgress(this.topic.id, this.#runs(offset)) };
  }

  *#runs(from: number): Generator<Run> {
    const fetched = Math.min(this.#frontier, this.next);
    for (const [offset, open] of this.#open) {
      if (offset >= fetched) break;
      if (offset > from) yield { from, to: offset, open: undefined };
      yield {
        from: offset,
        to: from = offset + 1,
        open: this.#storedStateOf(open),
      };
    }
    if (fetched > from) yield { from, to: fetched, open: undefined };
    for (const run of this.#inherited) {
      if (run.to > this.next) yield { ...run, from: Math.max(run.from, this.next) };
    }
  }

  #storedStateOf(entry: Entry): Attempts {
    const { record, attempts, due } = entry;
    // The next owner may have the missing right, so it does not wait. Without their times, neighbours form one run.
    if (this.#refused.has(entry)) return { attempts, interrupted: false, due: 0 };
    return attempts === 0 && due === 0 && record.offset < this.#claimed ? CLAIMED : entry;
  }

  #hasten(entry: Entry): void {
    if (entry.due === 0) return;
    entry.due = 1;
    this.due = 1;
  }

  #forgetRefusal(entry: Entry): void {
    if (this.#refused.delete(entry)) this.#refusedBytes -= sizeOf(entry.record);
  }

  #giveBack(entry: Entry): boolean {
    if (!entry.taken) return false;
    entry.taken = false;
    if (!this.#refused.has(entry)) this.taken--;
    this.#slow.delete(entry);
    return this.dirty = true;
  }

  #offer(entry: Entry): void {
    if (entry.due === 0) return void this.#ready.push(entry);
    this.#delayed.push(entry);
    this.due = Math.min(this.due, entry.due);
  }
}

/** The bytes of a fetched record keep its whole response in memory. */
function copyOf(record: KafkaRecord): KafkaRecord {
  return {
    ...record,
    value: record.value && new Uint8Array(record.value),
    headers: record.headers.map((
      [name, value],
    ) => [name && new Uint8Array(name), value && new Uint8Array(value)]),
  };
}
