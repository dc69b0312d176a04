/**
 * Queues on the server. Each has two consumers: one of its topic's stream, and one for events that are delivered again.
 *
 * @module
 */

import type { ConsumerConfig, ConsumerInfo, StreamInfo } from "@nats-io/jetstream";
import type { QueueState, ReadFrom } from "../../../../runtime/broker/broker.ts";
import { addWithinLimits } from "./limits.ts";
import { startOf } from "./read.ts";
import { isMissing, type JetStream, nameOf, NANOS, textOfName } from "./streams.ts";

/** A subscription without a queue is deleted after so long without its process, in ms. */
const NAMELESS = 300_000;
/** Maximum number of events of a queue that are being handled or wait for another delivery. */
const UNFINISHED = 100_000;

/** A queue's place on the server. */
export interface Place {
  /** Name of the topic's stream. */
  readonly stream: string;
  /** Name of the queue's consumer in there. */
  readonly name: string;
}

/**
 * Returns the place of a queue. A stream that somebody else created may have several topics.
 *
 * @param of `isExact`: whether the consumer has exactly the queue's name, as on an external topic.
 */
export function placeOf(
  stream: string,
  { subject, queue, isExact }: {
    readonly subject: string;
    readonly queue: string;
    readonly isExact: boolean;
  },
): Place {
  if (isExact) return { stream, name: queue };
  return { stream, name: nameOf(queue) + (stream === nameOf(subject) ? "" : `+${nameOf(subject)}`) };
}

/** Options of {@link addConsumers}. */
export interface ConsumersOptions extends Place {
  /** The topic. */
  readonly topic: string;
  /** Whether the queue stays without members. */
  readonly durable: boolean;
  /** Where it begins if it is new. */
  readonly from: ReadFrom;
  /** How long an event stays with a member, in ms. `set`: change it in an existing queue, too. */
  readonly lease: { readonly ms: number; readonly set: boolean };
  /** Throws if the queue cannot continue a consumer that exists. Nothing has been changed then. */
  readonly check: (found: ConsumerInfo) => void;
}

/** The consumers of a queue. */
export interface Consumers {
  /** The consumer of the topic's stream. */
  readonly info: ConsumerInfo;
  /** Whether that consumer is new. */
  readonly added: boolean;
  /** The consumer of the events that are delivered again. */
  readonly copies: ConsumerInfo;
}

/** The latest {@link addConsumers} of each queue on a connection. */
const adding = new WeakMap<JetStream, Map<string, Promise<unknown>>>();

/**
 * Adds what is missing of a queue's consumers. The members of a queue take turns, so that the second finds the consumer
 * of the first. Otherwise, NATS 2.9 would change its subject.
 */
export function addConsumers(jetstream: JetStream, options: ConsumersOptions): Promise<Consumers> {
  const queues = adding.get(jetstream) ?? new Map<string, Promise<unknown>>();
  adding.set(jetstream, queues);
  const key = `${options.stream} ${options.name}`;
  const added = Promise.resolve(queues.get(key)).then(() => addInTurn(jetstream, options));
  const turn: Promise<unknown> = added.catch(() => {}).then(() =>
    queues.get(key) === turn && queues.delete(key)
  );
  queues.set(key, turn);
  return added;
}

async function addInTurn(
  { manager: { consumers }, layout: { prefix, redelivery } }: JetStream,
  { stream, name, topic, durable, from, lease, check }: ConsumersOptions,
): Promise<Consumers> {
  const ack_wait = Math.round(lease.ms) * NANOS;
  const existing = await consumers.info(stream, name).catch(nullIfMissing);
  if (existing !== null) check(existing);
  const add = async (
    stream: string,
    config: Partial<ConsumerConfig> & { readonly name: string },
    known: ConsumerInfo | null = null,
  ): Promise<Omit<Consumers, "copies">> => {
    const found = known ?? await consumers.info(stream, config.name).catch(nullIfMissing);
    if (found !== null) {
      const stays = !lease.set || found.config.ack_wait === ack_wait;
      return {
        info: stays ? found : await consumers.update(stream, config.name, { ack_wait }),
        added: false,
      };
    }
    const info = await addWithinLimits(consumers, stream, {
      ...config,
      ...(durable ? { durable_name: config.name } : { inactive_threshold: NAMELESS * NANOS }),
      ack_policy: "explicit",
      ack_wait,
      max_deliver: -1,
      max_ack_pending: UNFINISHED,
    });
    return { info, added: true };
  };
  const { info: copies } = await add(redelivery.name, {
    name: `${stream}+${name}`,
    filter_subject: `${redelivery.prefix}${stream}.${name}`,
    deliver_policy: "all",
  });
  const own = await add(stream, { name, filter_subject: prefix + topic, ...startOf(from) }, existing);
  // Another process may have created it meanwhile.
  if (existing === null && !own.added) check(own.info);
  return { ...own, copies };
}

/** Whether a consumer delivers other subjects than a topic's. Another program may have created it under a queue's name. */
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

/** Deletes a queue's consumers, and what waits for another delivery. */
export async function deleteConsumers(
  { manager, layout: { redelivery } }: JetStream,
  { stream, name }: Place,
): Promise<void> {
  await manager.consumers.delete(stream, name).catch(nullIfMissing);
  await manager.consumers.delete(redelivery.name, `${stream}+${name}`).catch(nullIfMissing);
  await manager.streams.purge(redelivery.name, { filter: `${redelivery.prefix}${stream}.${name}` }).catch(
    nullIfMissing,
  );
}

/** Returns when the oldest event that a consumer has not handled was stored, in ms since the epoch. */
export async function oldestOf({ manager }: JetStream, info: ConsumerInfo): Promise<number | undefined> {
  const { stream_name, config, num_pending, num_ack_pending, ack_floor, delivered } = info;
  if (num_pending + num_ack_pending === 0) return undefined;
  // Until the first acknowledgement, NATS 2.9 reports a floor of 0, also for a queue that has begun later.
  const floor = ack_floor.stream_seq || Math.max(0, delivered.stream_seq - delivered.consumer_seq);
  const seq = (num_ack_pending > 0 ? floor : delivered.stream_seq) + 1;
  const next = { seq, next_by_subj: config.filter_subject ?? ">" };
  return (await manager.streams.getMessage(stream_name, next).catch(nullIfMissing))?.time.getTime();
}

/** Returns the queues with a name. Each member has one request open at the second consumer. */
export async function queuesOf(jetstream: JetStream): Promise<QueueState[]> {
  const { manager: { consumers }, layout: { prefix, redelivery, isExternal } } = jetstream;
  const all = await Array.fromAsync(consumers.list(redelivery.name)).catch(nullIfMissing) ?? [];
  const states = await Promise.all(all.map(async (again): Promise<QueueState[]> => {
    const [stream, name] = again.config.filter_subject?.slice(redelivery.prefix.length).split(".") ?? [];
    if (!again.config.durable_name || name === undefined) return [];
    const info = await consumers.info(stream!, name).catch(nullIfMissing);
    if (info === null) return [];
    const subject = isExternal
      ? await subjectOf(jetstream, info)
      : info.config.filter_subject ?? textOfName(stream!);
    // The queue of an external topic is in no namespace.
    if (!subject.startsWith(prefix)) return [];
    const times = await Promise.all(
      [info, again].map(async (one) => await oldestOf(jetstream, one) ?? Infinity),
    );
    return [{
      topic: subject.slice(prefix.length),
      queue: isExternal ? name : textOfName(name.split("+")[0]!),
      members: again.num_waiting,
      waiting: info.num_pending + info.num_ack_pending + again.num_pending + again.num_ack_pending,
      oldest: times.some(Number.isFinite) ? Math.min(...times) : undefined,
    }];
  }));
  return states.flat();
}

/** Another program may have created a consumer without a filter. muon joins it only if it has a single subject. */
async function subjectOf({ manager }: JetStream, { config, stream_name }: ConsumerInfo): Promise<string> {
  return config.filter_subject || config.filter_subjects?.[0] ||
    (await manager.streams.info(stream_name)).config.subjects?.[0] || "";
}

function nullIfMissing(error: unknown): null {
  if (isMissing(error)) return null;
  throw error;
}
