/**
 * Events for later in JetStream.
 *
 * @module
 */

import type { JsMsg } from "@nats-io/jetstream";
import { RefusedMessage, type ScheduledState } from "../../../../runtime/broker/broker.ts";
import { retryDelay } from "../../../../runtime/broker/delivery_policy.ts";
import {
  type ScheduledMessage,
  type ScheduledQuery,
  soonestOf,
} from "../../../../runtime/broker/scheduled.ts";
import type { ScheduleStore } from "../../../../runtime/broker/scheduler.ts";
import { failureOf } from "../../../../runtime/engine_support/errors.ts";
import type { Clock } from "../../../../runtime/system/clock.ts";
import { text, utf8 } from "../../../../runtime/util/bytes.ts";
import { CODES, type JetStreamApi } from "../../client/jetstream.ts";
import type { Nats } from "../../client/nats.ts";
import { checkSize } from "../message.ts";
import { PullSizes } from "./limits.ts";
import { encodeStored, HEADERS, readStored } from "./stored_message.ts";
import { isCode, isMissing, type JetStream, nameOf, NANOS, type Streams, textOfName } from "./streams.ts";

/** In place of a time: the event is being published, and cannot be canceled any more. */
const DUE = 0;
/** The consumer that all processes share. */
const CONSUMER = "muon";
/** How long a request waits for events, and how often to look whether the stream exists, in ms. */
const LOOK = 5_000;
/** Longest time for which the server holds an event back at once, in ms. */
const DAY = 86_400_000;
/** Delay of an event that its topic has refused, in ms. */
const REFUSED = { backoff: 100, maxBackoff: 30_000 };
/** How long a process that lacks the right to a topic does not try again, in ms. */
const DENIED = 300_000;
/** Maximum length of an id in a subject. */
const MAX_ID = 1_024;
/** The most events that a search reads at a time. */
const READS = 64;
/** The most events that a process receives at a time. */
const BATCH = 256;

/** Options of {@link jetStreamSchedule}. */
export interface JetStreamScheduleOptions {
  /** The connection. */
  readonly nats: Nats;
  /** JetStream on it. */
  readonly jetstream: JetStream;
  /** Explains the refusals of the server. */
  readonly api: JetStreamApi;
  /** Creates the stream. */
  readonly streams: Streams;
  /** Clock. */
  readonly clock: Clock;
  /** Stores an encoded event in its topic. The server stores it once for each `id`. */
  readonly publish: (
    topic: string,
    event: { readonly data: Uint8Array; readonly id: string },
  ) => Promise<void>;
}

/**
 * Keeps each event under a subject of its own in the stream `muon_later`. A process that receives one too early gives it
 * back with a delay, so the server is the timer.
 */
export function jetStreamSchedule(options: JetStreamScheduleOptions): ScheduleStore {
  const { nats, api, jetstream: { client, manager, layout: { later } }, streams, clock, publish } = options;
  const subjectOf = (topic: string, id: string): string => `${nameOf(topic)}.${nameOf(id) || "="}`;

  /** Until when each topic is left to other processes, as this one may not publish there. */
  const denied = new Map<string, number>();
  const receivedSizes = new PullSizes();

  function giveBack(message: JsMsg): void {
    if (nats.connected) message.nak(retryDelay(REFUSED, message.info.deliveryCount, 1));
  }

  async function receive(message: JsMsg): Promise<void> {
    const { subject, seq } = message;
    const { at, data } = readTimed(message.data);
    const wait = at - clock.wall();
    if (wait > 0) return message.nak(Math.ceil(Math.min(wait, DAY)));
    if (at === DUE) {
      if (clock.now() < (denied.get(topicOf(subject)) ?? 0)) return giveBack(message);
      await publish(topicOf(subject), {
        data,
        id: `later.${seq}.${message.timestampNanos}`,
      });
    } else {
      // Either this or `cancel` succeeds.
      await streams.send(later, {
        subject: subject.slice(later.prefix.length),
        data: timed(DUE, data),
        after: seq,
      }).catch((error) => {
        if (!isCode(error, CODES.wrongSequence)) throw error;
      });
    }
    message.ack();
  }

  async function addConsumer(): Promise<void> {
    await manager.consumers.add(later.name, {
      durable_name: CONSUMER,
      ack_policy: "explicit",
      ack_wait: LOOK * NANOS,
      max_deliver: -1,
      // Each event is pending until it is due, so any limit would delay events. Accounts with a limit accept -1, too.
      max_ack_pending: -1,
    });
  }

  /** Returns the event under a subject of the stream, unless it is gone or being published. */
  async function waiting(
    subject: string,
  ): Promise<ReturnType<typeof readTimed> & { readonly seq: number } | undefined> {
    const found = await manager.streams.getMessage(later.name, { last_by_subj: subject }).catch((error) => {
      if (!isMissing(error)) throw error;
    });
    if (!found) return undefined;
    const { at, data } = readTimed(found.data);
    return at === DUE ? undefined : { at, data, seq: found.seq };
  }

  /** The stream has no order by time, so this reads every event that matches. */
  async function* candidates({ topic, id }: ScheduledQuery): AsyncGenerator<ScheduledMessage, void> {
    const filter = [topic, id].map((part) => part === undefined ? "*" : nameOf(part) || "=").join(".");
    const { state } = await manager.streams.info(later.name, { subjects_filter: later.prefix + filter });
    const subjects = Object.keys(state.subjects ?? {});
    const sizes = new PullSizes();
    while (subjects.length > 0) {
      const batch = subjects.splice(-Math.min(READS, sizes.count));
      for (const [index, found] of (await Promise.all(batch.map(waiting))).entries()) {
        if (found === undefined) continue;
        sizes.note(found.data.length);
        const { message } = readStored({ subject: "", data: found.data, headers: undefined }, "");
        yield { topic: topicOf(batch[index]!), at: found.at, message };
      }
    }
  }

  return {
    async add(topic, message, { at }) {
      if (nameOf(message.id).length > MAX_ID) {
        throw new RefusedMessage(
          `the id of an event for later is too long: use at most ${MAX_ID} letters and digits`,
        );
      }
      const data = encodeStored(topic, { message, before: 0 });
      checkSize(topic, data.length + HEADERS, nats.connection);
      try {
        // The topic gets the retention of its publisher.
        await streams.of(topic);
        await streams.send(later, { subject: subjectOf(topic, message.id), data: timed(at, data) });
      } catch (error) {
        throw api.explain("store the event", error);
      }
    },

    async cancel(topic, id) {
      if (nameOf(id).length > MAX_ID) return false;
      try {
        const found = await waiting(later.prefix + subjectOf(topic, id));
        return found !== undefined && await manager.streams.deleteMessage(later.name, found.seq, false);
      } catch (error) {
        if (isMissing(error)) return false;
        throw nats.error("cancel the event", error);
      }
    },

    findScheduled: (query) =>
      soonestOf(candidates(query), query).catch((error): ScheduledMessage[] => {
        if (isMissing(error)) return [];
        throw nats.error("list the events for later", error);
      }),

    async deliverNow(topic, id) {
      const subject = subjectOf(topic, id);
      for (;;) {
        try {
          const found = await waiting(later.prefix + subject);
          if (found === undefined) return false;
          await streams.send(later, { subject, data: timed(DUE, found.data), after: found.seq });
          return true;
        } catch (error) {
          if (!isCode(error, CODES.wrongSequence)) throw nats.error("deliver the event", error);
        }
      }
    },

    async release(signal, refused) {
      // Anyone who may publish may list names.
      if (
        (await manager.streams.names(later.config.subjects[0]).next()).every((name) => name !== later.name)
      ) {
        return LOOK;
      }
      const consumer = await client.consumers.get(later.name, CONSUMER).catch(async (error) => {
        if (!isMissing(error)) throw error;
        await addConsumer();
        return await client.consumers.get(later.name, CONSUMER);
      });
      const { max_batch } = (await consumer.info(true)).config;
      const count = Math.min(BATCH, receivedSizes.count, max_batch || Infinity);
      const messages = await consumer.fetch({ max_messages: count, expires: LOOK });
      const stop = (): void => void messages.close();
      if (signal.aborted) stop();
      signal.addEventListener("abort", stop, { once: true });
      const received: Promise<void>[] = [];
      try {
        for await (const message of messages) {
          receivedSizes.note(message.data.length);
          received.push(
            receive(message).catch((error) => {
              const topic = topicOf(message.subject);
              if (failureOf(error) === "denied") denied.set(topic, clock.now() + DENIED);
              refused(topic, error);
              giveBack(message);
            }),
          );
        }
      } finally {
        signal.removeEventListener("abort", stop);
      }
      await Promise.all(received);
      return 0;
    },

    async list() {
      const counts = new Map<string, number>();
      try {
        const { state } = await manager.streams.info(later.name, {
          subjects_filter: later.config.subjects[0],
        });
        for (const subject of Object.keys(state.subjects ?? {})) {
          const topic = topicOf(subject);
          counts.set(topic, (counts.get(topic) ?? 0) + 1);
        }
      } catch (error) {
        if (!isMissing(error)) throw nats.error("list the events for later", error);
      }
      return Array.from(counts, ([topic, count]): ScheduledState => ({ topic, count, next: undefined }));
    },
  };
}

function topicOf(subject: string): string {
  return textOfName(subject.split(".").at(-2)!);
}

/** Puts a line with its time, in ms since the epoch, before an encoded event. */
function timed(at: number, event: Uint8Array): Uint8Array {
  const line = utf8(`${at}\n`);
  const bytes = new Uint8Array(line.length + event.length);
  bytes.set(line);
  bytes.set(event, line.length);
  return bytes;
}

function readTimed(bytes: Uint8Array): { readonly at: number; readonly data: Uint8Array } {
  const end = bytes.indexOf(10);
  return { at: Number(text(bytes.subarray(0, end))), data: bytes.subarray(end + 1) };
}
