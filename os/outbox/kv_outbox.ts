/**
 * An outbox in a key-value store: an event is an entry that is written in the same commit as the value.
 *
 * @module
 */

import { PAGE_BYTES, type ScheduledMessage, type ScheduledQuery } from "../../runtime/broker/rules.ts";
import type { FindTimerOptions } from "../../runtime/events/outboxes.ts";
import { ANY_BROKER } from "../../runtime/base/model/event.ts";
import { SLOW_POLL_INTERVAL } from "../../runtime/base/system/poll_tick.ts";
import { type Clock, sleep } from "../../runtime/base/system/clock.ts";
import { type Logger, SILENT } from "../../runtime/base/log/log.ts";
import { EMPTY, text, utf8 } from "../../runtime/base/util/bytes.ts";
import { Closing } from "../../runtime/base/util/closing.ts";
import {
  ALIAS_OVERDUE_AFTER,
  BrokerAliases,
  type BrokerIdStore,
  type OwnBroker,
} from "./internal/broker_aliases.ts";
import { isWithdrawal, skipNameOf, WITHDRAWAL_TOPIC } from "./internal/broker_timers.ts";
import { KvTimers, type StoredTimer } from "./internal/kv_timers.ts";
import {
  type Backlog,
  BacklogCounter,
  type BatchOutcome,
  type EntryRefusal,
  MIN_LEASE_DURATION,
  OUTBOX_BATCH_SIZE,
  type OutboxEntry,
  type OutboxPollResult,
  type OutboxStore,
  type PageOptions,
} from "./outbox_store.ts";
import type { Kv, KvEntry, KvListOptions, KvStep } from "../store/kv.ts";
import {
  brokerOfKey,
  commitInChunks,
  decodeOutboxEntry,
  duePrefixOf,
  enqueueStepOf,
  type EventName,
  leaseKey,
  leftForServicePrefixOf,
  OUTBOX_PREFIXES,
  outboxPrefixOf,
} from "./outbox_entries.ts";

/** The delay before a failed watch is started again, in ms. */
const WATCH_RETRY_DELAY = 1_000;
/** How often the index of timers is read, to find delayed events that another process has scheduled, in ms. */
const TIMER_INDEX_POLL_INTERVAL = 5_000;
/**
 * The largest fraction of the time that may be spent on listing a lane. While a topic is skipped, its events stay in
 * the lane and are listed again and again.
 */
const MAX_LISTING_TIME_FRACTION = 0.1;

/** An entry of a lane, without its value. The optional fields are filled in once the value has been read. */
interface ListedEntry extends Pick<KvEntry, "key" | "revision"> {
  readonly bytes: number;
  topic?: string | undefined;
  eventKey?: string | undefined;
  isWithdrawal?: boolean;
}

/** The topics and event keys whose events a read leaves out. */
interface ExclusionFilter {
  readonly hasTopic: (topic: string) => boolean;
  readonly keys: ReadonlySet<string | undefined>;
}

/** An entry as {@link KvOutbox.oldest} returns it: with its stored value. */
type EntryWithValue = OutboxEntry & { readonly value: Uint8Array };

/**
 * The cached listing of a lane, in commit order. A store can list only in key order, so the entries are sorted once and
 * then cached.
 */
interface LaneListing {
  readonly entries: Map<string, ListedEntry>;
  /**
   * The earliest time at which the lane may be listed again while some of its entries are skipped, on the monotonic
   * clock.
   */
  readonly staleAt: number;
}

/** What a {@link KvOutbox} needs to know about its process. */
export interface KvOutboxOptions {
  /** The names of the services that the process runs. @default {none} */
  readonly services?: readonly string[];
  /** The process's broker, if that kind of broker can have an id. @default {only its name identifies the broker} */
  readonly broker?: OwnBroker | undefined;
  /** Logs the other addresses of that broker when they are found. @default {SILENT} */
  readonly log?: Logger;
}

/** Stores the events of an outbox in a key-value store. */
export class KvOutbox implements OutboxStore, BrokerIdStore {
  readonly #openKv: () => Promise<Kv>;
  readonly #clock: Clock;
  readonly #services: readonly string[];
  readonly #brokerAliases: BrokerAliases;
  readonly #timers: KvTimers;
  readonly #closing = new Closing();
  /** The revisions of the leases that this process holds, by lane. */
  readonly #leaseRevisionsByLane = new Map<string, number>();
  readonly #listingsByLane = new Map<string, LaneListing>();
  /**
   * The entries, by position, that have an event key and that this process leaves for the service that wrote them. They
   * stay in their lanes, because an entry that was moved out and back would come after the later events of its key.
   */
  readonly #leftForWriter = new Map<string, Pick<ListedEntry, "revision" | "eventKey">>();
  /**
   * `next` is the time at which the next delayed event is due. `stale` is the time at which the index of timers must be
   * read again in any case.
   */
  #timerSchedule = { next: Infinity, stale: -Infinity };
  /** When this process first checked the lane of one of its broker's aliases, in ms since the epoch. */
  #firstAliasCheckAt: number | undefined;
  /** The lane of this process's broker, as named in the last call of {@link KvOutbox.look}. */
  #ownLane = ANY_BROKER;
  /**
   * Whether another process may have read events of this process, and left them for their service, since the last
   * {@link KvOutbox.takeBack}.
   */
  #mayHaveEventsToTakeBack = false;

  constructor(
    open: () => Promise<Kv>,
    clock: Clock,
    { services = [], broker, log = SILENT }: KvOutboxOptions = {},
  ) {
    this.#openKv = open;
    this.#clock = clock;
    this.#services = services;
    this.#brokerAliases = new BrokerAliases(this, { broker, clock, log });
    this.#timers = new KvTimers({ open, clock, aliases: this.#brokerAliases, signal: this.#closing.signal });
  }

  async storedBrokerIds(ownBroker: string): Promise<ReadonlyMap<string, string>> {
    const kv = await this.#openKv();
    const options = { signal: this.#closing.signal, routine: false, poll: true };
    const ids = new Map<string, string>();
    for await (const { key, value } of kv.list(OUTBOX_PREFIXES.brokers, options)) {
      ids.set(brokerOfKey(key), text(value));
    }
    for (const broker of [...ids.keys()].filter((name) => name !== ownBroker)) {
      const leftForServicePrefixes = this.#services.map((service) =>
        leftForServicePrefixOf({ service, broker })
      );
      // Check the lane before the index, because a relay moves a timer from the lane to the index. In the other order,
      // both checks could miss the timer.
      if (await hasEntries(kv, outboxPrefixOf("lanes", broker), options)) continue;
      const prefixes = [outboxPrefixOf("due", broker), ...leftForServicePrefixes];
      const hasEntriesByPrefix = await Promise.all(prefixes.map((prefix) => hasEntries(kv, prefix, options)));
      if (!hasEntriesByPrefix.includes(true)) ids.delete(broker);
    }
    return ids;
  }

  async noteId(broker: string, id: string): Promise<void> {
    await (await this.#openKv()).commit([{
      key: OUTBOX_PREFIXES.brokers + encodeURIComponent(broker),
      value: utf8(id),
    }]);
  }

  /** Records that this process has committed an event. */
  recordWrite(): void {
    this.#mayHaveEventsToTakeBack = true;
  }

  /**
   * Moves events back into the lane of `broker` if another service could not publish them and left them for a service
   * of this process.
   */
  async takeBack(broker: string): Promise<void> {
    const kv = await this.#openKv();
    for (const service of this.#services) {
      for (
        const { key, revision } of await listInCommitOrder(kv, leftForServicePrefixOf({ service, broker }))
      ) {
        const entry = await kv.get(key);
        const event = entry && decodeOutboxEntry(entry.value);
        if (event !== undefined) {
          await commitInChunks(kv, [{ key, value: null, revision }, enqueueStepOf({ ...event, broker })]);
        }
      }
    }
  }

  /** Whether the store has due or delayed events for `broker` that no process is publishing. */
  async needsRelay(broker: string): Promise<boolean> {
    const kv = await this.#openKv();
    const { signal } = this.#closing;
    const pollForEntries = (prefix: string) => hasEntries(kv, prefix, { signal, poll: true });
    const isOrphaned = async (lane: string): Promise<boolean> =>
      await pollForEntries(outboxPrefixOf("lanes", lane)) &&
      await kv.get(leaseKey(lane), { signal }) === undefined;
    const pollResults = await Promise.all([
      isOrphaned(ANY_BROKER),
      isOrphaned(broker),
      pollForEntries(outboxPrefixOf("due", broker)),
    ]);
    if (pollResults.includes(true)) return true;
    await this.#brokerAliases.update({ publishes: false });
    return this.#brokerAliases.names.length > 0;
  }

  prepare(): Promise<void> {
    return Promise.resolve();
  }

  async look(broker: string): Promise<OutboxPollResult> {
    const kv = await this.#openKv();
    await this.#brokerAliases.update({ publishes: true });
    const aliases = this.#brokerAliases.names;
    if (await this.#isQuiet(kv, broker)) return { lanes: [], next: this.#timerSchedule.next, isQuiet: true };
    if (this.#timerSchedule.next <= this.#clock.wall() || this.#timerSchedule.stale <= this.#clock.now()) {
      let nextDueAt = await this.#timers.enqueueDue(broker, broker);
      for (const alias of aliases) {
        nextDueAt = Math.min(nextDueAt, await this.#timers.enqueueDue(alias, broker));
        await this.takeBack(alias);
      }
      this.#timerSchedule = { next: nextDueAt, stale: this.#clock.now() + TIMER_INDEX_POLL_INTERVAL };
      if (this.#mayHaveEventsToTakeBack) await this.takeBack(broker);
      this.#mayHaveEventsToTakeBack = false;
    }
    const lanes = [ANY_BROKER, broker];
    const hasEvents = await Promise.all(
      lanes.map(async (lane) =>
        this.#listingsByLane.get(lane)?.entries.size || await hasEntries(kv, outboxPrefixOf("lanes", lane))
      ),
    );
    this.#mayHaveEventsToTakeBack ||= hasEvents.some(Boolean);
    for (const position of this.#leftForWriter.keys()) {
      if (![...lanes, ...aliases].includes(brokerOfKey(position))) this.#leftForWriter.delete(position);
    }
    const overdueAliases: string[] = [];
    let hasEarlierEvents = false;
    for (const alias of aliases) {
      const aliasState = await this.#aliasStateOf(kv, alias);
      if (aliasState === "overdue") overdueAliases.push(alias);
      hasEarlierEvents ||= aliasState === "comes first";
    }
    if (hasEarlierEvents) return { lanes: hasEvents[0] ? [ANY_BROKER] : [], next: this.#timerSchedule.next };
    // Events keep their order across all lanes of a broker. So the process that holds the lease of the broker's own
    // lane also publishes the lanes of its aliases.
    this.#ownLane = broker;
    hasEvents[1] ||= overdueAliases.length > 0;
    return {
      lanes: [...lanes.filter((_, at) => hasEvents[at]), ...overdueAliases],
      next: this.#timerSchedule.next,
    };
  }

  /**
   * Whether the relay may skip its full check, because no event is waiting and none becomes due before the next slow
   * poll. The answer is always `false` unless the database bills each statement, since the shortcut exists to save that
   * cost.
   */
  async #isQuiet(kv: Kv, broker: string): Promise<boolean> {
    const nextSlowPollAt = this.#clock.wall() + SLOW_POLL_INTERVAL;
    const isBusy = this.#mayHaveEventsToTakeBack || this.#brokerAliases.names.length > 0 ||
      this.#timerSchedule.next <= nextSlowPollAt;
    if (isBusy || !this.#clock.savesStatements) return false;
    const pollResults = await Promise.all([
      ...[ANY_BROKER, broker].map((lane) => hasEntries(kv, outboxPrefixOf("lanes", lane), { poll: true })),
      hasEntries(kv, outboxPrefixOf("due", broker), {
        before: duePrefixOf(broker, nextSlowPollAt),
        poll: true,
      }),
    ]);
    return !pollResults.includes(true);
  }

  /**
   * Returns the state of an alias's lane. It is `overdue` if the processes that use this address have not published one
   * of its events in time. Otherwise it `comes first` if it has an event with a key that was written before this
   * process first checked an alias. This process's own events must not overtake that event.
   */
  async #aliasStateOf(kv: Kv, lane: string): Promise<"overdue" | "comes first" | undefined> {
    const firstCheckAt = this.#firstAliasCheckAt ??= this.#clock.wall();
    let isFirstInOrder = false;
    for await (const { value } of kv.list(outboxPrefixOf("lanes", lane), { routine: true })) {
      const { time = -Infinity, key } = decodeOutboxEntry(value) ?? {};
      if (time <= this.#clock.wall() - ALIAS_OVERDUE_AFTER) return "overdue";
      isFirstInOrder ||= key !== undefined && time <= firstCheckAt;
    }
    return isFirstInOrder ? "comes first" : undefined;
  }

  async lease(lane: string): Promise<boolean> {
    if (this.#brokerAliases.names.includes(lane) && !this.#leaseRevisionsByLane.has(this.#ownLane)) {
      return false;
    }
    const kv = await this.#openKv();
    const leaseStep = { key: leaseKey(lane), value: EMPTY, ttl: Math.max(MIN_LEASE_DURATION, kv.can.minTtl) };
    const heldRevision = this.#leaseRevisionsByLane.get(lane);
    const revision = (heldRevision && await kv.commit([{ ...leaseStep, revision: heldRevision }])) ??
      await kv.commit([{ ...leaseStep, revision: 0 }]);
    if (revision === undefined) this.#leaseRevisionsByLane.delete(lane);
    else this.#leaseRevisionsByLane.set(lane, revision);
    return revision !== undefined;
  }

  async release(lane: string): Promise<void> {
    const revision = this.#leaseRevisionsByLane.get(lane);
    this.#leaseRevisionsByLane.delete(lane);
    if (revision !== undefined) {
      await (await this.#openKv()).commit([{ key: leaseKey(lane), value: null, revision }]);
    }
  }

  async oldest(lane: string, skip: ReadonlySet<string>, page?: PageOptions): Promise<readonly OutboxEntry[]> {
    const kv = await this.#openKv();
    const isSkipped = (topic: string): boolean =>
      skip.has(topic) || page?.skippedBrokers?.has(topic) === true;
    const cachedListing = this.#listingsByLane.get(lane);
    const remainingEntries = cachedListing === undefined
      ? []
      : await readOldest(kv, cachedListing, this.#exclusionFilter(isSkipped));
    if (
      (remainingEntries.length > 0 && !page?.holdsBack) ||
      (cachedListing?.entries.size && this.#clock.now() < cachedListing.staleAt)
    ) {
      return remainingEntries;
    }
    return await readOldest(
      kv,
      await this.#listLane(kv, lane, cachedListing),
      this.#exclusionFilter(isSkipped),
    );
  }

  #exclusionFilter(hasTopic: ExclusionFilter["hasTopic"]): ExclusionFilter {
    return { hasTopic, keys: new Set(Array.from(this.#leftForWriter.values(), ({ eventKey }) => eventKey)) };
  }

  async has({ position, order }: OutboxEntry): Promise<boolean> {
    return (await (await this.#openKv()).get(position))?.revision === order;
  }

  async settle({ published, refused, postponed }: BatchOutcome): Promise<void> {
    const kv = await this.#openKv();
    await commitInChunks(kv, published.map(({ position: key }): KvStep => ({ key, value: null })));
    for (const [entry, refusalInfo] of refused) {
      const { position, order: revision, event } = entry;
      if (refusalInfo.leftTo !== undefined && event?.key !== undefined) {
        this.#leftForWriter.set(position, { revision, eventKey: event.key });
      } else await commitInChunks(kv, refusalStepsOf(entry as EntryWithValue, { ...refusalInfo, kv }));
    }
    await this.#timers.moveToIndex(postponed, this.#ownLane);
    for (const { event } of postponed) {
      this.#timerSchedule.next = Math.min(this.#timerSchedule.next, event!.at!);
    }
    for (const { position } of [...published, ...refused.keys(), ...postponed]) {
      if (!this.#leftForWriter.has(position)) {
        this.#listingsByLane.get(brokerOfKey(position))?.entries.delete(position);
      }
    }
  }

  /**
   * Watches only the lane for any broker, to which tools write the events that they leave for services to publish.
   * Every other process publishes its own events, and needs no watch for them.
   */
  watch(onChange: () => void): void {
    const { signal } = this.#closing;
    void (async () => {
      while (!signal.aborted) {
        try {
          const kv = await this.#openKv();
          for await (const { type } of kv.watch(OUTBOX_PREFIXES.shared, { signal })) {
            if (type !== "delete") onChange();
          }
        } catch {
          // A failed watch can be ignored, because the relay also polls the outbox every second.
          await sleep(this.#clock, WATCH_RETRY_DELAY, { signal, background: true }).catch(() => {});
        }
      }
    })();
  }

  /** Returns a timer that is not due yet, once for each address of a broker under which it is stored. */
  findTimer(broker: string, name: EventName, options?: FindTimerOptions): Promise<readonly StoredTimer[]> {
    return this.#timers.findByName(broker, name, options);
  }

  findScheduled(query: ScheduledQuery): Promise<readonly ScheduledMessage[]> {
    return this.#timers.find(query);
  }

  deliverNow(topic: string, id: string): Promise<boolean> {
    return this.#timers.deliverNow(topic, id);
  }

  async backlog(): Promise<Backlog> {
    const kv = await this.#openKv();
    const { signal } = this.#closing;
    const backlogCounter = new BacklogCounter();
    const prefixes = [OUTBOX_PREFIXES.shared, OUTBOX_PREFIXES.lanes, OUTBOX_PREFIXES.later];
    if (this.#clock.savesStatements) {
      const polls = [...prefixes, OUTBOX_PREFIXES.refused].map((prefix) =>
        hasEntries(kv, prefix, { signal, poll: true })
      );
      if (!(await Promise.all(polls)).includes(true)) return backlogCounter.backlog;
    }
    for (const prefix of prefixes) {
      for await (const { key, value } of kv.list(prefix, { signal })) {
        const { time, at } = decodeOutboxEntry(value) ?? {};
        if (at === undefined) backlogCounter.waiting(brokerOfKey(key), time);
        else backlogCounter.scheduled(brokerOfKey(key), at);
      }
    }
    for await (const { key } of kv.list(OUTBOX_PREFIXES.refused, { signal })) {
      backlogCounter.refused++;
      if (key.startsWith(OUTBOX_PREFIXES.misdirected)) backlogCounter.misdirected(brokerOfKey(key));
    }
    return backlogCounter.backlog;
  }

  async reassign(from: string, to: string): Promise<number> {
    const kv = await this.#openKv();
    let movedCount = 0;
    for (const kind of ["misdirected", ...from === to ? [] : ["later", "lanes"] as const] as const) {
      for (const { key } of await listInCommitOrder(kv, outboxPrefixOf(kind, from))) {
        const entry = await kv.get(key);
        const event = entry && decodeOutboxEntry(entry.value);
        if (event === undefined) continue;
        const wasMoved = event.at === undefined
          ? await commitInChunks(kv, [
            { key, value: null, revision: entry!.revision },
            enqueueStepOf({ ...event, broker: to }),
          ])
          : to !== ANY_BROKER && await this.#timers.reassign(event, { from, to });
        if (wasMoved) movedCount++;
      }
    }
    return movedCount;
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#closing.abort();
    return Promise.resolve();
  }

  async #listLane(kv: Kv, name: string, previous: LaneListing | undefined): Promise<LaneListing> {
    const startedAt = this.#clock.now();
    const entries = new Map<string, ListedEntry>();
    // Accept only entries up to a revision that was seen before the listing began. A listing is not a snapshot: beyond
    // that revision, it may contain an event but miss an earlier event.
    for (
      let completeRevision = this.#leaseRevisionsByLane.get(name) ?? 0, attemptCount = 0;
      attemptCount < 2;
      attemptCount++
    ) {
      const listedEntries = await listInCommitOrder(kv, outboxPrefixOf("lanes", name));
      entries.clear();
      for (const entry of listedEntries) {
        const cachedEntry = previous?.entries.get(entry.key);
        if (entry.revision <= completeRevision) {
          entries.set(entry.key, cachedEntry?.revision === entry.revision ? cachedEntry : entry);
        }
      }
      if (entries.size === listedEntries.length) break;
      completeRevision = listedEntries.at(-1)!.revision;
    }
    for (const [position, { revision }] of this.#leftForWriter) {
      if (brokerOfKey(position) === name && entries.get(position)?.revision !== revision) {
        this.#leftForWriter.delete(position);
      }
    }
    const listing = {
      entries,
      staleAt: startedAt + (this.#clock.now() - startedAt) / MAX_LISTING_TIME_FRACTION,
    };
    this.#listingsByLane.set(name, listing);
    return listing;
  }
}

/**
 * Reads the oldest entries of a lane, except those with an excluded topic or event key. Entries that no longer exist
 * are removed from the cached listing.
 */
async function readOldest(
  kv: Kv,
  { entries }: LaneListing,
  { hasTopic, keys }: ExclusionFilter,
): Promise<readonly EntryWithValue[]> {
  const isWanted = ({ topic, eventKey, isWithdrawal }: ListedEntry) =>
    topic === undefined ||
    !(hasTopic(topic) || keys.has(eventKey) ||
      isWithdrawal && [WITHDRAWAL_TOPIC, skipNameOf(topic)].some(hasTopic));
  const oldestEntries: EntryWithValue[] = [];
  for (const remainingEntries = entries.values(); oldestEntries.length === 0;) {
    const batch: ListedEntry[] = [];
    let bytes = 0;
    for (
      let nextEntry;
      batch.length < OUTBOX_BATCH_SIZE && bytes < PAGE_BYTES && !(nextEntry = remainingEntries.next()).done;
    ) {
      if (!isWanted(nextEntry.value)) continue;
      batch.push(nextEntry.value);
      bytes += nextEntry.value.bytes;
    }
    if (batch.length === 0) break;
    const storedEntries = await Promise.all(batch.map(({ key }) => kv.get(key)));
    for (const [at, listed] of batch.entries()) {
      const entry = storedEntries[at];
      if (entry?.revision !== listed.revision) {
        entries.delete(listed.key);
        continue;
      }
      const event = decodeOutboxEntry(entry.value);
      listed.topic = event?.topic;
      listed.eventKey = event?.key;
      listed.isWithdrawal = event !== undefined && isWithdrawal(event);
      if (isWanted(listed)) {
        oldestEntries.push({ position: entry.key, order: entry.revision, event, value: entry.value });
      }
    }
    if (bytes >= PAGE_BYTES && oldestEntries.length > 0) {
      oldestEntries.push({ ...oldestEntries.pop()!, endsPage: true });
    }
  }
  return oldestEntries;
}

async function listInCommitOrder(kv: Kv, prefix: string): Promise<readonly ListedEntry[]> {
  const listedEntries: ListedEntry[] = [];
  for await (const { key, revision, value } of kv.list(prefix)) {
    listedEntries.push({ key, revision, bytes: value.length });
  }
  return listedEntries.sort((a, b) => a.revision - b.revision);
}

/**
 * Returns the steps that move a refused entry out of its lane. The reason is added to the value if the entry is a valid
 * event and the store's size limit allows it.
 */
function refusalStepsOf(
  { position, event, value }: EntryWithValue,
  { reason, leftTo, wrongBroker, kv }: EntryRefusal & { readonly kv: Kv },
): readonly KvStep[] {
  const prefix = wrongBroker !== undefined
    ? outboxPrefixOf("misdirected", wrongBroker)
    : leftTo === undefined
    ? OUTBOX_PREFIXES.refused
    : leftForServicePrefixOf(leftTo);
  const valueWithReason = event && utf8(JSON.stringify({ ...JSON.parse(text(value)), refused: reason }));
  return [
    {
      key: prefix + position.slice(position.indexOf("/") + 1),
      value: valueWithReason !== undefined && valueWithReason.length <= kv.can.maxValue
        ? valueWithReason
        : value,
    },
    { key: position, value: null },
  ];
}

async function hasEntries(kv: Kv, prefix: string, options?: KvListOptions): Promise<boolean> {
  for await (const _ of kv.list(prefix, { routine: true, ...options })) return true;
  return false;
}
