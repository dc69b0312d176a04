/**
 * Writes records to a topic: in order, once, and confirmed by all replicas that are in sync.
 *
 * @module
 */

import type { MessageRecord, produceV9 } from "@platformatic/kafka";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import type { Platform } from "../../../runtime/system/platform.ts";
import { bytesOfText } from "../../../runtime/util/binary_text.ts";
import { crc32 } from "../../../runtime/util/crc32.ts";
import { type Cluster, PATIENCE, type Topic } from "./cluster.ts";
import { isPassing, KafkaError, kindOf, type Node, TIMEOUT } from "./connections.ts";
import type { Shape } from "./topic_plan.ts";

/** Most bytes that are sent together. Kafka takes 1 MiB for a partition by default. */
const SIZE = 900_000;
/** Kafka's `acks=all`. */
const ALL = -1;
/** Errors that one record of a batch causes. */
const BAD_RECORD = /^(MESSAGE_TOO_LARGE|RECORD_LIST_TOO_LARGE|INVALID_RECORD|INVALID_TIMESTAMP)$/;
/** Errors after which a producer needs a new id. */
const BAD_PRODUCER = /^(OUT_OF_ORDER_SEQUENCE_NUMBER|UNKNOWN_PRODUCER_ID|INVALID_PRODUCER_EPOCH)$/;

/** A record to write. */
export interface Outgoing {
  /** Its key, which chooses the partition. */
  readonly key: string | undefined;
  /** Its headers. */
  readonly header: Readonly<Record<string, string>>;
  /** Its value. `undefined`: it is a tombstone. */
  readonly body: Uint8Array | undefined;
}

/** Options of {@link Writer}. */
export interface WriterOptions {
  /** Kafka's name of the topic. */
  readonly name: string;
  /** How it is created if it is missing. `undefined`: it is never created. */
  readonly shape: Shape | undefined;
  /** Whether a key's partition follows librdkafka's `consistent_random`. @default {it follows Java's producer} */
  readonly hashesWithCrc?: boolean;
  /** Runs a function at the end of the turn. */
  readonly platform: Pick<Platform, "endOfTurn">;
  /** Any whole number: the partition of the first record without a key. */
  readonly turn: number;
}

interface Pending {
  readonly record: MessageRecord;
  readonly size: number;
  readonly until: number;
  readonly signal: AbortSignal | undefined;
  readonly written: PromiseWithResolvers<void>;
  /** Whether a server may have it. */
  sent: boolean;
}

interface Producer {
  readonly producerId: bigint;
  readonly producerEpoch: number;
  /** The next sequence number, by `topic:partition`. */
  readonly sequences: InstanceType<Cluster["kafka"]["NumericMap"]>;
}

/** The idempotent producer of one topic. One batch is under way at a time; what comes meanwhile forms the next. */
export class Writer {
  readonly #cluster: Cluster;
  readonly #options: WriterOptions;
  readonly #waiting: Pending[] = [];
  #producer: Producer | undefined;
  #busy = false;
  #turn: number;

  constructor(cluster: Cluster, options: WriterOptions) {
    this.#cluster = cluster;
    this.#options = options;
    this.#turn = options.turn;
  }

  /**
   * Writes a record. It is left out if the signal is aborted before it is sent.
   *
   * @throws {RefusedMessage} If the topic does not take it.
   */
  write({ key, header, body }: Outgoing, signal?: AbortSignal): Promise<void> {
    const { clock } = this.#cluster;
    const headers = new Map<Uint8Array, Uint8Array>();
    let size = 32 + (body?.length ?? 0) + 3 * (key?.length ?? 0);
    for (const name of Object.keys(header)) {
      const value = this.#bytesOf(header[name]!);
      headers.set(this.#bytesOf(name), value);
      size += 8 + name.length + value.length;
    }
    const record = {
      topic: this.#options.name,
      key: key === undefined ? undefined : this.#bytesOf(key),
      value: body,
      headers,
      timestamp: BigInt(Math.floor(clock.wall())),
    } as MessageRecord;
    const written = Promise.withResolvers<void>();
    this.#waiting.push({ record, size, until: clock.now() + PATIENCE, signal, written, sent: false });
    if (!this.#busy) void this.#run();
    return written.promise;
  }

  /** Returns the bytes of a key or a header as a `Buffer`. The package's partitioner takes nothing else. */
  #bytesOf(text: string): Uint8Array {
    const buffer = this.#cluster.kafka.stringSerializer(text)!;
    if (!text.startsWith("=")) return buffer;
    // The text may stand for other bytes, which are never more than its own.
    const bytes = bytesOfText(text);
    buffer.set(bytes);
    return buffer.subarray(0, bytes.length);
  }

  async #run(): Promise<void> {
    this.#busy = true;
    while (this.#waiting.length > 0) {
      await this.#endOfTurn();
      let size = 0;
      const over = this.#waiting.findIndex((pending) => (size += pending.size) > SIZE);
      await this.#deliver(this.#waiting.splice(0, over === -1 ? Infinity : Math.max(1, over)));
    }
    this.#busy = false;
  }

  /** Lets more records arrive, and lets the publisher of a record that has failed abort the records behind it. */
  #endOfTurn(): Promise<void> {
    return new Promise((resolve) => this.#options.platform.endOfTurn(resolve));
  }

  /** Settles each record of a batch. */
  async #deliver(all: readonly Pending[]): Promise<void> {
    for (const { signal, written } of all) if (signal?.aborted) written.reject(signal.reason);
    const batch = all.filter(({ signal }) => !signal?.aborted);
    if (batch.length === 0) return;
    const cluster = this.#cluster;
    const open = new Set(batch);
    const refused: Pending[][] = [];
    try {
      await cluster.patiently(() => this.#attempt(open, refused), batch[0]!.until);
    } catch (error) {
      // The numbers of records that may have arrived cannot be used again.
      if (batch.some(({ sent }) => sent)) this.#producer = undefined;
      const late = this.#waiting.findLastIndex(({ until }) => until < cluster.clock.now());
      for (
        const { written, sent } of [
          ...open,
          ...refused.splice(0).flat(),
          ...this.#waiting.splice(0, late + 1),
        ]
      ) {
        const unknown = sent && isPassing(error);
        written.reject(unknown ? cluster.shared.error("unknown", (error as KafkaError).reason) : error);
      }
    }
    // Halves find the record that is at fault.
    for (const records of refused) {
      for (const half of [records.slice(0, records.length >> 1), records.slice(records.length >> 1)]) {
        await this.#endOfTurn();
        await this.#deliver(half);
      }
    }
  }

  async #attempt(open: Set<Pending>, refused: Pending[][]): Promise<void> {
    const cluster = this.#cluster;
    const { name, shape } = this.#options;
    const topic = await cluster.ensure(name, shape);
    const producer = this.#producer ??= await this.#register();
    for (const { record } of open) record.partition ??= this.#partitionOf(record, topic);
    const byLeader = Map.groupBy(open, ({ record }) => topic.leaders[record.partition!]);
    const results = await Promise.allSettled(Array.from(byLeader, async ([, pending]) => {
      const leader = cluster.leaderOf(topic, pending[0]!.record.partition!);
      await this.#send(pending, { leader, producer, open, refused });
    }));
    const failed = results.find((result) => result.status === "rejected");
    if (failed === undefined) return;
    cluster.forget(name);
    if (!BAD_PRODUCER.test(kindOf(failed.reason) ?? "")) throw failed.reason;
    this.#producer = undefined;
    throw cluster.shared.error("unreachable", failed.reason.reason);
  }

  async #send(
    all: readonly Pending[],
    { leader, producer, open, refused }: {
      readonly leader: Node;
      readonly producer: Producer;
      readonly open: Set<Pending>;
      readonly refused: Pending[][];
    },
  ): Promise<void> {
    const { kafka, writing, address: { compression } } = this.#cluster;
    const { name } = this.#options;
    const bytes = all.reduce((sum, { size }) => sum + size, 0);
    writing.checkQuota(leader, all[0]!.until);
    const { responses } = await writing.send(leader, (to) => {
      const records = all.map((pending) => (pending.sent = true, pending.record));
      return kafka.produceV9.api.async(to, ALL, TIMEOUT / 2, records, {
        ...producer,
        compression,
      }) as Promise<
        produceV9.ProduceResponse
      >;
    }, { bytes });
    const byPartition = Map.groupBy(all, ({ record }) => record.partition!);
    let failure: unknown;
    for (const { index, errorCode, errorMessage } of responses[0]!.partitionResponses) {
      const batch = byPartition.get(index)!;
      try {
        writing.check(errorCode, `write to the topic "${name}"`, { detail: errorMessage, right: "Write" });
        // Kafka's numbers begin again after 2^31 - 1.
        const place = `${name}:${index}`;
        producer.sequences.set(place, ((producer.sequences.get(place) ?? 0) + batch.length) % 2 ** 31);
        for (const { written } of batch) written.resolve();
      } catch (error) {
        if (!(error instanceof KafkaError && BAD_RECORD.test(error.kind ?? ""))) {
          failure = error;
          continue;
        }
        for (const pending of batch) pending.sent = false;
        if (batch.length > 1) refused.push(batch);
        else batch[0]!.written.reject(new RefusedMessage(error.detail, { cause: error }));
      }
      for (const pending of batch) open.delete(pending);
    }
    if (failure !== undefined) throw failure;
  }

  /** A key goes where Java's producer, or librdkafka, puts it. Other records go to the partitions in turn. */
  #partitionOf(record: MessageRecord, { leaders }: Topic): number {
    const { key } = record;
    if (key !== undefined && this.#options.hashesWithCrc) return crc32(key) % leaders.length;
    if (key !== undefined) return this.#cluster.kafka.compatibilityPartitioner(record, key) % leaders.length;
    for (let left = leaders.length; left > 0 && leaders[this.#turn % leaders.length] === undefined; left--) {
      this.#turn++;
    }
    return this.#turn++ % leaders.length;
  }

  async #register(): Promise<Producer> {
    const { kafka, shared } = this.#cluster;
    const { errorCode, producerId, producerEpoch } = await this.#cluster.any((to) =>
      kafka.initProducerIdV4.api.async(to, null, 0, -1n, -1)
    );
    // Kafka gives an id to each account that may write to any topic.
    const detail = errorCode === kafka.protocolErrors.CLUSTER_AUTHORIZATION_FAILED!.code
      ? "grant this account Write on the topic"
      : null;
    shared.check(errorCode, `write to the topic "${this.#options.name}"`, { detail });
    return { producerId, producerEpoch, sequences: new kafka.NumericMap() };
  }
}
