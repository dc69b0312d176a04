/**
 * Converts between muon's events and AMQP messages.
 *
 * @module
 */

import type { Message as AmqpMessage, Options, XDeath } from "amqplib";
import { type Message, RefusedMessage } from "../../../runtime/broker/broker.ts";
import { contentTypeOf, occurrenceOf, withoutCopiedHeaders } from "../../../runtime/broker/rules.ts";
import {
  type EnvelopeRule,
  type MessageFormat,
  readNative,
  writeNative,
} from "../../../runtime/broker/native.ts";
import { textOfBytes } from "../../../runtime/base/util/binary_text.ts";
import { plainBytes, utf8 } from "../../../runtime/base/util/bytes.ts";
import { fnv1a64 } from "../../../runtime/base/util/fnv.ts";

/**
 * The maximum size of an event's headers, in bytes. amqplib can encode 64 KiB, and the rest is reserved for the reason
 * of a dead letter and for the server's own headers.
 */
const MAX_HEADER_BYTES = 51_200;
/** The maximum length of an AMQP short string, such as a header name, a routing key or a property, in bytes. */
export const MAX_SHORT_STRING_BYTES = 255;

/**
 * The names of the headers that muon adds to a copy of a message. A copy is a retry, an event that is put back into its
 * queue, or a dead letter.
 */
export const COPY_HEADERS = {
  /** The header with the topic, which is needed because the routing key of a copy is a queue name. */
  topic: "Muon-Routing-Key",
  /** The header with the number of the next delivery. In a dead letter, it has the number of the last delivery. */
  attempt: "Muon-Attempt",
  /** The header with a dead letter's other fields, such as its id, queue and reason. */
  letter: "Muon-Letter",
  /**
   * The header with the occurrence of the original message, which is needed because the server may give a copy a new
   * timestamp.
   */
  occurrence: "Muon-Original",
  /**
   * The header with a retry's due time and delay. Its value is an AMQP table.
   */
  retry: "Muon-Retry",
} as const;

/** The AMQP properties that become event headers: each amqplib name with its header name, which is AMQP's own name. */
const PROPERTY_HEADER_NAMES = [
  ["correlationId", "correlation_id"],
  ["replyTo", "reply_to"],
  ["type", "type"],
  ["appId", "app_id"],
  ["contentEncoding", "content_encoding"],
] as const;

/**
 * Matches the headers that are not part of the event. They include `CC` and `BCC`, because the server would send a copy
 * with these headers to their queues again.
 */
const NON_EVENT_HEADER_PATTERN =
  /^(Muon-(Routing-Key|Attempt|Letter|Original|Retry)|x-(death|(first|last)-death-.*|(delivery|acquired)-count)|B?CC)$/;

/** An encoded message that is ready to be sent to RabbitMQ. */
export interface OutgoingAmqpMessage {
  /** The message's body. */
  readonly body: Uint8Array;
  /** The message's headers and other AMQP properties. */
  readonly properties: Options.Publish;
}

/**
 * Encodes an event as an AMQP message.
 *
 * @throws {RefusedMessage} If AMQP cannot carry the event's headers.
 */
export function encodeEvent(topic: string, message: Message, format: MessageFormat): OutgoingAmqpMessage {
  const { header, body } = writeNative(topic, message, { format });
  const throwRefusal = (reason: string): never => {
    throw new RefusedMessage(`the message for "${topic}" cannot be sent to RabbitMQ: ${reason}`);
  };
  let size = 0;
  for (const name in header) {
    if (NON_EVENT_HEADER_PATTERN.test(name)) throwRefusal(`the header "${name}" is reserved`);
    if (!fitsShortString(name)) {
      throwRefusal(`the name of a header has more than ${MAX_SHORT_STRING_BYTES} bytes`);
    }
    size += name.length + header[name]!.length + 6;
  }
  // Compute the exact size only if the limit could be exceeded. A UTF-16 code unit takes at most three bytes in UTF-8.
  if (size * 3 > MAX_HEADER_BYTES) {
    size = Object.entries(header).reduce((sum, entry) => sum + utf8(entry.join("")).length + 6, 0);
    if (size > MAX_HEADER_BYTES) {
      throwRefusal(`its headers have ${size} bytes, and at most ${MAX_HEADER_BYTES} are taken`);
    }
  }
  const type = contentTypeOf(header) ?? "application/json";
  const properties: Options.Publish = { headers: header, persistent: true, mandatory: true };
  if (fitsShortString(message.id)) properties.messageId = message.id;
  if (fitsShortString(type)) properties.contentType = type;
  return { body, properties };
}

/**
 * Prepares an encoded event for an external topic: a header that is named like an AMQP property also sets that
 * property, which reverses what {@link decodeEvent} does. The headers are kept too, because some consumers expect a
 * header `type`.
 *
 * @param options `now` is the current time, in ms since the epoch.
 * @throws {RefusedMessage} If a header's value is not valid for its AMQP property.
 */
export function withAmqpProperties(
  { body, properties: original }: OutgoingAmqpMessage,
  { topic, now }: { readonly topic: string; readonly now: number },
): OutgoingAmqpMessage {
  const headers: Readonly<Record<string, string | undefined>> = original.headers;
  const properties: Options.Publish = { ...original, timestamp: Math.floor(now / 1_000) };
  const throwRefusal = (reason: string): never => {
    throw new RefusedMessage(`the message for "${topic}" cannot be sent to RabbitMQ: ${reason}`);
  };
  for (const [property, name] of PROPERTY_HEADER_NAMES) {
    const value = headers[name];
    if (value === undefined) continue;
    properties[property] = fitsShortString(value)
      ? value
      : throwRefusal(`its ${name} has more than ${MAX_SHORT_STRING_BYTES} bytes`);
  }
  const { priority } = headers;
  if (priority === undefined) return { body, properties };
  if (!/^\d{1,3}$/.test(priority) || Number(priority) > 255) {
    throwRefusal("its priority must be a number from 0 to 255");
  }
  return { body, properties: { ...properties, priority: Number(priority) } };
}

/**
 * Returns a message of an external topic without the data that its producer may have copied from another message:
 * muon's own headers, and the id of another topic's event. Only muon's own copies keep these headers. They are
 * recognized because they are sent directly to their queue.
 */
export function withoutCopiedMetadata(message: AmqpMessage): AmqpMessage {
  const { fields: { exchange, routingKey }, properties } = message;
  const { headers: original = {}, messageId } = properties;
  if (exchange === "" && COPY_HEADERS.topic in original) return message;
  const headers = withoutCopiedHeaders(routingKey, original);
  const isCopied = messageId === original["Micro-Id"] && headers["Micro-Id"] === undefined;
  return { ...message, properties: { ...properties, headers, messageId: isCopied ? undefined : messageId } };
}

/** Returns the topic of a message that the server has delivered. */
export function topicOf({ fields, properties: { headers } }: AmqpMessage): string {
  const topic: unknown = headers?.[COPY_HEADERS.topic];
  return typeof topic === "string" ? topic : fields.routingKey;
}

/**
 * Decodes the event in a message from any publisher. Numbers and booleans in headers become text, and tables and
 * rounded numbers are omitted.
 */
export function decodeEvent(
  topic: string,
  { content, properties }: AmqpMessage,
  envelope?: EnvelopeRule,
): Message {
  const { headers, contentType, messageId } = properties;
  const eventHeaders: Record<string, string> = {};
  for (const name in headers) {
    const value: unknown = headers[name];
    if (NON_EVENT_HEADER_PATTERN.test(name) || mayBeRounded(value)) continue;
    if (typeof value !== "object") eventHeaders[name] = String(value);
    else if (ArrayBuffer.isView(value)) eventHeaders[name] = textOfBytes(value as Uint8Array);
  }
  // On an external topic, look up the content type header in any letter case, because its publisher chooses the
  // spelling.
  const contentTypeHeader = envelope === "external"
    ? contentTypeOf(eventHeaders)
    : eventHeaders["Content-Type"];
  if (contentType && contentTypeHeader === undefined) eventHeaders["Content-Type"] = contentType;
  for (const [property, name] of PROPERTY_HEADER_NAMES) {
    if (properties[property]) eventHeaders[name] ??= properties[property];
  }
  const { priority, timestamp } = properties;
  if (envelope === "external" && priority !== undefined) eventHeaders.priority ??= String(priority);
  return readNative(topic, {
    header: eventHeaders,
    // AMQP timestamps are in seconds, but JavaScript and Java clients often write ms. Treat a value as ms if in seconds
    // it would be after the year 5000.
    time: typeof timestamp !== "number" || mayBeRounded(timestamp)
      ? undefined
      : timestamp < 1e11
      ? timestamp * 1_000
      : timestamp,
    body: plainBytes(content),
    id: messageId,
    occurrence: occurrenceIn(properties),
    envelope,
  });
}

/**
 * Whether a value has a whole number beyond 2^53. amqplib reads every 64-bit integer as a `number`, so such a number may have
 * other digits than its publisher has sent.
 */
function mayBeRounded(value: unknown): boolean {
  if (typeof value === "number") return Number.isInteger(value) && !Number.isSafeInteger(value);
  return typeof value === "object" && value !== null && !ArrayBuffer.isView(value) &&
    Object.values(value).some(mayBeRounded);
}

/**
 * Returns a value that distinguishes a message without an id from other messages with the same body. The id of a
 * message without `message_id` is a hash of its body, so only its timestamp, its correlation id and its headers can
 * distinguish it.
 */
function occurrenceIn(
  { messageId, timestamp, correlationId, headers = {} }: AmqpMessage["properties"],
): string | undefined {
  if (messageId || headers["Micro-Id"]) return undefined;
  const headerValue: unknown = headers[COPY_HEADERS.occurrence];
  if (typeof headerValue === "string") return headerValue;
  const headerNames = Object.keys(headers).filter((name) => !NON_EVENT_HEADER_PATTERN.test(name)).sort();
  const fingerprint = JSON.stringify([
    timestamp,
    correlationId,
    headerNames.map((name) => [name, headers[name]]),
  ]);
  return occurrenceOf(undefined, fnv1a64(utf8(fingerprint)));
}

/** Returns the value of a header that holds a positive whole number, or `undefined` if the header is missing or invalid. */
export function countHeaderOf({ properties: { headers } }: AmqpMessage, name: string): number | undefined {
  const count: unknown = headers?.[name];
  return Number.isSafeInteger(count) && (count as number) > 0 ? count as number : undefined;
}

/**
 * Returns a copy of a delivered message, with `copyHeaders` in place of muon's own headers. The copy keeps the other
 * headers and properties that a foreign publisher has set, except those with rounded numbers.
 */
export function copyOf(
  { content, properties }: AmqpMessage,
  copyHeaders: Readonly<Record<string, unknown>>,
): OutgoingAmqpMessage {
  // Drop `userId`, which the server would check against this account, and `expiration`, after which the server would
  // delete the copy.
  const { userId: _user, expiration: _expiration, headers = {}, ...rest } = properties;
  const retainedHeaders = Object.fromEntries(
    Object.entries(headers).filter(([name, value]) =>
      !NON_EVENT_HEADER_PATTERN.test(name) && !mayBeRounded(value)
    ),
  );
  const occurrence = occurrenceIn(properties);
  if (occurrence !== undefined) retainedHeaders[COPY_HEADERS.occurrence] = occurrence;
  return {
    body: content,
    properties: {
      ...rest,
      ...mayBeRounded(rest.timestamp) && { timestamp: undefined },
      headers: { ...retainedHeaders, ...copyHeaders },
      persistent: true,
      mandatory: true,
    },
  };
}

/** Returns a copy that expires after `delay` ms. `now` is in ms since the epoch. */
export function withRetryDelay(
  { body, properties }: OutgoingAmqpMessage,
  { delay, now }: { readonly delay: number; readonly now: number },
): OutgoingAmqpMessage {
  const expiration = Math.ceil(delay);
  const headers = {
    ...properties.headers,
    [COPY_HEADERS.retry]: { due: Math.ceil(now + delay), delay: expiration },
  };
  return { body, properties: { ...properties, headers, expiration } };
}

/** Returns when a retry is due, in ms since the epoch, or `undefined` if the message has no valid due time. */
export function retryDueTimeOf({ properties: { headers, expiration } }: AmqpMessage): number | undefined {
  const retryHeader = headers?.[COPY_HEADERS.retry];
  if (!Number.isSafeInteger(retryHeader?.due)) return undefined;
  // Trust the header only if its delay matches the expiration. A waiting retry from before 0.1.0 may have a copy of the
  // header of the retry before it, which had a different delay.
  return expiration === undefined || Number(expiration) === retryHeader.delay ? retryHeader.due : undefined;
}

/**
 * Returns the entries of the `x-death` header, latest first. Each says from which queue and why the server has moved
 * the message to a dead letter exchange.
 */
export function deathRecordsOf({ properties: { headers } }: AmqpMessage): readonly Partial<XDeath>[] {
  const deathRecords = headers?.["x-death"];
  return Array.isArray(deathRecords) ? deathRecords.map(Object) : [];
}

/**
 * Returns the routing keys that a message had in the queues that have passed it to a dead letter exchange, the oldest first.
 *
 * @param queue If given, only the keys that the message had in this queue are returned.
 */
export function formerRoutingKeysOf(message: AmqpMessage, queue?: string): readonly string[] {
  const deathRecords = deathRecordsOf(message).filter((death) =>
    queue === undefined || death.queue === queue
  );
  // Include the topic header, because a copy that muon has made has a queue name as its routing key, and its topic in
  // that header.
  const headerValue: unknown = deathRecords.length > 0
    ? message.properties.headers?.[COPY_HEADERS.topic]
    : undefined;
  // Use an empty key for the default exchange, where a routing key is a queue name and not a topic.
  const keys = deathRecords.reverse().flatMap((death) => death.exchange === "" ? "" : death["routing-keys"]);
  return [headerValue, ...keys].filter((key) => typeof key === "string");
}

/** Whether a text has at most `max` bytes in UTF-8. The default is the limit of an AMQP short string. */
export function fitsShortString(text: string, max: number = MAX_SHORT_STRING_BYTES): boolean {
  return text.length * 3 <= max || utf8(text).length <= max;
}
