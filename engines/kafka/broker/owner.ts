/**
 * Which partitions a subscription reads, and where its progress is kept.
 *
 * @module
 */

import type { Topic } from "./cluster.ts";
import { Partition } from "./partition.ts";

/** The owner of a subscription's partitions: a member of a consumer group, or the subscription alone. */
export interface Owner {
  /** The partitions. */
  readonly partitions: readonly Partition[];
  /** Whether no event may begin at the moment. */
  readonly paused: boolean;
  /** Whether the partitions are surely still its own. */
  readonly certain: boolean;
  /** Why it cannot keep its partitions. */
  readonly problem: Error | undefined;
  /** What an operator has to change. */
  readonly warnings: readonly string[];
  /** Tells it that topics were created, or have got more partitions. */
  update(topics: readonly Topic[]): void;
  /** Resolves when the state of all partitions is stored, or they are lost. */
  save(): Promise<void>;
  /** Stores that state soon. `handled`: the event that has succeeded. */
  changed(handled?: { readonly partition: Partition; readonly offset: number }): void;
  /** Tells it that no more events begin. */
  drain(): void;
  /** Gives up the partitions. */
  leave(): Promise<void>;
}

/** A subscription without a queue has all partitions, and leaves nothing on the server. */
export class SoleOwner implements Owner {
  partitions: readonly Partition[];
  readonly paused = false;
  readonly certain = true;
  readonly problem: undefined = undefined;
  readonly warnings: readonly string[] = [];

  /** @param start The first offset of each partition. */
  constructor(topic: Topic, start: readonly number[]) {
    this.partitions = start.map((next, index) => new Partition({ topic, index, next }));
  }

  update([topic]: readonly Topic[]): void {
    this.partitions = topic!.leaders.map((_, index) => {
      const known = this.partitions[index];
      return known?.topic.id === topic!.id ? known : new Partition({ topic: topic!, index, next: 0 });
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
