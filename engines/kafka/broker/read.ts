/**
 * Reads the stored events of a topic. Kafka orders events only within a partition, so this module merges the partitions
 * by event time.
 *
 * @module
 */

import type { ReadFrom, StoredMessage } from "../../../runtime/broker/broker.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import type { KafkaCluster, KafkaTopic } from "./cluster.ts";
import { readPosition, writePosition } from "./position.ts";
import {
  type FetchedRecords,
  fetchPartition,
  isOutOfRange,
  type KafkaRecord,
  messageOfRecord,
} from "./records.ts";

/** How long a reader that follows a topic waits after it has found no new events, in ms. */
const POLL_INTERVAL = 100;

/**
 * Returns the offset at which reading from `from` begins, for each partition.
 *
 * @throws {MuonError} `out_of_range`, if requested events were deleted.
 */
export function startOffsetsOf(cluster: KafkaCluster, topic: KafkaTopic, from: ReadFrom): Promise<number[]> {
  return cluster.withRetries(async () => {
    if (from === "new") return await cluster.offsets(topic, "end");
    const firstOffsets = await cluster.offsets(topic, "first");
    if (from === "first") return firstOffsets;
    const endOffsets = await cluster.offsets(topic, "end");
    if ("after" in from) {
      const offsets = readPosition(from.after, endOffsets.length);
      if (offsets.every((offset, i) => offset >= firstOffsets[i]! && offset <= endOffsets[i]!)) {
        return offsets;
      }
      throw eventsDeletedError(topic, `after position ${from.after}`);
    }
    const startTime = Math.max(0, Math.ceil(Number(from.time)));
    const offsetsAtTime = await cluster.offsets(topic, startTime);
    // Only warn, because Kafka does not report when deleted events were published. If the oldest remaining event is
    // after the requested time, deleted events may have been after that time too.
    if (offsetsAtTime.some((offset, i) => offset > 0 && offset === firstOffsets[i])) {
      cluster.log.warn("Kafka may have deleted some of the events that are asked for", {
        topic: topic.name,
        since: new Date(startTime).toISOString(),
      });
    }
    return offsetsAtTime.map((offset, i) => offset < 0 ? endOffsets[i]! : offset);
  });
}

/** Options of {@link readTopic}. */
export interface ReadTopicOptions {
  /** The topic, as the program names it. */
  readonly topic: string;
  /** Where to begin reading. */
  readonly from: ReadFrom;
  /** Whether to wait for new events. */
  readonly follow: boolean;
  /** Ends the iteration when it is aborted. */
  readonly signal: AbortSignal;
}

/** Reads the events of the Kafka topic `name`. A missing topic is not created. */
export async function* readTopic(
  cluster: KafkaCluster,
  name: string,
  options: ReadTopicOptions,
): AsyncGenerator<StoredMessage, void> {
  const { from, follow, signal } = options;
  const findTopic = (): Promise<KafkaTopic | undefined> => cluster.withRetries(() => cluster.find(name));
  try {
    let topic = await findTopic();
    if (topic === undefined && typeof from === "object" && "after" in from) {
      readPosition(from.after, from.after.length);
      throw eventsDeletedError({ name }, `after position ${from.after}`);
    }
    const offsets = topic === undefined ? [] : await startOffsetsOf(cluster, topic, from);
    while (!signal.aborted) {
      const previousPosition = writePosition(offsets);
      if (topic !== undefined) yield* mergePartitions(cluster, topic, { ...options, offsets });
      if (!follow) return;
      if (writePosition(offsets) === previousPosition) await sleep(cluster.clock, POLL_INTERVAL, { signal });
      const currentTopic = await findTopic();
      if (topic !== undefined && currentTopic?.id !== topic.id) {
        throw eventsDeletedError(topic, `after position ${previousPosition}`);
      }
      topic = currentTopic;
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}

/**
 * Yields the events of all partitions in time order, up to the current end of the topic. Advances `options.offsets`
 * with each event.
 */
async function* mergePartitions(
  cluster: KafkaCluster,
  topic: KafkaTopic,
  options: ReadTopicOptions & { readonly offsets: number[] },
): AsyncGenerator<StoredMessage, void> {
  const { offsets, signal } = options;
  const endOffsets = await cluster.withRetries(() => cluster.offsets(topic, "end"));
  const readers = endOffsets.map((end, index) => ({
    index,
    end,
    next: offsets[index] ??= 0,
    /** The records that are fetched but not yet yielded, newest first. */
    records: [] as KafkaRecord[],
    more: undefined as FetchedRecords["more"],
  }));
  const fillBuffer = async (reader: typeof readers[number]): Promise<void> => {
    while (reader.records.length === 0 && reader.next < reader.end && !signal.aborted) {
      const { records, next, more } = reader.more?.() ??
        await fetchPartition(cluster, { topic, ...reader }).catch((error) => {
          throw isOutOfRange(error)
            ? eventsDeletedError(topic, `after position ${writePosition(offsets)}`)
            : error;
        });
      reader.more = more;
      reader.records = records.filter(({ offset }) => offset < reader.end).reverse();
      reader.next = Math.min(next, reader.end);
    }
    offsets[reader.index] = reader.records.at(-1)?.offset ?? reader.next;
  };
  await Promise.all(readers.map(fillBuffer));
  while (!signal.aborted) {
    const timeOf = ({ records }: typeof readers[number]): number => records.at(-1)?.time ?? Infinity;
    const oldestReader = readers.reduce((oldestReader, reader) =>
      timeOf(reader) < timeOf(oldestReader) ? reader : oldestReader
    );
    const record = oldestReader.records.pop();
    if (record === undefined) return;
    offsets[oldestReader.index] = record.offset + 1;
    const message = messageOfRecord(
      options.topic,
      { topic, index: oldestReader.index },
      record,
      cluster.address.envelope,
    );
    yield { position: writePosition(offsets), time: record.time, message };
    if (oldestReader.records.length === 0) await fillBuffer(oldestReader);
  }
}

function eventsDeletedError({ name }: Pick<KafkaTopic, "name">, rangeText: string): MuonError {
  return new MuonError(
    "out_of_range",
    `Events of "${name}" ${rangeText} were deleted by Kafka; begin with { from: "first" }`,
    { id: "muon.broker" },
  );
}
