/**
 * The timers (delayed events) of an outbox in a key-value store. A timer is first written to its lane. The relay moves
 * it to an index that is sorted by due time, and back to the lane when it is due.
 *
 * The store keys of a timer contain its broker's address. Even so, a topic and an id identify a single timer across all
 * addresses of that broker.
 *
 * @module
 */

import {
  matchesScheduledQuery,
  type ScheduledMessage,
  type ScheduledQuery,
  soonestOf,
} from "../../../runtime/broker/rules.ts";
import type { FindTimerOptions } from "../../../runtime/events/outboxes.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { EMPTY } from "../../../runtime/base/util/bytes.ts";
import type { Kv, KvEntry, KvStep } from "../../store/kv.ts";
import type { BrokerAliases } from "./broker_aliases.ts";
import { withoutWithdrawal } from "./broker_timers.ts";
import {
  brokerOfKey,
  commitInChunks,
  decodeOutboxEntry,
  encodeOutboxEntry,
  enqueueStepOf,
  eventKeysOf,
  type EventName,
  OUTBOX_PREFIXES,
  outboxPrefixOf,
  parseDueKey,
} from "../outbox_entries.ts";
import { OUTBOX_BATCH_SIZE, type OutboxEntry } from "../outbox_store.ts";

/** Options of {@link KvTimers}. */
export interface KvTimersOptions {
  /** Opens the store. */
  readonly open: () => Promise<Kv>;
  /** The clock that decides which timers are due. */
  readonly clock: Clock;
  /** The other addresses of the process's broker. */
  readonly aliases: BrokerAliases;
  /** Aborts long reads. */
  readonly signal: AbortSignal;
}

/** The entries that one timer has under one broker address. */
interface TimerEntries {
  /** The timer's entry in the lane, which no relay has indexed yet. It takes precedence over the indexed entry. */
  readonly unseen: KvEntry | undefined;
  readonly indexed: KvEntry | undefined;
  /** The steps that delete both entries, on condition that they have not changed. Empty if the timer does not exist. */
  readonly deletion: readonly KvStep[];
}

/** A timer that was found. Each method returns the revision of its commit, or `undefined` if the timer has changed since. */
export interface StoredTimer {
  /** Deletes the timer. */
  readonly remove: () => Promise<number | undefined>;
  /** Commits the step that adds a newer version of the timer to its lane. */
  readonly replace: (step: KvStep) => Promise<number | undefined>;
}

/** Stores, finds and cancels the timers of an outbox. */
export class KvTimers {
  readonly #openKv: () => Promise<Kv>;
  readonly #clock: Clock;
  readonly #brokerAliases: BrokerAliases;
  readonly #signal: AbortSignal;

  constructor({ open, clock, aliases, signal }: KvTimersOptions) {
    this.#openKv = open;
    this.#clock = clock;
    this.#brokerAliases = aliases;
    this.#signal = signal;
  }

  /** Moves the timers that the relay has read from their lanes to the index. */
  async moveToIndex(entries: readonly OutboxEntry[], ownBroker: string): Promise<void> {
    if (entries.length === 0) return;
    const brokerAddresses = await this.#brokerAddressesOf(ownBroker);
    // Move them at the same time, so that the store can batch the commits.
    await Promise.all(entries.map((entry) => this.#moveToIndex(entry, brokerAddresses)));
  }

  /**
   * Moves one timer to the index. If the timer was set under several addresses of its broker, the same commit keeps the
   * latest version and deletes the others.
   */
  async #moveToIndex(
    { position, order: revision, event }: OutboxEntry,
    brokerAddresses: readonly string[],
  ): Promise<void> {
    const kv = await this.#openKv();
    const address = brokerOfKey(position);
    const keys = eventKeysOf(address, event!);
    const { time = 0 } = event!;
    for (;;) {
      const otherVersions: TimerEntries[] = [];
      for (const otherAddress of brokerAddresses) {
        if (otherAddress !== address) otherVersions.push(await readTimerEntries(kv, otherAddress, event!));
      }
      // For an indexed timer, compare the event's time as well as the revision. Its revision dates from its move to the
      // index, which may have happened after this timer was written.
      const isReplaced = otherVersions.some(({ unseen, indexed }) =>
        unseen === undefined
          ? indexed !== undefined && indexed.revision > revision &&
            (decodeOutboxEntry(indexed.value)?.time ?? 0) > time
          : unseen.revision > revision
      );
      const steps = isReplaced ? [{ key: keys.later, value: null }] : [
        ...otherVersions.flatMap(({ deletion }) => deletion),
        { key: keys.later, value: encodeOutboxEntry(event!) },
        { key: keys.due(event!.at!), value: EMPTY },
      ];
      if (await commitInChunks(kv, [{ key: position, value: null, revision }, ...steps])) return;
      if ((await kv.get(position))?.revision !== revision) return;
    }
  }

  /**
   * Moves a batch of due timers from the index of a broker address to the lane of that address. Returns when the next
   * timer is due.
   */
  async enqueueDue(address: string, ownBroker: string): Promise<number> {
    const kv = await this.#openKv();
    let brokerAddresses: readonly string[] | undefined;
    let enqueuedCount = 0;
    for await (const indexEntry of kv.list(outboxPrefixOf("due", address), { routine: true })) {
      const { at, later } = parseDueKey(address, indexEntry.key);
      if (at > this.#clock.wall() || enqueuedCount === OUTBOX_BATCH_SIZE) return at;
      const entry = await kv.get(later);
      const event = entry && decodeOutboxEntry(entry.value);
      const steps: KvStep[] = [{ key: indexEntry.key, value: null, revision: indexEntry.revision }];
      // Move the timer only if it still has this due time. Otherwise it was rescheduled or canceled, and only the index
      // entry is deleted.
      if (event?.at !== undefined && Math.ceil(event.at) === at) {
        brokerAddresses ??= [...new Set([address, ...await this.#brokerAddressesOf(ownBroker)])];
        steps.push(
          // Fail the commit if the lane has a newer version that no relay has indexed yet, because that version
          // replaces this timer.
          ...brokerAddresses.map((brokerAddress) => ({
            key: eventKeysOf(brokerAddress, event).unseen,
            revision: 0,
          })),
          { key: later, value: null, revision: entry!.revision },
          enqueueStepOf({ ...event, broker: address, at: undefined }),
        );
      }
      // Count only successful moves. A replaced timer stays in the index until a relay has read its new version, and
      // must not fill the batch and block other timers.
      if (await commitInChunks(kv, steps)) enqueuedCount++;
    }
    return Infinity;
  }

  /** Returns a timer that is not due yet, once for each address of a broker under which it is stored. */
  async findByName(
    ownBroker: string,
    name: EventName,
    options?: FindTimerOptions,
  ): Promise<readonly StoredTimer[]> {
    const kv = await this.#openKv();
    if (options?.isRepeated) {
      // The first search has updated the aliases. Request all keys at once, so that the store can read them together.
      const keys = [ownBroker, ...this.#brokerAliases.names].map((address) => eventKeysOf(address, name));
      const entries = await Promise.all(
        keys.flatMap(({ unseen, later }) => [unseen, later].map((key) => kv.get(key, { poll: true }))),
      );
      if (!entries.some(Boolean)) return [];
    }
    const timers: StoredTimer[] = [];
    for (const address of (await this.#brokerAddressesOf(ownBroker)).toReversed()) {
      const { deletion } = await readTimerEntries(kv, address, name);
      if (deletion.length === 0) continue;
      // Leave an indexed version to the relay, as a write does. If it went now, another reader could miss both versions.
      const conditions = deletion.flatMap(({ key, revision }): KvStep | never[] =>
        revision === undefined ? [] : { key, revision }
      );
      timers.push({
        remove: () => kv.commit(deletion),
        replace: (step) =>
          kv.commit([
            ...conditions.filter(({ key }) => key !== step.key),
            { ...conditions.find(({ key }) => key === step.key), ...step },
          ]),
      });
    }
    return timers;
  }

  /**
   * Moves a timer to another broker. If a later write has set it for that broker, the timer is only deleted. Returns
   * whether the timer existed.
   */
  async reassign(name: EventName, { from, to }: Readonly<Record<"from" | "to", string>>): Promise<boolean> {
    const kv = await this.#openKv();
    for (;;) {
      const [source, target] = [await readTimerEntries(kv, from, name), await readTimerEntries(kv, to, name)];
      const [entry, namesake] = [source.unseen ?? source.indexed, target.unseen ?? target.indexed];
      const event = entry && decodeOutboxEntry(entry.value);
      if (event === undefined) return false;
      // Withdraw nothing at the new broker, where `publish` may have set a later timer.
      const move = {
        ...enqueueStepOf({ ...withoutWithdrawal(event), broker: to }),
        revision: target.unseen?.revision ?? 0,
      };
      const isReplaced = namesake !== undefined && namesake.revision > entry!.revision;
      if (await commitInChunks(kv, isReplaced ? source.deletion : [...source.deletion, move])) return true;
    }
  }

  async #brokerAddressesOf(ownBroker: string): Promise<readonly string[]> {
    return [...await this.#brokerAliases.current(), ownBroker];
  }

  /** Returns the timers that match a query, soonest first. */
  find(query: ScheduledQuery): Promise<readonly ScheduledMessage[]> {
    return soonestOf(this.#listAllDelayedEvents(), query);
  }

  /** Moves a timer to its lane before its due time, so that it is published now. Returns whether the timer existed. */
  async deliverNow(topic: string, id: string): Promise<boolean> {
    let wasFound = false;
    for await (const timer of this.#listAllDelayedEvents()) {
      if (!matchesScheduledQuery(timer, { topic, id })) continue;
      if (await this.#enqueueNow(timer.broker, { topic, id })) wasFound = true;
    }
    return wasFound;
  }

  /** Yields the delayed events of all brokers. */
  async *#listAllDelayedEvents(): AsyncGenerator<ScheduledMessage & { readonly broker: string }, void> {
    const kv = await this.#openKv();
    // The keys of indexed timers to skip, because the lane has a newer version that the relay has not indexed yet.
    const replacedKeys = new Set<string>();
    for (const prefix of [OUTBOX_PREFIXES.lanes, OUTBOX_PREFIXES.later]) {
      for await (const { key, value } of kv.list(prefix, { signal: this.#signal })) {
        const event = decodeOutboxEntry(value);
        if (event?.at === undefined || replacedKeys.has(key)) continue;
        const broker = brokerOfKey(key);
        if (prefix === OUTBOX_PREFIXES.lanes) replacedKeys.add(eventKeysOf(broker, event).later);
        yield { topic: event.topic, at: event.at, message: event, broker };
      }
    }
  }

  /** Replaces a delayed event with a due one, and returns whether it existed. */
  async #enqueueNow(broker: string, name: EventName): Promise<boolean> {
    const kv = await this.#openKv();
    for (;;) {
      const { unseen, indexed, deletion } = await readTimerEntries(kv, broker, name);
      if (deletion.length === 0) return false;
      const event = decodeOutboxEntry((unseen ?? indexed)!.value);
      const enqueueStep = event &&
        enqueueStepOf({ ...event, broker, at: undefined, time: this.#clock.wall() });
      if (await commitInChunks(kv, enqueueStep === undefined ? deletion : [...deletion, enqueueStep])) {
        return true;
      }
    }
  }
}

async function readTimerEntries(kv: Kv, address: string, name: EventName): Promise<TimerEntries> {
  const keys = eventKeysOf(address, name);
  // Read the lane's key first, because the relay moves the event from there to the index. In the other order, both
  // reads could miss it.
  const [laneEntry, indexedEntry] = [await kv.get(keys.unseen), await kv.get(keys.later)];
  if (laneEntry === undefined && indexedEntry === undefined) {
    return { unseen: laneEntry, indexed: indexedEntry, deletion: [] };
  }
  const dueAt = indexedEntry && decodeOutboxEntry(indexedEntry.value)?.at;
  const deletionSteps: KvStep[] = [
    { key: keys.unseen, value: null, revision: laneEntry?.revision ?? 0 },
    { key: keys.later, value: null, revision: indexedEntry?.revision ?? 0 },
    ...dueAt === undefined ? [] : [{ key: keys.due(dueAt), value: null as null }],
  ];
  return { unseen: laneEntry, indexed: indexedEntry, deletion: deletionSteps };
}
