/**
 * Stores the origin of each queue: the offsets at which the queue began. Without its origin, a queue whose committed
 * offsets are gone would look like a new queue.
 *
 * @module
 */

import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import type { KafkaCluster, KafkaTopic } from "./cluster.ts";
import { ignoreAccessDenied, isRefusal } from "./connections.ts";
import { readPosition, writePosition } from "./position.ts";
import { recordHeaderOf } from "./records.ts";
import type { CompactedTable } from "./table.ts";

/**
 * The record header that holds the id of the cluster. It shows whether a mirror has copied the record from another
 * cluster.
 */
const CLUSTER_ID_HEADER = "Muon-Cluster";
/** The record header that marks a queue that has not been able to commit offsets yet. */
const PENDING_HEADER = "Muon-Pending";
const RECORD_KEY_PATTERN = /^(\S+) (\S+) (.*)$/s;

/** The origin of a queue: the offsets at which the queue began. */
export interface QueueOrigin {
  /** The offset at which the queue began, for each partition. */
  readonly offsets: readonly number[];
  /**
   * Whether the queue has never committed offsets, because its consumer group had other members when the queue was
   * created.
   */
  readonly pending: boolean;
}

/**
 * Stores the origins of a namespace's queues in a compacted topic. If the server refuses access to that topic, no
 * origins are stored, and a warning is logged.
 */
export class QueueOrigins {
  readonly #cluster: KafkaCluster;
  readonly #table: CompactedTable;

  constructor(cluster: KafkaCluster, table: CompactedTable) {
    this.#cluster = cluster;
    this.#table = table;
  }

  /**
   * Returns the origin of a queue. `namesCluster` is whether the record has the id of this cluster. Records written by
   * muon at commit 7c65f33 have no cluster id.
   */
  async get(
    queue: string,
    topic: KafkaTopic,
  ): Promise<QueueOrigin & { readonly namesCluster: boolean } | undefined> {
    const record = await this.#table.get(keyOf(queue, topic)).catch(this.#warnIfRefused);
    if (record === undefined) return undefined;
    const headers = recordHeaderOf(record);
    return {
      offsets: readPosition(text(record.value!), topic.leaders.length),
      pending: PENDING_HEADER in headers,
      namesCluster: headers[CLUSTER_ID_HEADER] === this.#cluster.id,
    };
  }

  /** Stores the origin of a queue. */
  put(queue: string, topic: KafkaTopic, { offsets, pending }: QueueOrigin): Promise<void> {
    const headers = { [CLUSTER_ID_HEADER]: this.#cluster.id, ...pending && { [PENDING_HEADER]: "true" } };
    return this.#table.put({ key: keyOf(queue, topic), header: headers, body: utf8(writePosition(offsets)) })
      .catch(
        this.#warnIfRefused,
      );
  }

  /** Deletes the stored origin of a queue. */
  async delete(queue: string, topic: KafkaTopic): Promise<void> {
    const key = keyOf(queue, topic);
    if (await this.#table.get(key).catch(ignoreAccessDenied) === undefined) return;
    await this.#table.put({ key: deletedQueueKeyOf(topic), header: {}, body: utf8("deleted") });
    await this.#table.put({ key, header: {}, body: undefined });
    if (await this.isPaused(queue, topic)) await this.setPaused(queue, topic, false);
  }

  /** Whether an operator has paused a queue. `undefined` if the account may not read the origins. */
  async isPaused(queue: string, topic: Pick<KafkaTopic, "name">): Promise<boolean | undefined> {
    const keys = await this.#table.keys().catch((error) =>
      isRefusal(error) ? undefined : Promise.reject(error)
    );
    return keys?.includes(pauseKeyOf(queue, topic));
  }

  /** Stores or deletes the pause of a queue. */
  setPaused(queue: string, topic: Pick<KafkaTopic, "name">, isPaused: boolean): Promise<void> {
    return this.#table.put({
      key: pauseKeyOf(queue, topic),
      header: {},
      body: isPaused ? utf8("paused") : undefined,
    });
  }

  /** Whether muon has taken over a group from another client. */
  async isTakenOver(group: string): Promise<boolean> {
    return await this.#table.get(takeoverKeyOf(group)).catch(this.#warnIfRefused) !== undefined;
  }

  /** Records that muon takes over a group from another client. */
  recordTakeover(group: string): Promise<void> {
    return this.#table.put({ key: takeoverKeyOf(group), header: {}, body: utf8("taken over") })
      .catch(this.#warnIfRefused);
  }

  /** Whether a topic has a queue, or had one. `true` if the account may not read the origins. */
  async hasHadQueue(topic: KafkaTopic): Promise<boolean> {
    const keys = await this.#table.keys().catch(ignoreAccessDenied);
    return keys?.some((key) => key === deletedQueueKeyOf(topic) || key.startsWith(keyOf("", topic))) ?? true;
  }

  /** Returns when a topic's first queue was created, in ms since the epoch, if the account can read a record of that. */
  async firstQueueTimeOf(topic: KafkaTopic): Promise<number | undefined> {
    const record = await this.#table.get(firstQueueKeyOf(topic)).catch(ignoreAccessDenied);
    return record ? Number(text(record.value!)) : undefined;
  }

  /** Records when a topic's first queue is created. */
  recordFirstQueue(topic: KafkaTopic, time: number): Promise<void> {
    return this.#table.put({ key: firstQueueKeyOf(topic), header: {}, body: utf8(`${time}`) })
      .catch(this.#warnIfRefused);
  }

  /** Returns each queue that has a stored origin, with the name and id of its topic. */
  async list(): Promise<{ readonly queue: string; readonly name: string; readonly id: string }[]> {
    const keys = await this.#table.keys().catch(ignoreAccessDenied) ?? [];
    return keys.map((key) => RECORD_KEY_PATTERN.exec(key)).filter((parts) => parts !== null)
      .map(([, name, id, queue]) => ({ name: name!, id: id!, queue: queue! }));
  }

  /**
   * Returns the ids of earlier topics that had the same name as `topic`, were read by the queue, and have been deleted
   * from this cluster.
   */
  async deletedIds(queue: string, topic: KafkaTopic): Promise<string[]> {
    const ids: string[] = [];
    for (const origin of await this.list()) {
      if (origin.queue !== queue || origin.name !== topic.name || origin.id === topic.id) continue;
      const record = await this.#table.get(keyOf(queue, origin));
      const clusterId = record && recordHeaderOf(record)[CLUSTER_ID_HEADER];
      // If the record has no cluster id, treat the topic as deleted, because repeating events is better than skipping
      // them.
      if (clusterId === undefined || clusterId === this.#cluster.id) ids.push(origin.id);
    }
    return ids;
  }

  readonly #warnIfRefused = (error: unknown): undefined => {
    if (!isRefusal(error)) throw error;
    this.#cluster.warnOnce(`a queue that loses its offsets will begin as a new queue: ${error.reason}`);
  };
}

/** Returns the key that records that a queue of a topic was deleted. It has no space, unlike the key of an origin. */
function deletedQueueKeyOf({ name, id }: KafkaTopic): string {
  return `${name}/${id}`;
}

/** Returns the key that has the time of a topic's first queue. It has no space, unlike the key of an origin. */
function firstQueueKeyOf({ name, id }: KafkaTopic): string {
  return `${name}/${id}/first`;
}

/** Returns the key that records a takeover. It has no space, unlike the key of an origin, and begins unlike a topic. */
function takeoverKeyOf(group: string): string {
  return `/${encodeURIComponent(group.toWellFormed())}`;
}

/** Returns the key that records a pause. It has no space, unlike the key of an origin. */
function pauseKeyOf(queue: string, { name }: Pick<KafkaTopic, "name">): string {
  return `${name}/paused/${encodeURIComponent(queue.toWellFormed())}`;
}

function keyOf(queue: string, { name, id }: Pick<KafkaTopic, "name" | "id">): string {
  return `${name} ${id} ${queue}`;
}
