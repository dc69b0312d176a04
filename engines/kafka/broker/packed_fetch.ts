/**
 * Kafka's Fetch request, with its batches left packed. The package unpacks a whole response at once, and a compressed
 * response of 4 MiB may have hundreds of megabytes.
 * Source: {@link https://kafka.apache.org/protocol#The_Messages_Fetch | Fetch, version 13}.
 *
 * @module
 */

import type { Connection, fetchV13, Reader, RecordsBatch } from "@platformatic/kafka";
import type { Kafka } from "./connections.ts";

/** The bytes of a batch before those that its length counts, and the place of that length. */
const [BATCH_HEAD, LENGTH_AT] = [12, 8];

type Bytes = NonNullable<ReturnType<Reader["readNullableBytes"]>>;

/** What a partition has sent. */
export interface PackedPartition {
  /** The id of its topic. */
  readonly topicId: string;
  /** Its number. */
  readonly index: number;
  /** Kafka's error; 0: none. */
  readonly errorCode: number;
  /** The aborted transactions among its batches. */
  readonly aborted: readonly { readonly producerId: bigint; readonly firstOffset: bigint }[];
  /** Its batches. Each is unpacked when the iteration reaches it. */
  readonly batches: Iterable<RecordsBatch>;
}

/** The response to a fetch. */
export interface PackedResponse {
  /** For how long a quota stops this client, in ms. */
  readonly throttleTimeMs: number;
  /** Kafka's error for the whole request; 0: none. */
  readonly errorCode: number;
  /** The partitions of all topics. */
  readonly partitions: readonly PackedPartition[];
}

/** Sends a fetch, with the arguments that the package takes for it. */
export function fetchPacked(
  kafka: Kafka,
  connection: Connection,
  request: Parameters<typeof fetchV13.createRequest>,
): Promise<PackedResponse> {
  const { api: { key, version }, createRequest } = kafka.fetchV13;
  const parse = (_id: number, _key: number, _version: number, reader: Reader): PackedResponse =>
    readResponse(kafka, reader);
  return kafka.createAPI<typeof request, PackedResponse>(key, version, createRequest, parse)
    .async(connection, ...request);
}

function readResponse(kafka: Kafka, reader: Reader): PackedResponse {
  const throttleTimeMs = reader.readInt32();
  const errorCode = reader.readInt16();
  reader.readInt32(); // The id of the session.
  const partitions = reader.readArray(() => {
    const topicId = reader.readUUID();
    return reader.readArray((): PackedPartition => {
      const [index, errorCode] = [reader.readInt32(), reader.readInt16()];
      reader.skip(3 * 8); // The high watermark, the last stable offset, and the first offset.
      const aborted = reader.readArray(() => ({
        producerId: reader.readInt64(),
        firstOffset: reader.readInt64(),
      }));
      reader.readInt32(); // The preferred replica.
      const bytes = reader.readNullableBytes();
      // A copy, or the records of one partition would keep the whole response in memory.
      const batches: PackedPartition["batches"] = bytes === null
        ? []
        : unpack(kafka, Uint8Array.prototype.slice.call(bytes) as Bytes);
      return { topicId, index, errorCode, aborted, batches };
    });
  }).flat();
  return { throttleTimeMs, errorCode, partitions };
}

/** The server cuts off the last batch at the limit of the request. */
function* unpack(kafka: Kafka, bytes: Bytes): Generator<RecordsBatch, void> {
  for (let at = 0; at + BATCH_HEAD <= bytes.length;) {
    const end = at + BATCH_HEAD + bytes.readUInt32BE(at + LENGTH_AT);
    if (end > bytes.length) return;
    yield kafka.readRecordsBatch(kafka.Reader.from(bytes.subarray(at, end)));
    at = end;
  }
}
