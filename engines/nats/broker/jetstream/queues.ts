/**
 * Manages queues on the server. Each queue has two JetStream consumers: one on its topic's stream, and one on the
 * stream of redelivered events.
 *
 * @module
 */

import type { ConsumerConfig, ConsumerInfo, StreamInfo } from "@nats-io/jetstream";
import type { QueueState, ReadFrom } from "../../../../runtime/broker/broker.ts";
import { addConsumerWithinLimits } from "./limits.ts";
import { deliverPolicyOf } from "./read.ts";
import {
  decodeJetStreamName,
  encodeJetStreamName,
  isMissing,
  isRefusal,
  type JetStream,
  NANOS_PER_MS,
} from "./streams.ts";

/** The server deletes a subscription without a queue after its process has been gone for this long, in ms. */
const TEMPORARY_CONSUMER_TTL = 300_000;
/** The maximum number of a queue's events that are being handled or are waiting for redelivery. */
const MAX_ACK_PENDING = 100_000;

/** The stream and the JetStream consumer that represent a queue on the server. */
export interface ConsumerLocation {
  /** Name of the topic's stream. */
  readonly stream: string;
  /** Name of the queue's consumer on that stream. */
  readonly name: string;
}

/**
 * Returns the stream and consumer name of a queue. The consumer name includes the subject if muon did not create the
 * stream, because such a stream may have several topics.
 *
 * @param options `isExact` is whether the consumer has exactly the queue's name, as on an external topic.
 */
export function consumerLocationOf(
  stream: string,
  { subject, queue, isExact }: {
    readonly subject: string;
    readonly queue: string;
    readonly isExact: boolean;
  },
): ConsumerLocation {
  if (isExact) return { stream, name: queue };
  return {
    stream,
    name: encodeJetStreamName(queue) +
      (stream === encodeJetStreamName(subject) ? "" : `+${encodeJetStreamName(subject)}`),
  };
}

/** Options of {@link addConsumers}. */
export interface ConsumersOptions extends ConsumerLocation {
  /** The topic. */
  readonly topic: string;
  /** Whether the queue continues to exist while it has no subscribers. */
  readonly durable: boolean;
  /** Where the queue begins if it is new. */
  readonly from: ReadFrom;
  /**
   * The lease: `ms` is how long an event stays reserved for a subscriber, and `set` is whether to apply that value to
   * an existing queue too.
   */
  readonly lease: { readonly ms: number; readonly set: boolean };
  /**
   * Throws if an existing JetStream consumer is not suitable for the queue. It is called before that consumer is
   * changed.
   */
  readonly check: (foundConsumer: ConsumerInfo) => void;
}

/** The two JetStream consumers of a queue. */
export interface QueueConsumers {
  /** The consumer on the topic's stream. */
  readonly info: ConsumerInfo;
  /** Whether the consumer on the topic's stream has just been created. */
  readonly added: boolean;
  /** The consumer on the stream of redelivered events. */
  readonly redeliveryConsumer: ConsumerInfo;
}

/** The latest call of {@link addConsumers} for each queue, by connection. The next call for the same queue waits for it. */
const latestAddCalls = new WeakMap<JetStream, Map<string, Promise<unknown>>>();

/**
 * Creates a queue's JetStream consumers if they are missing. Calls for the same queue run one after the other, so that
 * the second call finds the consumer of the first. Otherwise, NATS 2.9 would change that consumer's subject.
 */
export function addConsumers(jetstream: JetStream, options: ConsumersOptions): Promise<QueueConsumers> {
  const callsByQueue = latestAddCalls.get(jetstream) ?? new Map<string, Promise<unknown>>();
  latestAddCalls.set(jetstream, callsByQueue);
  const key = `${options.stream} ${options.name}`;
  const pendingAddition = Promise.resolve(callsByQueue.get(key)).then(() =>
    addMissingConsumers(jetstream, options)
  );
  const thisCall: Promise<unknown> = pendingAddition.catch(() => {}).then(() =>
    callsByQueue.get(key) === thisCall && callsByQueue.delete(key)
  );
  callsByQueue.set(key, thisCall);
  return pendingAddition;
}

async function addMissingConsumers(
  { manager: { consumers, streams }, layout: { prefix, redelivery } }: JetStream,
  { stream, name, topic, durable, from, lease, check }: ConsumersOptions,
): Promise<QueueConsumers> {
  const ack_wait = Math.round(lease.ms) * NANOS_PER_MS;
  const existingConsumer = await consumers.info(stream, name).catch(nullIfMissing);
  if (existingConsumer !== null) check(existingConsumer);
  const ensureConsumer = async (
    stream: string,
    config: Partial<ConsumerConfig> & { readonly name: string },
    knownInfo: ConsumerInfo | null = null,
  ): Promise<Omit<QueueConsumers, "redeliveryConsumer">> => {
    const foundConsumer = knownInfo ?? await consumers.info(stream, config.name).catch(nullIfMissing);
    if (foundConsumer !== null) {
      const keepsLease = !lease.set || foundConsumer.config.ack_wait === ack_wait;
      return {
        info: keepsLease ? foundConsumer : await consumers.update(stream, config.name, { ack_wait }),
        added: false,
      };
    }
    const pendingConsumer = addConsumerWithinLimits(consumers, stream, {
      ...config,
      ...(durable
        ? { durable_name: config.name }
        : { inactive_threshold: TEMPORARY_CONSUMER_TTL * NANOS_PER_MS }),
      ack_policy: "explicit",
      ack_wait,
      max_deliver: -1,
      max_ack_pending: MAX_ACK_PENDING,
    });
    try {
      return { info: await pendingConsumer, added: true };
    } catch (error) {
      // The server refuses the request if another process has just created the consumer with another start.
      const info = isRefusal(error)
        ? await consumers.info(stream, config.name).catch((): null => null)
        : null;
      if (info === null) throw error;
      return { info, added: false };
    }
  };
  const { info: redeliveryConsumer } = await ensureConsumer(redelivery.name, {
    name: `${stream}+${name}`,
    filter_subject: `${redelivery.prefix}${stream}.${name}`,
    deliver_policy: "all",
  });
  const topicConsumer = await ensureConsumer(stream, {
    name,
    filter_subject: prefix + topic,
    ...deliverPolicyOf(
      existingConsumer === null && durable ? await withoutTime(from, { streams, stream }) : from,
    ),
  }, existingConsumer);
  // Check a consumer that another process has created in the meantime.
  if (existingConsumer === null && !topicConsumer.added) check(topicConsumer.info);
  return { ...topicConsumer, redeliveryConsumer };
}

/**
 * Converts a start at a time into a start after a position, because NATS 2.9 refuses every update of a consumer that has a
 * start time. The time stays if the account may not read the stream.
 */
async function withoutTime(
  from: ReadFrom,
  { streams, stream }: { readonly streams: JetStream["manager"]["streams"]; readonly stream: string },
): Promise<ReadFrom> {
  if (typeof from === "string" || !("time" in from)) return from;
  try {
    const { first_seq, last_seq } = (await streams.info(stream)).state;
    // Binary search for the last position before the time: positions and times grow together.
    let [low, high] = [Math.max(0, first_seq - 1), last_seq];
    while (low < high) {
      const nextMessageRequest = { seq: Math.floor((low + high) / 2) + 1, next_by_subj: ">" };
      const next = await streams.getMessage(stream, nextMessageRequest).catch(nullIfMissing);
      if (next === null || next.time.getTime() >= Number(from.time)) high = nextMessageRequest.seq - 1;
      else low = next.seq;
    }
    return { after: String(low) };
  } catch (error) {
    if (isRefusal(error)) return from;
    throw error;
  }
}

/**
 * Whether a JetStream consumer delivers subjects other than the topic's subject. Another program may have created such
 * a consumer under a queue's name.
 */
export function hasOtherSubjects(
  { config }: ConsumerInfo,
  stream: StreamInfo | undefined,
  subject: string,
): boolean {
  const subjects = config.filter_subject
    ? [config.filter_subject]
    : config.filter_subjects ?? stream?.config.subjects;
  return subjects?.some((other) => other !== subject) ?? false;
}

/** Deletes a queue's JetStream consumers, and its events that are waiting for redelivery. */
export async function deleteConsumers(
  { manager, layout: { redelivery } }: JetStream,
  { stream, name }: ConsumerLocation,
): Promise<void> {
  await manager.consumers.delete(stream, name).catch(nullIfMissing);
  await manager.consumers.delete(redelivery.name, `${stream}+${name}`).catch(nullIfMissing);
  await manager.streams.purge(redelivery.name, { filter: `${redelivery.prefix}${stream}.${name}` }).catch(
    nullIfMissing,
  );
}

/** Returns the subject, within the stream of event metadata, that records that a topic's queue was deleted. */
export function deletedQueueSubjectOf(topic: string): string {
  return `had-queue.${encodeJetStreamName(topic)}`;
}

/** Returns the subject, within the stream of event metadata, that has the time of a topic's first queue. */
export function firstQueueSubjectOf(topic: string): string {
  return `first-queue.${encodeJetStreamName(topic)}`;
}

/** Returns when a topic's first queue was created, in ms since the epoch, if the account can read a record of that. */
export async function firstQueueTimeOf(
  { manager: { streams }, layout: { eventMetadata } }: JetStream,
  topic: string,
): Promise<number | undefined> {
  const last_by_subj = eventMetadata.prefix + firstQueueSubjectOf(topic);
  try {
    const note = await streams.getMessage(eventMetadata.name, { last_by_subj }).catch(nullIfMissing);
    return note ? Number(note.string()) : undefined;
  } catch (error) {
    if (isRefusal(error)) return undefined;
    throw error;
  }
}

/**
 * Whether a topic has never had a queue. `false` if the account may not find that out.
 *
 * @param location The location of the queue that is about to be joined.
 */
export async function isFirstQueue(
  { manager: { consumers, streams }, layout: { prefix, eventMetadata } }: JetStream,
  topic: string,
  { stream, name }: ConsumerLocation,
): Promise<boolean> {
  try {
    // List the consumers only if nothing else decides, because a subscriber needs no right to list them.
    if (await consumers.info(stream, name).catch(nullIfMissing) !== null) return false;
    const last_by_subj = eventMetadata.prefix + deletedQueueSubjectOf(topic);
    if (await streams.getMessage(eventMetadata.name, { last_by_subj }).catch(nullIfMissing)) return false;
    if ((await streams.info(stream)).state.consumer_count === 0) return true;
    return !(await Array.fromAsync(consumers.list(stream))).some(({ config }) =>
      config.durable_name && (config.filter_subject || prefix + topic) === prefix + topic
    );
  } catch (error) {
    if (isRefusal(error)) return false;
    throw error;
  }
}

/** Returns when a consumer's oldest unhandled event was stored, in ms since the epoch. */
export async function oldestUnhandledTimeOf(
  { manager }: JetStream,
  consumerInfo: ConsumerInfo,
): Promise<number | undefined> {
  const { stream_name, config, num_pending, num_ack_pending, ack_floor, delivered } = consumerInfo;
  if (num_pending + num_ack_pending === 0) return undefined;
  // Compute the acknowledgement floor if it is 0. NATS 2.9 reports 0 until the first acknowledgement, even for a queue
  // that began later in the stream.
  const ackFloor = ack_floor.stream_seq || Math.max(0, delivered.stream_seq - delivered.consumer_seq);
  const seq = (num_ack_pending > 0 ? ackFloor : delivered.stream_seq) + 1;
  const nextMessageRequest = { seq, next_by_subj: config.filter_subject ?? ">" };
  return (await manager.streams.getMessage(stream_name, nextMessageRequest).catch(nullIfMissing))?.time
    .getTime();
}

/**
 * Returns the state of all named queues. Subscribers are counted by their open pull requests: each has exactly one at
 * the queue's redelivery consumer.
 */
export async function listQueueStates(jetstream: JetStream): Promise<QueueState[]> {
  const { manager: { consumers }, layout: { prefix, redelivery, isExternal } } = jetstream;
  const redeliveryConsumers = await Array.fromAsync(consumers.list(redelivery.name)).catch(nullIfMissing) ??
    [];
  const states = await Promise.all(
    redeliveryConsumers.map(async (redeliveryConsumer): Promise<QueueState[]> => {
      const [stream, name] =
        redeliveryConsumer.config.filter_subject?.slice(redelivery.prefix.length).split(".") ?? [];
      if (!redeliveryConsumer.config.durable_name || name === undefined) return [];
      const consumerInfo = await consumers.info(stream!, name).catch(nullIfMissing);
      if (consumerInfo === null) return [];
      const subject = isExternal
        ? await subjectOf(jetstream, consumerInfo)
        : consumerInfo.config.filter_subject ?? decodeJetStreamName(stream!);
      // Skip the queues of other namespaces. For external topics the prefix is empty, because their queues are in no
      // namespace.
      if (!subject.startsWith(prefix)) return [];
      const oldestTimes = await Promise.all(
        [consumerInfo, redeliveryConsumer].map(async (consumer) =>
          // Leave out the delivered events, because the server does not say which of them wait for a retry.
          await oldestUnhandledTimeOf(jetstream, { ...consumer, num_ack_pending: 0 }) ?? Infinity
        ),
      );
      return [{
        topic: subject.slice(prefix.length),
        queue: isExternal ? name : decodeJetStreamName(name.split("+")[0]!),
        members: redeliveryConsumer.num_waiting,
        waiting: consumerInfo.num_pending + consumerInfo.num_ack_pending + redeliveryConsumer.num_pending +
          redeliveryConsumer.num_ack_pending,
        oldest: oldestTimes.some(Number.isFinite) ? Math.min(...oldestTimes) : undefined,
        ...consumerInfo.paused && { paused: true },
      }];
    }),
  );
  return states.flat();
}

/**
 * Returns the subject that a JetStream consumer delivers. If another program has created the consumer without a filter,
 * this is the stream's subject: muon joins such a consumer only if it has a single subject.
 */
async function subjectOf({ manager }: JetStream, { config, stream_name }: ConsumerInfo): Promise<string> {
  return config.filter_subject || config.filter_subjects?.[0] ||
    (await manager.streams.info(stream_name)).config.subjects?.[0] || "";
}

/** Returns `null` if an error says that a stream, consumer or message does not exist. Rethrows any other error. */
export function nullIfMissing(error: unknown): null {
  if (isMissing(error)) return null;
  throw error;
}
