/**
 * Fetches Kafka records, and converts them to muon messages.
 *
 * @module
 */

import type { RecordsBatch } from "@platformatic/kafka";
import type { Message } from "../../../runtime/broker/broker.ts";
import { occurrenceOf } from "../../../runtime/broker/rules.ts";
import { type EnvelopeRule, readNative } from "../../../runtime/broker/native.ts";
import { isError, messageOf } from "../../../runtime/base/model/errors.ts";
import { textOfBytes } from "../../../runtime/base/util/binary_text.ts";
import { EMPTY, plainBytes } from "../../../runtime/base/util/bytes.ts";
import { type KafkaCluster, type KafkaTopic, READ_COMMITTED } from "./cluster.ts";
import { type KafkaConnections, kafkaErrorNameOf, type KafkaNode } from "./connections.ts";
import { fetchPacked, type PackedPartition } from "./packed_fetch.ts";

/**
 * The maximum bytes that one fetch requests from a partition, and from a node. Kafka still sends a larger batch in
 * full.
 */
const [MAX_PARTITION_FETCH_BYTES, MAX_NODE_FETCH_BYTES] = [262_144, 4_194_304];
/** The approximate memory that a record uses in addition to its payload, in bytes. */
export const RECORD_OVERHEAD = 512;
/** How many bytes of records are decoded at a time. A batch is always decoded in full. */
const DECODE_PORTION_BYTES = 2 * MAX_PARTITION_FETCH_BYTES;
/** The flag bits in the attributes of a record batch. */
const [APPEND_TIME_FLAG, TRANSACTIONAL_FLAG, CONTROL_FLAG] = [8, 16, 32];

/** A record of a partition. */
export interface KafkaRecord {
  /** The record's offset in its partition. */
  readonly offset: number;
  /** The record's timestamp, in ms since the epoch. */
  readonly time: number;
  /** The record's key, if it has one. */
  readonly key: string | undefined;
  /** The record's value, or `undefined` if the record is a tombstone. */
  readonly value: Uint8Array | undefined;
  /** The record's headers, as pairs of name and value. */
  readonly headers: readonly (readonly [Uint8Array | null, Uint8Array | null])[];
}

/** The partition and the offset from which to fetch. */
export interface FetchCursor {
  /** The topic. */
  readonly topic: Pick<KafkaTopic, "name" | "id">;
  /** The index of the partition. */
  readonly index: number;
  /** The first offset to fetch. */
  readonly next: number;
}

/** The records that a fetch has returned for one partition. */
export interface FetchedRecords {
  /** The committed records. Their offsets may have gaps. */
  readonly records: readonly KafkaRecord[];
  /** The offset at which the next fetch begins. */
  readonly next: number;
  /**
   * Decodes the next portion of the fetched records, or throws if they are damaged.
   * @default {the response has no more records}
   */
  readonly more?: () => FetchedRecords;
}

/**
 * Fetches from partitions that have the same leader, and waits up to `wait` ms for a record. Returns a result or an
 * error for each partition.
 */
export async function fetchFromLeader(
  cluster: KafkaCluster,
  cursors: readonly FetchCursor[],
  { leader, wait, connections }: {
    readonly leader: KafkaNode;
    readonly wait: number;
    readonly connections: KafkaConnections;
  },
): Promise<(FetchedRecords | Error)[]> {
  const topics = Array.from(Map.groupBy(cursors, ({ topic }) => topic.id), ([topicId, cursors]) => ({
    topicId,
    partitions: cursors.map(({ index, next }) => ({
      partition: index,
      fetchOffset: BigInt(next),
      partitionMaxBytes: MAX_PARTITION_FETCH_BYTES,
      currentLeaderEpoch: -1,
      lastFetchedEpoch: -1,
    })),
  }));
  const response = await connections.send(
    leader,
    (connection) =>
      fetchPacked(cluster.kafka, connection, [
        wait,
        1,
        MAX_NODE_FETCH_BYTES,
        READ_COMMITTED,
        0,
        -1,
        topics,
        [],
        "",
      ]),
  ).catch((error: Error) => error);
  const responsesByPartition = new Map(
    isError(response)
      ? []
      : response.partitions.map((partitionResponse) =>
        [`${partitionResponse.topicId} ${partitionResponse.index}`, partitionResponse] as const
      ),
  );
  return cursors.map(({ topic, index, next }) => {
    try {
      if (isError(response)) throw response;
      const partitionResponse = responsesByPartition.get(`${topic.id} ${index}`);
      connections.check(
        response.errorCode || (partitionResponse?.errorCode ?? 0),
        `read the topic "${topic.name}"`,
      );
      // A client that is over its quota gets an empty response.
      if (partitionResponse === undefined) return { records: [], next };
      return decodeCommittedRecords(
        withDecodeErrorContext(partitionResponse.batches, { connections, topic, index }),
        partitionResponse.aborted,
        next,
      );
    } catch (error) {
      cluster.forget(topic.name);
      return error as Error;
    }
  });
}

/** Fetches from one partition without waiting for records. */
export function fetchPartition(cluster: KafkaCluster, cursor: FetchCursor): Promise<FetchedRecords> {
  return cluster.withRetries(async () => {
    const topic = await cluster.find(cursor.topic.name);
    if (topic?.id !== cursor.topic.id) {
      throw cluster.sharedConnections.error(
        "refused",
        `the topic "${cursor.topic.name}" was deleted while it was read`,
      );
    }
    const leader = cluster.leaderOf(topic, cursor.index);
    const [result] = await fetchFromLeader(cluster, [cursor], {
      leader,
      wait: 0,
      connections: cluster.readConnections,
    });
    if (isError(result)) throw result;
    return result!;
  });
}

/** Whether a fetch has failed because the partition does not contain the requested offset. */
export function isOutOfRange(error: unknown): boolean {
  return kafkaErrorNameOf(error) === "OFFSET_OUT_OF_RANGE";
}

function* withDecodeErrorContext(
  batches: Iterable<RecordsBatch>,
  { connections, topic, index }: Omit<FetchCursor, "next"> & { readonly connections: KafkaConnections },
): Generator<RecordsBatch, void> {
  try {
    yield* batches;
  } catch (error) {
    const location = `partition ${index} of "${topic.name}"`;
    throw connections.error("refused", `a batch in ${location} cannot be unpacked: ${messageOf(error)}`);
  }
}

/**
 * Decodes the first portion of the committed records, starting at the offset `from`. Skips the records of aborted
 * transactions, and the markers that end a transaction.
 */
export function decodeCommittedRecords(
  batches: Iterable<RecordsBatch>,
  aborted: PackedPartition["aborted"],
  from: number,
): FetchedRecords {
  const portions = decodePortions(batches, aborted, from);
  const decodeNextPortion = (): FetchedRecords => {
    const { done, value } = portions.next();
    return done ? value : { ...value, more: decodeNextPortion };
  };
  return decodeNextPortion();
}

function* decodePortions(
  batches: Iterable<RecordsBatch>,
  aborted: PackedPartition["aborted"],
  from: number,
): Generator<FetchedRecords, FetchedRecords> {
  let records: KafkaRecord[] = [];
  let bytes = 0;
  const upcomingAborts = aborted.toSorted((a, b) => Number(b.firstOffset - a.firstOffset));
  const abortedProducerIds = new Set<bigint>();
  let nextOffset = from;
  for (const batch of batches) {
    const { attributes, producerId } = batch;
    const firstOffset = Number(batch.firstOffset);
    nextOffset = Math.max(nextOffset, firstOffset + batch.lastOffsetDelta + 1);
    while (
      upcomingAborts.length > 0 && upcomingAborts.at(-1)!.firstOffset <= firstOffset + batch.lastOffsetDelta
    ) {
      abortedProducerIds.add(upcomingAborts.pop()!.producerId);
    }
    if (attributes & CONTROL_FLAG) abortedProducerIds.delete(producerId);
    if (
      attributes & CONTROL_FLAG || (attributes & TRANSACTIONAL_FLAG && abortedProducerIds.has(producerId))
    ) continue;
    for (const { offsetDelta, timestampDelta, key, value, headers } of batch.records) {
      if (firstOffset + offsetDelta < from) continue;
      records.push({
        offset: firstOffset + offsetDelta,
        time: Number(
          attributes & APPEND_TIME_FLAG ? batch.maxTimestamp : batch.firstTimestamp + timestampDelta,
        ),
        key: key === null ? undefined : textOfBytes(key),
        value: value === null ? undefined : plainBytes(value),
        headers,
      });
      bytes += recordSizeOf(records.at(-1)!) + RECORD_OVERHEAD;
    }
    if (bytes < DECODE_PORTION_BYTES) continue;
    yield { records, next: nextOffset };
    [records, bytes] = [[], 0];
  }
  return { records, next: nextOffset };
}

/** Returns the total size of a record's value and header values, in bytes. */
export function recordSizeOf({ value, headers }: KafkaRecord): number {
  return headers.reduce((size, [, value]) => size + (value?.length ?? 0), value?.length ?? 0);
}

/** Returns the headers of a record as text. */
export function recordHeaderOf({ headers }: KafkaRecord): Record<string, string> {
  const header: Record<string, string> = {};
  for (const [name, value] of headers) header[textOfBytes(name ?? EMPTY)] = textOfBytes(value ?? EMPTY);
  return header;
}

/** Converts a Kafka record to a muon message. */
export function messageOfRecord(
  topic: string,
  partition: Pick<FetchCursor, "topic" | "index">,
  record: KafkaRecord,
  envelope?: EnvelopeRule,
): Message {
  const { key, value, offset, time } = record;
  return readNative(topic, {
    header: recordHeaderOf(record),
    // Do not treat records of the queue's redrive topic as external: they are dead letters that muon has sent again,
    // with muon's own headers.
    envelope: envelope === "external" && partition.topic.name !== topic ? "marked" : envelope,
    time,
    tombstone: value === undefined,
    body: value ?? EMPTY,
    key,
    id: `${partition.index}-${offset}`,
    // Include the topic's id to identify the record, because offsets restart when a topic is created again, but the new
    // topic has a different id.
    occurrence: occurrenceOf(time, partition.topic.id),
  });
}
