/**
 * The message format for servers that support headers: the body is sent unchanged, and the metadata is sent as headers.
 * Programs that do not use muon can therefore read and write these messages with the server's usual client.
 *
 * @module
 */

import { fromBase64, hasAt, text, utf8 } from "../base/util/bytes.ts";
import { fnv1a64 } from "../base/util/fnv.ts";
import { type Message, RefusedMessage, TOMBSTONE_HEADER } from "./broker.ts";
import { decodeMessage, encodeMessage, MESSAGE_KEY_HEADER } from "./internal/envelope.ts";
import { OCCURRENCE_HEADER } from "./internal/event_identity.ts";
import { TIME_HEADER, withoutCopiedHeaders } from "./internal/headers.ts";

export {
  type DecodedDelivery,
  decodeMessage,
  encodeMessage,
  MESSAGE_KEY_HEADER,
} from "./internal/envelope.ts";
export { createPipelinedPublishers } from "./internal/pipeline.ts";
export { ImpossibleLetter, isOutage, MAX_REFUSED } from "./internal/refusals.ts";

/**
 * The format in which messages are written. `native` uses the server's headers. `micro` uses Go Micro's
 * `{"Header":…,"Body":…}` envelope. Both formats can always be read.
 */
export type MessageFormat = "native" | "micro";

/** Matches the valid values of `?format=` in an address. */
export const MESSAGE_FORMAT_PATTERN = /^(native|micro)$/;

/**
 * Decides which bodies that look like `{"Header":…,"Body":…}` are unwrapped as Go Micro's envelope. `any`: all of them.
 * `marked`: only envelopes that contain a `Micro-*` header. `external`: none, and the headers are read as those of an
 * external topic. The default is `any`, because a direct call of Go Micro's `broker.Publish` sets no `Micro-*` header.
 */
export type EnvelopeRule = "any" | "marked" | "external";

/** Matches the valid values of `?envelope=` in an address. */
export const ENVELOPE_RULE_PATTERN = /^(any|marked)$/;

/** Returns the envelope rule from the validated options of an address. */
export function envelopeRuleOf(options: ReadonlyMap<string, string>): EnvelopeRule {
  return options.get("envelope") === "marked" ? "marked" : "any";
}

/** Matches the header names that show that muon or Go Micro has written an envelope. */
const MICRO_HEADER_NAME = /^(x-)?micro-/i;
/** Header with the event as CBOR in base64. */
const CBOR_EVENT_HEADER = "Muon-Event";
/** Headers that are written from the message itself. Values from publishers are dropped. */
const RESERVED_HEADER_NAME = /^(micro-(topic|id)|muon-(key|attempt|tried))$/i;
/** The beginning of Go Micro's envelope. */
const ENVELOPE_PREFIX = utf8('{"Header":');

/** A message in the server's own representation. */
export interface NativeMessage {
  /** The server's headers, as text. */
  readonly header: Readonly<Record<string, string>>;
  /** The server's body. */
  readonly body: Uint8Array;
}

/** A message that the server has delivered. */
export interface ReceivedNativeMessage extends NativeMessage {
  /** The server's own key of the message. @default {none} */
  readonly key?: string | undefined;
  /**
   * The id to use if the publisher has set no `Micro-Id`. It must be the same at each delivery, like an offset.
   *
   * @default {a hash of the topic, the key and the body}
   */
  readonly id?: string | undefined;
  /** Distinguishes messages without `Micro-Id`, in case the server gives several of them the same `id`. @default {none} */
  readonly occurrence?: string | undefined;
  /** Whether the message has no value, which says that its key was deleted. @default {false} */
  readonly tombstone?: boolean | undefined;
  /**
   * The server's timestamp of the message, in ms since the epoch. It is passed on only for an external topic.
   * @default {none}
   */
  readonly time?: number | undefined;
  /** Which bodies are read as Go Micro's envelope. @default {"any"} */
  readonly envelope?: EnvelopeRule | undefined;
}

/** Options of {@link writeNative}. */
export interface WriteOptions {
  /** How the message is written. @default {"native"} */
  readonly format?: MessageFormat | undefined;
  /** Whether the server supports message keys, so that the key needs no header. @default {false} */
  readonly hasKeys?: boolean;
}

/** Returns the headers and the body to send. */
export function writeNative(topic: string, message: Message, options: WriteOptions = {}): NativeMessage {
  const headers: Record<string, string> = {};
  for (const name of Object.keys(message.header)) {
    if (!RESERVED_HEADER_NAME.test(name)) headers[name] = message.header[name]!;
  }
  if (message.key !== undefined && !options.hasKeys) headers[MESSAGE_KEY_HEADER] = message.key;
  if (options.format === "micro") {
    return { header: {}, body: encodeMessage(topic, { ...message, header: headers, key: undefined }) };
  }
  headers["Micro-Topic"] = topic;
  headers["Micro-Id"] = message.id;
  return { header: headers, body: message.body };
}

/**
 * Reads a message from any publisher, in either format. A message without a content type is treated as JSON. This
 * function never throws.
 */
export function readNative(topic: string, received: ReceivedNativeMessage): Message {
  const { header: receivedHeaders, body, key: wrappedKey } = received.envelope === "external"
    ? readExternal(topic, received)
    : unwrapGoMicroEnvelope(received);
  const headers: Record<string, string> = {};
  let key = received.key ?? wrappedKey;
  let id = "";
  let hasContentType = false;
  for (const name of Object.keys(receivedHeaders)) {
    const value = receivedHeaders[name]!;
    const lowerCaseName = name.toLowerCase();
    if (lowerCaseName === "muon-key") key ??= value;
    else if (name !== "__proto__") headers[name] = value;
    if (lowerCaseName === "micro-id") id = value;
    else if (lowerCaseName === "content-type") hasContentType = true;
  }
  if (!hasContentType) headers["Content-Type"] = "application/json";
  headers["Micro-Topic"] ??= topic;
  if (received.tombstone) headers[TOMBSTONE_HEADER] = "true";
  if (id === "" && received.occurrence !== undefined) headers[OCCURRENCE_HEADER] = received.occurrence;
  id ||= received.id || fnv1a64(utf8(JSON.stringify([topic, key, body.length]))) + fnv1a64(body);
  return key === undefined ? { id, header: headers, body } : { id, header: headers, body, key };
}

function readExternal(topic: string, received: ReceivedNativeMessage): ReceivedNativeMessage {
  const headers = withoutCopiedHeaders(topic, received.header);
  if (received.time !== undefined) headers[TIME_HEADER] = String(received.time);
  return { header: headers, body: received.body };
}

/**
 * Unwraps Go Micro's envelope, if the body is one. An ordinary event may look like an envelope, so a body is left
 * unchanged if the message has a native `Micro-Topic` header, or if the body has fields besides `Header` and `Body`.
 */
function unwrapGoMicroEnvelope(received: ReceivedNativeMessage): ReceivedNativeMessage {
  const { header, body } = received;
  if (!hasAt(body, 0, ENVELOPE_PREFIX, ENVELOPE_PREFIX.length) || header["Micro-Topic"] !== undefined) {
    return received;
  }
  try {
    if (Object.keys(JSON.parse(text(body))).join() !== "Header,Body") return received;
    const { message } = decodeMessage(body);
    if (received.envelope !== "marked") return message;
    return Object.keys(message.header).some((name) => MICRO_HEADER_NAME.test(name)) ? message : received;
  } catch {
    return received;
  }
}

/**
 * Returns a message whose headers have at most `maxBytes` bytes each. If the `Muon-Event` header is larger, its CBOR
 * content becomes the body.
 *
 * @throws {RefusedMessage} If another header is larger.
 */
export function fitHeaders(message: Message, maxBytes: number): Message {
  let fittedMessage = message;
  for (const name of Object.keys(message.header)) {
    const value = message.header[name]!;
    // Skip encoding a short value: one UTF-16 code unit takes at most three bytes in UTF-8.
    const size = value.length * 3 <= maxBytes ? 0 : utf8(value).length;
    if (size <= maxBytes) continue;
    if (name !== CBOR_EVENT_HEADER) {
      throw new RefusedMessage(
        `the header "${name}" of event "${message.id}" has ${size} bytes, and the broker takes at most ${maxBytes}: ` +
          "send the value in the event",
      );
    }
    const { [CBOR_EVENT_HEADER]: _cborEvent, ...header } = message.header;
    fittedMessage = {
      ...message,
      header: { ...header, "Content-Type": "application/cbor" },
      body: fromBase64(value),
    };
  }
  return fittedMessage;
}
