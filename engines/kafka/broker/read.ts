/**
 * Reads the stored events of a topic. Kafka orders only each partition; they are merged by the events' times.
 *
 * @module
 */

import type { ReadFrom, StoredMessage } from "../../../runtime/broker/broker.ts";
import { MuonError } from "../../../runtime/model/errors.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import type { Cluster, Topic } from "./cluster.ts";
import { readPosition, writePosition } from "./position.ts";
import { type Fetched, fetchOne, isOutOfRange, type KafkaRecord, messageFrom } from "./records.ts";

/** Pause of a reader that follows a topic and has found nothing new, in ms. */
const POLL = 100;

/**
 * Returns the offset at which each partition begins.
 *
 * @throws {MuonError} `out_of_range`, if events that are asked for were deleted.
 */
export function startOf(cluster: Cluster, topic: Topic, from: ReadFrom): Promise<number[]> {
  return cluster.patiently(async () => {
    if (from === "new") return await cluster.offsets(topic, "end");
    const firsts = await cluster.offsets(topic, "first");
    if (from === "first") return firsts;
    const ends = await cluster.offsets(topic, "end");
    if ("after" in from) {
      const offsets = readPosition(from.after, ends.length);
      if (offsets.every((offset, i) => offset >= firsts[i]! && offset <= ends[i]!)) return offsets;
      throw deleted(topic, `after position ${from.after}`);
    }
    const time = Math.max(0, Math.ceil(Number(from.time)));
    const found = await cluster.offsets(topic, time);
    // Kafka does not say when deleted events were published. They may be later than the time if the first one left is.
    if (found.some((offset, i) => offset > 0 && offset === firsts[i])) {
      cluster.log.warn("Kafka may have deleted some of the events that are asked for", {
        topic: topic.name,
        since: new Date(time).toISOString(),
      });
    }
    return found.map((offset, i) => offset < 0 ? ends[i]! : offset);
  });
}

/** Options of {@link readTopic}. */
export interface ReadTopicOptions {
  /** The topic, as the program names it. */
  readonly topic: string;
  /** Where to begin. */
  readonly from: ReadFrom;
  /** Whether to wait for new events. */
  readonly follow: boolean;
  /** Ends the iteration. */
  readonly signal: AbortSignal;
}

/** Reads the topic that Kafka knows by a name. It is not created. */
export async function* readTopic(
  cluster: Cluster,
  name: string,
  options: ReadTopicOptions,
): AsyncGenerator<StoredMessage, void> {
  const { from, follow, signal } = options;
  const find = (): Promise<Topic | undefined> => cluster.patiently(() => cluster.find(name));
  try {
    let topic = await find();
    if (topic === undefined && typeof from === "object" && "after" in from) {
      readPosition(from.after, from.after.length);
      throw deleted({ name }, `after position ${from.after}`);
    }
    const offsets = topic === undefined ? [] : await startOf(cluster, topic, from);
    while (!signal.aborted) {
      const before = writePosition(offsets);
      if (topic !== undefined) yield* merge(cluster, topic, { ...options, offsets });
      if (!follow) return;
      if (writePosition(offsets) === before) await sleep(cluster.clock, POLL, { signal });
      const now = await find();
      if (topic !== undefined && now?.id !== topic.id) throw deleted(topic, `after position ${before}`);
      topic = now;
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}

/** Reads up to the present end, and moves `offsets` along. */
async function* merge(
  cluster: Cluster,
  topic: Topic,
  options: ReadTopicOptions & { readonly offsets: number[] },
): AsyncGenerator<StoredMessage, void> {
  const { offsets, signal } = options;
  const ends = await cluster.patiently(() => cluster.offsets(topic, "end"));
  const parts = ends.map((end, index) => ({
    index,
    end,
    next: offsets[index] ??= 0,
    /** Fetched and not yet returned, newest first. */
    records: [] as KafkaRecord[],
    more: undefined as Fetched["more"],
  }));
  const fill = async (part: typeof parts[number]): Promise<void> => {
    while (part.records.length === 0 && part.next < part.end && !signal.aborted) {
      const { records, next, more } = part.more?.() ??
        await fetchOne(cluster, { topic, ...part }).catch((error) => {
          throw isOutOfRange(error) ? deleted(topic, `after position ${writePosition(offsets)}`) : error;
        });
      part.more = more;
      part.records = records.filter(({ offset }) => offset < part.end).reverse();
      part.next = Math.min(next, part.end);
    }
    offsets[part.index] = part.records.at(-1)?.offset ?? part.next;
  };
  await Promise.all(parts.map(fill));
  while (!signal.aborted) {
    const timeOf = ({ records }: typeof parts[number]): number => records.at(-1)?.time ?? Infinity;
    const oldest = parts.reduce((oldest, part) => timeOf(part) < timeOf(oldest) ? part : oldest);
    const record = oldest.records.pop();
    if (record === undefined) return;
    offsets[oldest.index] = record.offset + 1;
    const message = messageFrom(
      options.topic,
      { topic, index: oldest.index },
      record,
      cluster.address.envelope,
    );
    yield { position: writePosition(offsets), time: record.time, message };
    if (oldest.records.length === 0) await fill(oldest);
  }
}

function deleted({ name }: Pick<Topic, "name">, where: string): MuonError {
  return new MuonError(
    "out_of_range",
    `Events of "${name}" ${where} were deleted by Kafka; begin with { from: "first" }`,
    { id: "muon.broker" },
  );
}
