/**
 * Writes records to a topic in order and without duplicates. A write is confirmed by all in-sync replicas.
 *
 * @module
 */

import type { MessageRecord } from "@platformatic/kafka";
import type { produceV9 } from "@platformatic/kafka/apis";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import type { Platform } from "../../../runtime/base/system/platform.ts";
import { bytesOfText } from "../../../runtime/base/util/binary_text.ts";
import { crc32 } from "../../../runtime/base/util/crc32.ts";
import { KAFKA_RETRY_TIMEOUT, type KafkaCluster, type KafkaTopic } from "./cluster.ts";
import {
  isTransientKafkaError,
  KAFKA_REQUEST_TIMEOUT,
  KafkaError,
  kafkaErrorNameOf,
  type KafkaNode,
} from "./connections.ts";
import type { TopicSpec } from "./topic_plan.ts";

/** The maximum size of a batch, in bytes. By default, Kafka accepts 1 MiB for a partition. */
const MAX_BATCH_BYTES = 900_000;
/** Kafka's `acks=all`. */
const ACKS_ALL = -1;
/** Matches the errors that a single invalid record in a batch causes. */
const BAD_RECORD_ERROR_PATTERN =
  /^(MESSAGE_TOO_LARGE|RECORD_LIST_TOO_LARGE|INVALID_RECORD|INVALID_TIMESTAMP)$/;
/** Matches the errors after which a producer needs a new id. */
const BAD_PRODUCER_ERROR_PATTERN =
  /^(OUT_OF_ORDER_SEQUENCE_NUMBER|UNKNOWN_PRODUCER_ID|INVALID_PRODUCER_EPOCH)$/;

/** A record to write. */
export interface OutgoingRecord {
  /** The record's key, which determines the partition. */
  readonly key: string | undefined;
  /** The record's headers. */
  readonly header: Readonly<Record<string, string>>;
  /** The record's value, or `undefined` for a tombstone. */
  readonly body: Uint8Array | undefined;
}

/** Options of {@link TopicWriter}. */
export interface TopicWriterOptions {
  /** Kafka's name of the topic. */
  readonly name: string;
  /** How to create the topic if it is missing. If `undefined`, the topic is never created. */
  readonly topicSpec: TopicSpec | undefined;
  /** Whether a key's partition follows librdkafka's `consistent_random`. @default {it follows Java's producer} */
  readonly hashesWithCrc?: boolean;
  /** Throws if the topic must not be used. It runs before the first write. @default {any topic is used} */
  readonly checkTopic?: ((topic: KafkaTopic) => Promise<void>) | undefined;
  /** Runs a callback at the end of the current tick of the event loop. */
  readonly platform: Pick<Platform, "endOfTurn">;
  /**
   * The start of the round-robin counter that chooses the partition of records without a key. It may be any whole
   * number.
   */
  readonly roundRobinStart: number;
}

interface PendingWrite {
  readonly record: MessageRecord;
  readonly size: number;
  readonly until: number;
  readonly signal: AbortSignal | undefined;
  readonly written: PromiseWithResolvers<void>;
  /** Whether the record has been sent, so that a server may have stored it. */
  sent: boolean;
}

interface Producer {
  readonly producerId: bigint;
  readonly producerEpoch: number;
  /** The next sequence number, by `topic:partition`. */
  readonly sequences: InstanceType<KafkaCluster["kafka"]["NumericMap"]>;
}

/**
 * The idempotent producer of one topic. It sends one batch at a time, and records that arrive in the meantime form the
 * next batch.
 */
export class TopicWriter {
  readonly #cluster: KafkaCluster;
  readonly #options: TopicWriterOptions;
  readonly #queuedWrites: PendingWrite[] = [];
  #isTopicChecked = false;
  #producer: Producer | undefined;
  #isSending = false;
  #roundRobinCursor: number;

  constructor(cluster: KafkaCluster, options: TopicWriterOptions) {
    this.#cluster = cluster;
    this.#options = options;
    this.#roundRobinCursor = options.roundRobinStart;
  }

  /**
   * Writes a record. If the signal is aborted before the record is sent, the record is not written.
   *
   * @throws {RefusedMessage} If the topic does not accept the record.
   */
  write({ key, header, body }: OutgoingRecord, signal?: AbortSignal): Promise<void> {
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
    const writeCompletion = Promise.withResolvers<void>();
    this.#queuedWrites.push({
      record,
      size,
      until: clock.now() + KAFKA_RETRY_TIMEOUT,
      signal,
      written: writeCompletion,
      sent: false,
    });
    if (!this.#isSending) void this.#sendQueuedWrites();
    return writeCompletion.promise;
  }

  /** Returns the bytes of a key or a header as a `Buffer`, because the package's partitioner accepts no other type. */
  #bytesOf(text: string): Uint8Array {
    const buffer = this.#cluster.kafka.stringSerializer(text)!;
    if (!text.startsWith("=")) return buffer;
    // A text that begins with "=" may be an encoding of binary data. The decoded bytes are never longer than the text,
    // so they fit into the same buffer.
    const bytes = bytesOfText(text);
    buffer.set(bytes);
    return buffer.subarray(0, bytes.length);
  }

  async #sendQueuedWrites(): Promise<void> {
    this.#isSending = true;
    while (this.#queuedWrites.length > 0) {
      await this.#waitForEndOfTick();
      let size = 0;
      const firstExcessIndex = this.#queuedWrites.findIndex((pending) =>
        (size += pending.size) > MAX_BATCH_BYTES
      );
      await this.#deliverBatch(
        this.#queuedWrites.splice(0, firstExcessIndex === -1 ? Infinity : Math.max(1, firstExcessIndex)),
      );
    }
    this.#isSending = false;
  }

  /**
   * Waits for the end of the current tick. Meanwhile, more records can arrive, and the publisher of a failed record can
   * abort the records that are queued behind it.
   */
  #waitForEndOfTick(): Promise<void> {
    return new Promise((resolve) => this.#options.platform.endOfTurn(resolve));
  }

  /** Sends a batch, and resolves or rejects the promise of each record. */
  async #deliverBatch(writes: readonly PendingWrite[]): Promise<void> {
    for (const { signal, written } of writes) if (signal?.aborted) written.reject(signal.reason);
    const batch = writes.filter(({ signal }) => !signal?.aborted);
    if (batch.length === 0) return;
    const cluster = this.#cluster;
    const unconfirmedWrites = new Set(batch);
    const refusedBatches: PendingWrite[][] = [];
    try {
      await cluster.withRetries(() => this.#tryBatch(unconfirmedWrites, refusedBatches), batch[0]!.until);
    } catch (error) {
      // Get a new producer id for the next batch, because the sequence numbers of records that may have arrived cannot
      // be reused.
      if (batch.some(({ sent }) => sent)) this.#producer = undefined;
      const lastExpiredIndex = this.#queuedWrites.findLastIndex(({ until }) => until < cluster.clock.now());
      for (
        const { written, sent } of [
          ...unconfirmedWrites,
          ...refusedBatches.splice(0).flat(),
          ...this.#queuedWrites.splice(0, lastExpiredIndex + 1),
        ]
      ) {
        const isOutcomeUnknown = sent && isTransientKafkaError(error);
        written.reject(
          isOutcomeUnknown ? cluster.sharedConnections.error("unknown", (error as KafkaError).reason) : error,
        );
      }
    }
    // Send each half of a refused batch separately, to find the invalid record.
    for (const records of refusedBatches) {
      for (const halfBatch of [records.slice(0, records.length >> 1), records.slice(records.length >> 1)]) {
        await this.#waitForEndOfTick();
        await this.#deliverBatch(halfBatch);
      }
    }
  }

  async #tryBatch(unconfirmedWrites: Set<PendingWrite>, refusedBatches: PendingWrite[][]): Promise<void> {
    const cluster = this.#cluster;
    const { name, topicSpec } = this.#options;
    const topic = await cluster.ensure(name, topicSpec);
    if (!this.#isTopicChecked) await this.#options.checkTopic?.(topic);
    this.#isTopicChecked = true;
    const producer = this.#producer ??= await this.#initProducer();
    for (const { record } of unconfirmedWrites) record.partition ??= this.#partitionOf(record, topic);
    const byLeader = Map.groupBy(unconfirmedWrites, ({ record }) => topic.leaders[record.partition!]);
    const results = await Promise.allSettled(Array.from(byLeader, async ([, pending]) => {
      const leader = cluster.leaderOf(topic, pending[0]!.record.partition!);
      await this.#sendToLeader(pending, {
        leader,
        producer,
        open: unconfirmedWrites,
        refused: refusedBatches,
      });
    }));
    const rejectedResult = results.find((result) => result.status === "rejected");
    if (rejectedResult === undefined) return;
    cluster.forget(name);
    if (!BAD_PRODUCER_ERROR_PATTERN.test(kafkaErrorNameOf(rejectedResult.reason) ?? "")) {
      throw rejectedResult.reason;
    }
    this.#producer = undefined;
    throw cluster.sharedConnections.error("unreachable", rejectedResult.reason.reason);
  }

  async #sendToLeader(
    writes: readonly PendingWrite[],
    { leader, producer, open: unconfirmedWrites, refused: refusedBatches }: {
      readonly leader: KafkaNode;
      readonly producer: Producer;
      readonly open: Set<PendingWrite>;
      readonly refused: PendingWrite[][];
    },
  ): Promise<void> {
    const { kafka, writeConnections, address: { compression } } = this.#cluster;
    const { name } = this.#options;
    const bytes = writes.reduce((sum, { size }) => sum + size, 0);
    writeConnections.checkQuota(leader, writes[0]!.until);
    const { responses } = await writeConnections.send(leader, (connection) => {
      const records = writes.map((pendingWrite) => (pendingWrite.sent = true, pendingWrite.record));
      return kafka.produceV9.api.async(connection, ACKS_ALL, KAFKA_REQUEST_TIMEOUT / 2, records, {
        ...producer,
        compression,
      }) as Promise<
        produceV9.ProduceResponse
      >;
    }, { bytes });
    const byPartition = Map.groupBy(writes, ({ record }) => record.partition!);
    let failure: unknown;
    for (const { index, errorCode, errorMessage } of responses[0]!.partitionResponses) {
      const batch = byPartition.get(index)!;
      try {
        writeConnections.check(errorCode, `write to the topic "${name}"`, {
          detail: errorMessage,
          right: "Write",
        });
        // Kafka's sequence numbers wrap around after 2^31 - 1.
        const sequenceKey = `${name}:${index}`;
        producer.sequences.set(
          sequenceKey,
          ((producer.sequences.get(sequenceKey) ?? 0) + batch.length) % 2 ** 31,
        );
        for (const { written } of batch) written.resolve();
      } catch (error) {
        if (!(error instanceof KafkaError && BAD_RECORD_ERROR_PATTERN.test(error.kind ?? ""))) {
          failure = error;
          continue;
        }
        for (const pendingWrite of batch) pendingWrite.sent = false;
        if (batch.length > 1) refusedBatches.push(batch);
        else batch[0]!.written.reject(new RefusedMessage(error.detail, { cause: error }));
      }
      for (const pendingWrite of batch) unconfirmedWrites.delete(pendingWrite);
    }
    if (failure !== undefined) throw failure;
  }

  /**
   * Chooses a record's partition. A key is hashed as Java's producer or librdkafka does it. Records without a key are
   * distributed round-robin.
   */
  #partitionOf(record: MessageRecord, { leaders }: KafkaTopic): number {
    const { key } = record;
    if (key !== undefined && this.#options.hashesWithCrc) return crc32(key) % leaders.length;
    if (key !== undefined) return this.#cluster.kafka.compatibilityPartitioner(record, key) % leaders.length;
    for (
      let partitionsLeft = leaders.length;
      partitionsLeft > 0 && leaders[this.#roundRobinCursor % leaders.length] === undefined;
      partitionsLeft--
    ) {
      this.#roundRobinCursor++;
    }
    return this.#roundRobinCursor++ % leaders.length;
  }

  async #initProducer(): Promise<Producer> {
    const { kafka, sharedConnections } = this.#cluster;
    const { errorCode, producerId, producerEpoch } = await this.#cluster.sendToAnyNode((connection) =>
      kafka.initProducerIdV4.api.async(connection, null, 0, -1n, -1)
    );
    // Advise the permission to write to the topic, because Kafka gives a producer id to every account that may write to
    // any topic.
    const detail = errorCode === kafka.protocolErrors.CLUSTER_AUTHORIZATION_FAILED!.code
      ? "grant this account Write on the topic"
      : null;
    sharedConnections.check(errorCode, `write to the topic "${this.#options.name}"`, { detail });
    return { producerId, producerEpoch, sequences: new kafka.NumericMap() };
  }
}
