/**
 * Deletes old events from Redis, according to the retention of each topic.
 *
 * @module
 */

import {
  DEDUPLICATION_WINDOW,
  nextRetention,
  type TopicRole,
  UNSET_RETENTION,
} from "../../../runtime/broker/create_broker.ts";
import type { Timer } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import type { Keyspace } from "./keys.ts";

/** The default retention, in ms. It is short because Redis holds events in memory. */
const FALLBACK_RETENTION = 3_600_000;
/** How long a subscription without a queue is retained after its process was last seen, in ms. */
const UNNAMED_QUEUE_TTL = 600_000;
/** The minimum time between two sweeps, in ms. */
const MIN_SWEEP_INTERVAL = 1_000;

/** Options of {@link Sweeper}. */
export interface SweeperOptions {
  /** The retention that this process sets for its topics, in ms, or `undefined` if it sets none. */
  readonly retention: number | undefined;
  /** Provides the clock and random numbers. */
  readonly system: Pick<System, "clock" | "random">;
  /** Logs deletions that users may want to know about. */
  readonly log: Logger;
}

/** Stores the retention of the topics that this process uses, and deletes what has expired in all topics. */
export class Sweeper {
  readonly #keyspace: Keyspace;
  readonly #options: SweeperOptions;
  readonly #topicsWithRetention = { publisher: new Set<string>(), subscriber: new Set<string>() };
  #timer: Timer | undefined;
  #lastEmergencySweepAt = -Infinity;
  #isStopped = false;

  constructor(keyspace: Keyspace, options: SweeperOptions) {
    this.#keyspace = keyspace;
    this.#options = options;
  }

  /**
   * Stores the retention of a topic, once for each role. Never rejects: after a failure, the next use of the topic
   * tries again.
   */
  retain(topic: string, role: TopicRole): Promise<void> | undefined {
    const topicsWithRetention = this.#topicsWithRetention[role];
    if (topicsWithRetention.has(topic)) return undefined;
    topicsWithRetention.add(topic);
    this.#timer ??= this.#scheduleSweep();
    return this.#storeRetention(topic, role).catch((): void => void topicsWithRetention.delete(topic));
  }

  /** Returns how long the events of a topic are retained, in ms. */
  async retentionOf(topic: string): Promise<number> {
    return Number(
      await this.#keyspace.connection.run((client) => client.hget(this.#keyspace.key("retention"), topic)),
    ) ||
      FALLBACK_RETENTION;
  }

  /**
   * Frees memory when the server is full. Deletes the events that all queues have handled, except in topics with an
   * explicit retention.
   */
  freeMemory(): void {
    const now = this.#options.system.clock.now();
    if (now - this.#lastEmergencySweepAt < MIN_SWEEP_INTERVAL) return;
    this.#lastEmergencySweepAt = now;
    void this.#sweepTopics({ every: MIN_SWEEP_INTERVAL, full: true });
  }

  /** Deletes a queue with the events that it has not handled. */
  async drop(topic: string, group: string): Promise<void> {
    await this.#keyspace.call("muonDrop", [
      ...this.#keyspace.groupKeys(topic, group),
      this.#keyspace.key("queues", topic),
      this.#keyspace.key("alone", topic),
      this.#keyspace.key("postponed", topic, group),
      group,
    ]);
  }

  /** Stops scheduling sweeps. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  async #storeRetention(topic: string, role: TopicRole): Promise<void> {
    const { retention: ownRetention, log } = this.#options;
    const storedRetentionText = await this.#keyspace.connection.run((client) =>
      client.hget(this.#keyspace.key("retention"), topic)
    );
    const storedRetention = storedRetentionText === null ? undefined : Number(storedRetentionText);
    const newRetention = nextRetention(storedRetention, {
      topic,
      role,
      own: ownRetention,
      usual: FALLBACK_RETENTION,
      log,
    });
    if (newRetention !== storedRetention) {
      await this.#keyspace.call("muonRetain", [this.#keyspace.key("retention"), topic, newRetention]);
    }
  }

  /** Schedules the next sweep. Sweeps run ten times in each retention period, but at least every 10 minutes on average. */
  #scheduleSweep(): Timer {
    const { retention = FALLBACK_RETENTION, system: { clock, random } } = this.#options;
    const sweepInterval = Math.ceil(Math.min(600_000, Math.max(MIN_SWEEP_INTERVAL, retention / 10)));
    return clock.after(sweepInterval * (0.5 + random.next()), async () => {
      await this.#sweepTopics({ every: sweepInterval, full: false });
      if (!this.#isStopped) this.#timer = this.#scheduleSweep();
    });
  }

  async #sweepTopics(
    { every: interval, full: isMemoryFull }: { readonly every: number; readonly full: boolean },
  ): Promise<void> {
    const { log } = this.#options;
    try {
      const storedRetentionByTopic = new Map(
        Object.entries(
          await this.#keyspace.connection.run((client) => client.hgetall(this.#keyspace.key("retention"))),
        ),
      );
      // Store any missing retention again, because the server may have lost its data.
      for (const role of ["publisher", "subscriber"] as const) {
        for (const topic of this.#topicsWithRetention[role]) {
          if (!storedRetentionByTopic.has(topic)) await this.#storeRetention(topic, role);
        }
      }
      // Skip this sweep if another process with the same interval has just started one.
      if (
        await this.#keyspace.call("muonTurn", [
          this.#keyspace.key("sweep", `${interval}`),
          Math.ceil(interval / 2),
        ]) ===
          null
      ) return;
      const forgetArgs = [this.#keyspace.key("relayed"), isMemoryFull ? 0 : DEDUPLICATION_WINDOW / 1_000];
      while (await this.#keyspace.call("muonForgetRelayed", forgetArgs) === 1);
      for (const [topic, value] of storedRetentionByTopic) {
        await this.#sweepTopic(topic, { retention: Number(value), full: isMemoryFull });
      }
    } catch (error) {
      if (!this.#isStopped) {
        log.warn("old events not deleted", { server: this.#keyspace.connection.server, error });
      }
    }
  }

  async #sweepTopic(
    topic: string,
    { retention, full: isMemoryFull }: { readonly retention: number; readonly full: boolean },
  ): Promise<void> {
    const { log } = this.#options;
    const shouldDeleteEarly = isMemoryFull && retention === UNSET_RETENTION;
    const keys = [
      this.#keyspace.key("events", topic),
      this.#keyspace.key("queues", topic),
      this.#keyspace.key("alone", topic),
      this.#keyspace.key("deleted"),
    ];
    const args = [
      topic,
      Math.round(retention || FALLBACK_RETENTION),
      UNNAMED_QUEUE_TTL,
      shouldDeleteEarly ? 1 : 0,
    ];
    const reply = await this.#keyspace.call("muonSweep", [...keys, ...args]);
    const [unnamedQueues, events] = reply as [Uint8Array[], number];
    for (const group of unnamedQueues) await this.drop(topic, text(group));
    if (!shouldDeleteEarly || events === 0) return;
    log.warn(
      "Redis is full, so events that all queues have handled are deleted early: give it more memory, or keep them " +
        "with --broker_retention",
      { topic, events },
    );
  }
}
