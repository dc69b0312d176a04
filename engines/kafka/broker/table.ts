/**
 * A compacted topic as a table: the newest record of each key counts, and a tombstone deletes it.
 *
 * @module
 */

import type { Cluster, Topic } from "./cluster.ts";
import { fetchOne, type KafkaRecord } from "./records.ts";
import type { Outgoing, Writer } from "./writer.ts";

/** Keeps the keys in memory, and reads values when they are asked for. */
export class Table {
  readonly #cluster: Cluster;
  readonly #name: string;
  readonly #writer: Writer;
  /** Where the record of each key is. `undefined`: this process has written it, and not read it yet. */
  readonly #rows = new Map<string, { readonly index: number; readonly offset: number } | undefined>();
  #topic: Topic | undefined;
  /** How far each partition is read. */
  #read: number[] = [];
  /** Where each partition began when it was last read. */
  #firsts: readonly number[] = [];
  #reading: Promise<unknown> = Promise.resolve();

  constructor(cluster: Cluster, name: string, writer: Writer) {
    this.#cluster = cluster;
    this.#name = name;
    this.#writer = writer;
  }

  /** Number of keys, as far as this process knows. */
  get size(): number {
    return this.#rows.size;
  }

  /** Returns the keys. */
  async keys(): Promise<string[]> {
    await this.refresh();
    return [...this.#rows.keys()];
  }

  /** Returns the record of a key. */
  async get(key: string): Promise<KafkaRecord | undefined> {
    await this.refresh();
    const row = this.#rows.get(key);
    if (row === undefined) return undefined;
    const { records } = await fetchOne(this.#cluster, {
      topic: this.#topic!,
      index: row.index,
      next: row.offset,
    });
    return records.find(({ offset }) => offset === row.offset);
  }

  /** Returns the records, those of each partition oldest first. */
  async *list(): AsyncGenerator<KafkaRecord, void> {
    await this.refresh();
    const topic = this.#topic;
    const rows = this.#rows.values().filter((row) => row !== undefined);
    for (const [index, [first]] of Map.groupBy(rows, ({ index }) => index)) {
      for await (const record of this.#scan(topic!, index, [first!.offset, this.#read[index]!])) {
        if (this.#rows.get(record.key!)?.offset === record.offset) yield record;
      }
    }
  }

  /** Writes a record. Without a body, it deletes its key. */
  async put(record: Outgoing & { readonly key: string }): Promise<void> {
    await this.#writer.write(record);
    if (record.body === undefined) this.#rows.delete(record.key);
    else if (!this.#rows.has(record.key)) this.#rows.set(record.key, undefined);
  }

  /** Reads what other processes have written since the last time. */
  refresh(): Promise<void> {
    const reading = this.#reading.then(() => this.#catchUp());
    this.#reading = reading.catch(() => {});
    return reading;
  }

  async #catchUp(): Promise<void> {
    const cluster = this.#cluster;
    const { topic, ends } = await cluster.patiently(async () => {
      const topic = await cluster.find(this.#name, { fresh: true });
      return { topic, ends: topic === undefined ? [] : await cluster.offsets(topic, "end") };
    });
    if (this.#topic !== undefined && topic?.id !== this.#topic.id) {
      this.#rows.clear();
      this.#read = [];
    }
    this.#topic = topic;
    if (topic === undefined) return;
    const firsts = await cluster.patiently(() => cluster.offsets(topic, "first"));
    this.#forgetBefore(firsts);
    for (const [index, end] of ends.entries()) {
      const from = Math.max(firsts[index]!, this.#read[index] ?? 0);
      for await (const { key, value, offset } of this.#scan(topic, index, [from, end])) {
        if (key === undefined) continue;
        this.#rows.delete(key);
        if (value !== undefined) this.#rows.set(key, { index, offset });
      }
      this.#read[index] = end;
    }
  }

  /** An operator or the topic's retention may have deleted records. */
  #forgetBefore(firsts: readonly number[]): void {
    if (firsts.every((first, index) => first === this.#firsts[index])) return;
    this.#firsts = firsts;
    for (const [key, row] of this.#rows) {
      if (row === undefined || row.offset < firsts[row.index]!) this.#rows.delete(key);
    }
  }

  async *#scan(
    topic: Topic,
    index: number,
    [next, end]: readonly [number, number],
  ): AsyncGenerator<KafkaRecord> {
    while (next < end) {
      const fetched = await fetchOne(this.#cluster, { topic, index, next });
      yield* fetched.records.filter(({ offset }) => offset < end);
      next = fetched.next;
    }
  }
}
