/**
 * Encodes events for an outbox.
 *
 * @module
 */

import type { OnDroppedKey } from "../../runtime/codec/codec.ts";
import { RefusedMessage } from "../../runtime/broker/broker.ts";
import { OCCURRENCE_HEADER, occurrenceOf, withOccurrence } from "../../runtime/broker/event_identity.ts";
import { brokerOf, externalBrokerOf } from "../../runtime/broker/routes.ts";
import type { Codecs } from "../../runtime/codec/codecs.ts";
import type { PublishOptions } from "../../runtime/model/call.ts";
import type { ResourceContext, Topic } from "../../runtime/model/context.ts";
import { checkSingleTopic, checkTopicName } from "../../runtime/model/definition.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { checkEventId, dueTime } from "../../runtime/model/event.ts";
import { FENCE, Metadata } from "../../runtime/model/metadata.ts";
import { REFUSED_VALUES } from "../../runtime/model/own_errors.ts";
import { takeOptions } from "../../runtime/model/passed_value.ts";
import type { StandardSchemaV1 } from "../../runtime/model/schema/schema.ts";
import type { Parent } from "../../runtime/server/server_call.ts";
import { PassedEvent } from "../../runtime/events/passed_event.ts";
import {
  ACCOUNT_HEADER,
  eventCredentials,
  hasCredentials,
  inheritedAccount,
  type Sealed,
  stripCredentials,
} from "../../runtime/events/event_credentials.ts";
import { recordFormOf } from "../../runtime/events/record_options.ts";
import { partsOf } from "../../runtime/mesh/own_parts.ts";
import { uuid } from "../../runtime/system/entropy.ts";
import { isBytes, utf8 } from "../../runtime/util/bytes.ts";
import { warnOfNames } from "../../runtime/util/unknown_options.ts";
import { headersOfForm, type StoredForm } from "./record_form.ts";

/** Header with the name of the service that has written an event. Like all headers of this form, it stays in the outbox. */
export const WRITER_HEADER = "Micro-Outbox-Service";

/** An event that was committed and is not published yet. */
export interface WaitingEvent {
  /** Id under which it is published, also if that happens twice. */
  readonly id: string;
  /** Name of the topic. */
  readonly topic: string;
  /** Key that keeps events in order; `undefined`: it has none. */
  readonly key: string | undefined;
  /** Metadata, and how the body is encoded. */
  readonly header: Readonly<Record<string, string>>;
  /** The encoded event. */
  readonly body: Uint8Array;
  /** The broker that it is meant for. A store keeps this apart from the event. @default {any} */
  readonly broker?: string | undefined;
  /** From when on it waits to be published, in ms since the epoch. @default {it is unknown} */
  readonly time?: number | undefined;
  /** When it is due, in ms since the epoch. @default {now} */
  readonly at?: number | undefined;
  /** The id of its service's lane in an SQL outbox. @default {the lane that all services share} */
  readonly lane?: string | undefined;
}

/** Options for an event in an outbox, as those of `publish`. */
export type OutboxPublishOptions = Pick<
  PublishOptions,
  "id" | "key" | "metadata" | "delay" | "at" | "headers" | "raw" | "tombstone"
>;

/** An event to publish with a write. Created by {@link event}. */
export interface EventToPublish {
  /** Its topic. */
  readonly topic: Topic;
  /** The event. */
  readonly event: unknown;
  /** Its options. */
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

/** An event that a write has taken over from its caller. */
export interface TakenEvent extends Omit<EventToPublish, "event"> {
  /** The event. Call its `keep` before waiting. */
  readonly passed: PassedEvent;
  /** What the outbox stores besides. */
  readonly form: StoredForm;
}

/**
 * Takes an event and its options over. Most mistakes in them are found later, by {@link encodeWaiting}.
 *
 * @throws {TypeError} If `headers`, `raw` or `tombstone` is invalid.
 */
export function takeEvent(
  { topic, event, options }: EventToPublish,
  { codecs, report, context }: {
    readonly codecs: Codecs;
    readonly report: OnDroppedKey | undefined;
    readonly context: Partial<ResourceContext>;
  },
): TakenEvent {
  const form = recordFormOf(event, options ?? {});
  const isExternal = externalBrokerOf(partsOf(context).broker, topic?.name) !== undefined;
  const passed = new PassedEvent(event, { topic, codecs, report, form, isExternal, log: context.log });
  const copy: { -readonly [K in keyof OutboxPublishOptions]: OutboxPublishOptions[K] } = takeOptions(options);
  if (copy !== options && copy.metadata !== undefined) copy.metadata = takeOptions(copy.metadata);
  if (copy !== options && copy.at instanceof Date) copy.at = new Date(copy.at);
  return { topic, passed, options: copy, form: { ...form, ...isExternal && { external: true } } };
}

/**
 * Checks an event against the schema of its topic. Returns a promise only if the schema is asynchronous.
 *
 * @throws {TypeError} If the topic's name is invalid.
 * @throws {MuonError} `invalid_argument`, if the event does not fit. A call that fails with it logs the stack.
 */
export function checkEvent({ topic, passed }: TakenEvent): Promise<unknown> | undefined {
  checkTopicName(topic?.name);
  const refuse = (error: unknown): never => {
    if (error instanceof MuonError && error.status === "invalid_argument") REFUSED_VALUES.add(error);
    throw error;
  };
  try {
    return passed.check()?.catch(refuse);
  } catch (error) {
    return refuse(error);
  }
}

/** The schema of a topic that is known only by its name. */
const ANY: StandardSchemaV1 = {
  "~standard": { version: 1, vendor: "muon", validate: (value) => ({ value }) },
};

/** Returns a topic as it is, or for a name, a topic that takes any event. */
export function topicOf<T extends Pick<Topic, "name">>(topic: T | string): T | Topic {
  return typeof topic === "string" ? { name: topic, schema: ANY } : topic;
}

/**
 * Encodes an event that fits its schema.
 *
 * @param how `parent`: the call whose handler writes it. Its trace and the metadata that it forwards belong to the event.
 * @throws {TypeError | RangeError} If an option is invalid, or the topic is a pattern.
 * @throws {RefusedMessage} If the broker is known to refuse an event of this size.
 */
export function encodeWaiting(
  { topic, passed, options, form }: TakenEvent,
  how: {
    readonly context: Pick<ResourceContext, "use" | "system" | "brokerName">;
    readonly parent: Parent | undefined;
  },
): WaitingEvent {
  checkSingleTopic(topic.name);
  warnOfNames(options, {
    names: ["id", "metadata", "key", "delay", "at", "headers", "raw", "tombstone"],
    of: "an event in an outbox",
  });
  const { use, brokerName, system: { clock, entropy } } = how.context;
  const now = Math.floor(clock.wall());
  const at = dueTime(options, now);
  const id = options.id ?? uuid(entropy);
  checkEventId(id, 'Option "id" of an event');
  const own = Metadata.from(options.metadata);
  const given = how.parent === undefined ? own : how.parent.forwarded.without(FENCE).with(own);
  const isExternal = form.external === true;
  const strip = (headers: WaitingEvent["header"]): WaitingEvent["header"] =>
    stripCredentials(headers, { use, isExternal });
  const { metadata, account }: Sealed = isExternal
    ? { metadata: Metadata.from(strip(given.toJSON())), account: undefined }
    : hasCredentials(given)
    ? use(eventCredentials).sealNow(given, how.parent?.invocation)
    : { metadata: given, account: inheritedAccount(how.parent?.invocation) };
  const { header, body } = passed.encoded();
  const waiting: WaitingEvent = {
    id,
    topic: topic.name,
    key: options.key,
    header: {
      ...metadata.without(OCCURRENCE_HEADER).toJSON(),
      ...header,
      ...headersOfForm(form.headers === undefined ? form : { ...form, headers: strip(form.headers) }),
      ...account !== undefined && { [ACCOUNT_HEADER]: account },
    },
    body,
    broker: brokerName(),
    time: at ?? now,
    at,
  };
  const { broker } = partsOf(how.context);
  checkSize(waiting, broker && brokerOf(broker, topic.name).can?.maxEvent);
  return at === undefined ? waiting : withOccurrence(waiting, occurrenceOf(at, uuid(entropy)));
}

/** Returns the names of the services that a process runs. */
export function servicesOf(context: Partial<ResourceContext>): readonly string[] {
  return partsOf(context).services?.map(({ name }) => name) ?? [];
}

/**
 * Notes in an event which service has written it: that of the call, or else the first service of the process. The event of
 * a mesh from `connect` stays as it is.
 */
export function withWriter(
  event: WaitingEvent,
  { context, parent }: { readonly context: Partial<ResourceContext>; readonly parent: Parent | undefined },
): WaitingEvent {
  const services = servicesOf(context);
  const writer = services.find((name) => name === parent?.invocation?.service) ?? services[0];
  return writer === undefined ? event : { ...event, header: { ...event.header, [WRITER_HEADER]: writer } };
}

/** Room for what the publication adds to an event, such as its trace and namespace, in bytes. */
const ADDED_HEADERS = 400;

/** Without this check the write would succeed, and its event would never be published. */
function checkSize({ id, topic, key, header, body }: WaitingEvent, limit: number | undefined): void {
  if (limit === undefined) return;
  // A message has its id and its topic as headers, too.
  const size = body.length + utf8(JSON.stringify([id, id, topic, topic, key, header])).length + ADDED_HEADERS;
  if (size <= limit) return;
  throw new RefusedMessage(
    `the event for "${topic}" has about ${size} bytes with its headers, and the broker takes at most ${limit}, so ` +
      "nothing was written: store the data, and publish its key",
  );
}

/** Checks what was read from an outbox. Returns `undefined` if it is no event. */
export function eventFrom(fields: Readonly<Record<string, unknown>>): WaitingEvent | undefined {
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
 * Earlier releases stored timers without an occurrence, so their due time tells them apart. A key-value store has that
 * time as `at`, and a SQL database at the end of the mark that the row was written with.
 */
function withOccurrenceOfOldTimer(event: WaitingEvent): WaitingEvent {
  if (event.header[OCCURRENCE_HEADER] !== undefined) return event;
  const until = event.header["Micro-Outbox"]?.split(" until ")[1];
  const due = event.at ?? new Date(until ?? NaN).getTime();
  return Number.isNaN(due) ? event : withOccurrence(event, occurrenceOf(due));
}
