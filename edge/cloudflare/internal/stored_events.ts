/**
 * Stores the events that a queue cannot hold in a Durable Object: delayed events, and dead letters.
 *
 * | key                             | holds                                         |
 * | ------------------------------- | --------------------------------------------- |
 * | `muon.events.due/TIME/TOPIC/ID` | a delayed event, as an encoded queue message  |
 * | `muon.events.later/TOPIC/ID`    | its due time, while it can still be canceled  |
 * | `muon.events.dead/TIME/UUID`    | a dead letter                                 |
 *
 * @module
 */

import type { DeadLetter, Message, ScheduledState } from "../../../runtime/broker/broker.ts";
import {
  type LetterStore,
  matchesScheduledQuery,
  type ScheduledMessage,
  type ScheduledQuery,
  type StoredLetter,
} from "../../../runtime/broker/rules.ts";
import type { ScheduleStore } from "../../../runtime/broker/create_broker.ts";
import type { EdgeEnvironment } from "../../core/options.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { nameIn } from "../../../runtime/base/system/namespace.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import type { Kv, KvStep } from "../../../os/store/kv.ts";
import { durableObjectsOf } from "./bindings.ts";
import { decodeCbor, type DurableObjectClient, durableObjectClient, encodeCbor } from "./object_client.ts";
import type { ObjectSql } from "./object_sql.ts";
import { encodeNewEvent, type QueuedEvent, tryDecodeQueuedEvent } from "./queued_event.ts";

/** The key prefix of delayed events. In each key, the due time follows the prefix. */
export const DELAYED_EVENT_PREFIX = "muon.events.due/";
const DUE_TIME_BY_ID_PREFIX = "muon.events.later/";
const DEAD_LETTER_PREFIX = "muon.events.dead/";
/** The number of digits to which a time in a key is padded. */
const TIME_DIGITS = 16;
/** The maximum number of events that one alarm publishes. */
const MAX_EVENTS_PER_ALARM = 100;

/** Returns a client for the Durable Object that stores a Worker's delayed events and dead letters. */
export function eventsObjectClient(
  environment: EdgeEnvironment,
  namespace: string | undefined,
  log: Logger,
): DurableObjectClient {
  return durableObjectClient(
    durableObjectsOf(environment, "An event for later"),
    nameIn(namespace, "events"),
    log,
  );
}

/** Stores delayed events. The alarm of the Durable Object publishes them when they are due: see {@link publishDueEvents}. */
export class ObjectDelayedEventStore implements ScheduleStore {
  readonly #openKv: () => Kv;
  readonly #namespace: string | undefined;
  readonly #clock: Clock;

  constructor(openKv: () => Kv, namespace: string | undefined, clock: Clock) {
    this.#clock = clock;
    this.#openKv = openKv;
    this.#namespace = namespace;
  }

  async add(
    topic: string,
    message: Message,
    { at, signal }: Parameters<ScheduleStore["add"]>[2],
  ): Promise<void> {
    const value = encodeNewEvent({ namespace: this.#namespace, topic, message });
    await this.#replaceDelayedEvent(
      eventNameOf(topic, message.id),
      { time: paddedTimeOf(at), value },
      signal,
    );
  }

  cancel(topic: string, id: string): Promise<boolean> {
    return this.#replaceDelayedEvent(eventNameOf(topic, id), undefined);
  }

  async findScheduled(
    { topic, id, limit, bytes = Infinity }: ScheduledQuery,
  ): Promise<readonly ScheduledMessage[]> {
    const scheduledMessages: ScheduledMessage[] = [];
    let size = 0;
    for await (const { key, value } of this.#openKv().list(DELAYED_EVENT_PREFIX)) {
      const queuedEvent = tryDecodeQueuedEvent(value);
      if (queuedEvent === undefined || !matchesScheduledQuery(queuedEvent, { topic, id })) continue;
      const dueAt = Number(key.slice(DELAYED_EVENT_PREFIX.length, DELAYED_EVENT_PREFIX.length + TIME_DIGITS));
      scheduledMessages.push({ topic: queuedEvent.topic, message: queuedEvent.message, at: dueAt });
      size += queuedEvent.message.body.length;
      if (scheduledMessages.length === limit || size >= bytes) break;
    }
    return scheduledMessages;
  }

  async deliverNow(topic: string, id: string): Promise<boolean> {
    const kv = this.#openKv();
    const name = eventNameOf(topic, id);
    for (;;) {
      const dueTimeEntry = await kv.get(DUE_TIME_BY_ID_PREFIX + name);
      const eventEntry = dueTimeEntry &&
        await kv.get(`${DELAYED_EVENT_PREFIX}${text(dueTimeEntry.value)}/${name}`);
      if (dueTimeEntry === undefined || eventEntry === undefined) return false;
      const now = Math.floor(this.#clock.wall());
      if (Number(text(dueTimeEntry.value)) <= now) return true;
      const steps: KvStep[] = [
        { key: dueTimeEntry.key, value: utf8(paddedTimeOf(now)), revision: dueTimeEntry.revision },
        { key: eventEntry.key, value: null },
        { key: `${DELAYED_EVENT_PREFIX}${paddedTimeOf(now)}/${name}`, value: eventEntry.value },
      ];
      if (await kv.commit(steps) !== undefined) return true;
    }
  }

  release(): Promise<number> {
    return Promise.resolve(Infinity);
  }

  async list(): Promise<readonly ScheduledState[]> {
    const statesByTopic = new Map<string, ScheduledState>();
    for await (const { key, value } of this.#openKv().list(DUE_TIME_BY_ID_PREFIX)) {
      const topic = decodeURIComponent(key.split("/", 2)[1]!);
      const { count = 0, next = Infinity } = statesByTopic.get(topic) ?? {};
      statesByTopic.set(topic, { topic, count: count + 1, next: Math.min(next, Number(text(value))) });
    }
    return [...statesByTopic.values()];
  }

  /**
   * Replaces the delayed event with this name, or deletes it if `replacement` is `undefined`. Returns whether such an
   * event existed.
   */
  async #replaceDelayedEvent(
    name: string,
    replacement: { readonly time: string; readonly value: Uint8Array } | undefined,
    signal?: AbortSignal,
  ): Promise<boolean> {
    const kv = this.#openKv();
    for (;;) {
      const oldDueTimeEntry = await kv.get(DUE_TIME_BY_ID_PREFIX + name, { signal });
      if (oldDueTimeEntry === undefined && replacement === undefined) return false;
      const steps: KvStep[] = [{
        key: DUE_TIME_BY_ID_PREFIX + name,
        value: replacement ? utf8(replacement.time) : null,
        revision: oldDueTimeEntry?.revision ?? 0,
      }];
      if (oldDueTimeEntry !== undefined) {
        steps.push({ key: `${DELAYED_EVENT_PREFIX}${text(oldDueTimeEntry.value)}/${name}`, value: null });
      }
      if (replacement !== undefined) {
        steps.push({ key: `${DELAYED_EVENT_PREFIX}${replacement.time}/${name}`, value: replacement.value });
      }
      if (await kv.commit(steps, { signal }) !== undefined) return oldDueTimeEntry !== undefined;
    }
  }
}

/**
 * Publishes a batch of the delayed events that are due. Runs inside the Durable Object that stores them. Returns when
 * the next event is due, in ms since the epoch.
 */
export async function publishDueEvents(
  sql: ObjectSql,
  send: (body: Uint8Array) => Promise<void>,
  now: number,
): Promise<number> {
  for (let count = 0;; count++) {
    const [entry] = sql.list({ prefix: DELAYED_EVENT_PREFIX, limit: 1 }).entries;
    if (entry === undefined) return Infinity;
    const { key, value, revision } = entry;
    const dueTimeText = key.slice(DELAYED_EVENT_PREFIX.length, DELAYED_EVENT_PREFIX.length + TIME_DIGITS);
    if (Number(dueTimeText) > now || count === MAX_EVENTS_PER_ALARM) return Number(dueTimeText);
    const dueTimeEntry = sql.get(
      DUE_TIME_BY_ID_PREFIX + key.slice(DELAYED_EVENT_PREFIX.length + TIME_DIGITS + 1),
    );
    if (dueTimeEntry !== undefined && text(dueTimeEntry.value) === dueTimeText) {
      sql.commit([{ key: dueTimeEntry.key, value: null }]);
    }
    await send(value);
    sql.commit([{ key, value: null, revision }]);
  }
}

interface StoredDeadLetter extends Pick<DeadLetter, "queue" | "attempts" | "reason" | "time"> {
  readonly parcel: QueuedEvent;
}

/** Stores a dead letter. */
export async function storeDeadLetter(
  kv: Kv,
  deadLetter: Omit<StoredDeadLetter, "time">,
  { clock, entropy }: Pick<System, "clock" | "entropy">,
): Promise<void> {
  const time = clock.wall();
  const key = `${DEAD_LETTER_PREFIX}${paddedTimeOf(time)}/${uuid(entropy)}`;
  await kv.commit([{ key, value: encodeCbor({ ...deadLetter, time }) }]);
}

/** Stores the dead letters of a Worker in a Durable Object. */
export class ObjectDeadLetterStore implements LetterStore {
  size = 0;
  readonly #openKv: () => Kv;
  readonly #system: Pick<System, "clock" | "entropy">;
  readonly #deliver: (queuedEvent: QueuedEvent) => Promise<boolean>;

  /** @param deliver Sends an event to its subscription. Returns `false` if the subscription no longer exists. */
  constructor(
    openKv: () => Kv,
    system: Pick<System, "clock" | "entropy">,
    deliver: (queuedEvent: QueuedEvent) => Promise<boolean>,
  ) {
    this.#openKv = openKv;
    this.#system = system;
    this.#deliver = deliver;
  }

  /** Stores a dead letter. */
  async add(deadLetter: Omit<StoredDeadLetter, "time">): Promise<void> {
    await storeDeadLetter(this.#openKv(), deadLetter, this.#system);
    this.size++;
  }

  async *list(): AsyncGenerator<StoredLetter, void> {
    for await (const { key, value } of this.#openKv().list(DEAD_LETTER_PREFIX)) {
      const { parcel: { topic, message }, queue, attempts, reason, time } = decodeCbor<StoredDeadLetter>(
        value,
      );
      yield { id: key, letter: { topic, queue, message, attempts, reason, time } };
    }
  }

  async remove(key: string): Promise<boolean> {
    const revision = (await this.#openKv().get(key))?.revision;
    if (
      revision === undefined || await this.#openKv().commit([{ key, value: null, revision }]) === undefined
    ) {
      return false;
    }
    this.size = Math.max(0, this.size - 1);
    return true;
  }

  async redrive(key: string): Promise<"delivered" | "missing" | "closed"> {
    const entry = await this.#openKv().get(key);
    if (entry === undefined) return "missing";
    if (!await this.#deliver({ ...decodeCbor<StoredDeadLetter>(entry.value).parcel, attempt: 1 })) {
      return "closed";
    }
    await this.remove(key);
    return "delivered";
  }
}

function eventNameOf(topic: string, id: string): string {
  return `${encodeURIComponent(topic)}/${id}`;
}

function paddedTimeOf(time: number): string {
  return String(Math.ceil(time)).padStart(TIME_DIGITS, "0");
}
