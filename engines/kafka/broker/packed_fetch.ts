/**
 * Sends Kafka's Fetch request, and leaves the record batches of the response undecoded ("packed"). The package would
 * decode a whole response at once, and a compressed response of 4 MiB may expand to hundreds of megabytes. Source:
 * {@link https://kafka.apache.org/protocol#The_Messages_Fetch | Fetch, version 13}.
 *
 * @module
 */

import type { Connection, Reader, RecordsBatch } from "@platformatic/kafka";
import type { fetchV13 } from "@platformatic/kafka/apis";
import type { KafkaPackage } from "./package.ts";

/**
 * The size of the prefix of a batch that its length field does not count, and the position of that length field, in
 * bytes.
 */
const [BATCH_PREFIX_BYTES, LENGTH_FIELD_OFFSET] = [12, 8];

type Bytes = NonNullable<ReturnType<Reader["readNullableBytes"]>>;

/** The part of a fetch response for one partition, with its batches not yet decoded. */
export interface PackedPartition {
  /** The id of the partition's topic. */
  readonly topicId: string;
  /** The index of the partition. */
  readonly index: number;
  /** Kafka's error code for the partition, or 0 if there is no error. */
  readonly errorCode: number;
  /** The aborted transactions among the partition's batches. */
  readonly aborted: readonly { readonly producerId: bigint; readonly firstOffset: bigint }[];
  /** The record batches. Each batch is decoded only when the iteration reaches it. */
  readonly batches: Iterable<RecordsBatch>;
}

/** The response to a fetch. */
export interface PackedResponse {
  /** How long the node throttles this client because of a quota, in ms. */
  readonly throttleTimeMs: number;
  /** Kafka's error code for the whole request, or 0 if there is no error. */
  readonly errorCode: number;
  /** The partitions of all topics. */
  readonly partitions: readonly PackedPartition[];
}

/**
 * Sends a Fetch request, and returns the response with undecoded batches. `request` has the same arguments as the
 * package's own Fetch.
 */
export function fetchPacked(
  kafka: KafkaPackage,
  connection: Connection,
  request: Parameters<typeof fetchV13.createRequest>,
): Promise<PackedResponse> {
  const { api: { key, version }, createRequest } = kafka.fetchV13;
  const parseResponse = (_id: number, _key: number, _version: number, reader: Reader): PackedResponse =>
    readResponse(kafka, reader);
  return kafka.createAPI<typeof request, PackedResponse>(key, version, createRequest, parseResponse)
    .async(connection, ...request);
}

function readResponse(kafka: KafkaPackage, reader: Reader): PackedResponse {
  const throttleTimeMs = reader.readInt32();
  const errorCode = reader.readInt16();
  reader.readInt32(); // The id of the fetch session.
  const partitions = reader.readArray(() => {
    const topicId = reader.readUUID();
    return reader.readArray((): PackedPartition => {
      const [index, errorCode] = [reader.readInt32(), reader.readInt16()];
      reader.skip(3 * 8); // The high watermark, the last stable offset, and the first offset.
      const abortedTransactions = reader.readArray(() => ({
        producerId: reader.readInt64(),
        firstOffset: reader.readInt64(),
      }));
      reader.readInt32(); // The preferred replica.
      const bytes = reader.readNullableBytes();
      // Copy the bytes, because a view would keep the whole response in memory for the records of one partition.
      const batches: PackedPartition["batches"] = bytes === null
        ? []
        : decodeBatches(kafka, Uint8Array.prototype.slice.call(bytes) as Bytes);
      return { topicId, index, errorCode, aborted: abortedTransactions, batches };
    });
  }).flat();
  return { throttleTimeMs, errorCode, partitions };
}

/**
 * Decodes the batches one at a time. An incomplete last batch is skipped, because the server truncates the response at
 * the request's size limit.
 */
function* decodeBatches(kafka: KafkaPackage, bytes: Bytes): Generator<RecordsBatch, void> {
  for (let start = 0; start + BATCH_PREFIX_BYTES <= bytes.length;) {
    const batchEnd = start + BATCH_PREFIX_BYTES + bytes.readUInt32BE(start + LENGTH_FIELD_OFFSET);
    if (batchEnd > bytes.length) return;
    yield kafka.readRecordsBatch(kafka.Reader.from(bytes.subarray(start, batchEnd)));
    start = batchEnd;
  }
}
