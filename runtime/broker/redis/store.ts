/**
 * What the `redis` broker asks the server for: its scripts with types.
 *
 * @module
 */

import type { Redis } from "ioredis";
import { plainBytes, text } from "../../util/bytes.ts";
import { argumentOf, type RedisLink } from "../../engine/redis.ts";
import type { DeadLetter, Message, StoredMessage } from "../broker.ts";

/** How long an event stays reserved for a member that does not renew it, in ms. */
export const LEASE = 5_000;
/** How long a member without events is counted, in ms. It asks for events more often than that. */
export const MEMBER_TTL = 15_000;
/** Maximum number of events that a member takes at once while its queue has others. */
const SHARE = 16;
/** How long a queue without members is kept, in ms. */
const QUEUE_TTL = 30 * 86_400_000;
/** How long a subscription without a queue is kept after its process was last seen, in ms. */
const ALONE_TTL = 600_000;

/** For what is repeated or expires by itself: a service that stops does not wait long for a server that is away. */
const BRIEF = { patience: 1_000 };

const DEAD = "muon:dead";
const TOPICS = "muon:topics";
const DELETED = "muon:deleted";

/** A value in a reply. */
type Reply = Uint8Array | number | null | readonly Reply[];

/** A member of a queue, or a subscription without a queue. */
export interface Member {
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
  /** The event. */
  readonly message: Message;
}

/** Result of {@link RedisStore.take}. */
export interface Taken {
  /** The events. */
  readonly claims: readonly Claim[];
  /** Whether the queue has other members. */
  readonly others: boolean;
  /** How long until an event is due for another delivery, in ms; `Infinity`: there is none. */
  readonly due: number;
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

/** Runs the scripts of the broker. */
export class RedisStore {
  /** Number of dead letters when the server last responded. */
  letters = 0;
  readonly #link: RedisLink;
  /** How long a member's events stay reserved, in ms. */
  readonly #lease: number;

  constructor(link: RedisLink, lease = LEASE) {
    this.#link = link;
    this.#lease = lease;
  }

  /** The channel that announces changes of a topic. */
  channel(topic: string): string {
    return keyOf("events", topic);
  }

  /** Stores events of a topic. Returns the number of queues and subscriptions that get them. */
  async publish(topic: string, messages: readonly Message[], signal?: AbortSignal): Promise<number> {
    const args: unknown[] = [
      keyOf("events", topic),
      keyOf("queues", topic),
      keyOf("alone", topic),
      TOPICS,
      topic,
    ];
    for (const { id, header, body, key } of messages) {
      args.push(id, JSON.stringify(header), argumentOf(body), key === undefined ? "" : `=${key}`);
    }
    return await this.#call("muonPublish", args, { signal }) as number;
  }

  /**
   * Adds a member. A new queue begins after the position `start`; `$`: with new events. Returns the position after which
   * events are new.
   */
  async join(member: Member, start: string): Promise<string> {
    const time = await this.#call("muonJoin", [
      ...queueKeys(member),
      listKey(member),
      TOPICS,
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
    member: Member,
    { count, last = "", signal }: {
      readonly count: number;
      readonly last?: string | undefined;
      readonly signal?: AbortSignal;
    },
  ): Promise<Taken> {
    const reply = await this.#call("muonTake", [
      ...queueKeys(member),
      listKey(member),
      DEAD,
      groupOf(member),
      member.id,
      count,
      SHARE,
      this.#lease,
      MEMBER_TTL,
      last,
      named(member),
    ], { signal, patience: Infinity }) as Reply[];
    const [others, due, letters] = reply as number[];
    this.letters = letters!;
    const claims: Claim[] = [];
    for (let at = 3; at < reply.length; at += 3) {
      const position = text(reply[at] as Uint8Array);
      const { message } = messageOf(reply[at + 2] as Uint8Array[]);
      claims.push({ position, attempt: reply[at + 1] as number, message });
    }
    return { claims, others: others! > 0, due: due! < 0 ? Infinity : due! };
  }

  /** Number of connections so far. Call {@link recover} when it has changed. */
  get connections(): number {
    return this.#link.connections;
  }

  /** Makes events due that the member has reserved without knowing, because the connection was lost. */
  async recover(member: Member, known: Iterable<string>): Promise<void> {
    await this.#call("muonRecover", [...queueKeys(member), groupOf(member), member.id, ...known]);
  }

  /** Renews a member's events before others take them over. */
  async renew(member: Member): Promise<void> {
    const args = [groupOf(member), member.id, this.#lease, MEMBER_TTL, named(member)];
    await this.#call("muonRenew", [...queueKeys(member), listKey(member), ...args], BRIEF);
  }

  /** Acknowledges events without keys. */
  async acknowledge(member: Member, positions: readonly string[]): Promise<void> {
    const { topic } = member;
    await this.#link.run(
      (client) => client.xack(keyOf("events", topic), groupOf(member), ...positions),
      BRIEF,
    );
  }

  /** Acknowledges an event with a key. Returns whether another event can be delivered now. */
  async done(member: Member, { position, message }: Claim): Promise<boolean> {
    const args = [...queueKeys(member), groupOf(member), member.id, position, message.key];
    return await this.#call("muonDone", args, BRIEF) === 1;
  }

  /** Delivers an event again after `delay` ms. `counted`: the last delivery counts as an attempt. */
  async retry(
    member: Member,
    { position }: Claim,
    { delay, counted }: { readonly delay: number; readonly counted: boolean },
  ): Promise<void> {
    const args = [groupOf(member), member.id, position, Math.round(delay), counted ? 1 : 0];
    await this.#call("muonRetry", [...queueKeys(member), ...args], BRIEF);
  }

  /** Turns an event into a dead letter. */
  async bury(member: Member, { position, attempt }: Claim, reason: string): Promise<void> {
    const { topic, queue = "", id } = member;
    const args = [groupOf(member), id, position, topic, queue, attempt, reason];
    this.letters = await this.#call("muonBury", [...queueKeys(member), DEAD, ...args], BRIEF) as number;
  }

  /** Stops counting a subscription without a queue. Returns the position of the last event that it still gets. */
  async retire(member: Member): Promise<string> {
    const args = [keyOf("events", member.topic), listKey(member), groupOf(member)];
    return text(await this.#call("muonRetire", args, BRIEF) as Uint8Array);
  }

  /** Removes a member. Returns how many events a subscription without a queue had not handled. */
  async leave(member: Member, last = ""): Promise<number> {
    const args = [...queueKeys(member), listKey(member), groupOf(member), member.id, named(member), last];
    return await this.#call("muonLeave", args, BRIEF) as number;
  }

  /** Returns the next events of a topic after a position. */
  async read(topic: string, after: string, count = 256): Promise<Read> {
    const args = [keyOf("events", topic), DELETED, topic, after, count];
    const [deleted, found] = await this.#call("muonRead", args) as [Uint8Array, [Uint8Array, Uint8Array[]][]];
    const events: StoredMessage[] = [];
    let next = after;
    for (const [id, fields] of found) {
      next = text(id);
      const { message, more } = messageOf(fields);
      if (more.to === undefined) events.push({ position: next, time: timeOf(next), message });
    }
    return { deleted: deleted.length === 0 ? undefined : text(deleted), events, next };
  }

  /** Returns the position of the newest event of a topic. */
  async head(topic: string): Promise<string> {
    const [last] = await this.#link.run((client) =>
      client.xrevrange(keyOf("events", topic), "+", "-", "COUNT", 1)
    );
    return last?.[0] ?? "0-0";
  }

  /** Returns dead letters after a position, with their positions. */
  async readLetters(after: string): Promise<{ readonly position: string; readonly letter: DeadLetter }[]> {
    const [found, letters] = await this.#link.run((client) =>
      Promise.all([client.xrangeBuffer(DEAD, `(${after}`, "+", "COUNT", 64), client.xlen(DEAD)])
    );
    this.letters = letters;
    return found.map(([id, fields]) => {
      const position = text(id!);
      const { message, more } = messageOf(fields as unknown as Uint8Array[]);
      const { topic = "", queue = "", attempts, reason = "" } = more;
      return {
        position,
        letter: {
          topic,
          queue: queue === "" ? undefined : queue,
          message,
          attempts: Number(attempts),
          reason,
          time: timeOf(position),
        },
      };
    });
  }

  /** Deletes a dead letter. Returns whether it existed. */
  async removeLetter(position: string): Promise<boolean> {
    const [removed, left] = await this.#link.run((client) =>
      Promise.all([client.xdel(DEAD, position), client.xlen(DEAD)])
    );
    this.letters = left;
    return removed > 0;
  }

  /** Delivers a dead letter again. */
  async redrive(topic: string, position: string): Promise<"missing" | "closed" | "delivered"> {
    const keys = [keyOf("events", topic), keyOf("queues", topic), keyOf("alone", topic), DEAD];
    const left = await this.#call("muonRedrive", [...keys, position]) as number;
    if (left < 0) return left === -1 ? "missing" : "closed";
    this.letters = left;
    return "delivered";
  }

  /**
   * Deletes old events, and queues that nobody uses. One process does this at a time.
   *
   * @returns Deleted queues with a name.
   */
  async sweep(
    { retention, every }: { readonly retention: number; readonly every: number },
  ): Promise<{ readonly topic: string; readonly queue: string }[]> {
    const first = await this.#link.run((client) =>
      client.set("muon:sweep", 1, "PX", Math.ceil(every / 2), "NX")
    );
    if (first === null) return [];
    const deleted: { topic: string; queue: string }[] = [];
    for (const topic of await this.#link.run((client) => client.smembers(TOPICS))) {
      const keys = [keyOf("events", topic), keyOf("queues", topic), keyOf("alone", topic), DELETED];
      const args = [topic, Math.round(retention), QUEUE_TTL, ALONE_TTL];
      const [queues, alone] = await this.#call("muonSweep", [...keys, ...args]) as Uint8Array[][];
      for (const group of [...queues!, ...alone!].map(text)) {
        const of = queueKeys({ topic, queue: group });
        await this.#call("muonDrop", [...of, keyOf("queues", topic), keyOf("alone", topic), group]);
      }
      deleted.push(...queues!.map((queue) => ({ topic, queue: text(queue) })));
    }
    return deleted;
  }

  #call(
    script: string,
    args: readonly unknown[],
    options?: { readonly signal?: AbortSignal | undefined; readonly patience?: number },
  ): Promise<Reply> {
    type Scripts = Readonly<Record<string, (...args: readonly unknown[]) => Promise<Reply>>>;
    return this.#link.run(
      (client: Redis) => (client as unknown as Scripts)[`${script}Buffer`]!(...args),
      options,
    );
  }
}

/** Time of publication, in ms since the epoch: the first part of a position. */
function timeOf(position: string): number {
  return Number(position.slice(0, position.indexOf("-")));
}

/** Names may contain the separator. */
function keyOf(kind: string, ...names: readonly string[]): string {
  return ["muon", kind, ...names.map((name) => encodeURIComponent(name.toWellFormed()))].join(":");
}

function queueKeys(member: Omit<Member, "id"> & { readonly id?: string }): string[] {
  const { topic } = member;
  const group = groupOf(member);
  const own = ["members", "due", "busy", "blocked"].map((kind) => keyOf(kind, topic, group));
  return [keyOf("events", topic), ...own];
}

/** The consumer group. No queue has a name that begins with `~` and a UUID. */
function groupOf({ queue, id }: { readonly queue: string | undefined; readonly id?: string }): string {
  return queue ?? `~${id}`;
}

function listKey({ topic, queue }: Member): string {
  return keyOf(queue === undefined ? "alone" : "queues", topic);
}

function named({ queue }: Member): number {
  return queue === undefined ? 0 : 1;
}

function messageOf(fields: readonly Uint8Array[]): {
  readonly message: Message;
  readonly more: Readonly<Record<string, string>>;
} {
  let id = "";
  let header: Message["header"] = {};
  let body = new Uint8Array(0);
  let key: string | undefined;
  const more: Record<string, string> = {};
  for (let at = 0; at < fields.length; at += 2) {
    const value = fields[at + 1]!;
    const name = text(fields[at]!);
    if (name === "id") id = text(value);
    else if (name === "header") header = JSON.parse(text(value));
    else if (name === "body") body = plainBytes(value) as Uint8Array<ArrayBuffer>;
    else if (name === "key") key = text(value);
    else more[name] = text(value);
  }
  return { message: { id, header, body, ...(key === undefined ? {} : { key }) }, more };
}
