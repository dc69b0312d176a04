/**
 * Encodes events as messages for the broker, and decodes them.
 *
 * @module
 */

import { type Message, TOMBSTONE_HEADER } from "../../broker/broker.ts";
import { contentTypeOf, OCCURRENCE_HEADER } from "../../broker/rules.ts";
import { type Marshal, PROTOBUF, typeOf } from "../../codec/codec.ts";
import type { Codecs } from "../../codec/codecs.ts";
import { InvalidJson } from "../../codec/json.ts";
import type { Topic } from "../../base/model/context.ts";
import type { RecordOptions } from "../../base/model/event.ts";
import { messageOf, MuonError, withReason } from "../../base/model/errors.ts";
import { isKey, isValue, Metadata } from "../../base/model/metadata.ts";
import { LIMITS } from "../../base/model/policy.ts";
import { hasNativeValueForScalar, inputShapeOf } from "../../base/schema/json_input.ts";
import type { AnySchema } from "../../base/schema/schema.ts";
import { withoutLoneSurrogates } from "../../codec/surrogates.ts";
import { fromBase64, text, toBase64, utf8 } from "../../base/util/bytes.ts";
import { fnv1a64 } from "../../base/util/fnv.ts";
import { isJsonValue } from "../../base/util/json.ts";
import { checkFormat } from "../../base/model/stored_format.ts";
import { isSameAsJson } from "./same_json.ts";

const BACKSLASH = 0x5c;

/** The default content type of events. Go Micro can read it, too. */
export const EVENT_CONTENT_TYPE = "application/json";

/**
 * The header that contains the event as CBOR in base64, if JSON would change the event. muon's subscribers read this
 * header instead of the body, unless another program has changed the body.
 */
const EXACT_EVENT_HEADER = "Muon-Event";
/**
 * The header with the hash of the body that the publisher sent together with `Muon-Event`. The hash shows whether the
 * body was changed later. Comparing the two encodings is not enough, because they may differ from the start, for
 * example if a `toJSON` adds the time. The name begins with `Micro-`, so that the header does not become
 * metadata.
 */
const BODY_HASH_HEADER = "Micro-Body-Hash";
/** The maximum size of the CBOR in the header `Muon-Event`, in bytes. A larger event is sent as CBOR only, without JSON. */
const MAX_EXACT_EVENT_BYTES = 24_576;
/** The header with the version of the event encoding. It is sent only from version 2 on. */
export const FORMAT_HEADER = "Muon-Event-Format";

/** Matches the media type in a content type that has the suffix `+json` (RFC 6839). */
const JSON_SUFFIX = /^[^;]+\+json(?=\s*(;|$))/i;

/** The topic of an event, with its schema if it has one. */
export type EventTopic = Pick<Topic, "name"> & Partial<Pick<Topic, "schema">>;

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
  const cborCodec = codecs.find("application/cbor");
  if (cborCodec === undefined || isJsonValue(event, maxDepth)) {
    return encodeAsJson(event, codecs, topic);
  }
  const bytes = runEncoder(() => cborCodec.encode(event), topic);
  if (isJsonValue(cborCodec.decode(bytes), maxDepth)) {
    return encodeAsJson(event, codecs, topic);
  }
  if (bytes.length <= MAX_EXACT_EVENT_BYTES) {
    try {
      const { header, body } = encodeAsJson(event, codecs, topic);
      return {
        header: { ...header, [EXACT_EVENT_HEADER]: toBase64(bytes), [BODY_HASH_HEADER]: fnv1a64(body) },
        body,
      };
    } catch {
      // JSON cannot encode the event at all, so send it as CBOR only.
    }
  }
  return { header: { "Content-Type": "application/cbor" }, body: bytes };
}

/** Replaces half a surrogate pair, as the event's CBOR does, because no caller could correct a stored event. */
function encodeAsJson(event: unknown, codecs: Codecs, topic: EventTopic): EncodedEvent {
  const encoded = encodeAs(EVENT_CONTENT_TYPE, event, codecs, topic);
  if (!encoded.body.includes(BACKSLASH)) return encoded;
  return { ...encoded, body: utf8(withoutLoneSurrogates(text(encoded.body))) };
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
  return { header: { "Content-Type": contentType }, body: runEncoder(() => marshal.encode(event), topic) };
}

/** Returns the codec for a content type. A type with the suffix `+json` is treated as JSON, unless it has its own codec. */
function marshalOf(
  contentType: string,
  codecs: Codecs,
  { schema }: { readonly schema?: AnySchema | undefined },
): Marshal {
  const marshal = codecs.find(contentType, schema) ??
    codecs.find(contentType.replace(JSON_SUFFIX, EVENT_CONTENT_TYPE), schema);
  if (marshal === undefined) throw codecs.unknown(contentType);
  return marshal;
}

/**
 * Runs an encoder, and returns a copy of its bytes. The copy is needed because brokers retain bodies, and codecs may
 * reuse their buffers.
 */
function runEncoder(write: () => Uint8Array, topic: EventTopic): Uint8Array {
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

/** Whether a message is a tombstone: an empty record which says that its key was deleted. */
function isTombstone({ header, body }: Message): boolean {
  return body.length === 0 && header[TOMBSTONE_HEADER] !== undefined;
}

/**
 * Returns the event of a message in the format that a subscription or a read has requested: decoded, as raw bytes, or
 * as `null` for a tombstone.
 *
 * @throws {MuonError} If the message cannot be read in that format. The error names the option that would help.
 */
export function readEvent(
  message: Message,
  codecs: Codecs,
  { input, raw, tombstones }: RecordOptions & { readonly input?: AnySchema | undefined },
): unknown {
  if (isTombstone(message)) {
    if (tombstones) return null;
    throw unreadableEventError(
      "the record has no value: it is a tombstone. With tombstones: true, it arrives as null",
    );
  }
  // Return a copy, because retries and other methods get the same message.
  if (raw) return new Uint8Array(message.body);
  const isFromOtherProgram = message.header["Micro-Id"] === undefined;
  try {
    return decodeEvent(message, codecs, input);
  } catch (cause) {
    if (!isFromOtherProgram) throw cause;
    const hint = message.body[0] === 0
      ? ". The record begins with a zero byte, as Avro or Protobuf of a schema registry does"
      : "";
    const detail = cause instanceof MuonError ? cause.detail : messageOf(cause);
    throw unreadableEventError(`${detail}${hint}. With raw: true, the body arrives as bytes`);
  }
}

function unreadableEventError(detail: string): MuonError {
  return new MuonError("invalid_argument", detail, { id: "muon.codec" });
}

/**
 * Decodes the event in a message. It uses the lossless CBOR in the header `Muon-Event` if the message has that header
 * and its body is unchanged. Otherwise it decodes the body.
 */
export function decodeEvent(message: Message, codecs: Codecs, schema?: AnySchema): unknown {
  checkFormat("the event", message.header[FORMAT_HEADER]);
  const exactBase64 = message.header[EXACT_EVENT_HEADER];
  const cborMarshal = exactBase64 === undefined ? undefined : codecs.find("application/cbor");
  if (cborMarshal === undefined) return decodeBody(message, codecs, schema);
  const event = cborMarshal.decode(fromBase64(exactBase64!));
  // If the schema expects a date or a bigint as a string, do not trust the hash: the schema should get what the
  // publisher's own `toJSON` wrote to the body.
  const isExactWanted = message.header[BODY_HASH_HEADER] === fnv1a64(message.body) &&
    (schema === undefined || !hasNativeValueForScalar(inputShapeOf(schema), event));
  // Even without a matching hash, use the CBOR if the body has the same value. Another program may have written that
  // value differently, and old events in brokers and outboxes have no hash.
  if (!isExactWanted && !isSameAsJson(event, decodeBody(message, codecs))) {
    return decodeBody(message, codecs, schema);
  }
  const schemaCodec = codecs.find("application/cbor", schema)!;
  return schemaCodec === cborMarshal ? event : schemaCodec.decode(fromBase64(exactBase64!));
}

function decodeBody(message: Message, codecs: Codecs, schema?: AnySchema): unknown {
  const marshal = marshalOf(contentTypeOf(message.header) ?? EVENT_CONTENT_TYPE, codecs, { schema });
  try {
    return marshal.decode(message.body);
  } catch (error) {
    throw error instanceof InvalidJson ? unreadableEventError(error.detail) : error;
  }
}

/** Whether a header belongs to the protocol and not to the metadata. `name` must be in lower case. */
export function isReservedHeader(name: string): boolean {
  return name === "content-type" || name.startsWith("micro-") || name.startsWith("x-micro-") ||
    name === "muon-attempt" || name === "muon-tried" || name === "muon-event" ||
    name === "muon-event-format" || name === OCCURRENCE_HEADER;
}

/** @throws {MuonError} `invalid_argument`, if a key of an event's metadata is the name of a reserved header. */
export function checkMetadataKeys(metadata: Readonly<Record<string, string>>): void {
  const key = Object.keys(metadata).find(isReservedHeader);
  if (key === undefined) return;
  throw new MuonError(
    "invalid_argument",
    `metadata "${key}" cannot be sent with an event, because the header of that name has another meaning: rename it`,
    { id: "muon.client", notProcessed: true },
  );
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
    // Fast path: skip the reserved headers that every event has.
    if (name === "Content-Type" || name === "Micro-Topic" || name === "Micro-Id" || name === "Micro-Time") {
      continue;
    }
    const key = name.toLowerCase();
    if (isReservedHeader(key)) continue;
    const value = header[name]!;
    if (isKey(key) && isValue(value)) (entries ??= new Map()).set(key, value);
  }
  return entries === undefined ? Metadata.EMPTY : Metadata.trusted(entries);
}
