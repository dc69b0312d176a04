/**
 * An outbox in a key-value store: an event is an entry that is written in the same commit as the value.
 *
 * @module
 */

import { PAGE_BYTES } from "../../runtime/broker/pages.ts";
import type { ScheduledMessage, ScheduledQuery } from "../../runtime/broker/scheduled.ts";
import { ANY_BROKER } from "../../runtime/model/event.ts";
import { savesStatements, SLOW_BEAT } from "../../runtime/system/beat.ts";
import { type Clock, sleep } from "../../runtime/system/clock.ts";
import { type Logger, SILENT } from "../../runtime/system/log.ts";
import { EMPTY, text, utf8 } from "../../runtime/util/bytes.ts";
import { Closing } from "../../runtime/util/closing.ts";
import { BrokerAliases, type BrokerNotes, OVERDUE, type OwnBroker } from "./broker_aliases.ts";
import { KvTimers } from "./kv_timers.ts";
import {
  type Backlog,
  BATCH,
  type Found,
  LEASE,
  type OutboxEntry,
  type OutboxStore,
  type PageOptions,
  type Refusal,
  type Relayed,
  Tally,
} from "./outbox_store.ts";
import type { Kv, KvEntry, KvListOptions, KvStep } from "../store/kv.ts";
import {
  brokerIn,
  commit,
  duePrefixOf,
  type EventName,
  eventOf,
  keysOf,
  leaseKey,
  leftPrefixOf,
  OUTBOX,
  prefixOf,
  stepOf,
} from "./outbox_entries.ts";

/** Pause after a watch has failed, in ms. */
const RETRY = 1_000;
/** How often the index is read for events that another process has scheduled, in ms. */
const SCHEDULED = 5_000;
/** While a topic is skipped, its events are listed again and again. That takes at most this share of the time. */
const LISTING = 0.1;

/** An entry of a lane, without its value. Its event's topic and key are known once it was read. */
interface Listed extends Pick<KvEntry, "key" | "revision"> {
  readonly bytes: number;
  topic?: string | undefined;
  eventKey?: string | undefined;
}

/** The events that a read leaves out. */
interface Unwanted {
  readonly hasTopic: (topic: string) => boolean;
  readonly keys: ReadonlySet<string | undefined>;
}

/** An entry as `oldest` returns it. */
type Read = OutboxEntry & { readonly value: Uint8Array };

/** The keys of a lane in the order of their commits. A store can only list by key, so they are sorted once, and kept. */
interface Lane {
  readonly entries: Map<string, Listed>;
  /** When they may be listed again while some are skipped. */
  readonly stale: number;
}

/** What an outbox knows of its process. */
export interface KvOutboxOptions {
  /** The names of its services. @default {none} */
  readonly services?: readonly string[];
  /** Its broker, if that can have an id. @default {only its name identifies it} */
  readonly broker?: OwnBroker | undefined;
  /** Gets the other addresses of that broker. @default {SILENT} */
  readonly log?: Logger;
}

/** Keeps the events of an outbox in a store. */
export class KvOutbox implements OutboxStore, BrokerNotes {
  readonly #open: () => Promise<Kv>;
  readonly #clock: Clock;
  readonly #services: readonly string[];
  readonly #aliases: BrokerAliases;
  readonly #timers: KvTimers;
  readonly #ending = new Closing();
  /** Revisions of the leases that this process holds. */
  readonly #leases = new Map<string, number>();
  readonly #lanes = new Map<string, Lane>();
  /**
   * The entries with a key that this process leaves to their services, by position. They stay in their lanes, because an
   * entry that came back would follow the later events of its key.
   */
  readonly #left = new Map<string, Pick<Listed, "revision" | "eventKey">>();
  /** When the next event is due, and when to read the index in any case. */
  #due = { next: Infinity, stale: -Infinity };
  /** When this process has first looked at the lane of another address, in ms since the epoch. */
  #firstLook: number | undefined;
  /** The broker of the last look. */
  #ownLane = ANY_BROKER;
  /** Whether another process may have read events of this process since the last {@link KvOutbox.takeBack}. */
  #mayHaveLeft = false;

  constructor(
    open: () => Promise<Kv>,
    clock: Clock,
    { services = [], broker, log = SILENT }: KvOutboxOptions = {},
  ) {
    this.#open = open;
    this.#clock = clock;
    this.#services = services;
    this.#aliases = new BrokerAliases(this, { broker, clock, log });
    this.#timers = new KvTimers({ open, clock, aliases: this.#aliases, signal: this.#ending.signal });
  }

  async notedIds(own: string): Promise<ReadonlyMap<string, string>> {
    const kv = await this.#open();
    const options = { signal: this.#ending.signal, routine: false, poll: true };
    const ids = new Map<string, string>();
    for await (const { key, value } of kv.list(OUTBOX.brokers, options)) ids.set(brokerIn(key), text(value));
    for (const broker of [...ids.keys()].filter((name) => name !== own)) {
      const left = this.#services.map((service) => leftPrefixOf({ service, broker }));
      // In this order, as a relay moves a timer from its lane to the index.
      if (await hasEntries(kv, prefixOf("lanes", broker), options)) continue;
      const prefixes = [prefixOf("due", broker), ...left];
      const found = await Promise.all(prefixes.map((prefix) => hasEntries(kv, prefix, options)));
      if (!found.includes(true)) ids.delete(broker);
    }
    return ids;
  }

  async noteId(broker: string, id: string): Promise<void> {
    await (await this.#open()).commit([{
      key: OUTBOX.brokers + encodeURIComponent(broker),
      value: utf8(id),
    }]);
  }

  /** Notes that this process has committed an event. */
  written(): void {
    this.#mayHaveLeft = true;
  }

  /** Returns the events that other services have left to the services of this process to the lane of a broker. */
  async takeBack(broker: string): Promise<void> {
    const kv = await this.#open();
    for (const service of this.#services) {
      for (const { key, revision } of await inOrder(kv, leftPrefixOf({ service, broker }))) {
        const entry = await kv.get(key);
        const event = entry && eventOf(entry.value);
        if (event !== undefined) {
          await commit(kv, [{ key, value: null, revision }, stepOf({ ...event, broker })]);
        }
      }
    }
  }

  /** Whether the store has events for a broker that no process is publishing, now or for later. */
  async needsRelay(broker: string): Promise<boolean> {
    const kv = await this.#open();
    const { signal } = this.#ending;
    const poll = (prefix: string) => hasEntries(kv, prefix, { signal, poll: true });
    const isOrphaned = async (lane: string): Promise<boolean> =>
      await poll(prefixOf("lanes", lane)) && await kv.get(leaseKey(lane), { signal }) === undefined;
    const found = await Promise.all([
      isOrphaned(ANY_BROKER),
      isOrphaned(broker),
      poll(prefixOf("due", broker)),
    ]);
    if (found.includes(true)) return true;
    await this.#aliases.update({ publishes: false });
    return this.#aliases.names.length > 0;
  }

  prepare(): Promise<void> {
    return Promise.resolve();
  }

  async look(broker: string): Promise<Found> {
    const kv = await this.#open();
    await this.#aliases.update({ publishes: true });
    const aliases = this.#aliases.names;
    if (await this.#isQuiet(kv, broker)) return { lanes: [], next: this.#due.next, isQuiet: true };
    if (this.#due.next <= this.#clock.wall() || this.#due.stale <= this.#clock.now()) {
      let next = await this.#timers.admit(broker, broker);
      for (const alias of aliases) {
        next = Math.min(next, await this.#timers.admit(alias, broker));
        await this.takeBack(alias);
      }
      this.#due = { next, stale: this.#clock.now() + SCHEDULED };
      if (this.#mayHaveLeft) await this.takeBack(broker);
      this.#mayHaveLeft = false;
    }
    const lanes = [ANY_BROKER, broker];
    const has = await Promise.all(
      lanes.map(async (lane) =>
        this.#lanes.get(lane)?.entries.size || await hasEntries(kv, prefixOf("lanes", lane))
      ),
    );
    this.#mayHaveLeft ||= has.some(Boolean);
    for (const position of this.#left.keys()) {
      if (![...lanes, ...aliases].includes(brokerIn(position))) this.#left.delete(position);
    }
    const overdue: string[] = [];
    let hasEarlierEvents = false;
    for (const alias of aliases) {
      const state = await this.#stateOf(kv, alias);
      if (state === "overdue") overdue.push(alias);
      hasEarlierEvents ||= state === "comes first";
    }
    if (hasEarlierEvents) return { lanes: has[0] ? [ANY_BROKER] : [], next: this.#due.next };
    // The lanes of a broker keep one order, so the process that has the broker's own lane publishes them all.
    this.#ownLane = broker;
    has[1] ||= overdue.length > 0;
    return { lanes: [...lanes.filter((_, at) => has[at]), ...overdue], next: this.#due.next };
  }

  /** Where statements are billed, asks with polls whether a look would find nothing before the next beat. */
  async #isQuiet(kv: Kv, broker: string): Promise<boolean> {
    const soon = this.#clock.wall() + SLOW_BEAT;
    const isBusy = this.#mayHaveLeft || this.#aliases.names.length > 0 || this.#due.next <= soon;
    if (isBusy || !savesStatements(this.#clock)) return false;
    const found = await Promise.all([
      ...[ANY_BROKER, broker].map((lane) => hasEntries(kv, prefixOf("lanes", lane), { poll: true })),
      hasEntries(kv, prefixOf("due", broker), { before: duePrefixOf(broker, soon), poll: true }),
    ]);
    return !found.includes(true);
  }

  /**
   * A lane is `overdue` if the processes with its address have not published one of its events in time. Until then, it `comes
   * first` if it has an event with a key from before the first look: the events of this process must not pass that event.
   */
  async #stateOf(kv: Kv, lane: string): Promise<"overdue" | "comes first" | undefined> {
    const firstLook = this.#firstLook ??= this.#clock.wall();
    let comesFirst = false;
    for await (const { value } of kv.list(prefixOf("lanes", lane), { routine: true })) {
      const { time = -Infinity, key } = eventOf(value) ?? {};
      if (time <= this.#clock.wall() - OVERDUE) return "overdue";
      comesFirst ||= key !== undefined && time <= firstLook;
    }
    return comesFirst ? "comes first" : undefined;
  }

  async lease(lane: string): Promise<boolean> {
    if (this.#aliases.names.includes(lane) && !this.#leases.has(this.#ownLane)) return false;
    const kv = await this.#open();
    const step = { key: leaseKey(lane), value: EMPTY, ttl: Math.max(LEASE, kv.can.minTtl) };
    const held = this.#leases.get(lane);
    const revision = (held && await kv.commit([{ ...step, revision: held }])) ??
      await kv.commit([{ ...step, revision: 0 }]);
    if (revision === undefined) this.#leases.delete(lane);
    else this.#leases.set(lane, revision);
    return revision !== undefined;
  }

  async release(lane: string): Promise<void> {
    const revision = this.#leases.get(lane);
    this.#leases.delete(lane);
    if (revision !== undefined) {
      await (await this.#open()).commit([{ key: leaseKey(lane), value: null, revision }]);
    }
  }

  async oldest(lane: string, skip: ReadonlySet<string>, page?: PageOptions): Promise<readonly OutboxEntry[]> {
    const kv = await this.#open();
    const isSkipped = (topic: string): boolean =>
      skip.has(topic) || page?.skippedBrokers?.has(topic) === true;
    const known = this.#lanes.get(lane);
    const left = known === undefined ? [] : await read(kv, known, this.#unwanted(isSkipped));
    if ((left.length > 0 && !page?.holdsBack) || (known?.entries.size && this.#clock.now() < known.stale)) {
      return left;
    }
    return await read(kv, await this.#list(kv, lane, known), this.#unwanted(isSkipped));
  }

  #unwanted(hasTopic: Unwanted["hasTopic"]): Unwanted {
    return { hasTopic, keys: new Set(Array.from(this.#left.values(), ({ eventKey }) => eventKey)) };
  }

  async settle({ published, refused, postponed }: Relayed): Promise<void> {
    const kv = await this.#open();
    await commit(kv, published.map(({ position: key }) => ({ key, value: null })));
    for (const [entry, why] of refused) {
      const { position, order: revision, event } = entry;
      if (why.movedTo !== undefined) {
        await commit(kv, [
          { key: position, value: null, revision },
          stepOf({ ...event!, broker: why.movedTo }),
        ]);
      } else if (why.leftTo !== undefined && event?.key !== undefined) {
        this.#left.set(position, { revision, eventKey: event.key });
      } else await commit(kv, refusal(entry as Read, { ...why, kv }));
    }
    await this.#timers.postpone(postponed, this.#ownLane);
    for (const { event } of postponed) this.#due.next = Math.min(this.#due.next, event!.at!);
    for (const { position } of [...published, ...refused.keys(), ...postponed]) {
      if (!this.#left.has(position)) this.#lanes.get(brokerIn(position))?.entries.delete(position);
    }
  }

  /** Tools leave their events to services. Every other process publishes its own. */
  watch(changed: () => void): void {
    const { signal } = this.#ending;
    void (async () => {
      while (!signal.aborted) {
        try {
          const kv = await this.#open();
          for await (const { type } of kv.watch(OUTBOX.shared, { signal })) if (type !== "delete") changed();
        } catch {
          // The outbox is read each second, too.
          await sleep(this.#clock, RETRY, { signal, background: true }).catch(() => {});
        }
      }
    })();
  }

  /** Deletes an event for a broker that is not due yet. Returns whether there was one. */
  cancel(broker: string, name: EventName): Promise<boolean> {
    return this.#timers.cancel(broker, name);
  }

  findScheduled(query: ScheduledQuery): Promise<readonly ScheduledMessage[]> {
    return this.#timers.find(query);
  }

  deliverNow(topic: string, id: string): Promise<boolean> {
    return this.#timers.deliverNow(topic, id);
  }

  async backlog(): Promise<Backlog> {
    const kv = await this.#open();
    const { signal } = this.#ending;
    const tally = new Tally();
    const prefixes = [OUTBOX.shared, OUTBOX.lanes, OUTBOX.later];
    if (savesStatements(this.#clock)) {
      const polls = [...prefixes, OUTBOX.refused].map((one) => hasEntries(kv, one, { signal, poll: true }));
      if (!(await Promise.all(polls)).includes(true)) return tally.backlog;
    }
    for (const prefix of prefixes) {
      for await (const { key, value } of kv.list(prefix, { signal })) {
        const { time, at } = eventOf(value) ?? {};
        if (at === undefined) tally.waiting(brokerIn(key), time);
        else tally.scheduled(brokerIn(key), at);
      }
    }
    for await (const _ of kv.list(OUTBOX.refused, { signal })) tally.refused++;
    return tally.backlog;
  }

  async reassign(from: string, to: string): Promise<number> {
    const kv = await this.#open();
    let moved = 0;
    // Those in the lane are newer, and replace events for later with the same id.
    for (const kind of ["later", "lanes"] as const) {
      for (const { key } of await inOrder(kv, prefixOf(kind, from))) {
        const entry = await kv.get(key);
        const event = entry && eventOf(entry.value);
        if (event === undefined || (event.at !== undefined && to === ANY_BROKER)) continue;
        const index = kind === "later" ? [{ key: keysOf(from, event).due(event.at ?? 0), value: null }] : [];
        const steps = [
          { key, value: null, revision: entry!.revision },
          ...index,
          stepOf({ ...event, broker: to }),
        ];
        if (await commit(kv, steps)) moved++;
      }
    }
    return moved;
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#ending.abort();
    return Promise.resolve();
  }

  async #list(kv: Kv, name: string, before: Lane | undefined): Promise<Lane> {
    const began = this.#clock.now();
    const entries = new Map<string, Listed>();
    // A list is no snapshot: it may have an event and lack an earlier one. It has all up to a revision that was seen before.
    for (let complete = this.#leases.get(name) ?? 0, tries = 0; tries < 2; tries++) {
      const all = await inOrder(kv, prefixOf("lanes", name));
      entries.clear();
      for (const entry of all) {
        const known = before?.entries.get(entry.key);
        if (entry.revision <= complete) {
          entries.set(entry.key, known?.revision === entry.revision ? known : entry);
        }
      }
      if (entries.size === all.length) break;
      complete = all.at(-1)!.revision;
    }
    for (const [position, { revision }] of this.#left) {
      if (brokerIn(position) === name && entries.get(position)?.revision !== revision) {
        this.#left.delete(position);
      }
    }
    const lane = { entries, stale: began + (this.#clock.now() - began) / LISTING };
    this.#lanes.set(name, lane);
    return lane;
  }
}

/** Reads the oldest entries of a lane, without those of some topics and keys. Forgets those that are gone. */
async function read(kv: Kv, { entries }: Lane, { hasTopic, keys }: Unwanted): Promise<readonly Read[]> {
  const isWanted = ({ topic, eventKey }: Listed) =>
    topic === undefined || !(hasTopic(topic) || keys.has(eventKey));
  const result: Read[] = [];
  for (const rest = entries.values(); result.length === 0;) {
    const batch: Listed[] = [];
    let bytes = 0;
    for (let next; batch.length < BATCH && bytes < PAGE_BYTES && !(next = rest.next()).done;) {
      if (!isWanted(next.value)) continue;
      batch.push(next.value);
      bytes += next.value.bytes;
    }
    if (batch.length === 0) break;
    const found = await Promise.all(batch.map(({ key }) => kv.get(key)));
    for (const [at, listed] of batch.entries()) {
      const entry = found[at];
      if (entry?.revision !== listed.revision) {
        entries.delete(listed.key);
        continue;
      }
      const event = eventOf(entry.value);
      listed.topic = event?.topic;
      listed.eventKey = event?.key;
      if (isWanted(listed)) {
        result.push({ position: entry.key, order: entry.revision, event, value: entry.value });
      }
    }
    if (bytes >= PAGE_BYTES && result.length > 0) result.push({ ...result.pop()!, endsPage: true });
  }
  return result;
}

async function inOrder(kv: Kv, prefix: string): Promise<readonly Listed[]> {
  const all: Listed[] = [];
  for await (const { key, revision, value } of kv.list(prefix)) {
    all.push({ key, revision, bytes: value.length });
  }
  return all.sort((a, b) => a.revision - b.revision);
}

/** Returns the steps that set an entry aside. It gets the reason if it is an event, and there is room. */
function refusal(
  { position, event, value }: Read,
  { reason, leftTo, kv }: Refusal & { readonly kv: Kv },
): readonly KvStep[] {
  const marked = event && utf8(JSON.stringify({ ...JSON.parse(text(value)), refused: reason }));
  return [
    {
      key: (leftTo === undefined ? OUTBOX.refused : leftPrefixOf(leftTo)) +
        position.slice(position.indexOf("/") + 1),
      value: marked !== undefined && marked.length <= kv.can.maxValue ? marked : value,
    },
    { key: position, value: null },
  ];
}

async function hasEntries(kv: Kv, prefix: string, options?: KvListOptions): Promise<boolean> {
  for await (const _ of kv.list(prefix, { routine: true, ...options })) return true;
  return false;
}
