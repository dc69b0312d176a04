/**
 * Stores delayed events in JetStream, and publishes them when they are due.
 *
 * @module
 */

import type { JsMsg } from "@nats-io/jetstream";
import { type Message, RefusedMessage, type ScheduledState } from "../../../../runtime/broker/broker.ts";
import {
  OCCURRENCE_HEADER,
  retryDelay,
  type ScheduledMessage,
  type ScheduledQuery,
  soonestOf,
} from "../../../../runtime/broker/rules.ts";
import type { ScheduleStore } from "../../../../runtime/broker/create_broker.ts";
import { failureOf } from "../../../../runtime/base/system/server_errors.ts";
import type { Clock } from "../../../../runtime/base/system/clock.ts";
import { text, utf8 } from "../../../../runtime/base/util/bytes.ts";
import { JETSTREAM_CODES, type JetStreamApi } from "../../client/jetstream.ts";
import type { Nats } from "../../client/nats.ts";
import { checkSize } from "../message.ts";
import { PullSizeEstimator } from "./limits.ts";
import { encodeStored, readStored, RESERVED_HEADER_BYTES } from "./stored_message.ts";
import {
  decodeJetStreamName,
  encodeJetStreamName,
  hasJetStreamCode,
  isMissing,
  type JetStream,
  NANOS_PER_MS,
  type Streams,
} from "./streams.ts";

/**
 * A value that is stored instead of an event's due time. It means that the event is being published, and can no longer
 * be canceled.
 */
const DUE_NOW = 0;
/** The name of the JetStream consumer that all processes share to receive delayed events. */
const SHARED_CONSUMER_NAME = "muon";
/** How long a pull request waits for delayed events, and how often a process checks whether their stream exists, in ms. */
const POLL_INTERVAL = 5_000;
/**
 * The longest redelivery delay that is requested from the server at one time, in ms. An event that is due later is
 * delayed again.
 */
const MAX_REDELIVERY_DELAY = 86_400_000;
/** The retry backoff for a delayed event that its topic has refused, in ms. */
const REFUSED_EVENT_BACKOFF = { backoff: 100, maxBackoff: 30_000 };
/** How long a process stops publishing delayed events to a topic after the server has denied it the permission, in ms. */
const DENIED_TOPIC_RETRY_DELAY = 300_000;
/** The maximum length of an event id, after it is encoded as part of a subject. */
const MAX_ID_LENGTH = 1_024;
/** The maximum number of delayed events that a search reads concurrently. */
const MAX_CONCURRENT_READS = 64;
/** The maximum number of delayed events that a process receives in one pull request. */
const MAX_PULL_BATCH = 256;

/** Options of {@link jetStreamSchedule}. */
export interface JetStreamScheduleOptions {
  /** The NATS connection. */
  readonly nats: Nats;
  /** The JetStream clients of the connection. */
  readonly jetstream: JetStream;
  /** Translates the server's refusals into muon's errors. */
  readonly api: JetStreamApi;
  /** Creates the stream of delayed events, and writes to it. */
  readonly streams: Streams;
  /** The clock that decides when an event is due. */
  readonly clock: Clock;
  /** Stores an encoded event in its topic. The server stores only one event for each `id`. */
  readonly publish: (
    topic: string,
    event: { readonly data: Uint8Array; readonly id: string },
  ) => Promise<void>;
}

/**
 * Creates the store of delayed events. Each event has its own subject in the stream `muon_later`. A process that
 * receives an event too early asks the server to redeliver it after a delay, so the server acts as the timer.
 */
export function jetStreamSchedule(options: JetStreamScheduleOptions): ScheduleStore {
  const { nats, api, jetstream, streams, clock, publish } = options;
  const { delayedEvents: delayedStream } = jetstream.layout;
  const subjectOf = (topic: string, id: string): string =>
    `${encodeJetStreamName(topic)}.${encodeJetStreamName(id) || "="}`;

  /**
   * For each topic to which this process may not publish: the time until which it leaves the topic's events to other
   * processes.
   */
  const deniedUntilByTopic = new Map<string, number>();
  const receivedSizes = new PullSizeEstimator();

  function redeliverWithBackoff(message: JsMsg): void {
    if (nats.connected) message.nak(retryDelay(REFUSED_EVENT_BACKOFF, message.info.deliveryCount, 1));
  }

  async function receiveDelayedEvent(message: JsMsg): Promise<void> {
    const { subject, seq } = message;
    const { at: dueAt, data } = decodeWithDueTime(message.data);
    const timeUntilDue = dueAt - clock.wall();
    if (timeUntilDue > 0) return message.nak(Math.ceil(Math.min(timeUntilDue, MAX_REDELIVERY_DELAY)));
    if (dueAt === DUE_NOW) {
      if (clock.now() < (deniedUntilByTopic.get(topicOf(subject)) ?? 0)) return redeliverWithBackoff(message);
      await publish(topicOf(subject), {
        data,
        id: `later.${seq}.${message.timestampNanos}`,
      });
    } else {
      // Mark the event as due, on the condition that it is unchanged. So either this write or a concurrent `cancel`
      // succeeds, but not both.
      await streams.send(delayedStream, {
        subject: subject.slice(delayedStream.prefix.length),
        data: encodeWithDueTime(DUE_NOW, data),
        after: seq,
      }).catch((error) => {
        if (!hasJetStreamCode(error, JETSTREAM_CODES.wrongSequence)) throw error;
      });
    }
    message.ack();
  }

  async function addConsumer(): Promise<void> {
    await jetstream.manager.consumers.add(delayedStream.name, {
      durable_name: SHARED_CONSUMER_NAME,
      ack_policy: "explicit",
      ack_wait: POLL_INTERVAL * NANOS_PER_MS,
      max_deliver: -1,
      // Set no limit: each event is unacknowledged until it is due, so any limit would delay events. Accounts that have
      // a limit also accept -1.
      max_ack_pending: -1,
    });
  }

  /** Returns the delayed event that is stored under a subject, unless the event is gone or is already being published. */
  async function findWaitingEvent(
    subject: string,
  ): Promise<ReturnType<typeof decodeWithDueTime> & { readonly seq: number } | undefined> {
    const storedMessage = await jetstream.manager.streams.getMessage(delayedStream.name, {
      last_by_subj: subject,
    })
      .catch(
        (error) => {
          if (!isMissing(error)) throw error;
        },
      );
    if (!storedMessage) return undefined;
    const { at: dueAt, data } = decodeWithDueTime(storedMessage.data);
    return dueAt === DUE_NOW ? undefined : { at: dueAt, data, seq: storedMessage.seq };
  }

  async function subjectsMatching(filter: string): Promise<string[]> {
    const { state } = await jetstream.manager.streams.info(delayedStream.name, { subjects_filter: filter });
    return Object.keys(state.subjects ?? {});
  }

  /**
   * Yields the delayed events that match a query. It must read every matching event, because the stream is not ordered
   * by due time.
   */
  async function* findMatchingEvents({ topic, id }: ScheduledQuery): AsyncGenerator<ScheduledMessage, void> {
    const filter = [topic, id].map((part) => part === undefined ? "*" : encodeJetStreamName(part) || "=")
      .join(".");
    const subjects = topic !== undefined && id !== undefined
      ? encodeJetStreamName(id).length > MAX_ID_LENGTH ? [] : [delayedStream.prefix + filter]
      : await subjectsMatching(delayedStream.prefix + filter);
    const sizeEstimator = new PullSizeEstimator();
    while (subjects.length > 0) {
      const batch = subjects.splice(-Math.min(MAX_CONCURRENT_READS, sizeEstimator.count));
      for (const [index, storedMessage] of (await Promise.all(batch.map(findWaitingEvent))).entries()) {
        if (storedMessage === undefined) continue;
        sizeEstimator.recordMessageSize(storedMessage.data.length);
        yield { topic: topicOf(batch[index]!), at: storedMessage.at, message: messageOf(storedMessage) };
      }
    }
  }

  return {
    async add(topic, message, { at: dueAt }) {
      if (encodeJetStreamName(message.id).length > MAX_ID_LENGTH) {
        throw new RefusedMessage(
          `the id of an event for later is too long: use at most ${MAX_ID_LENGTH} letters and digits`,
        );
      }
      const data = encodeStored(topic, { message, before: 0 });
      checkSize(topic, data.length + RESERVED_HEADER_BYTES, nats.connection);
      try {
        // Create the topic's stream now, so that it gets the retention setting of the publishing process.
        await streams.of(topic);
        await streams.send(delayedStream, {
          subject: subjectOf(topic, message.id),
          data: encodeWithDueTime(dueAt, data),
        });
      } catch (error) {
        throw api.explain("store the event", error);
      }
    },

    async cancel(topic, id, occurrence) {
      if (encodeJetStreamName(id).length > MAX_ID_LENGTH) return false;
      try {
        const storedMessage = await findWaitingEvent(delayedStream.prefix + subjectOf(topic, id));
        return storedMessage !== undefined &&
          (occurrence === undefined || messageOf(storedMessage).header[OCCURRENCE_HEADER] === occurrence) &&
          await jetstream.manager.streams.deleteMessage(delayedStream.name, storedMessage.seq, false);
      } catch (error) {
        if (isMissing(error)) return false;
        throw nats.error("cancel the event", error);
      }
    },

    findScheduled: (query) =>
      soonestOf(findMatchingEvents(query), query).catch((error): ScheduledMessage[] => {
        if (isMissing(error)) return [];
        throw nats.error("list the events for later", error);
      }),

    async deliverNow(topic, id) {
      const subject = subjectOf(topic, id);
      for (;;) {
        try {
          const storedMessage = await findWaitingEvent(delayedStream.prefix + subject);
          if (storedMessage === undefined) return false;
          await streams.send(delayedStream, {
            subject,
            data: encodeWithDueTime(DUE_NOW, storedMessage.data),
            after: storedMessage.seq,
          });
          return true;
        } catch (error) {
          if (!hasJetStreamCode(error, JETSTREAM_CODES.wrongSequence)) {
            throw nats.error("deliver the event", error);
          }
        }
      }
    },

    async release(signal, onRefused) {
      // Check whether the stream exists by listing stream names, because every account that may publish may also list
      // them.
      if (
        (await jetstream.manager.streams.names(delayedStream.config.subjects[0]).next()).every((name) =>
          name !== delayedStream.name
        )
      ) {
        return POLL_INTERVAL;
      }
      const consumer = await jetstream.client.consumers.get(delayedStream.name, SHARED_CONSUMER_NAME).catch(
        async (error) => {
          if (!isMissing(error)) throw error;
          await addConsumer();
          return await jetstream.client.consumers.get(delayedStream.name, SHARED_CONSUMER_NAME);
        },
      );
      const { max_batch } = (await consumer.info(true)).config;
      const count = Math.min(MAX_PULL_BATCH, receivedSizes.count, max_batch || Infinity);
      const messages = await consumer.fetch({ max_messages: count, expires: POLL_INTERVAL });
      const stop = (): void => void messages.close();
      if (signal.aborted) stop();
      signal.addEventListener("abort", stop, { once: true });
      const pendingReceives: Promise<void>[] = [];
      try {
        for await (const message of messages) {
          receivedSizes.recordMessageSize(message.data.length);
          pendingReceives.push(
            receiveDelayedEvent(message).catch((error) => {
              const topic = topicOf(message.subject);
              if (failureOf(error) === "denied") {
                deniedUntilByTopic.set(topic, clock.now() + DENIED_TOPIC_RETRY_DELAY);
              }
              onRefused(topic, error);
              redeliverWithBackoff(message);
            }),
          );
        }
      } finally {
        signal.removeEventListener("abort", stop);
      }
      await Promise.all(pendingReceives);
      return 0;
    },

    async list() {
      const countsByTopic = new Map<string, number>();
      try {
        const { state } = await jetstream.manager.streams.info(delayedStream.name, {
          subjects_filter: delayedStream.config.subjects[0],
        });
        for (const subject of Object.keys(state.subjects ?? {})) {
          const topic = topicOf(subject);
          countsByTopic.set(topic, (countsByTopic.get(topic) ?? 0) + 1);
        }
      } catch (error) {
        if (!isMissing(error)) throw nats.error("list the events for later", error);
      }
      return Array.from(
        countsByTopic,
        ([topic, count]): ScheduledState => ({ topic, count, next: undefined }),
      );
    },
  };
}

function topicOf(subject: string): string {
  return decodeJetStreamName(subject.split(".").at(-2)!);
}

/** Prefixes an encoded event with a line that has its due time, in ms since the epoch. */
function encodeWithDueTime(dueAt: number, event: Uint8Array): Uint8Array {
  const line = utf8(`${dueAt}\n`);
  const bytes = new Uint8Array(line.length + event.length);
  bytes.set(line);
  bytes.set(event, line.length);
  return bytes;
}

function decodeWithDueTime(bytes: Uint8Array): { readonly at: number; readonly data: Uint8Array } {
  const lineEnd = bytes.indexOf(10);
  return { at: Number(text(bytes.subarray(0, lineEnd))), data: bytes.subarray(lineEnd + 1) };
}

function messageOf({ data }: { readonly data: Uint8Array }): Message {
  return readStored({ subject: "", data, headers: undefined }, "").message;
}
