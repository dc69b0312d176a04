/**
 * Fetches records for the partitions of a subscription that have room, from all their leaders at once.
 *
 * @module
 */

import { Changes } from "../../../runtime/broker/changes.ts";
import { hostAndPort } from "../../../runtime/engine_support/address.ts";
import { isError } from "../../../runtime/model/errors.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import { type Cluster, pauseAfter, type Topic } from "./cluster.ts";
import { type Connections, isPassing, type Node } from "./connections.ts";
import { TOLERANCE } from "./group.ts";
import type { Partition } from "./partition.ts";
import { fetchFrom, isOutOfRange } from "./records.ts";

/** How long the server holds a fetch that finds nothing, in ms. Briefly if another partition may want more meanwhile. */
const [WAIT, BRIEFLY] = [500, 20];

/**
 * While the events of a subscription take more memory than this, in bytes, each partition gets only its share of that amount.
 * So a single partition can use much, and events that wait in some partitions never stop the others.
 */
const BUDGET = 33_554_432;

/** Options of {@link Feed}. */
export interface FeedOptions {
  /** Returns the partitions. */
  readonly partitions: () => readonly Partition[];
  /** Called when records have arrived, or `problem` has changed. */
  readonly notify: () => void;
  /** Called when the topic of a partition is gone. */
  readonly replaced: () => void;
  /** Topic and queue, for the log. */
  readonly about: { readonly topic: string; readonly queue: string | undefined };
}

/** Failures of a partition in a row. */
interface Failing {
  readonly since: number;
  readonly count: number;
  readonly error: Error;
}

/** Keeps one fetch open at each leader. */
export class Feed {
  readonly #cluster: Cluster;
  readonly #options: FeedOptions;
  readonly #wanted: Changes;
  readonly #stop = new AbortController();
  /** The partitions that are being fetched, by leader. */
  readonly #open = new Map<string, readonly Partition[]>();
  readonly #failing = new WeakMap<Partition, Failing>();
  #connections: Connections;
  #turn = 0;

  constructor(cluster: Cluster, options: FeedOptions) {
    this.#cluster = cluster;
    this.#options = options;
    this.#wanted = new Changes(cluster.clock, WAIT);
    this.#connections = cluster.connect();
    void this.#run();
  }

  /** Why a partition cannot be read. */
  get problem(): Error | undefined {
    const now = this.#cluster.clock.now();
    return this.#options.partitions().map((partition) => this.#failing.get(partition))
      .find((failing) => failing && (!isPassing(failing.error) || now - failing.since > TOLERANCE))?.error;
  }

  /** Call this when a partition may have got room. */
  wake(): void {
    this.#wanted.wake();
  }

  /** Ends the fetches that wait, so that new partitions are read at once. */
  restart(): void {
    if (this.#stop.signal.aborted) return;
    this.#connections.close();
    this.#connections = this.#cluster.connect();
    this.wake();
  }

  /** Stops fetching. */
  close(): void {
    this.#stop.abort();
    this.#wanted.close();
    this.#connections.close();
  }

  async #run(): Promise<void> {
    while (!this.#stop.signal.aborted) {
      const seen = this.#wanted.count;
      this.#unpack();
      const led = await this.#leaders();
      const fetching = new Set([...this.#open.values()].flat());
      for (const [key, all] of Map.groupBy(led, ({ leader }) => hostAndPort(leader))) {
        if (this.#open.has(key)) continue;
        const hungry = all.map(({ partition }) => partition).filter((one) =>
          one.hungry && one.more === undefined && !fetching.has(one)
        );
        if (hungry.length === 0) continue;
        // The server fills its response from the first partition on.
        hungry.push(...hungry.splice(0, this.#turn++ % hungry.length));
        this.#open.set(key, hungry);
        void this.#fetch(hungry, all[0]!.leader, hungry.length < all.length ? BRIEFLY : WAIT).finally(() => {
          this.#open.delete(key);
          this.wake();
        });
      }
      await this.#wanted.after(seen);
    }
  }

  /** Unpacks what was fetched for the partitions that have room. */
  #unpack(): void {
    const partitions = this.#options.partitions();
    let memory = partitions.reduce((sum, partition) => sum + partition.memory, 0);
    let hasAdded = false;
    for (const partition of partitions) {
      partition.share = memory < BUDGET ? Infinity : BUDGET / partitions.length;
      const { more, memory: before } = partition;
      if (more === undefined || !partition.hungry) continue;
      // After a failure, the next fetch begins at the damaged batch, and reports it.
      partition.more = undefined;
      try {
        partition.add(more());
      } catch (error) {
        this.#fail(partition, error as Error);
      }
      memory += partition.memory - before;
      hasAdded = true;
    }
    if (!hasAdded) return;
    this.#options.notify();
    this.wake();
  }

  async #leaders(): Promise<{ readonly partition: Partition; readonly leader: Node }[]> {
    const led = [];
    for (const [name, partitions] of Map.groupBy(this.#options.partitions(), ({ topic }) => topic.name)) {
      const topic = await this.#cluster.find(name).catch((error: Error) => error);
      for (const partition of partitions) {
        try {
          if (isError(topic)) throw topic;
          if (topic?.id !== partition.topic.id) this.#options.replaced();
          else led.push({ partition, leader: this.#cluster.leaderOf(topic, partition.index) });
        } catch (error) {
          this.#fail(partition, error as Error);
        }
      }
    }
    return led;
  }

  async #fetch(partitions: readonly Partition[], leader: Node, wait: number): Promise<void> {
    const connections = this.#connections;
    const { signal } = this.#stop;
    const results = await fetchFrom(this.#cluster, partitions, { leader, wait, connections });
    if (connections !== this.#connections || signal.aborted) return;
    let [failures, records] = [0, 0];
    for (const [i, result] of results.entries()) {
      const partition = partitions[i]!;
      try {
        if (isOutOfRange(result)) await this.#recover(partition);
        else if (isError(result)) throw result;
        else {
          partition.add(result);
          records += result.records.length;
        }
        this.#failing.delete(partition);
      } catch (error) {
        failures = Math.max(failures, this.#fail(partition, error as Error));
      }
    }
    this.#options.notify();
    if (failures === 0 || records > 0) return;
    await sleep(this.#cluster.clock, pauseAfter(failures), { signal }).catch(() => {});
  }

  #fail(partition: Partition, error: Error): number {
    const { since = this.#cluster.clock.now(), count = 0 } = this.#failing.get(partition) ?? {};
    this.#failing.set(partition, { since, count: count + 1, error });
    return count + 1;
  }

  /** Goes on with the oldest event that the partition has, and says so. */
  async #recover(partition: Partition): Promise<void> {
    const { index, next } = partition;
    const topic: Topic | undefined = await this.#cluster.find(partition.topic.name);
    if (topic?.id !== partition.topic.id) return;
    const first = (await this.#cluster.offsets(topic, "first"))[index]!;
    const about = { ...this.#options.about, partition: index, offset: next };
    if (first > next) {
      this.#cluster.log.error(
        "Kafka has deleted events before they were handled: raise the topic's retention",
        {
          ...about,
          events: first - next,
        },
      );
      return partition.add({ records: [], next: first });
    }
    if ((await this.#cluster.offsets(topic, "end"))[index]! >= next) return;
    this.#cluster.log.error("Kafka has lost the end of a partition: its events are delivered again", about);
    partition.rewind(first);
  }
}
