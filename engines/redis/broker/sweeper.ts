/**
 * Deletes old events from Redis, each topic by its own retention.
 *
 * @module
 */

import {
  DEFAULT_RETENTION,
  nextRetention,
  queueGrace,
  type Role,
} from "../../../runtime/broker/retention.ts";
import type { Timer } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import type { System } from "../../../runtime/system/platform.ts";
import { text } from "../../../runtime/util/bytes.ts";
import type { Keyspace } from "./keys.ts";

/** The default retention, in ms. Redis holds events in memory. */
const HOUR = 3_600_000;
/** How long a queue without members is kept, in ms. */
const QUEUE_TTL = 30 * 86_400_000;
/** How long a subscription without a queue is kept after its process was last seen, in ms. */
const ALONE_TTL = 600_000;
/** Shortest time between two runs, in ms. */
const SHORTEST = 1_000;

/** Options of {@link Sweeper}. */
export interface SweeperOptions {
  /** The retention that this process sets for its topics, in ms. `undefined`: none. */
  readonly retention: number | undefined;
  /** Clock and random numbers. */
  readonly system: Pick<System, "clock" | "random">;
  /** Logs deletions that users may want to know about. */
  readonly log: Logger;
}

/** Stores the retention of the topics that this process uses, and deletes what has expired in all topics. */
export class Sweeper {
  readonly #space: Keyspace;
  readonly #options: SweeperOptions;
  readonly #mayDeleteQueues: () => boolean;
  readonly #retained = { publisher: new Set<string>(), subscriber: new Set<string>() };
  #timer: Timer | undefined;
  #relieved = -Infinity;
  #stopped = false;

  constructor(space: Keyspace, options: SweeperOptions) {
    this.#space = space;
    this.#options = options;
    this.#mayDeleteQueues = queueGrace(options.system.clock);
  }

  /** Stores the retention of a topic, once. Never rejects: after a failure, the next use tries again. */
  retain(topic: string, role: Role): Promise<void> | undefined {
    const retained = this.#retained[role];
    if (retained.has(topic)) return undefined;
    retained.add(topic);
    this.#timer ??= this.#later();
    return this.#store(topic, role).catch((): void => void retained.delete(topic));
  }

  /** Returns how long the events of a topic are kept, in ms. */
  async retentionOf(topic: string): Promise<number> {
    return Number(await this.#space.link.run((client) => client.hget(this.#space.key("retention"), topic))) ||
      HOUR;
  }

  /** Frees memory in a full server: deletes events that all queues have handled, unless somebody has set a retention. */
  relieve(): void {
    const now = this.#options.system.clock.now();
    if (now - this.#relieved < SHORTEST) return;
    this.#relieved = now;
    void this.#sweep({ every: SHORTEST, full: true });
  }

  /** Deletes a queue with the events that it has not handled. */
  async drop(topic: string, group: string): Promise<void> {
    await this.#space.call("muonDrop", [
      ...this.#space.groupKeys(topic, group),
      this.#space.key("queues", topic),
      this.#space.key("alone", topic),
      group,
    ]);
  }

  /** Starts no more runs. */
  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  async #store(topic: string, role: Role): Promise<void> {
    const { retention: own, log } = this.#options;
    const found = await this.#space.link.run((client) => client.hget(this.#space.key("retention"), topic));
    const stored = found === null ? undefined : Number(found);
    const next = nextRetention(stored, { topic, role, own, usual: HOUR, log });
    if (next !== stored) await this.#space.call("muonRetain", [this.#space.key("retention"), topic, next]);
  }

  /** Ten times in the time that events are kept, but at least each 10 minutes. */
  #later(): Timer {
    const { retention = HOUR, system: { clock, random } } = this.#options;
    const every = Math.ceil(Math.min(600_000, Math.max(SHORTEST, retention / 10)));
    return clock.after(every * (0.5 + random.next()), async () => {
      await this.#sweep({ every, full: false });
      if (!this.#stopped) this.#timer = this.#later();
    });
  }

  async #sweep({ every, full }: { readonly every: number; readonly full: boolean }): Promise<void> {
    const { log } = this.#options;
    try {
      const stored = new Map(
        Object.entries(await this.#space.link.run((client) => client.hgetall(this.#space.key("retention")))),
      );
      // The server may have lost its data.
      for (const role of ["publisher", "subscriber"] as const) {
        for (const topic of this.#retained[role]) if (!stored.has(topic)) await this.#store(topic, role);
      }
      // Of the processes with this interval, one is enough.
      if (
        await this.#space.call("muonTurn", [this.#space.key("sweep", `${every}`), Math.ceil(every / 2)]) ===
          null
      ) return;
      for (const [topic, value] of stored) {
        await this.#sweepTopic(topic, { retention: Number(value), full });
      }
    } catch (error) {
      if (!this.#stopped) log.warn("old events not deleted", { server: this.#space.link.server, error });
    }
  }

  async #sweepTopic(
    topic: string,
    { retention, full }: { readonly retention: number; readonly full: boolean },
  ): Promise<void> {
    const { log } = this.#options;
    const early = full && retention === DEFAULT_RETENTION;
    const keys = [
      this.#space.key("events", topic),
      this.#space.key("queues", topic),
      this.#space.key("alone", topic),
      this.#space.key("deleted"),
    ];
    const args = [topic, Math.round(retention || HOUR), QUEUE_TTL, ALONE_TTL, early ? 1 : 0];
    const reply = await this.#space.call("muonSweep", [...keys, ...args]);
    const [unused, alone, events] = reply as [Uint8Array[], Uint8Array[], number];
    const queues = this.#mayDeleteQueues() ? unused : [];
    for (const group of [...queues, ...alone]) await this.drop(topic, text(group));
    for (const queue of queues.map(text)) {
      log.warn("queue deleted with the events it had not handled: nobody had subscribed to it for 30 days", {
        topic,
        queue,
      });
    }
    if (!early || events === 0) return;
    log.warn(
      "Redis is full, so events that all queues have handled are deleted early: give it more memory, or keep them " +
        "with --broker_retention",
      { topic, events },
    );
  }
}
