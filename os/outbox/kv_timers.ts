/**
 * The events for later of an outbox in a key-value store. Such a timer is written to its lane. The relay then moves it to an
 * index by time, and back to the lane when it is due.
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
import type { Kv, KvStep } from "../store/kv.ts";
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
  async postpone(entries: readonly OutboxEntry[], ownLane: string): Promise<void> {
    const kv = await this.#open();
    for (const { position: key, order: revision, event } of entries) {
      // The timer may have been set before the broker got its present address.
      if (brokerIn(key) === ownLane) await this.#cancelInAliases(event!);
      const keys = keysOf(brokerIn(key), event!);
      await commit(kv, [
        { key, value: null, revision },
        { key: keys.later, value: valueOf(event!) },
        { key: keys.due(event!.at!), value: EMPTY },
      ]);
    }
  }

  /** Moves a batch of due events to the lane. Returns when the next is due. */
  async admit(broker: string): Promise<number> {
    const kv = await this.#open();
    let count = 0;
    for await (const index of kv.list(prefixOf("due", broker), { routine: true })) {
      const { at, later } = dueIn(broker, index.key);
      if (at > this.#clock.wall() || count++ === BATCH) return at;
      const entry = await kv.get(later);
      const event = entry && eventOf(entry.value);
      const steps: KvStep[] = [{ key: index.key, value: null, revision: index.revision }];
      // Otherwise it has got another time.
      if (event?.at !== undefined && Math.ceil(event.at) === at) {
        steps.push(
          { key: keysOf(broker, event).unseen, revision: 0 },
          { key: later, value: null, revision: entry!.revision },
          stepOf({ ...event, broker, at: undefined }),
        );
      }
      await commit(kv, steps);
    }
    return Infinity;
  }

  /** Deletes an event for a broker that is not due yet. Returns whether there was one. */
  async cancel(broker: string, name: EventName): Promise<boolean> {
    await this.#aliases.update({ publishes: false });
    const wasElsewhere = await this.#cancelInAliases(name);
    return await this.#endTimer(broker, name, { publishes: false }) || wasElsewhere;
  }

  async #cancelInAliases(name: EventName): Promise<boolean> {
    const ended = this.#aliases.names.map((alias) => this.#endTimer(alias, name, { publishes: false }));
    return (await Promise.all(ended)).includes(true);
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
    const { unseen, later, due } = keysOf(broker, name);
    for (;;) {
      // In this order, as the relay moves the event from the first key to the second.
      const [first, second] = [await kv.get(unseen), await kv.get(later)];
      if (first === undefined && second === undefined) return false;
      const at = second && eventOf(second.value)?.at;
      const event = publishes ? eventOf((first ?? second)!.value) : undefined;
      const steps = [
        { key: unseen, value: null, revision: first?.revision ?? 0 },
        { key: later, value: null, revision: second?.revision ?? 0 },
        ...at === undefined ? [] : [{ key: due(at), value: null }],
        ...event === undefined ? [] : [stepOf({ ...event, broker, at: undefined, time: this.#clock.wall() })],
      ];
      if (await commit(kv, steps)) return true;
    }
  }
}
