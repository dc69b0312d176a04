/**
 * Kafka's records: how they are fetched, and how they become messages.
 *
 * @module
 */

import type { RecordsBatch } from "@platformatic/kafka";
import type { Message } from "../../../runtime/broker/broker.ts";
import { occurrenceOf } from "../../../runtime/broker/event_identity.ts";
import { type EnvelopeRule, readNative } from "../../../runtime/broker/native.ts";
import { isError, messageOf } from "../../../runtime/model/errors.ts";
import { textOfBytes } from "../../../runtime/util/binary_text.ts";
import { EMPTY, plainBytes } from "../../../runtime/util/bytes.ts";
import { type Cluster, READ_COMMITTED, type Topic } from "./cluster.ts";
import { type Connections, kindOf, type Node } from "./connections.ts";
import { fetchPacked, type PackedPartition } from "./packed_fetch.ts";

/** How many bytes are fetched from one partition, and from one node. A larger batch comes whole. */
const [PARTITION_BYTES, NODE_BYTES] = [262_144, 4_194_304];
/** About how much memory a record takes besides its bytes. */
export const RECORD_OVERHEAD = 512;
/** How much memory the records take that are unpacked at a time, in bytes. A batch is unpacked whole. */
const PORTION = 2 * PARTITION_BYTES;
/** Attributes of a batch. */
const [APPEND_TIME, TRANSACTIONAL, CONTROL] = [8, 16, 32];

/** A record of a partition. */
export interface KafkaRecord {
  /** Its offset. */
  readonly offset: number;
  /** Its time, in ms since the epoch. */
  readonly time: number;
  /** Its key. */
  readonly key: string | undefined;
  /** Its value. `undefined`: it is a tombstone. */
  readonly value: Uint8Array | undefined;
  /** Its headers, as names and values. */
  readonly headers: readonly (readonly [Uint8Array | null, Uint8Array | null])[];
}

/** Where to fetch. */
export interface Cursor {
  /** The topic. */
  readonly topic: Pick<Topic, "name" | "id">;
  /** Number of the partition. */
  readonly index: number;
  /** The first offset that is wanted. */
  readonly next: number;
}

/** What a partition has sent. */
export interface Fetched {
  /** The committed records. Their offsets may have gaps. */
  readonly records: readonly KafkaRecord[];
  /** Where the next fetch begins. */
  readonly next: number;
  /** Unpacks the records that follow, or throws if they are damaged. @default {the partition has sent no more} */
  readonly more?: () => Fetched;
}

/** Fetches from partitions that one node leads, and waits up to `wait` ms for a record. Each may fail by itself. */
export async function fetchFrom(
  cluster: Cluster,
  cursors: readonly Cursor[],
  { leader, wait, connections }: {
    readonly leader: Node;
    readonly wait: number;
    readonly connections: Connections;
  },
): Promise<(Fetched | Error)[]> {
  const topics = Array.from(Map.groupBy(cursors, ({ topic }) => topic.id), ([topicId, cursors]) => ({
    topicId,
    partitions: cursors.map(({ index, next }) => ({
      partition: index,
      fetchOffset: BigInt(next),
      partitionMaxBytes: PARTITION_BYTES,
      currentLeaderEpoch: -1,
      lastFetchedEpoch: -1,
    })),
  }));
  const response = await connections.send(
    leader,
    (to) => fetchPacked(cluster.kafka, to, [wait, 1, NODE_BYTES, READ_COMMITTED, 0, -1, topics, [], ""]),
  ).catch((error: Error) => error);
  const parts = new Map(
    isError(response)
      ? []
      : response.partitions.map((part) => [`${part.topicId} ${part.index}`, part] as const),
  );
  return cursors.map(({ topic, index, next }) => {
    try {
      if (isError(response)) throw response;
      const part = parts.get(`${topic.id} ${index}`);
      connections.check(response.errorCode || (part?.errorCode ?? 0), `read the topic "${topic.name}"`);
      // A client that is over its quota gets an empty response.
      if (part === undefined) return { records: [], next };
      return committed(explained(part.batches, { connections, topic, index }), part.aborted, next);
    } catch (error) {
      cluster.forget(topic.name);
      return error as Error;
    }
  });
}

/** Fetches from one partition without waiting for records. */
export function fetchOne(cluster: Cluster, cursor: Cursor): Promise<Fetched> {
  return cluster.patiently(async () => {
    const topic = await cluster.find(cursor.topic.name);
    if (topic?.id !== cursor.topic.id) {
      throw cluster.shared.error("refused", `the topic "${cursor.topic.name}" was deleted while it was read`);
    }
    const leader = cluster.leaderOf(topic, cursor.index);
    const [result] = await fetchFrom(cluster, [cursor], { leader, wait: 0, connections: cluster.reading });
    if (isError(result)) throw result;
    return result!;
  });
}

/** Whether a fetch has failed because the partition does not have its offset. */
export function isOutOfRange(error: unknown): boolean {
  return kindOf(error) === "OFFSET_OUT_OF_RANGE";
}

function* explained(
  batches: Iterable<RecordsBatch>,
  { connections, topic, index }: Omit<Cursor, "next"> & { readonly connections: Connections },
): Generator<RecordsBatch, void> {
  try {
    yield* batches;
  } catch (error) {
    const place = `partition ${index} of "${topic.name}"`;
    throw connections.error("refused", `a batch in ${place} cannot be unpacked: ${messageOf(error)}`);
  }
}

/** Returns the first records from an offset on, without those of aborted transactions and the markers that end one. */
export function committed(
  batches: Iterable<RecordsBatch>,
  aborted: PackedPartition["aborted"],
  from: number,
): Fetched {
  const portions = portionsOf(batches, aborted, from);
  const more = (): Fetched => {
    const { done, value } = portions.next();
    return done ? value : { ...value, more };
  };
  return more();
}

function* portionsOf(
  batches: Iterable<RecordsBatch>,
  aborted: PackedPartition["aborted"],
  from: number,
): Generator<Fetched, Fetched> {
  let records: KafkaRecord[] = [];
  let bytes = 0;
  const coming = aborted.toSorted((a, b) => Number(b.firstOffset - a.firstOffset));
  const aborting = new Set<bigint>();
  let next = from;
  for (const batch of batches) {
    const { attributes, producerId } = batch;
    const first = Number(batch.firstOffset);
    next = Math.max(next, first + batch.lastOffsetDelta + 1);
    while (coming.length > 0 && coming.at(-1)!.firstOffset <= first + batch.lastOffsetDelta) {
      aborting.add(coming.pop()!.producerId);
    }
    if (attributes & CONTROL) aborting.delete(producerId);
    if (attributes & CONTROL || (attributes & TRANSACTIONAL && aborting.has(producerId))) continue;
    for (const { offsetDelta, timestampDelta, key, value, headers } of batch.records) {
      if (first + offsetDelta < from) continue;
      records.push({
        offset: first + offsetDelta,
        time: Number(attributes & APPEND_TIME ? batch.maxTimestamp : batch.firstTimestamp + timestampDelta),
        key: key === null ? undefined : textOfBytes(key),
        value: value === null ? undefined : plainBytes(value),
        headers,
      });
      bytes += sizeOf(records.at(-1)!) + RECORD_OVERHEAD;
    }
    if (bytes < PORTION) continue;
    yield { records, next };
    [records, bytes] = [[], 0];
  }
  return { records, next };
}

/** Returns the bytes of a record's value and of the values of its headers. */
export function sizeOf({ value, headers }: KafkaRecord): number {
  return headers.reduce((size, [, value]) => size + (value?.length ?? 0), value?.length ?? 0);
}

/** Returns the headers of a record as text. */
export function headerOf({ headers }: KafkaRecord): Record<string, string> {
  const header: Record<string, string> = {};
  for (const [name, value] of headers) header[textOfBytes(name ?? EMPTY)] = textOfBytes(value ?? EMPTY);
  return header;
}

/** Returns a record of a partition as a message. */
export function messageFrom(
  topic: string,
  partition: Pick<Cursor, "topic" | "index">,
  record: KafkaRecord,
  envelope?: EnvelopeRule,
): Message {
  const { key, value, offset, time } = record;
  return readNative(topic, {
    header: headerOf(record),
    // The queue's own topic has the dead letters that are sent again, with the headers that muon has given them.
    envelope: envelope === "external" && partition.topic.name !== topic ? "marked" : envelope,
    time,
    tombstone: value === undefined,
    body: value ?? EMPTY,
    key,
    id: `${partition.index}-${offset}`,
    // Offsets begin again in a topic that is created again, but that topic has another id.
    occurrence: occurrenceOf(time, partition.topic.id),
  });
}
