/**
 * Decides which partitions a subscription reads, and where its progress is stored.
 *
 * @module
 */

import type { KafkaTopic } from "./cluster.ts";
import { Partition } from "./partition.ts";

/**
 * The owner of a subscription's partitions. It is a member of a consumer group, or, without a queue, the subscription
 * itself.
 */
export interface PartitionOwner {
  /** The partitions that are owned at the moment. */
  readonly partitions: readonly Partition[];
  /** Whether no new event may be passed to a handler at the moment, as during a rebalance. */
  readonly paused: boolean;
  /** Whether it is certain that the partitions have not been reassigned to another member. */
  readonly isOwnershipCertain: boolean;
  /** The error that prevents the owner from keeping its partitions, if any. */
  readonly problem: Error | undefined;
  /** Warnings about what an operator has to change. */
  readonly warnings: readonly string[];
  /** Notifies the owner that topics were created, or have more partitions than before. */
  update(topics: readonly KafkaTopic[]): void;
  /** Resolves when the state of all partitions is committed, or when the partitions are lost. */
  save(): Promise<void>;
  /**
   * Schedules a commit of the partitions' state. `handled` is the event that has just been handled successfully, if
   * any.
   */
  changed(handled?: { readonly partition: Partition; readonly offset: number }): void;
  /** Notifies the owner that the subscription will start no more events. */
  drain(): void;
  /** Releases the partitions. */
  leave(): Promise<void>;
}

/** The owner for a subscription without a queue. It reads all partitions, and stores nothing on the server. */
export class SoleOwner implements PartitionOwner {
  partitions: readonly Partition[];
  readonly paused = false;
  readonly isOwnershipCertain = true;
  readonly problem: undefined = undefined;
  readonly warnings: readonly string[] = [];

  /** @param start The offset at which reading begins, for each partition. */
  constructor(topic: KafkaTopic, start: readonly number[]) {
    this.partitions = start.map((next, index) => new Partition({ topic, index, next }));
  }

  update([topic]: readonly KafkaTopic[]): void {
    this.partitions = topic!.leaders.map((_, index) => {
      const existingPartition = this.partitions[index];
      return existingPartition?.topic.id === topic!.id
        ? existingPartition
        : new Partition({ topic: topic!, index, next: 0 });
    });
  }

  save(): Promise<void> {
    return Promise.resolve();
  }

  changed(): void {}

  drain(): void {}

  leave(): Promise<void> {
    return Promise.resolve();
  }
}
