/**
 * The events for later of an outbox in a key-value store. Such a timer is written to its lane. The relay then moves it to an
 * index by time, and back to the lane when it is due.
 *
 * The keys of a timer have the address of its broker. A topic and an id still name one timer among all addresses of that broker.
 *
 * @module
 */

import {
  matches,
  type ScheduledMessage,
  type ScheduledQuery,
  soonestOf,
} from "../../runtime/broker/scheduled.ts";
import type { Clock } from "../../runtime/system/clock.ts";
import { EMPTY } from "../../runtime/util/bytes.ts";
import type { Kv, KvEntry, KvStep } from "../store/kv.ts";
import type { BrokerAliases } from "./broker_aliases.ts";
import {
  brokerIn,
  commit,
  dueIn,
  type EventName,
  eventOf,
  keysOf,
  OUTBOX,
  prefixOf,
  stepOf,
  valueOf,
} from "./outbox_entries.ts";
import { BATCH, type OutboxEntry } from "./outbox_store.ts";

/** Options of {@link KvTimers}. */
export interface KvTimersOptions {
  /** Opens the store. */
  readonly open: () => Promise<Kv>;
  /** Says what is due. */
  readonly clock: Clock;
  /** The other addresses of the process's broker. */
  readonly aliases: BrokerAliases;
  /** Ends long reads. */
  readonly signal: AbortSignal;
}

/** What one address has of a timer. */
interface Setting {
  /** Its entry in the lane. It replaces the indexed entry. */
  readonly unseen: KvEntry | undefined;
  readonly indexed: KvEntry | undefined;
  /** The steps that delete both, unless they have changed. None if there is no timer. */
  readonly deletion: readonly KvStep[];
}

/** Keeps the timers of an outbox. */
export class KvTimers {
  readonly #open: () => Promise<Kv>;
  readonly #clock: Clock;
  readonly #aliases: BrokerAliases;
  readonly #signal: AbortSignal;

  constructor({ open, clock, aliases, signal }: KvTimersOptions) {
    this.#open = open;
    this.#clock = clock;
    this.#aliases = aliases;
    this.#signal = signal;
  }

  /** Moves the timers that the relay has read from their lanes to the index. */
  async postpone(entries: readonly OutboxEntry[], ownBroker: string): Promise<void> {
    if (entries.length === 0) return;
    const addresses = await this.#addresses(ownBroker);
    for (const entry of entries) await this.#index(entry, addresses);
  }

  /** Of the settings of a timer at several addresses, one commit keeps the last, and deletes the others. */
  async #index(
    { position, order: revision, event }: OutboxEntry,
    addresses: readonly string[],
  ): Promise<void> {
    const kv = await this.#open();
    const address = brokerIn(position);
    const keys = keysOf(address, event!);
    const { time = 0 } = event!;
    for (;;) {
      const rivals: Setting[] = [];
      for (const other of addresses) if (other !== address) rivals.push(await settingOf(kv, other, event!));
      // The revision of an indexed timer is that of its move, which may have come after the write of this timer.
      const isReplaced = rivals.some(({ unseen, indexed }) =>
        unseen === undefined
          ? indexed !== undefined && indexed.revision > revision &&
            (eventOf(indexed.value)?.time ?? 0) > time
          : unseen.revision > revision
      );
      const steps = isReplaced ? [{ key: keys.later, value: null }] : [
        ...rivals.flatMap(({ deletion }) => deletion),
        { key: keys.later, value: valueOf(event!) },
        { key: keys.due(event!.at!), value: EMPTY },
      ];
      if (await commit(kv, [{ key: position, value: null, revision }, ...steps])) return;
      if ((await kv.get(position))?.revision !== revision) return;
    }
  }

  /** Moves a batch of due timers of an address to its lane. Returns when the next is due. */
  async admit(address: string, ownBroker: string): Promise<number> {
    const kv = await this.#open();
    let addresses: readonly string[] | undefined;
    let count = 0;
    for await (const index of kv.list(prefixOf("due", address), { routine: true })) {
      const { at, later } = dueIn(address, index.key);
      if (at > this.#clock.wall() || count === BATCH) return at;
      const entry = await kv.get(later);
      const event = entry && eventOf(entry.value);
      const steps: KvStep[] = [{ key: index.key, value: null, revision: index.revision }];
      // Otherwise it has got another time.
      if (event?.at !== undefined && Math.ceil(event.at) === at) {
        addresses ??= [...new Set([address, ...await this.#addresses(ownBroker)])];
        steps.push(
          // A new setting that no relay has seen yet replaces this timer.
          ...addresses.map((one) => ({ key: keysOf(one, event).unseen, revision: 0 })),
          { key: later, value: null, revision: entry!.revision },
          stepOf({ ...event, broker: address, at: undefined }),
        );
      }
      // Replaced timers stay until a relay has read their new settings, and must not hold up the others.
      if (await commit(kv, steps)) count++;
    }
    return Infinity;
  }

  /** Deletes a timer that is not due yet, at all addresses of a broker. Returns whether there was one. */
  async cancel(ownBroker: string, name: EventName): Promise<boolean> {
    let found = false;
    for (const address of await this.#addresses(ownBroker)) {
      if (await this.#endTimer(address, name, { publishes: false })) found = true;
    }
    return found;
  }

  async #addresses(ownBroker: string): Promise<readonly string[]> {
    return [...await this.#aliases.current(), ownBroker];
  }

  /** Returns the next timers that fit a query. */
  find(query: ScheduledQuery): Promise<readonly ScheduledMessage[]> {
    return soonestOf(this.#all(), query);
  }

  /** Adds a timer to its lane before its time. Returns whether there was one. */
  async deliverNow(topic: string, id: string): Promise<boolean> {
    let found = false;
    for await (const timer of this.#all()) {
      if (!matches(timer, { topic, id })) continue;
      if (await this.#endTimer(timer.broker, { topic, id }, { publishes: true })) found = true;
    }
    return found;
  }

  /** Returns the events for later of all brokers. */
  async *#all(): AsyncGenerator<ScheduledMessage & { readonly broker: string }, void> {
    const kv = await this.#open();
    // An event that the relay has not seen yet replaces the event under its second key.
    const replaced = new Set<string>();
    for (const prefix of [OUTBOX.lanes, OUTBOX.later]) {
      for await (const { key, value } of kv.list(prefix, { signal: this.#signal })) {
        const event = eventOf(value);
        if (event?.at === undefined || replaced.has(key)) continue;
        const broker = brokerIn(key);
        if (prefix === OUTBOX.lanes) replaced.add(keysOf(broker, event).later);
        yield { topic: event.topic, at: event.at, message: event, broker };
      }
    }
  }

  /** Deletes an event for later. `publishes`: the same commit adds the event to its lane. */
  async #endTimer(
    broker: string,
    name: EventName,
    { publishes }: { readonly publishes: boolean },
  ): Promise<boolean> {
    const kv = await this.#open();
    for (;;) {
      const { unseen, indexed, deletion } = await settingOf(kv, broker, name);
      if (deletion.length === 0) return false;
      const event = publishes ? eventOf((unseen ?? indexed)!.value) : undefined;
      const publication = event && stepOf({ ...event, broker, at: undefined, time: this.#clock.wall() });
      if (await commit(kv, publication === undefined ? deletion : [...deletion, publication])) return true;
    }
  }
}

async function settingOf(kv: Kv, address: string, name: EventName): Promise<Setting> {
  const keys = keysOf(address, name);
  // In this order, as the relay moves the event from the first key to the second.
  const [unseen, indexed] = [await kv.get(keys.unseen), await kv.get(keys.later)];
  if (unseen === undefined && indexed === undefined) return { unseen, indexed, deletion: [] };
  const at = indexed && eventOf(indexed.value)?.at;
  const deletion = [
    { key: keys.unseen, value: null, revision: unseen?.revision ?? 0 },
    { key: keys.later, value: null, revision: indexed?.revision ?? 0 },
    ...at === undefined ? [] : [{ key: keys.due(at), value: null }],
  ];
  return { unseen, indexed, deletion };
}
