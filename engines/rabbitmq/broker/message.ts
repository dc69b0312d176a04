/**
 * Events as AMQP messages.
 *
 * @module
 */

import type { Message as AmqpMessage, Options, XDeath } from "amqplib";
import { type Message, RefusedMessage } from "../../../runtime/broker/broker.ts";
import { occurrenceOf } from "../../../runtime/broker/event_identity.ts";
import { contentTypeOf, withoutCopiedHeaders } from "../../../runtime/broker/headers.ts";
import {
  type EnvelopeRule,
  type MessageFormat,
  readNative,
  writeNative,
} from "../../../runtime/broker/native.ts";
import { textOfBytes } from "../../../runtime/util/binary_text.ts";
import { plainBytes, utf8 } from "../../../runtime/util/bytes.ts";
import { fnv1a64 } from "../../../runtime/util/fnv.ts";

/** amqplib encodes 64 KiB of headers. The rest is for the reason of a dead letter, and for the server's own. */
const MAX_HEADERS = 51_200;
/** Longest name of a header, routing key or property, in bytes. */
export const SHORT = 255;

/** The headers of a copy: a retry, an event that is handed over, or a dead letter. */
export const NOTES = {
  /** The topic, as the routing key of a copy is a queue. */
  topic: "Muon-Routing-Key",
  /** Number of the next delivery; in a dead letter, that of the last. */
  attempt: "Muon-Attempt",
  /** What else a dead letter has. */
  letter: "Muon-Letter",
  /** The occurrence of the original, as the server may give a copy a new time. */
  occurrence: "Muon-Original",
  /** When a retry is due, and its delay. It is a table, which earlier releases leave out of the event. */
  retry: "Muon-Retry",
} as const;

/** The properties that become headers, with AMQP's names. */
const PROPERTIES = [
  ["correlationId", "correlation_id"],
  ["replyTo", "reply_to"],
  ["type", "type"],
  ["appId", "app_id"],
  ["contentEncoding", "content_encoding"],
] as const;

/** Headers that are no part of the event. The server would send a copy to the queues in `CC` and `BCC` again. */
const NOT_OF_EVENT =
  /^(Muon-(Routing-Key|Attempt|Letter|Original|Retry)|x-(death|(first|last)-death-.*|(delivery|acquired)-count)|B?CC)$/;

/** A message to send. */
export interface Outgoing {
  /** Its body. */
  readonly body: Uint8Array;
  /** Its headers and other properties. */
  readonly properties: Options.Publish;
}

/**
 * Encodes an event.
 *
 * @throws {RefusedMessage} If AMQP cannot carry its headers.
 */
export function encodeEvent(topic: string, message: Message, format: MessageFormat): Outgoing {
  const { header, body } = writeNative(topic, message, { format });
  const refuse = (why: string): never => {
    throw new RefusedMessage(`the message for "${topic}" cannot be sent to RabbitMQ: ${why}`);
  };
  let size = 0;
  for (const name in header) {
    if (NOT_OF_EVENT.test(name)) refuse(`the header "${name}" is reserved`);
    if (!isShort(name)) refuse(`the name of a header has more than ${SHORT} bytes`);
    size += name.length + header[name]!.length + 6;
  }
  // A unit of UTF-16 takes at most three bytes.
  if (size * 3 > MAX_HEADERS) {
    size = Object.entries(header).reduce((sum, entry) => sum + utf8(entry.join("")).length + 6, 0);
    if (size > MAX_HEADERS) refuse(`its headers have ${size} bytes, and at most ${MAX_HEADERS} are taken`);
  }
  const type = contentTypeOf(header) ?? "application/json";
  const properties: Options.Publish = { headers: header, persistent: true, mandatory: true };
  if (isShort(message.id)) properties.messageId = message.id;
  if (isShort(type)) properties.contentType = type;
  return { body, properties };
}

/**
 * Returns an event for an external topic. Its headers also set the properties of their names, as which {@link decodeEvent}
 * shows those. They stay headers, too, because some consumers expect a header `type`.
 *
 * @param about `now`: in ms since the epoch.
 * @throws {RefusedMessage} If a property cannot have its value.
 */
export function withProperties(
  { body, properties: given }: Outgoing,
  { topic, now }: { readonly topic: string; readonly now: number },
): Outgoing {
  const headers: Readonly<Record<string, string | undefined>> = given.headers;
  const properties: Options.Publish = { ...given, timestamp: Math.floor(now / 1_000) };
  const refuse = (why: string): never => {
    throw new RefusedMessage(`the message for "${topic}" cannot be sent to RabbitMQ: ${why}`);
  };
  for (const [property, name] of PROPERTIES) {
    const value = headers[name];
    if (value === undefined) continue;
    properties[property] = isShort(value) ? value : refuse(`its ${name} has more than ${SHORT} bytes`);
  }
  const { priority } = headers;
  if (priority === undefined) return { body, properties };
  if (!/^\d{1,3}$/.test(priority) || Number(priority) > 255) {
    refuse("its priority must be a number from 0 to 255");
  }
  return { body, properties: { ...properties, priority: Number(priority) } };
}

/**
 * Returns a message of an external topic without what its producer may have copied from another message: muon's notes, and
 * the id of another topic's event. Only muon's own copies keep their notes. They come straight to their queue.
 */
export function withoutCopied(message: AmqpMessage): AmqpMessage {
  const { fields: { exchange, routingKey }, properties } = message;
  const { headers: given = {}, messageId } = properties;
  if (exchange === "" && NOTES.topic in given) return message;
  const headers = withoutCopiedHeaders(routingKey, given);
  const isCopied = messageId === given["Micro-Id"] && headers["Micro-Id"] === undefined;
  return { ...message, properties: { ...properties, headers, messageId: isCopied ? undefined : messageId } };
}

/** Returns the topic of a message that the server has delivered. */
export function topicOf({ fields, properties: { headers } }: AmqpMessage): string {
  const topic: unknown = headers?.[NOTES.topic];
  return typeof topic === "string" ? topic : fields.routingKey;
}

/** Reads the event in a message of any publisher. Numbers and booleans in headers become text; tables are left out. */
export function decodeEvent(
  topic: string,
  { content, properties }: AmqpMessage,
  envelope?: EnvelopeRule,
): Message {
  const { headers, contentType, messageId } = properties;
  const header: Record<string, string> = {};
  for (const name in headers) {
    const value: unknown = headers[name];
    if (NOT_OF_EVENT.test(name)) continue;
    if (typeof value !== "object") header[name] = String(value);
    else if (ArrayBuffer.isView(value)) header[name] = textOfBytes(value as Uint8Array);
  }
  // On an external topic, the header may have the case that its publisher has chosen.
  const named = envelope === "external" ? contentTypeOf(header) : header["Content-Type"];
  if (contentType && named === undefined) header["Content-Type"] = contentType;
  for (const [property, name] of PROPERTIES) if (properties[property]) header[name] ??= properties[property];
  const { priority, timestamp } = properties;
  if (envelope === "external" && priority !== undefined) header.priority ??= String(priority);
  return readNative(topic, {
    header,
    // AMQP counts seconds. Clients in JavaScript and Java often write ms, which as seconds would be after the year 5000.
    time: typeof timestamp !== "number" ? undefined : timestamp < 1e11 ? timestamp * 1_000 : timestamp,
    body: plainBytes(content),
    id: messageId,
    occurrence: occurrenceIn(properties),
    envelope,
  });
}

/**
 * The id of a message without `message_id` is a hash of its body. Only its time, its correlation id and its headers can
 * tell it from another message with that body.
 */
function occurrenceIn(
  { messageId, timestamp, correlationId, headers = {} }: AmqpMessage["properties"],
): string | undefined {
  if (messageId || headers["Micro-Id"]) return undefined;
  const noted: unknown = headers[NOTES.occurrence];
  if (typeof noted === "string") return noted;
  const names = Object.keys(headers).filter((name) => !NOT_OF_EVENT.test(name)).sort();
  const described = JSON.stringify([timestamp, correlationId, names.map((name) => [name, headers[name]])]);
  return occurrenceOf(undefined, fnv1a64(utf8(described)));
}

/** Returns a header that counts, or `undefined`. */
export function countIn({ properties: { headers } }: AmqpMessage, name: string): number | undefined {
  const count: unknown = headers?.[name];
  return Number.isSafeInteger(count) && (count as number) > 0 ? count as number : undefined;
}

/** Returns a copy of a delivered message with other notes. It keeps what a foreign publisher has set. */
export function copyOf(
  { content, properties }: AmqpMessage,
  notes: Readonly<Record<string, unknown>>,
): Outgoing {
  // The server would check the user against this account, and delete the copy when it expires.
  const { userId: _user, expiration: _expiration, headers = {}, ...rest } = properties;
  const kept = Object.fromEntries(Object.entries(headers).filter(([name]) => !NOT_OF_EVENT.test(name)));
  const occurrence = occurrenceIn(properties);
  if (occurrence !== undefined) kept[NOTES.occurrence] = occurrence;
  return {
    body: content,
    properties: { ...rest, headers: { ...kept, ...notes }, persistent: true, mandatory: true },
  };
}

/** Returns a copy that expires after `delay` ms. `now` is in ms since the epoch. */
export function delayed(
  { body, properties }: Outgoing,
  { delay, now }: { readonly delay: number; readonly now: number },
): Outgoing {
  const expiration = Math.ceil(delay);
  const headers = {
    ...properties.headers,
    [NOTES.retry]: { due: Math.ceil(now + delay), delay: expiration },
  };
  return { body, properties: { ...properties, headers, expiration } };
}

/** Returns when a retry is due, in ms since the epoch, or `undefined` if the message does not say. */
export function dueOf({ properties: { headers, expiration } }: AmqpMessage): number | undefined {
  const note = headers?.[NOTES.retry];
  if (!Number.isSafeInteger(note?.due)) return undefined;
  // An earlier release copies the note into the next retry, which has another delay.
  return expiration === undefined || Number(expiration) === note.delay ? note.due : undefined;
}

/** Returns where and why the server has moved a message to a dead letter exchange, the latest first. */
export function deathsOf({ properties: { headers } }: AmqpMessage): readonly Partial<XDeath>[] {
  const deaths = headers?.["x-death"];
  return Array.isArray(deaths) ? deaths.map(Object) : [];
}

/**
 * Returns the routing keys that a message had in the queues that have passed it to a dead letter exchange, the oldest first.
 *
 * @param queue Only the keys that it had in this queue.
 */
export function formerKeysOf(message: AmqpMessage, queue?: string): readonly string[] {
  const deaths = deathsOf(message).filter((death) => queue === undefined || death.queue === queue);
  // One of muon's copies has a queue as its routing key, and its topic in a note.
  const noted: unknown = deaths.length > 0 ? message.properties.headers?.[NOTES.topic] : undefined;
  // For the default exchange, a routing key is the name of a queue, and no topic.
  const keys = deaths.reverse().flatMap((death) => death.exchange === "" ? "" : death["routing-keys"]);
  return [noted, ...keys].filter((key) => typeof key === "string");
}

/** Whether a text fits into a short string of AMQP. */
export function isShort(text: string, max: number = SHORT): boolean {
  return text.length * 3 <= max || utf8(text).length <= max;
}
