/**
 * Fetches records for a subscription's partitions that have free capacity, from all their leaders in parallel.
 *
 * @module
 */

import { ChangeNotifier } from "../../../runtime/broker/create_broker.ts";
import { hostAndPort } from "../../../runtime/base/system/server_address.ts";
import { isError } from "../../../runtime/base/model/errors.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { type KafkaCluster, type KafkaTopic, retryDelayAfter } from "./cluster.ts";
import { isTransientKafkaError, type KafkaConnections, type KafkaNode } from "./connections.ts";
import { TRANSIENT_FAILURE_TOLERANCE } from "./group.ts";
import type { Partition } from "./partition.ts";
import { fetchFromLeader, isOutOfRange } from "./records.ts";

/**
 * How long the server keeps a fetch open while it has no records, in ms. The short wait is used if another partition of
 * the same leader may need records in the meantime.
 */
const [FETCH_WAIT, SHORT_FETCH_WAIT] = [500, 20];

/**
 * The memory budget for the events of a subscription, in bytes. While the events exceed the budget, each partition is
 * limited to an equal share of it. So a single partition can use much memory, and events that wait in some partitions
 * never block the other partitions.
 */
const MEMORY_BUDGET = 33_554_432;

/** Options of {@link PartitionFetcher}. */
export interface PartitionFetcherOptions {
  /** Returns the partitions that the subscription reads at the moment. */
  readonly partitions: () => readonly Partition[];
  /** Called when records have arrived, or `problem` has changed. */
  readonly notify: () => void;
  /** Called when the topic of a partition has been deleted or replaced. */
  readonly replaced: () => void;
  /** Topic and queue, for the log. */
  readonly about: { readonly topic: string; readonly queue: string | undefined };
}

/** The consecutive fetch failures of one partition. */
interface FailureStreak {
  readonly since: number;
  readonly count: number;
  readonly error: Error;
}

/** Fetches records for a subscription's partitions. It keeps one fetch open at each leader. */
export class PartitionFetcher {
  readonly #cluster: KafkaCluster;
  readonly #options: PartitionFetcherOptions;
  readonly #wakeupNotifier: ChangeNotifier;
  readonly #stopController = new AbortController();
  /** The partitions that are being fetched, by leader. */
  readonly #openFetches = new Map<string, readonly Partition[]>();
  readonly #failureStreaks = new WeakMap<Partition, FailureStreak>();
  #connections: KafkaConnections;
  #rotation = 0;

  constructor(cluster: KafkaCluster, options: PartitionFetcherOptions) {
    this.#cluster = cluster;
    this.#options = options;
    this.#wakeupNotifier = new ChangeNotifier(cluster.clock, FETCH_WAIT);
    this.#connections = cluster.connect();
    void this.#run();
  }

  /** The error that prevents a partition from being read, if the error is permanent or has lasted too long. */
  get problem(): Error | undefined {
    const now = this.#cluster.clock.now();
    return this.#options.partitions().map((partition) => this.#failureStreaks.get(partition))
      .find((streak) =>
        streak && (!isTransientKafkaError(streak.error) || now - streak.since > TRANSIENT_FAILURE_TOLERANCE)
      )?.error;
  }

  /** Wakes the fetch loop. Call it when a partition may have capacity for more records. */
  wake(): void {
    this.#wakeupNotifier.wake();
  }

  /** Cancels the open fetches, so that newly assigned partitions are read immediately. */
  restart(): void {
    if (this.#stopController.signal.aborted) return;
    this.#connections.close();
    this.#connections = this.#cluster.connect();
    this.wake();
  }

  /** Stops fetching. */
  close(): void {
    this.#stopController.abort();
    this.#wakeupNotifier.close();
    this.#connections.close();
  }

  async #run(): Promise<void> {
    while (!this.#stopController.signal.aborted) {
      const seenWakeupCount = this.#wakeupNotifier.count;
      this.#decodeFetchedBatches();
      const partitionsWithLeader = await this.#findLeaders();
      const partitionsBeingFetched = new Set([...this.#openFetches.values()].flat());
      for (
        const [leaderAddress, leaderPartitions] of Map.groupBy(
          partitionsWithLeader,
          ({ leader }) => hostAndPort(leader),
        )
      ) {
        if (this.#openFetches.has(leaderAddress)) continue;
        const toFetch = leaderPartitions.map(({ partition }) => partition).filter((partition) =>
          partition.hungry && partition.more === undefined && !partitionsBeingFetched.has(partition)
        );
        if (toFetch.length === 0) continue;
        // Rotate the order of the partitions, because the server fills its response starting with the first partition.
        toFetch.push(...toFetch.splice(0, this.#rotation++ % toFetch.length));
        this.#openFetches.set(leaderAddress, toFetch);
        void this.#fetchPartitions(
          toFetch,
          leaderPartitions[0]!.leader,
          toFetch.length < leaderPartitions.length ? SHORT_FETCH_WAIT : FETCH_WAIT,
        ).finally(() => {
          this.#openFetches.delete(leaderAddress);
          this.wake();
        });
      }
      await this.#wakeupNotifier.after(seenWakeupCount);
    }
  }

  /** Decodes further batches that are already fetched, for the partitions that have free capacity. */
  #decodeFetchedBatches(): void {
    const partitions = this.#options.partitions();
    let usedMemory = partitions.reduce((sum, partition) => sum + partition.memory, 0);
    let hasAdded = false;
    for (const partition of partitions) {
      partition.memoryLimit = usedMemory < MEMORY_BUDGET ? Infinity : MEMORY_BUDGET / partitions.length;
      const { more, memory: memoryBefore } = partition;
      if (more === undefined || !partition.hungry) continue;
      // Clear `more` first. If decoding fails, the next fetch then begins at the damaged batch and reports the error.
      partition.more = undefined;
      try {
        partition.add(more());
      } catch (error) {
        this.#recordFailure(partition, error as Error);
      }
      usedMemory += partition.memory - memoryBefore;
      hasAdded = true;
    }
    if (!hasAdded) return;
    this.#options.notify();
    this.wake();
  }

  async #findLeaders(): Promise<{ readonly partition: Partition; readonly leader: KafkaNode }[]> {
    const partitionsWithLeader = [];
    for (const [name, partitions] of Map.groupBy(this.#options.partitions(), ({ topic }) => topic.name)) {
      const topic = await this.#cluster.find(name).catch((error: Error) => error);
      for (const partition of partitions) {
        try {
          if (isError(topic)) throw topic;
          if (topic?.id !== partition.topic.id) this.#options.replaced();
          else {partitionsWithLeader.push({
              partition,
              leader: this.#cluster.leaderOf(topic, partition.index),
            });}
        } catch (error) {
          this.#recordFailure(partition, error as Error);
        }
      }
    }
    return partitionsWithLeader;
  }

  async #fetchPartitions(partitions: readonly Partition[], leader: KafkaNode, wait: number): Promise<void> {
    const connections = this.#connections;
    const { signal } = this.#stopController;
    const results = await fetchFromLeader(this.#cluster, partitions, { leader, wait, connections });
    if (connections !== this.#connections || signal.aborted) return;
    let [failureCount, recordCount] = [0, 0];
    for (const [i, result] of results.entries()) {
      const partition = partitions[i]!;
      try {
        if (isOutOfRange(result)) await this.#recoverFromOutOfRange(partition);
        else if (isError(result)) throw result;
        else {
          partition.add(result);
          recordCount += result.records.length;
        }
        this.#failureStreaks.delete(partition);
      } catch (error) {
        failureCount = Math.max(failureCount, this.#recordFailure(partition, error as Error));
      }
    }
    this.#options.notify();
    if (failureCount === 0 || recordCount > 0) return;
    await sleep(this.#cluster.clock, retryDelayAfter(failureCount), { signal }).catch(() => {});
  }

  #recordFailure(partition: Partition, error: Error): number {
    const { since = this.#cluster.clock.now(), count = 0 } = this.#failureStreaks.get(partition) ?? {};
    this.#failureStreaks.set(partition, { since, count: count + 1, error });
    return count + 1;
  }

  /** Recovers from an offset that is out of range: continues with the partition's oldest event, and logs an error. */
  async #recoverFromOutOfRange(partition: Partition): Promise<void> {
    const { index, next } = partition;
    const topic: KafkaTopic | undefined = await this.#cluster.find(partition.topic.name);
    if (topic?.id !== partition.topic.id) return;
    const firstOffset = (await this.#cluster.offsets(topic, "first"))[index]!;
    const logFields = { ...this.#options.about, partition: index, offset: next };
    if (firstOffset > next) {
      this.#cluster.log.error(
        "Kafka has deleted events before they were handled: raise the topic's retention",
        {
          ...logFields,
          events: firstOffset - next,
        },
      );
      return partition.add({ records: [], next: firstOffset });
    }
    if ((await this.#cluster.offsets(topic, "end"))[index]! >= next) return;
    this.#cluster.log.error(
      "Kafka has lost the end of a partition: its events are delivered again",
      logFields,
    );
    partition.rewind(firstOffset);
  }
}
