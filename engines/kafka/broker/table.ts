/**
 * Uses a compacted topic as a key-value table. The newest record of a key is its value, and a tombstone deletes the
 * key.
 *
 * @module
 */

import { Semaphore } from "../../../runtime/base/util/semaphore.ts";
import type { KafkaCluster, KafkaTopic } from "./cluster.ts";
import { fetchPartition, type KafkaRecord } from "./records.ts";
import type { OutgoingRecord, TopicWriter } from "./writer.ts";

/** A key-value table in a compacted topic. It keeps the keys in memory, and fetches values on demand. */
export class CompactedTable {
  readonly #cluster: KafkaCluster;
  readonly #name: string;
  readonly #writer: TopicWriter;
  /**
   * The partition and offset of each key's record. The value is `undefined` if this process has written the record but
   * has not read it back yet.
   */
  readonly #locationsByKey = new Map<
    string,
    { readonly index: number; readonly offset: number } | undefined
  >();
  #topic: KafkaTopic | undefined;
  /** The offset up to which each partition has been read. */
  #readOffsets: number[] = [];
  /** The first offset of each partition at the last refresh. */
  #firstOffsets: readonly number[] = [];
  readonly #refreshes = new Semaphore(1);

  constructor(cluster: KafkaCluster, name: string, writer: TopicWriter) {
    this.#cluster = cluster;
    this.#name = name;
    this.#writer = writer;
  }

  /** The number of keys, as far as this process knows. */
  get size(): number {
    return this.#locationsByKey.size;
  }

  /** Returns the keys. */
  async keys(): Promise<string[]> {
    await this.refresh();
    return [...this.#locationsByKey.keys()];
  }

  /** Returns the record of a key. */
  async get(key: string): Promise<KafkaRecord | undefined> {
    await this.refresh();
    const location = this.#locationsByKey.get(key);
    if (location === undefined) return undefined;
    const { records } = await fetchPartition(this.#cluster, {
      topic: this.#topic!,
      index: location.index,
      next: location.offset,
    });
    return records.find(({ offset }) => offset === location.offset);
  }

  /** Yields the current record of each key. The records of each partition come oldest first. */
  async *list(): AsyncGenerator<KafkaRecord, void> {
    await this.refresh();
    const topic = this.#topic;
    const locations = this.#locationsByKey.values().filter((location) => location !== undefined);
    for (const [index, [first]] of Map.groupBy(locations, ({ index }) => index)) {
      for await (
        const record of this.#scanRecords(topic!, index, [first!.offset, this.#readOffsets[index]!])
      ) {
        if (this.#locationsByKey.get(record.key!)?.offset === record.offset) yield record;
      }
    }
  }

  /** Writes a record. A record without a body deletes its key. */
  async put(record: OutgoingRecord & { readonly key: string }): Promise<void> {
    await this.#writer.write(record);
    if (record.body === undefined) this.#locationsByKey.delete(record.key);
    else if (!this.#locationsByKey.has(record.key)) this.#locationsByKey.set(record.key, undefined);
  }

  /** Reads what other processes have written since the last refresh. */
  refresh(): Promise<void> {
    return this.#refreshes.run(() => this.#catchUp());
  }

  async #catchUp(): Promise<void> {
    const cluster = this.#cluster;
    const { topic, ends: endOffsets } = await cluster.withRetries(async () => {
      const topic = await cluster.find(this.#name, { fresh: true });
      return { topic, ends: topic === undefined ? [] : await cluster.offsets(topic, "end") };
    });
    if (this.#topic !== undefined && topic?.id !== this.#topic.id) {
      this.#locationsByKey.clear();
      this.#readOffsets = [];
    }
    this.#topic = topic;
    if (topic === undefined) return;
    const firstOffsets = await cluster.withRetries(() => cluster.offsets(topic, "first"));
    this.#dropDeletedKeys(firstOffsets);
    for (const [index, end] of endOffsets.entries()) {
      const startOffset = Math.max(firstOffsets[index]!, this.#readOffsets[index] ?? 0);
      for await (const { key, value, offset } of this.#scanRecords(topic, index, [startOffset, end])) {
        if (key === undefined) continue;
        this.#locationsByKey.delete(key);
        if (value !== undefined) this.#locationsByKey.set(key, { index, offset });
      }
      this.#readOffsets[index] = end;
    }
  }

  /**
   * Removes the keys whose records are before the first offset of their partition. An operator or the topic's retention
   * may have deleted those records.
   */
  #dropDeletedKeys(firstOffsets: readonly number[]): void {
    if (firstOffsets.every((first, index) => first === this.#firstOffsets[index])) return;
    this.#firstOffsets = firstOffsets;
    for (const [key, location] of this.#locationsByKey) {
      if (location === undefined || location.offset < firstOffsets[location.index]!) {
        this.#locationsByKey.delete(key);
      }
    }
  }

  async *#scanRecords(
    topic: KafkaTopic,
    index: number,
    [next, end]: readonly [number, number],
  ): AsyncGenerator<KafkaRecord> {
    while (next < end) {
      const fetchResult = await fetchPartition(this.#cluster, { topic, index, next });
      yield* fetchResult.records.filter(({ offset }) => offset < end);
      next = fetchResult.next;
    }
  }
}
