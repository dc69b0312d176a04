/**
 * The `redis` broker. It stores events in streams of a Redis server, with the package `ioredis`.
 *
 * @module
 */

import type { Redis as Client } from "ioredis";
import { checkTopicName } from "../../model/definition.ts";
import { MuonError } from "../../model/errors.ts";
import { definePlugin } from "../../plugin/plugin.ts";
import type { Timer } from "../../system/clock.ts";
import { uuid } from "../../system/entropy.ts";
import { type Logger, SILENT } from "../../system/log.ts";
import type { DialTlsOptions, Platform, System } from "../../system/platform.ts";
import { untilAborted } from "../../util/async.ts";
import { RedisLink } from "../../engine/redis.ts";
import { BROKER_ABILITIES } from "../abilities.ts";
import type {
  Broker,
  Delivery,
  DeliveryResult,
  Message,
  ReadFrom,
  ReadOptions,
  Receipt,
  RetryPolicy,
  StoredMessage,
  SubscribeOptions,
  Subscription,
} from "../broker.ts";
import { Changes } from "../changes.ts";
import { checkSubscribe, STORED_RETRY } from "../delivery_policy.ts";
import { checkRetention, deletedError, RETENTION_FLAG } from "../retention.ts";
import { Batches } from "./batches.ts";
import { RedisDeadLetters } from "./dead_letters.ts";
import { SCRIPTS } from "./scripts.ts";
import { checkServer } from "./server.ts";
import { LEASE, RedisStore } from "./store.ts";
import { LOOK, RedisSubscription } from "./subscription.ts";

/** Options of {@link createRedisBroker}. */
export interface RedisBrokerOptions {
  /**
   * The server: `host:port`, or `redis://user:password@host:port/database`; `rediss://` for TLS.
   *
   * @default {"127.0.0.1:6379"}
   */
  readonly address?: string | undefined;
  /** Certificates for `rediss://`. @default {the system's authorities, no client certificate} */
  readonly tls?: DialTlsOptions | undefined;
  /** Clock, random numbers, ids, and the end of the turn. */
  readonly system: Pick<System, "clock" | "random" | "entropy"> & {
    readonly platform: Pick<Platform, "endOfTurn">;
  };
  /** Logs each dead letter, and errors of the server. @default {SILENT} */
  readonly log?: Logger;
  /**
   * How long published events can be read, in ms. Events that a queue has not handled are kept. Redis holds them in
   * memory.
   *
   * @default {1 hour}
   */
  readonly retention?: number | undefined;
  /** Default retry policy of subscriptions. @default {STORED_RETRY} */
  readonly retry?: Partial<RetryPolicy>;
  /** Maximum size of a message, in bytes. @default {no limit} */
  readonly maxMessage?: number;
  /** How long the events of a process that does not respond stay reserved for it, in ms. @default {5000} */
  readonly lease?: number;
}

/** A broker that stores events in Redis. */
export interface RedisBroker extends Broker {
  /** The dead letters of all processes. */
  readonly deadLetters: RedisDeadLetters;
}

/**
 * Creates a broker that stores events in Redis 6.2 or later, or in Valkey.
 *
 * `publish` resolves when the server has stored the event. A queue receives every event since its first subscription,
 * also those that are published while none of its members runs. Events with the same key are handled one after the
 * other. The connection is opened with the first publication or subscription.
 *
 * @throws {StartError} If the package `ioredis` is not installed.
 *
 * @example
 * ```ts
 * await using broker = await createRedisBroker({ system, address: "redis://10.0.0.2:6379" });
 * await broker.subscribe("order.placed", ({ message }) => mail(message), { queue: "mailer" });
 * await broker.publish("order.placed", { id: "1", header: {}, body: utf8("{}") });
 * ```
 */
export async function createRedisBroker(options: RedisBrokerOptions): Promise<RedisBroker> {
  const { address, tls, system: { clock }, log = SILENT } = options;
  const warned = new Set<string>();
  const check = (client: Client) => checkServer(client, { log, warned });
  return new Redis(await RedisLink.load({ address, tls, scripts: SCRIPTS, check, clock, log }), options);
}

const HOUR = 3_600_000;
/** Largest second part of a position. */
const MOST = "18446744073709551615";

class Redis implements RedisBroker {
  readonly name = "redis";
  readonly can = BROKER_ABILITIES.redis!;
  readonly deadLetters: RedisDeadLetters;
  readonly #options: RedisBrokerOptions;
  readonly #log: Logger;
  readonly #link: RedisLink;
  readonly #store: RedisStore;
  readonly #retention: number;
  readonly #topics = new Map<string, Batches<Message, number>>();
  readonly #subscriptions = new Set<RedisSubscription>();
  readonly #closed = new AbortController();
  #sweep: Timer | undefined;

  constructor(link: RedisLink, options: RedisBrokerOptions) {
    this.#options = options;
    this.#log = options.log ?? SILENT;
    this.#link = link;
    this.#store = new RedisStore(link, options.lease);
    this.#retention = checkRetention(options.retention ?? HOUR);
    this.deadLetters = new RedisDeadLetters(this.#store);
  }

  async publish(
    topic: string,
    message: Message,
    { signal }: { readonly signal?: AbortSignal | undefined } = {},
  ): Promise<Receipt> {
    checkTopicName(topic);
    signal?.throwIfAborted();
    this.#use("publish");
    const { maxMessage = Infinity } = this.#options;
    if (message.body.length > maxMessage) {
      throw new MuonError(
        "resource_exhausted",
        `the message for "${topic}" has ${message.body.length} bytes: at most ${maxMessage} are taken`,
        { id: "muon.broker", notProcessed: true },
      );
    }
    const accepted = await untilAborted(this.#batches(topic).add(message), signal);
    return { id: message.id, accepted };
  }

  async *read(topic: string, options: ReadOptions): AsyncGenerator<StoredMessage, void> {
    const { from = "first", follow = false, signal } = options;
    checkTopicName(topic);
    this.#use("read");
    const closed = this.#closed.signal;
    const end = signal === undefined ? closed : AbortSignal.any([signal, closed]);
    const changes = new Changes(this.#options.system.clock, LOOK);
    using _listening = follow
      ? await this.#link.listen(this.#store.channel(topic), () => changes.wake())
      : undefined;
    let after = from === "new" ? await this.#store.head(topic) : await this.#start(topic, from);
    // "first" is the oldest event that is left at the first read. After that, deleted events are a gap.
    for (let exact = from !== "first"; !end.aborted; exact = true) {
      const seen = changes.count;
      const { deleted, events, next } = await this.#store.read(topic, after);
      if (deleted !== undefined && isAfter(deleted, after)) {
        if (exact) throw await this.#gone(topic, `after position ${after}`);
        after = deleted;
      }
      for (const event of events) {
        if (signal?.aborted) return;
        yield event;
      }
      if (isAfter(next, after)) after = next;
      else if (follow) await changes.after(seen, { signal: end });
      else return;
    }
  }

  async subscribe(
    topic: string,
    handle: (delivery: Delivery) => Promise<DeliveryResult> | DeliveryResult,
    options: SubscribeOptions = {},
  ): Promise<Subscription> {
    checkSubscribe(this, { ...options, topic });
    this.#use("subscribe");
    const { system, retry, lease = LEASE } = this.#options;
    const { queue, from = "new" } = options;
    const subscription = await RedisSubscription.join({
      member: { topic, queue, id: uuid(system.entropy) },
      start: from === "new" ? "$" : await this.#start(topic, from),
      handle,
      options,
      store: this.#store,
      listen: (changed) => this.#link.listen(this.#store.channel(topic), changed),
      lease,
      system,
      log: this.#log,
      retry: { ...STORED_RETRY, ...retry },
      buried: () => void this.deadLetters.total++,
      ended: () => void this.#subscriptions.delete(subscription),
    });
    this.#subscriptions.add(subscription);
    if (this.#closed.signal.aborted) await subscription[Symbol.asyncDispose]();
    this.#use("subscribe");
    return subscription;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed.abort();
    this.#sweep?.cancel();
    await Promise.all([...this.#subscriptions].map((subscription) => subscription[Symbol.asyncDispose]()));
    await this.#link[Symbol.asyncDispose]();
  }

  /** The events of a topic that are published in the same turn are sent together. */
  #batches(topic: string): Batches<Message, number> {
    let batches = this.#topics.get(topic);
    if (batches === undefined) {
      batches = new Batches({
        platform: this.#options.system.platform,
        sizeOf: ({ body }) => body.length,
        send: (messages) => this.#store.publish(topic, messages),
      });
      this.#topics.set(topic, batches);
    }
    return batches;
  }

  /**
   * Returns the position after which to start.
   *
   * @throws {MuonError} `out_of_range`, if events after it were deleted.
   */
  async #start(topic: string, from: Exclude<ReadFrom, "new">): Promise<string> {
    if (from !== "first" && "after" in from && !/^\d{1,16}-\d{1,20}$/.test(from.after)) {
      throw new TypeError(
        `"${from.after}" is not a position of the redis broker: take one from an event that was read`,
      );
    }
    const { deleted = "0-0" } = await this.#store.read(topic, `0-${MOST}`, 1);
    if (from === "first") return deleted;
    if ("after" in from) {
      if (isAfter(deleted, from.after)) throw await this.#gone(topic, `after position ${from.after}`);
      return from.after;
    }
    const time = Math.max(1, Math.ceil(Number(from.time)));
    const after = `${time - 1}-${MOST}`;
    if (isAfter(deleted, after)) throw await this.#gone(topic, `since ${new Date(time).toISOString()}`);
    return after;
  }

  async #gone(topic: string, where: string): Promise<MuonError> {
    const { events: [oldest] } = await this.#store.read(topic, "0-0", 1);
    return deletedError(topic, where, { retention: this.#retention, oldest: oldest?.position });
  }

  #use(doing: string): void {
    if (this.#closed.signal.aborted) {
      throw new MuonError("failed_precondition", `The redis broker is closed: ${doing} cannot be done`, {
        id: "muon.broker",
      });
    }
    this.#sweep ??= this.#sweepLater();
  }

  /** Deletes old events, ten times in the time that they are kept, but at most each second and at least each 10 minutes. */
  #sweepLater(): Timer {
    const { clock, random } = this.#options.system;
    const retention = this.#retention;
    const every = Math.min(600_000, Math.max(1_000, retention / 10));
    return clock.after(every * (0.5 + random.next()), async () => {
      try {
        for (const gone of await this.#store.sweep({ retention, every })) {
          this.#log.warn(
            "queue deleted with the events it had not handled: nobody had subscribed to it for 30 days",
            gone,
          );
        }
      } catch (error) {
        this.#log.warn("old events not deleted", { server: this.#link.server, error });
      }
      if (!this.#closed.signal.aborted) this.#sweep = this.#sweepLater();
    });
  }
}

/** Whether one position is after another. */
function isAfter(one: string, other: string): boolean {
  const [ms = 0, n = 0] = one.split("-").map(Number);
  const [otherMs = 0, otherN = 0] = other.split("-").map(Number);
  return ms > otherMs || (ms === otherMs && n > otherN);
}

/** The plugin for `--broker redis`. The address may be a URL with user and password. */
export default definePlugin({
  kind: "broker",
  name: "redis",
  flags: { broker_retention: RETENTION_FLAG },
  create: ({ address, options, system, log, limits, tls }) =>
    createRedisBroker({
      address,
      tls,
      system,
      log,
      maxMessage: limits.maxMessage,
      retention: options.broker_retention,
    }),
});
