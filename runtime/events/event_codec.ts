/**
 * Encodes events as messages for the broker, and decodes them.
 *
 * @module
 */

import { type Message, TOMBSTONE_HEADER } from "../broker/broker.ts";
import { OCCURRENCE_HEADER } from "../broker/event_identity.ts";
import { contentTypeOf } from "../broker/headers.ts";
import { type Marshal, type OnDroppedKey, PROTOBUF, typeOf } from "../codec/codec.ts";
import type { Codecs } from "../codec/codecs.ts";
import { InvalidJson } from "../codec/json.ts";
import type { Topic } from "../model/context.ts";
import type { RecordOptions } from "../model/event.ts";
import { messageOf, MuonError, withReason } from "../model/errors.ts";
import { isKey, isValue, Metadata } from "../model/metadata.ts";
import { LIMITS } from "../model/policy.ts";
import { asksForText, inputShapeOf } from "../model/schema/json_input.ts";
import type { AnySchema } from "../model/schema/schema.ts";
import { fromBase64, toBase64 } from "../util/bytes.ts";
import { fnv1a64 } from "../util/fnv.ts";
import { isJsonValue } from "../util/json.ts";
import { checkFormat } from "../model/stored_format.ts";
import { isSameAsJson } from "./same_json.ts";

/** Default content type of events. Go Micro reads it, too. */
export const EVENT_CONTENT_TYPE = "application/json";

/**
 * Header that contains the event as CBOR in base64, if JSON would change it. muon's subscribers read it instead of the
 * body, unless another program has changed the body.
 */
const EXACT = "Muon-Event";
/**
 * Header with the hash of the body that the publisher wrote beside `Muon-Event`. The two forms may differ from the start,
 * for example if a `toJSON` adds the time. Earlier releases do not take a name that begins with `Micro-` for metadata.
 */
const BODY_HASH = "Micro-Body-Hash";
/** Maximum size of the CBOR in that header, in bytes. A larger event is sent as CBOR only, without JSON. */
const MAX_EXACT = 24_576;
/** Header with the version of this encoding, from version 2 on. */
export const FORMAT_HEADER = "Muon-Event-Format";

/** The media type in a content type that has the suffix `+json` (RFC 6839). */
const JSON_SUFFIX = /^[^;]+\+json(?=\s*(;|$))/i;

/** The topic of an event, with its schema if it has one. */
export type EventTopic = Pick<Topic, "name"> & Partial<Pick<Topic, "schema">> & {
  /** Gets the keys that the encoder of a protobuf message drops. @default {none} */
  readonly report?: OnDroppedKey | undefined;
};

/** An encoded event: the body, and the headers that say how to decode it. */
export type EncodedEvent = Pick<Message, "header" | "body">;

/**
 * Encodes an event as JSON, which Go Micro's subscribers can read. If JSON would change a value, such as a `Date`, the
 * event is also sent as CBOR, for muon's subscribers. If JSON cannot encode it, or the CBOR is too large for a header,
 * the event is sent as CBOR only. A protobuf message is sent as protobuf.
 */
export function encodeEvent(event: unknown, codecs: Codecs, topic: EventTopic): EncodedEvent {
  if (typeOf(topic.schema) !== undefined) return encodeAs(PROTOBUF, event, codecs, topic);
  const { maxDepth } = LIMITS;
  const exact = codecs.find("application/cbor");
  if (exact === undefined || isJsonValue(event, maxDepth)) {
    return encodeAs(EVENT_CONTENT_TYPE, event, codecs, topic);
  }
  const bytes = encode(() => exact.encode(event), topic);
  if (isJsonValue(exact.decode(bytes), maxDepth)) return encodeAs(EVENT_CONTENT_TYPE, event, codecs, topic);
  if (bytes.length <= MAX_EXACT) {
    try {
      const { header, body } = encodeAs(EVENT_CONTENT_TYPE, event, codecs, topic);
      return { header: { ...header, [EXACT]: toBase64(bytes), [BODY_HASH]: fnv1a64(body) }, body };
    } catch {
      // JSON cannot encode the event at all.
    }
  }
  return { header: { "Content-Type": "application/cbor" }, body: bytes };
}

/**
 * Encodes an event with the codec of a content type.
 *
 * @throws {MuonError} `invalid_argument`, if the codec cannot encode the event.
 */
export function encodeAs(
  contentType: string,
  event: unknown,
  codecs: Codecs,
  topic: EventTopic,
): EncodedEvent {
  const marshal = marshalOf(contentType, codecs, topic);
  return { header: { "Content-Type": contentType }, body: encode(() => marshal.encode(event), topic) };
}

/** Returns the codec of a content type. A type with the suffix `+json` is JSON, unless it has a codec of its own. */
function marshalOf(
  contentType: string,
  codecs: Codecs,
  { schema, report }: { readonly schema?: AnySchema | undefined; readonly report?: OnDroppedKey | undefined },
): Marshal {
  const marshal = codecs.find(contentType, schema, report) ??
    codecs.find(contentType.replace(JSON_SUFFIX, EVENT_CONTENT_TYPE), schema, report);
  if (marshal === undefined) throw codecs.unknown(contentType);
  return marshal;
}

/** Returns a copy: brokers keep bodies, and codecs may reuse their buffers. */
function encode(write: () => Uint8Array, topic: EventTopic): Uint8Array {
  try {
    return write().slice();
  } catch (cause) {
    const message = messageOf(cause);
    const error = new MuonError("invalid_argument", `Cannot encode the event for ${topic.name}: ${message}`, {
      id: "muon.client",
      cause,
    });
    throw withReason(error, "unencodable");
  }
}

/** Whether a message says that its key was deleted. */
function isTombstone({ header, body }: Message): boolean {
  return body.length === 0 && header[TOMBSTONE_HEADER] !== undefined;
}

/**
 * Returns the event in the form that a subscription or a read has asked for.
 *
 * @throws {MuonError} If the message cannot be read so. The error names the option that would help.
 */
export function readEvent(
  message: Message,
  codecs: Codecs,
  { input, raw, tombstones }: RecordOptions & { readonly input?: AnySchema | undefined },
): unknown {
  if (isTombstone(message)) {
    if (tombstones) return null;
    throw unreadable("the record has no value: it is a tombstone. With tombstones: true, it arrives as null");
  }
  // A copy, as retries and other methods get the same message.
  if (raw) return new Uint8Array(message.body);
  const isForeign = message.header["Micro-Id"] === undefined;
  try {
    return decodeEvent(message, codecs, input);
  } catch (cause) {
    if (!isForeign) throw cause;
    const hint = message.body[0] === 0
      ? ". The record begins with a zero byte, as Avro or Protobuf of a schema registry does"
      : "";
    const detail = cause instanceof MuonError ? cause.detail : messageOf(cause);
    throw unreadable(`${detail}${hint}. With raw: true, the body arrives as bytes`);
  }
}

function unreadable(detail: string): MuonError {
  return new MuonError("invalid_argument", detail, { id: "muon.codec" });
}

/** Decodes the event in a message: the exact one, if the message has it and its body is unchanged, otherwise the body. */
export function decodeEvent(message: Message, codecs: Codecs, schema?: AnySchema): unknown {
  checkFormat("the event", message.header[FORMAT_HEADER]);
  const exact = message.header[EXACT];
  const cbor = exact === undefined ? undefined : codecs.find("application/cbor");
  if (cbor === undefined) return decodeBody(message, codecs, schema);
  const event = cbor.decode(fromBase64(exact!));
  // A schema that asks for the text of a date or a bigint gets what the publisher's own `toJSON` has written.
  const isExactWanted = message.header[BODY_HASH] === fnv1a64(message.body) &&
    (schema === undefined || !asksForText(inputShapeOf(schema), event));
  // Another program may have written the same value in another way, and earlier releases send no hash.
  if (!isExactWanted && !isSameAsJson(event, decodeBody(message, codecs))) {
    return decodeBody(message, codecs, schema);
  }
  const typed = codecs.find("application/cbor", schema)!;
  return typed === cbor ? event : typed.decode(fromBase64(exact!));
}

function decodeBody(message: Message, codecs: Codecs, schema?: AnySchema): unknown {
  const marshal = marshalOf(contentTypeOf(message.header) ?? EVENT_CONTENT_TYPE, codecs, { schema });
  try {
    return marshal.decode(message.body);
  } catch (error) {
    if (!(error instanceof InvalidJson)) throw error;
    // The reason goes into the log, and a body may hold secrets.
    const { length } = message.body;
    throw unreadable(
      `cannot read JSON: the body of ${length} ${length === 1 ? "byte" : "bytes"} is not valid JSON`,
    );
  }
}

/** Whether a header belongs to the protocol and not to the metadata. Its name must be in lower case. */
export function isReservedHeader(name: string): boolean {
  return name === "content-type" || name.startsWith("micro-") || name.startsWith("x-micro-") ||
    name === "muon-attempt" || name === "muon-tried" || name === "muon-event" ||
    name === "muon-event-format" || name === OCCURRENCE_HEADER;
}

/** Returns the content type and the publisher's own headers, with their names as they were sent. */
export function headersOf({ header }: Message): Readonly<Record<string, string>> {
  const isShown = (name: string): boolean => name === "content-type" || !isReservedHeader(name);
  return Object.fromEntries(Object.entries(header).filter(([name]) => isShown(name.toLowerCase())));
}

/** Returns the publisher's metadata: all headers that are not reserved and are valid as metadata. */
export function metadataOf(header: Readonly<Record<string, string>>): Metadata {
  let entries: Map<string, string> | undefined;
  for (const name of Object.keys(header)) {
    // Each event has these.
    if (name === "Content-Type" || name === "Micro-Topic" || name === "Micro-Id") continue;
    const key = name.toLowerCase();
    if (isReservedHeader(key)) continue;
    const value = header[name]!;
    if (isKey(key) && isValue(value)) (entries ??= new Map()).set(key, value);
  }
  return entries === undefined ? Metadata.EMPTY : Metadata.trusted(entries);
}
