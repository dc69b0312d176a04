/**
 * Encodes events for an outbox.
 *
 * @module
 */

import { RefusedMessage, type ScheduledMessage } from "../../runtime/broker/broker.ts";
import { OCCURRENCE_HEADER, occurrenceOf, withOccurrence } from "../../runtime/broker/rules.ts";
import { brokerOf } from "../../runtime/broker/routes.ts";
import type { Codecs } from "../../runtime/codec/codecs.ts";
import type { PublishOptions } from "../../runtime/base/model/call.ts";
import type { ResourceContext, Topic } from "../../runtime/base/model/context.ts";
import { checkSingleTopic } from "../../runtime/base/model/definition.ts";
import { isSystemTopic, noBrokerError } from "../../runtime/broker/no_broker.ts";
import { checkEventId, dueTime, NO_BROKER } from "../../runtime/base/model/event.ts";
import { Metadata } from "../../runtime/base/model/metadata.ts";
import { takeOptions } from "../../runtime/base/model/passed_value.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import type { Parent } from "../../runtime/server/server_call.ts";
import {
  checkGuarantees,
  checkMetadataKeys,
  initialMetadataOf,
  type PreparedEvent,
  prepareEvent,
} from "../../runtime/events/preparation.ts";
import {
  ACCOUNT_HEADER,
  eventCredentials,
  hasCredentials,
  inheritedAccount,
  type Sealed,
  stripCredentials,
} from "../../runtime/events/credentials.ts";
import { processOf } from "../../runtime/mesh/process.ts";
import { type Entropy, uuid } from "../../runtime/base/system/entropy.ts";
import { isBytes, utf8 } from "../../runtime/base/util/bytes.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import { headersOfRecordFormat } from "./internal/record_format.ts";

/**
 * The header that holds the name of the service that wrote an event. Like all headers that begin with `Micro-Outbox`,
 * it is not published with the event.
 */
export const WRITER_HEADER = "Micro-Outbox-Service";

/**
 * The header of an event whose interceptors have run at its write. For an event without it, such as one that a release
 * before 0.2.0 has stored, they run when it is published.
 */
export const INTERCEPTED_HEADER = "Micro-Outbox-Intercepted";

/** The header with a random id of the write that has stored an event. Events of releases before 0.4.0 lack it. */
export const WRITE_ID_HEADER = "Micro-Outbox-Write";

/** The header of a timer of `publish` that has replaced a write's. It is complete, and goes to the broker as it is. */
export const COMPLETE_HEADER = "Micro-Outbox-Complete";

/** An event that was committed and is not published yet. */
export interface WaitingEvent {
  /** The id under which the event is published. It stays the same if the event is published twice. */
  readonly id: string;
  /** Name of the topic. */
  readonly topic: string;
  /** The key that keeps related events in order, or `undefined` if the event has no key. */
  readonly key: string | undefined;
  /** The event's metadata, and the headers that say how the body is encoded. */
  readonly header: Readonly<Record<string, string>>;
  /** The encoded event. */
  readonly body: Uint8Array;
  /**
   * The broker to which the event must be published. A store saves this separately from the event.
   * @default {any broker}
   */
  readonly broker?: string | undefined;
  /** The time from which the event is waiting to be published, in ms since the epoch. @default {unknown} */
  readonly time?: number | undefined;
  /** When a delayed event is due, in ms since the epoch. @default {the event is due now} */
  readonly at?: number | undefined;
  /**
   * In an SQL outbox, the id of the lane of the service that wrote the event.
   * @default {the lane that all services share}
   */
  readonly lane?: string | undefined;
}

/** Options for an event in an outbox. They mean the same as the options of `publish`. */
export type OutboxPublishOptions = Pick<
  PublishOptions,
  "id" | "key" | "metadata" | "delay" | "at" | "headers" | "raw" | "tombstone"
>;

/** An event to publish with a write. Created by {@link event}. */
export interface EventToPublish {
  /** The topic to publish the event to. */
  readonly topic: Topic;
  /** The event's value. */
  readonly event: unknown;
  /** The options for publishing the event. */
  readonly options: OutboxPublishOptions;
}

/**
 * Creates an event for the option `publish` of a write to a bucket.
 *
 * @example
 * ```ts
 * await ctx.use(orders).set(id, order, { publish: event(orderPlaced, order) });
 * ```
 */
export function event<S extends StandardSchemaV1>(
  topic: Topic<S> | string,
  event: S extends StandardSchemaV1<infer I, unknown> ? I : never,
  options: OutboxPublishOptions = {},
): EventToPublish {
  return { topic: topicOf(topic), event, options };
}

/** An event that has been captured from the caller of a write, with a copy of its options. */
export interface CapturedEvent extends Omit<EventToPublish, "event"> {
  /** The event's value. Call its method `keep` before any `await`, so that the caller's later changes do not affect it. */
  readonly prepared: PreparedEvent;
  /** The id that the interceptors have seen. @default {the option `id`, or a new id} */
  readonly id?: string;
  /** The event's metadata after the interceptors. @default {they have not run} */
  readonly metadata?: Metadata;
  /** That metadata after its credentials were replaced. @default {that is done when the event is encoded} */
  readonly sealed?: Sealed;
  /** The result of `checkEvent`, which a write that is repeated uses again. */
  checked?: { readonly result: CapturedEvent | undefined | Promise<CapturedEvent | undefined> };
}

/**
 * Prepares an event, and copies its options. Most mistakes in them are detected only later, by {@link encodeWaitingEvent}.
 *
 * @throws {TypeError} If `headers`, `raw` or `tombstone` is invalid.
 */
export function captureEvent(
  { topic, event, options }: EventToPublish,
  { codecs, context }: {
    readonly codecs: Codecs;
    readonly context: Partial<ResourceContext>;
  },
): CapturedEvent {
  const { broker } = processOf(context);
  const prepared = prepareEvent(event, { topic, options: options ?? {}, codecs, broker });
  const optionsCopy: { -readonly [K in keyof OutboxPublishOptions]: OutboxPublishOptions[K] } = takeOptions(
    options,
  );
  if (optionsCopy !== options && optionsCopy.metadata !== undefined) {
    optionsCopy.metadata = takeOptions(optionsCopy.metadata);
  }
  if (optionsCopy !== options && optionsCopy.at instanceof Date) optionsCopy.at = new Date(optionsCopy.at);
  return { topic, prepared, options: optionsCopy };
}

/** A schema that accepts any value, for a topic that is known only by its name. */
const ANY_VALUE_SCHEMA: StandardSchemaV1 = {
  "~standard": { version: 1, vendor: "muon", validate: (value) => ({ value }) },
};

/** Returns a topic unchanged. For a topic name, returns a topic that accepts any event. */
export function topicOf<T extends Pick<Topic, "name">>(topic: T | string): T | Topic {
  return typeof topic === "string" ? { name: topic, schema: ANY_VALUE_SCHEMA } : topic;
}

/**
 * Encodes an event for storage in an outbox. The event must already have been checked against its schema.
 *
 * @param writer `parent` is the call whose handler writes the event. The event inherits that call's trace and forwarded
 *   metadata.
 * @throws {TypeError | RangeError} If an option is invalid, or the topic is a pattern.
 * @throws {MuonError} `unimplemented`, if the event has a key, and the broker keeps no order.
 * @throws {RefusedMessage} If the broker is known to refuse an event of this size.
 */
export function encodeWaitingEvent(
  { topic, prepared, options, id: interceptedId, metadata: intercepted, sealed }: CapturedEvent,
  writer: {
    readonly context: Pick<ResourceContext, "use" | "system" | "brokerName">;
    readonly parent: Parent | undefined;
  },
): WaitingEvent {
  checkSingleTopic(topic.name);
  checkOptionNames(options, {
    names: ["id", "metadata", "key", "delay", "at", "headers", "raw", "tombstone"],
    of: "an event in an outbox",
  });
  const { use, brokerName, system: { clock, entropy } } = writer.context;
  if (brokerName() === NO_BROKER && !isSystemTopic(topic.name)) {
    throw noBrokerError(`An event on "${topic.name}"`);
  }
  const now = Math.floor(clock.wall());
  const dueAt = dueTime(options, now);
  const id = interceptedId ?? options.id ?? uuid(entropy);
  checkEventId(id, 'Option "id" of an event');
  const mergedMetadata = intercepted ?? initialMetadataOf(options, writer.parent);
  const { form, isExternal } = prepared.settings;
  const withoutCredentials = (headers: WaitingEvent["header"]): WaitingEvent["header"] =>
    stripCredentials(headers, { use, isExternal });
  const { metadata, account }: Sealed = isExternal
    ? { metadata: Metadata.from(withoutCredentials(mergedMetadata.toJSON())), account: undefined }
    : hasCredentials(mergedMetadata)
    ? sealed ?? use(eventCredentials).sealNow(mergedMetadata, writer.parent?.invocation)
    : { metadata: mergedMetadata, account: inheritedAccount(writer.parent?.invocation) };
  const metadataHeaders = metadata.toJSON();
  checkMetadataKeys(metadataHeaders);
  const { header, body } = prepared.encoded();
  const waitingEvent: WaitingEvent = {
    id,
    topic: topic.name,
    key: options.key,
    header: {
      ...metadataHeaders,
      ...header,
      ...headersOfRecordFormat({
        ...form,
        ...form?.headers && { headers: withoutCredentials(form.headers) },
        ...isExternal && { external: true },
      }),
      ...account !== undefined && { [ACCOUNT_HEADER]: account },
      ...intercepted !== undefined && { [INTERCEPTED_HEADER]: "1" },
      [WRITE_ID_HEADER]: newWriteId(entropy),
    },
    body,
    broker: brokerName(),
    time: dueAt ?? now,
    at: dueAt,
  };
  const { broker } = processOf(writer.context);
  if (broker !== undefined) checkGuarantees(brokerOf(broker, topic.name), topic.name, options);
  checkSize(waitingEvent, broker && brokerOf(broker, topic.name).can?.maxEvent);
  return dueAt === undefined
    ? waitingEvent
    : withOccurrence(waitingEvent, occurrenceOf(dueAt, uuid(entropy)));
}

/** Returns the event with which an outbox holds a timer of `publish`. */
export function waitingTimerOf(
  { topic, at, message: { id, key, header, body } }: ScheduledMessage,
  { brokerName, system: { entropy } }: Pick<ResourceContext, "system" | "brokerName">,
): WaitingEvent {
  const ownHeaders = {
    [COMPLETE_HEADER]: "1",
    [INTERCEPTED_HEADER]: "1",
    [WRITE_ID_HEADER]: newWriteId(entropy),
  };
  const dueAt = Math.ceil(at);
  return {
    id,
    topic,
    key,
    header: { ...header, ...ownHeaders },
    body,
    broker: brokerName(),
    time: dueAt,
    at: dueAt,
  };
}

/** Returns 62 random bits. They suffice, because only the events of one position in an outbox need to differ. */
function newWriteId(entropy: Entropy): string {
  return uuid(entropy).slice(-17);
}

/** Returns the names of the services that a process runs. */
export function serviceNamesOf(context: Partial<ResourceContext>): readonly string[] {
  return processOf(context).services?.map(({ name }) => name) ?? [];
}

/**
 * Adds a header with the service that wrote an event: the service of the current call, or else the first service of the
 * process. In a process without services, such as a mesh from `connect`, the event is returned unchanged.
 */
export function withWriterHeader(
  event: WaitingEvent,
  { context, parent }: { readonly context: Partial<ResourceContext>; readonly parent: Parent | undefined },
): WaitingEvent {
  const services = serviceNamesOf(context);
  const writer = services.find((name) => name === parent?.invocation?.service) ?? services[0];
  return writer === undefined ? event : { ...event, header: { ...event.header, [WRITER_HEADER]: writer } };
}

/** The allowance for headers that publishing adds to an event, such as its trace and namespace, in bytes. */
const ADDED_HEADER_BYTES = 400;

/**
 * Throws if an event is larger than the broker's limit. Without this check, the write would succeed, but its event
 * could never be published.
 */
function checkSize({ id, topic, key, header, body }: WaitingEvent, limit: number | undefined): void {
  if (limit === undefined) return;
  // Count the id and the topic twice, because a message also carries them as headers.
  const size = body.length + utf8(JSON.stringify([id, id, topic, topic, key, header])).length +
    ADDED_HEADER_BYTES;
  if (size <= limit) return;
  throw new RefusedMessage(
    `the event for "${topic}" has about ${size} bytes with its headers, and the broker takes at most ${limit}, so ` +
      "nothing was written: store the data, and publish its key",
  );
}

/**
 * Builds an event from the fields that were read from an outbox. Returns `undefined` if the fields are not a valid
 * event.
 */
export function parseWaitingEvent(fields: Readonly<Record<string, unknown>>): WaitingEvent | undefined {
  const { id, topic, key, header, body, time, at } = fields;
  const isText = (value: unknown) => typeof value === "string";
  const timeOf = (value: unknown) =>
    Number.isSafeInteger(value) && Number(value) > 0 ? Number(value) : undefined;
  if (!isText(id) || !isText(topic) || !isBytes(body)) return undefined;
  if (typeof header !== "object" || header === null || !Object.values(header).every(isText)) return undefined;
  return withOccurrenceOfOldTimer({
    id,
    topic,
    key: key === null || key === undefined ? undefined : String(key),
    header: header as WaitingEvent["header"],
    body,
    time: timeOf(time),
    at: timeOf(at),
  });
}

/**
 * Gives a timer that 7c65f33 has stored an occurrence id, which distinguishes timers that have the same event id. The
 * id is derived from the due time. A key-value store has that time in `at`, and an SQL database has it at the end of
 * the header's copy of the mark.
 */
function withOccurrenceOfOldTimer(event: WaitingEvent): WaitingEvent {
  if (event.header[OCCURRENCE_HEADER] !== undefined) return event;
  const dueTimeText = event.header["Micro-Outbox"]?.split(" until ")[1];
  const dueAt = event.at ?? new Date(dueTimeText ?? NaN).getTime();
  return Number.isNaN(dueAt) ? event : withOccurrence(event, occurrenceOf(dueAt));
}
