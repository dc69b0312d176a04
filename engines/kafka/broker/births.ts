/**
 * Remembers where each queue began. A queue whose offsets are gone would otherwise look like a new queue.
 *
 * @module
 */

import { text, utf8 } from "../../../runtime/util/bytes.ts";
import type { Cluster, Topic } from "./cluster.ts";
import { isRefusal, unlessDenied } from "./connections.ts";
import { readPosition, writePosition } from "./position.ts";
import { headerOf } from "./records.ts";
import type { Table } from "./table.ts";

/** The header with the id of the cluster. It shows whether a mirror has copied the record from another cluster. */
const CLUSTER = "Muon-Cluster";
/** The header of a queue that has not been able to commit yet. */
const PENDING = "Muon-Pending";
const KEY = /^(\S+) (\S+) (.*)$/s;

/** The beginning of a queue. */
export interface Birth {
  /** The first offset of each partition. */
  readonly offsets: readonly number[];
  /** Whether the queue has never had commits, because its group had other members. */
  readonly pending: boolean;
}

/** The births of a namespace's queues. If the server refuses their topic, there are none, and the log says so. */
export class Births {
  readonly #cluster: Cluster;
  readonly #table: Table;

  constructor(cluster: Cluster, table: Table) {
    this.#cluster = cluster;
    this.#table = table;
  }

  /** Returns the birth of a queue, and whether it names this cluster. Those that 7c65f33 has written name none. */
  async get(queue: string, topic: Topic): Promise<Birth & { readonly namesCluster: boolean } | undefined> {
    const record = await this.#table.get(keyOf(queue, topic)).catch(this.#warnIfRefused);
    if (record === undefined) return undefined;
    const header = headerOf(record);
    return {
      offsets: readPosition(text(record.value!), topic.leaders.length),
      pending: PENDING in header,
      namesCluster: header[CLUSTER] === this.#cluster.id,
    };
  }

  /** Stores the birth of a queue. */
  put(queue: string, topic: Topic, { offsets, pending }: Birth): Promise<void> {
    const header = { [CLUSTER]: this.#cluster.id, ...pending && { [PENDING]: "true" } };
    return this.#table.put({ key: keyOf(queue, topic), header, body: utf8(writePosition(offsets)) }).catch(
      this.#warnIfRefused,
    );
  }

  /** Forgets a queue. */
  async delete(queue: string, topic: Topic): Promise<void> {
    const key = keyOf(queue, topic);
    if (await this.#table.get(key).catch(unlessDenied) === undefined) return;
    await this.#table.put({ key, header: {}, body: undefined });
  }

  /** Returns each queue that has a birth, with the name and id of its topic. */
  async list(): Promise<{ readonly queue: string; readonly name: string; readonly id: string }[]> {
    const keys = await this.#table.keys().catch(unlessDenied) ?? [];
    return keys.map((key) => KEY.exec(key)).filter((parts) => parts !== null)
      .map(([, name, id, queue]) => ({ name: name!, id: id!, queue: queue! }));
  }

  /** Returns the ids of the deleted topics of this cluster that a queue has read under the name of `topic`. */
  async deletedIds(queue: string, topic: Topic): Promise<string[]> {
    const ids: string[] = [];
    for (const other of await this.list()) {
      if (other.queue !== queue || other.name !== topic.name || other.id === topic.id) continue;
      const record = await this.#table.get(keyOf(queue, other));
      const cluster = record && headerOf(record)[CLUSTER];
      // In doubt the topic counts as deleted: to repeat events is better than to skip them.
      if (cluster === undefined || cluster === this.#cluster.id) ids.push(other.id);
    }
    return ids;
  }

  readonly #warnIfRefused = (error: unknown): undefined => {
    if (!isRefusal(error)) throw error;
    this.#cluster.warnOnce(`a queue that loses its offsets will begin as a new queue: ${error.reason}`);
  };
}

function keyOf(queue: string, { name, id }: Pick<Topic, "name" | "id">): string {
  return `${name} ${id} ${queue}`;
}
