/**
 * Typed wrappers for the scripts and commands that the `redis` broker runs on the server.
 *
 * @module
 */

import type { DeadLetter, Message, StoredMessage } from "../../../runtime/broker/broker.ts";
import type { TopicMessage } from "../../../runtime/broker/driver.ts";
import { parseStoredHeader, type RetryShare } from "../../../runtime/broker/create_broker.ts";
import type { LetterStore, StoredLetter } from "../../../runtime/broker/rules.ts";
import { textOfBytes } from "../../../runtime/base/util/binary_text.ts";
import { EMPTY, looseText, plainBytes, text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { commandArgumentOf } from "../client/redis.ts";
import { type Keyspace, type Reply, SHORT_RETRY_OPTIONS, timeOfPosition } from "./keys.ts";

/**
 * How long a consumer that holds no events counts as alive, in ms. An idle consumer polls for events more often than
 * that.
 */
export const IDLE_CONSUMER_TTL = 15_000;
/** The maximum number of events that a consumer takes at once while its queue has other consumers. */
const MAX_TAKE_WHEN_SHARED = 16;

/** Identifies a consumer of a queue, or a subscription without a queue. */
export interface ConsumerId {
  /** The topic that the consumer subscribes to. */
  readonly topic: string;
  /** The name of the consumer's queue, or `undefined` if it has none. */
  readonly queue: string | undefined;
  /** The consumer's unique id. */
  readonly id: string;
}

/** An event that a consumer has reserved. */
export interface Claim {
  /** Position of the event. */
  readonly position: string;
  /** The number of this delivery, starting at 1. */
  readonly attempt: number;
  /** Whether the previous delivery ended without a result. If so, this delivery has not been counted yet. */
  readonly interrupted: boolean;
  /** The event. */
  readonly message: Message;
  /** The event's key as it is stored on the server, if the event has a key. */
  readonly storedKey: Uint8Array | undefined;
  /** The reason why the stream entry is not a valid event. @default {the entry is a valid event} */
  readonly unreadable?: string | undefined;
}

/**
 * The number of names and values at the start of a dead letter's entry: two each for topic, group, queue, attempts and
 * reason.
 */
const DEAD_LETTER_HEADER_LENGTH = 10;

const NO_BODY_REASON =
  'the entry has no field "body", so it is no event of muon; its fields stay in this letter';

/** Result of {@link RedisStore.take}. */
export interface TakeResult {
  /** The reserved events. */
  readonly claims: readonly Claim[];
  /** Whether the queue has other consumers. */
  readonly hasOtherConsumers: boolean;
  /** The time until an event is due for another delivery, in ms, or `Infinity` if there is no such event. */
  readonly due: number;
  /** Whether the script has stopped at its limit for one call, so that more events may be available at once. */
  readonly mayHaveMore: boolean;
}

/** Result of {@link RedisStore.read}. */
export interface ReadResult {
  /** The position of the last event that was deleted from the topic. @default {none was} */
  readonly deleted: string | undefined;
  /** The events. */
  readonly events: readonly StoredMessage[];
  /** The position after which to continue. */
  readonly next: string;
}

/**
 * Runs the broker's scripts, and gives access to its dead letters. The id of a dead letter is its position in their
 * stream.
 */
export class RedisStore implements LetterStore {
  /**
   * The number of dead letters, as of the server's last response. If this process subscribes, the number is at most 5
   * seconds old.
   */
  size = 0;
  /** How long a consumer's events stay reserved, in ms. */
  readonly lease: number;
  readonly #keyspace: Keyspace;

  constructor(keyspace: Keyspace, lease: number) {
    this.#keyspace = keyspace;
    this.lease = lease;
  }

  /** Adds events in one atomic step. Returns the number of receivers for each event. */
  async publish(events: readonly TopicMessage[], signal?: AbortSignal): Promise<readonly number[]> {
    const topics = [...new Set(events.map(({ topic }) => topic))];
    const keys = topics.flatMap((topic) => [
      this.#keyspace.key("events", topic),
      this.#keyspace.key("queues", topic),
      this.#keyspace.key("alone", topic),
    ]);
    const args: unknown[] = [
      keys.length + 2,
      ...keys,
      this.#keyspace.key("relayed"),
      this.#keyspace.key("topics"),
      ...topics,
    ];
    let bytesToSend = 0;
    for (const { topic, message: { id, header, body, key }, deduplicationId = "" } of events) {
      const topicNumber = topics.indexOf(topic) + 1;
      args.push(
        topicNumber,
        id,
        JSON.stringify(header),
        commandArgumentOf(body),
        key === undefined ? "" : `=${key}`,
        deduplicationId,
      );
      bytesToSend += body.length;
    }
    const receiverCounts = await this.#keyspace.call("muonPublish", args, {
      signal,
      sends: bytesToSend,
    }) as number[];
    return events.map(({ topic }) => receiverCounts[topics.indexOf(topic)]!);
  }

  /** Whether a topic has a queue of this name. */
  async hasQueue(topic: string, queue: string | undefined): Promise<boolean> {
    return queue !== undefined &&
      await this.#keyspace.connection.run((client) =>
          client.hexists(this.#keyspace.key("queues", topic), queue)
        ) === 1;
  }

  /** Records that a topic has had a queue. Call this before deleting a queue. */
  async recordHadQueue(topic: string): Promise<void> {
    await this.#keyspace.connection.run((client) => client.sadd(this.#keyspace.key("had-queue"), topic));
  }

  /**
   * Adds a consumer. A new queue begins after the position `start`, or with new events if `start` is `$`. Returns a
   * position for the current time, after which events are new.
   */
  async join(consumer: ConsumerId, start: string): Promise<string> {
    const time = await this.#keyspace.call("muonJoin", [
      ...this.#keysOf(consumer),
      this.#queueListKeyOf(consumer),
      this.#keyspace.key("topics"),
      consumer.topic,
      consumerGroupNameOf(consumer),
      consumer.id,
      start,
      IDLE_CONSUMER_TTL,
      isNamedFlag(consumer),
    ]);
    return `${time}-0`;
  }

  /** Reserves up to `count` events, up to the position `last`. */
  async take(
    consumer: ConsumerId,
    { count, share, last = "", signal }: {
      readonly count: number;
      readonly share: RetryShare;
      readonly last?: string | undefined;
      readonly signal?: AbortSignal;
    },
  ): Promise<TakeResult> {
    const reply = await this.#keyspace.call("muonTake", [
      ...this.#keysOf(consumer),
      this.#queueListKeyOf(consumer),
      this.#keyspace.key("dead"),
      this.#postponedKeyOf(consumer),
      consumerGroupNameOf(consumer),
      consumer.id,
      count,
      MAX_TAKE_WHEN_SHARED,
      this.lease,
      IDLE_CONSUMER_TTL,
      last,
      isNamedFlag(consumer),
      share.prefersNew ? 1 : 0,
      Math.min(count, share.capacity),
    ], { signal, patience: 2_000 }) as Reply[];
    const [otherConsumerCount, timeUntilDue, deadLetterCount, hasMoreFlag, retryCount] = reply as number[];
    this.size = deadLetterCount!;
    const claims: Claim[] = [];
    for (let index = 5; index < reply.length; index += 6) {
      const position = text(reply[index] as Uint8Array);
      const attempt = reply[index + 1] as number;
      const id = textOfField(reply[index + 2] as Uint8Array);
      const header = parseStoredHeader(looseText(reply[index + 3] as Uint8Array));
      const storedBody = reply[index + 4] as Uint8Array | 0;
      const body = storedBody === 0 ? EMPTY : plainBytes(storedBody);
      const unreadableReason = storedBody === 0 ? NO_BODY_REASON : undefined;
      const storedKey = (reply[index + 5] as Uint8Array | 0) || undefined;
      const message = storedKey === undefined
        ? { id, header, body }
        : { id, header, body, key: textOfField(storedKey) };
      claims.push({
        position,
        attempt: Math.abs(attempt),
        interrupted: attempt < 0,
        message,
        storedKey,
        unreadable: unreadableReason,
      });
    }
    share.record(retryCount!, claims.length);
    return {
      claims,
      hasOtherConsumers: otherConsumerCount! > 0,
      due: timeUntilDue! < 0 ? Infinity : timeUntilDue!,
      mayHaveMore: hasMoreFlag === 1,
    };
  }

  /** How many connections have been opened so far. Call {@link recover} when this number has changed. */
  get connections(): number {
    return this.#keyspace.connection.connections;
  }

  /** Makes the events due again that the consumer has reserved without knowing it, because the connection was lost. */
  async recover(consumer: ConsumerId, heldPositions: Iterable<string>): Promise<void> {
    await this.#keyspace.call("muonRecover", [
      ...this.#keysOf(consumer),
      consumerGroupNameOf(consumer),
      consumer.id,
      ...heldPositions,
    ]);
  }

  /** Counts the new delivery of an event whose previous delivery was interrupted. */
  async count(consumer: ConsumerId, { position, attempt }: Claim): Promise<void> {
    await this.#keyspace.call(
      "muonBegin",
      [...this.#keysOf(consumer), consumerGroupNameOf(consumer), consumer.id, position, attempt],
      SHORT_RETRY_OPTIONS,
    );
  }

  /** Renews a consumer's lease: other consumers take over its events only after `ms` ms from now. */
  async renew(consumer: ConsumerId, ms: number): Promise<void> {
    const args = [consumerGroupNameOf(consumer), consumer.id, ms, IDLE_CONSUMER_TTL, isNamedFlag(consumer)];
    await this.#keyspace.call("muonRenew", [
      ...this.#keysOf(consumer),
      this.#queueListKeyOf(consumer),
      ...args,
    ], SHORT_RETRY_OPTIONS);
  }

  /** Acknowledges events without keys. */
  async acknowledge(consumer: ConsumerId, positions: readonly string[]): Promise<void> {
    const { topic } = consumer;
    await this.#keyspace.connection.run(
      (client) =>
        client.xack(this.#keyspace.key("events", topic), consumerGroupNameOf(consumer), ...positions),
      SHORT_RETRY_OPTIONS,
    );
  }

  /** Acknowledges an event that has a key or a stored error. Returns whether another event can be delivered now. */
  async done(consumer: ConsumerId, { position, storedKey }: Claim): Promise<boolean> {
    const args = [
      ...this.#keysOf(consumer),
      consumerGroupNameOf(consumer),
      position,
      ...storedKey === undefined ? [] : [commandArgumentOf(storedKey)],
    ];
    return await this.#keyspace.call("muonDone", args, SHORT_RETRY_OPTIONS) === 1;
  }

  /** Delivers an event again after `delay` ms. With `uncounted`, the last delivery does not count as an attempt. */
  async retry(
    consumer: ConsumerId,
    { position }: Claim,
    { delay, uncounted, reason = "" }: {
      readonly delay: number;
      readonly uncounted: boolean;
      readonly reason?: string | undefined;
    },
  ): Promise<void> {
    const args = [consumerGroupNameOf(consumer), consumer.id, position, Math.round(delay), uncounted ? 0 : 1];
    const keys = [...this.#keysOf(consumer), this.#postponedKeyOf(consumer)];
    await this.#keyspace.call("muonRetry", [...keys, ...args, reason], SHORT_RETRY_OPTIONS);
  }

  /** Turns an event into a dead letter. */
  async bury(consumer: ConsumerId, { position, attempt }: Claim, reason: string): Promise<void> {
    const { topic, queue = "", id } = consumer;
    const args = [consumerGroupNameOf(consumer), id, position, topic, queue, attempt, reason];
    this.size = await this.#keyspace.call("muonBury", [
      ...this.#keysOf(consumer),
      this.#keyspace.key("dead"),
      ...args,
    ], SHORT_RETRY_OPTIONS) as number;
  }

  /**
   * Stops counting a subscription without a queue as a receiver. Returns the position of the last event that the
   * subscription still gets.
   */
  async retire(consumer: ConsumerId): Promise<string> {
    const args = [
      this.#keyspace.key("events", consumer.topic),
      this.#queueListKeyOf(consumer),
      consumerGroupNameOf(consumer),
    ];
    return text(await this.#keyspace.call("muonRetire", args, SHORT_RETRY_OPTIONS) as Uint8Array);
  }

  /** Removes a consumer. For a subscription without a queue, returns how many events it had not handled. */
  async leave(consumer: ConsumerId, last = ""): Promise<number> {
    const args = [
      ...this.#keysOf(consumer),
      this.#queueListKeyOf(consumer),
      this.#postponedKeyOf(consumer),
      consumerGroupNameOf(consumer),
      consumer.id,
      isNamedFlag(consumer),
      last,
    ];
    return await this.#keyspace.call("muonLeave", args, SHORT_RETRY_OPTIONS) as number;
  }

  /** Returns the next events of a topic after a position. */
  async read(topic: string, after: string, count = 256): Promise<ReadResult> {
    const args = [this.#keyspace.key("events", topic), this.#keyspace.key("deleted"), topic, after, count];
    const [deletedPosition, foundEntries] = await this.#keyspace.call("muonRead", args) as [
      Uint8Array,
      [Uint8Array, Uint8Array[]][],
    ];
    const events: StoredMessage[] = [];
    let nextPosition = after;
    for (const [id, fields] of foundEntries) {
      nextPosition = text(id);
      const { message, isRedriven } = messageOf(fields, nextPosition);
      if (!isRedriven) events.push({ position: nextPosition, time: timeOfPosition(nextPosition), message });
    }
    return {
      deleted: deletedPosition.length === 0 ? undefined : text(deletedPosition),
      events,
      next: nextPosition,
    };
  }

  /** Returns the position of the newest event of a topic. */
  async head(topic: string): Promise<string> {
    const [lastEntry] = await this.#keyspace.connection.run((client) =>
      client.xrevrange(this.#keyspace.key("events", topic), "+", "-", "COUNT", 1)
    );
    return lastEntry?.[0] ?? "0-0";
  }

  async refreshSize(): Promise<void> {
    this.size = await this.#keyspace.connection.run((client) => client.xlen(this.#keyspace.key("dead")));
  }

  async *list(): AsyncGenerator<StoredLetter, void> {
    for (let id = "0-0";;) {
      const [size, foundEntries] = await this.#keyspace.call("muonLetters", [
        this.#keyspace.key("dead"),
        id,
      ]) as [
        number,
        [Uint8Array, Uint8Array[]][],
      ];
      this.size = size;
      if (foundEntries.length === 0) return;
      for (const [position, fields] of foundEntries) {
        id = text(position);
        const { message } = messageOf(fields.slice(DEAD_LETTER_HEADER_LENGTH), id);
        const [, topic = "", , , , queue, , attempts, , reason = ""] = fields.slice(
          0,
          DEAD_LETTER_HEADER_LENGTH,
        ).map((
          field,
        ) => looseText(field));
        const deadLetter = { topic, queue: queue || undefined, message, attempts: Number(attempts), reason };
        yield { id, letter: { ...deadLetter, time: timeOfPosition(id) } };
      }
    }
  }

  async remove(id: string): Promise<boolean> {
    const [removedCount, remainingCount] = await this.#keyspace.connection.run((client) =>
      Promise.all([client.xdel(this.#keyspace.key("dead"), id), client.xlen(this.#keyspace.key("dead"))])
    );
    this.size = remainingCount;
    return removedCount > 0;
  }

  async redrive(id: string, { topic }: DeadLetter): Promise<"missing" | "closed" | "delivered"> {
    const keys = [
      this.#keyspace.key("events", topic),
      this.#keyspace.key("queues", topic),
      this.#keyspace.key("alone", topic),
      this.#keyspace.key("dead"),
    ];
    const remainingCount = await this.#keyspace.call("muonRedrive", [...keys, id]) as number;
    if (remainingCount < 0) return remainingCount === -1 ? "missing" : "closed";
    this.size = remainingCount;
    return "delivered";
  }

  #keysOf(consumer: ConsumerId): string[] {
    return this.#keyspace.groupKeys(consumer.topic, consumerGroupNameOf(consumer));
  }

  #postponedKeyOf(consumer: ConsumerId): string {
    return this.#keyspace.key("postponed", consumer.topic, consumerGroupNameOf(consumer));
  }

  /** Returns the key that lists the consumer's queue: `queues` for a named queue, and otherwise `alone`. */
  #queueListKeyOf({ topic, queue }: ConsumerId): string {
    return this.#keyspace.key(queue === undefined ? "alone" : "queues", topic);
  }
}

/** Returns the name of the Redis consumer group. Without a queue, it is `~` and a UUID, which no queue has as its name. */
function consumerGroupNameOf({ queue, id }: ConsumerId): string {
  return queue ?? `~${id}`;
}

function isNamedFlag({ queue }: ConsumerId): number {
  return queue === undefined ? 0 : 1;
}

/**
 * Decodes an id or a key, for which another program may have written any bytes. Valid UTF-8 is returned unchanged, and
 * only other bytes get muon's text encoding. muon itself stores binary ids and keys in that encoding, so text must not
 * be encoded a second time.
 */
function textOfField(bytes: Uint8Array): string {
  try {
    return text(bytes);
  } catch {
    return textOfBytes(bytes);
  }
}

/**
 * Converts a stream entry to a message. An entry from another program gets its position as its id. If it has no body,
 * its fields become the body, as JSON.
 */
export function messageOf(
  fields: readonly Uint8Array[],
  position: string,
): { readonly message: Message; readonly isRedriven: boolean } {
  let id = position;
  let headers: Message["header"] = {};
  let body: Uint8Array | undefined;
  let key: string | undefined;
  const otherFields = new Map<string, string>();
  for (let index = 0; index < fields.length; index += 2) {
    const value = fields[index + 1]!;
    const name = looseText(fields[index]!);
    if (name === "id") id = textOfField(value);
    else if (name === "header") headers = parseStoredHeader(looseText(value));
    else if (name === "body") body = plainBytes(value);
    else if (name === "key") key = textOfField(value);
    else otherFields.set(name, textOfField(value));
  }
  if (body === undefined) headers = { "Content-Type": "application/x-redis-fields" };
  body ??= utf8(JSON.stringify(Object.fromEntries(otherFields)));
  return {
    message: { id, header: headers, body, ...(key === undefined ? {} : { key }) },
    isRedriven: otherFields.has("to"),
  };
}
