/**
 * What the `redis` broker asks the server for: its scripts with types.
 *
 * @module
 */

import type { DeadLetter, Message, StoredMessage } from "../../../runtime/broker/broker.ts";
import type { TopicMessage } from "../../../runtime/broker/driver.ts";
import type { RetryShare } from "../../../runtime/broker/retry_share.ts";
import { storedHeader } from "../../../runtime/broker/stored_header.ts";
import type { LetterStore, StoredLetter } from "../../../runtime/broker/stored_letters.ts";
import { textOfBytes } from "../../../runtime/util/binary_text.ts";
import { EMPTY, looseText, plainBytes, text, utf8 } from "../../../runtime/util/bytes.ts";
import { argumentOf } from "../client/redis.ts";
import { BRIEF, type Keyspace, type Reply, timeOf } from "./keys.ts";

/** How long a member without events is counted, in ms. It asks for events more often than that. */
export const MEMBER_TTL = 15_000;
/** Maximum number of events that a member takes at once while its queue has others. */
const SHARE = 16;

/** A member of a queue, or a subscription without a queue. */
export interface Place {
  /** Topic. */
  readonly topic: string;
  /** Name of its queue. */
  readonly queue: string | undefined;
  /** Unique id. */
  readonly id: string;
}

/** An event that a member has reserved. */
export interface Claim {
  /** Position of the event. */
  readonly position: string;
  /** Number of this delivery, from 1. */
  readonly attempt: number;
  /** Whether the last delivery ended without a result. This one is not counted yet then. */
  readonly interrupted: boolean;
  /** The event. */
  readonly message: Message;
  /** The bytes of its key on the server, if it has a key. */
  readonly storedKey: Uint8Array | undefined;
  /** Why the entry is no event. @default {it is one} */
  readonly unreadable?: string | undefined;
}

/** The names and values with which a dead letter begins: its topic, group, queue, attempts and reason. */
const LETTER_FIELDS = 10;

const WITHOUT_BODY =
  'the entry has no field "body", so it is no event of muon; its fields stay in this letter';

/** Result of {@link RedisStore.take}. */
export interface Taken {
  /** The events. */
  readonly claims: readonly Claim[];
  /** Whether the queue has other members. */
  readonly others: boolean;
  /** How long until an event is due for another delivery, in ms; `Infinity`: there is none. */
  readonly due: number;
  /** Whether it has stopped at the limit of one step, so that more may be there now. */
  readonly more: boolean;
}

/** Result of {@link RedisStore.read}. */
export interface Read {
  /** Position of the last event that was deleted. @default {none was} */
  readonly deleted: string | undefined;
  /** The events. */
  readonly events: readonly StoredMessage[];
  /** The position after which to continue. */
  readonly next: string;
}

/** Runs the scripts of the broker, and has its dead letters. Their ids are positions. */
export class RedisStore implements LetterStore {
  /** Number of dead letters when the server last responded, at most 5 seconds ago if this process subscribes. */
  size = 0;
  /** How long a member's events stay reserved, in ms. */
  readonly lease: number;
  readonly #space: Keyspace;

  constructor(space: Keyspace, lease: number) {
    this.#space = space;
    this.lease = lease;
  }

  /** Adds events in one step. Returns the number of receivers for each event. */
  async publish(events: readonly TopicMessage[], signal?: AbortSignal): Promise<readonly number[]> {
    const topics = [...new Set(events.map(({ topic }) => topic))];
    const keys = topics.flatMap((topic) => [
      this.#space.key("events", topic),
      this.#space.key("queues", topic),
      this.#space.key("alone", topic),
    ]);
    const args: unknown[] = [keys.length + 1, ...keys, this.#space.key("topics"), ...topics];
    let sends = 0;
    for (const { topic, message: { id, header, body, key } } of events) {
      const number = topics.indexOf(topic) + 1;
      args.push(number, id, JSON.stringify(header), argumentOf(body), key === undefined ? "" : `=${key}`);
      sends += body.length;
    }
    const receivers = await this.#space.call("muonPublish", args, { signal, sends }) as number[];
    return events.map(({ topic }) => receivers[topics.indexOf(topic)]!);
  }

  /** Whether a topic has a queue of this name. */
  async hasQueue(topic: string, queue: string | undefined): Promise<boolean> {
    return queue !== undefined &&
      await this.#space.link.run((client) => client.hexists(this.#space.key("queues", topic), queue)) === 1;
  }

  /**
   * Adds a member. A new queue begins after the position `start`; `$`: with new events. Returns the position after which
   * events are new.
   */
  async join(member: Place, start: string): Promise<string> {
    const time = await this.#space.call("muonJoin", [
      ...this.#keysOf(member),
      this.#listOf(member),
      this.#space.key("topics"),
      member.topic,
      groupOf(member),
      member.id,
      start,
      MEMBER_TTL,
      named(member),
    ]);
    return `${time}-0`;
  }

  /** Reserves up to `count` events, up to the position `last`. */
  async take(
    member: Place,
    { count, share, last = "", signal }: {
      readonly count: number;
      readonly share: RetryShare;
      readonly last?: string | undefined;
      readonly signal?: AbortSignal;
    },
  ): Promise<Taken> {
    const reply = await this.#space.call("muonTake", [
      ...this.#keysOf(member),
      this.#listOf(member),
      this.#space.key("dead"),
      groupOf(member),
      member.id,
      count,
      SHARE,
      this.lease,
      MEMBER_TTL,
      last,
      named(member),
      share.prefersNew ? 1 : 0,
    ], { signal, patience: 2_000 }) as Reply[];
    const [others, due, letters, more, retries] = reply as number[];
    this.size = letters!;
    const claims: Claim[] = [];
    for (let at = 5; at < reply.length; at += 6) {
      const position = text(reply[at] as Uint8Array);
      const attempt = reply[at + 1] as number;
      const id = textOfField(reply[at + 2] as Uint8Array);
      const header = storedHeader(looseText(reply[at + 3] as Uint8Array));
      const storedBody = reply[at + 4] as Uint8Array | 0;
      const body = storedBody === 0 ? EMPTY : plainBytes(storedBody);
      const unreadable = storedBody === 0 ? WITHOUT_BODY : undefined;
      const storedKey = (reply[at + 5] as Uint8Array | 0) || undefined;
      const message = storedKey === undefined
        ? { id, header, body }
        : { id, header, body, key: textOfField(storedKey) };
      claims.push({
        position,
        attempt: Math.abs(attempt),
        interrupted: attempt < 0,
        message,
        storedKey,
        unreadable,
      });
    }
    share.record(retries!, claims.length);
    return { claims, others: others! > 0, due: due! < 0 ? Infinity : due!, more: more === 1 };
  }

  /** Number of connections so far. Call {@link recover} when it has changed. */
  get connections(): number {
    return this.#space.link.connections;
  }

  /** Makes events due that the member has reserved without knowing, because the connection was lost. */
  async recover(member: Place, known: Iterable<string>): Promise<void> {
    await this.#space.call("muonRecover", [...this.#keysOf(member), groupOf(member), member.id, ...known]);
  }

  /** Counts the delivery of an event that was interrupted. */
  async count(member: Place, { position, attempt }: Claim): Promise<void> {
    await this.#space.call(
      "muonBegin",
      [...this.#keysOf(member), groupOf(member), member.id, position, attempt],
      BRIEF,
    );
  }

  /** Lets others take over a member's events only after so many ms from now. */
  async renew(member: Place, ms: number): Promise<void> {
    const args = [groupOf(member), member.id, ms, MEMBER_TTL, named(member)];
    await this.#space.call("muonRenew", [...this.#keysOf(member), this.#listOf(member), ...args], BRIEF);
  }

  /** Acknowledges events without keys. */
  async acknowledge(member: Place, positions: readonly string[]): Promise<void> {
    const { topic } = member;
    await this.#space.link.run(
      (client) => client.xack(this.#space.key("events", topic), groupOf(member), ...positions),
      BRIEF,
    );
  }

  /** Acknowledges an event with a key. Returns whether another event can be delivered now. */
  async done(member: Place, { position, storedKey }: Claim): Promise<boolean> {
    const args = [...this.#keysOf(member), groupOf(member), position, argumentOf(storedKey!)];
    return await this.#space.call("muonDone", args, BRIEF) === 1;
  }

  /** Delivers an event again after `delay` ms. `uncounted`: the last delivery does not count as an attempt. */
  async retry(
    member: Place,
    { position }: Claim,
    { delay, uncounted }: { readonly delay: number; readonly uncounted: boolean },
  ): Promise<void> {
    const args = [groupOf(member), member.id, position, Math.round(delay), uncounted ? 0 : 1];
    await this.#space.call("muonRetry", [...this.#keysOf(member), ...args], BRIEF);
  }

  /** Turns an event into a dead letter. */
  async bury(member: Place, { position, attempt }: Claim, reason: string): Promise<void> {
    const { topic, queue = "", id } = member;
    const args = [groupOf(member), id, position, topic, queue, attempt, reason];
    this.size = await this.#space.call("muonBury", [
      ...this.#keysOf(member),
      this.#space.key("dead"),
      ...args,
    ], BRIEF) as number;
  }

  /** Stops counting a subscription without a queue. Returns the position of the last event that it still gets. */
  async retire(member: Place): Promise<string> {
    const args = [this.#space.key("events", member.topic), this.#listOf(member), groupOf(member)];
    return text(await this.#space.call("muonRetire", args, BRIEF) as Uint8Array);
  }

  /** Removes a member. Returns how many events a subscription without a queue had not handled. */
  async leave(member: Place, last = ""): Promise<number> {
    const args = [
      ...this.#keysOf(member),
      this.#listOf(member),
      groupOf(member),
      member.id,
      named(member),
      last,
    ];
    return await this.#space.call("muonLeave", args, BRIEF) as number;
  }

  /** Returns the next events of a topic after a position. */
  async read(topic: string, after: string, count = 256): Promise<Read> {
    const args = [this.#space.key("events", topic), this.#space.key("deleted"), topic, after, count];
    const [deleted, found] = await this.#space.call("muonRead", args) as [
      Uint8Array,
      [Uint8Array, Uint8Array[]][],
    ];
    const events: StoredMessage[] = [];
    let next = after;
    for (const [id, fields] of found) {
      next = text(id);
      const { message, isRedriven } = messageOf(fields, next);
      if (!isRedriven) events.push({ position: next, time: timeOf(next), message });
    }
    return { deleted: deleted.length === 0 ? undefined : text(deleted), events, next };
  }

  /** Returns the position of the newest event of a topic. */
  async head(topic: string): Promise<string> {
    const [last] = await this.#space.link.run((client) =>
      client.xrevrange(this.#space.key("events", topic), "+", "-", "COUNT", 1)
    );
    return last?.[0] ?? "0-0";
  }

  async refreshSize(): Promise<void> {
    this.size = await this.#space.link.run((client) => client.xlen(this.#space.key("dead")));
  }

  async *list(): AsyncGenerator<StoredLetter, void> {
    for (let id = "0-0";;) {
      const [size, found] = await this.#space.call("muonLetters", [this.#space.key("dead"), id]) as [
        number,
        [Uint8Array, Uint8Array[]][],
      ];
      this.size = size;
      if (found.length === 0) return;
      for (const [position, fields] of found) {
        id = text(position);
        const { message } = messageOf(fields.slice(LETTER_FIELDS), id);
        const [, topic = "", , , , queue, , attempts, , reason = ""] = fields.slice(0, LETTER_FIELDS).map((
          field,
        ) => looseText(field));
        const letter = { topic, queue: queue || undefined, message, attempts: Number(attempts), reason };
        yield { id, letter: { ...letter, time: timeOf(id) } };
      }
    }
  }

  async remove(id: string): Promise<boolean> {
    const [removed, left] = await this.#space.link.run((client) =>
      Promise.all([client.xdel(this.#space.key("dead"), id), client.xlen(this.#space.key("dead"))])
    );
    this.size = left;
    return removed > 0;
  }

  async redrive(id: string, { topic }: DeadLetter): Promise<"missing" | "closed" | "delivered"> {
    const keys = [
      this.#space.key("events", topic),
      this.#space.key("queues", topic),
      this.#space.key("alone", topic),
      this.#space.key("dead"),
    ];
    const left = await this.#space.call("muonRedrive", [...keys, id]) as number;
    if (left < 0) return left === -1 ? "missing" : "closed";
    this.size = left;
    return "delivered";
  }

  #keysOf(member: Place): string[] {
    return this.#space.groupKeys(member.topic, groupOf(member));
  }

  /** The key that lists the member's queue. */
  #listOf({ topic, queue }: Place): string {
    return this.#space.key(queue === undefined ? "alone" : "queues", topic);
  }
}

/** The consumer group. No queue has a name that begins with `~` and a UUID. */
function groupOf({ queue, id }: Place): string {
  return queue ?? `~${id}`;
}

function named({ queue }: Place): number {
  return queue === undefined ? 0 : 1;
}

/**
 * Reads an id or a key, for which another program may have written any bytes. muon writes bytes in their form as text,
 * because earlier releases can read only UTF-8. So text must not be encoded a second time.
 */
function textOfField(bytes: Uint8Array): string {
  try {
    return text(bytes);
  } catch {
    return textOfBytes(bytes);
  }
}

/** Reads an entry. An entry of another program gets its position as its id, and without a body its fields as JSON. */
function messageOf(
  fields: readonly Uint8Array[],
  position: string,
): { readonly message: Message; readonly isRedriven: boolean } {
  let id = position;
  let header: Message["header"] = {};
  let body: Uint8Array | undefined;
  let key: string | undefined;
  const others = new Map<string, string>();
  for (let at = 0; at < fields.length; at += 2) {
    const value = fields[at + 1]!;
    const name = looseText(fields[at]!);
    if (name === "id") id = textOfField(value);
    else if (name === "header") header = storedHeader(looseText(value));
    else if (name === "body") body = plainBytes(value);
    else if (name === "key") key = textOfField(value);
    else others.set(name, textOfField(value));
  }
  if (body === undefined) header = { "Content-Type": "application/x-redis-fields" };
  body ??= utf8(JSON.stringify(Object.fromEntries(others)));
  return {
    message: { id, header, body, ...(key === undefined ? {} : { key }) },
    isRedriven: others.has("to"),
  };
}
