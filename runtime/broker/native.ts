/**
 * Messages for servers that have headers of their own: the body as it is, and the metadata as headers. So programs that
 * are not muon read and write them with the server's usual client.
 *
 * @module
 */

import { fromBase64, hasAt, text, utf8 } from "../util/bytes.ts";
import { fnv1a64 } from "../util/fnv.ts";
import { type Message, RefusedMessage, TOMBSTONE_HEADER } from "./broker.ts";
import { decodeMessage, encodeMessage, KEY } from "./envelope.ts";
import { OCCURRENCE_HEADER } from "./event_identity.ts";
import { TIME_HEADER, withoutCopiedHeaders } from "./headers.ts";

/** How messages are written. `micro`: as Go Micro's `{"Header":…,"Body":…}`. Both are always read. */
export type MessageFormat = "native" | "micro";

/** The values of `?format=` in an address. */
export const MESSAGE_FORMAT = /^(native|micro)$/;

/**
 * Which bodies of the form `{"Header":…,"Body":…}` are read as Go Micro's envelope. `marked`: only those with a
 * `Micro-*` header inside. Go Micro's bare `broker.Publish` sets no such header, so `any` is the default. `external`: none,
 * and the headers are read as those of an external topic.
 */
export type EnvelopeRule = "any" | "marked" | "external";

/** The values of `?envelope=` in an address. */
export const ENVELOPE_RULE = /^(any|marked)$/;

/** Returns the rule in the checked options of an address. */
export function envelopeRuleOf(options: ReadonlyMap<string, string>): EnvelopeRule {
  return options.get("envelope") === "marked" ? "marked" : "any";
}

/** Headers that mark an envelope as one of muon or Go Micro. */
const MARK = /^(x-)?micro-/i;
/** Header with the event as CBOR in base64. */
const EXACT = "Muon-Event";
/** Headers that are written from the message itself. Values from publishers are dropped. */
const OWN = /^(micro-(topic|id)|muon-(key|attempt|tried))$/i;
/** The beginning of Go Micro's envelope. */
const ENVELOPE = utf8('{"Header":');

/** A message as the server has it. */
export interface NativeMessage {
  /** The server's headers, as text. */
  readonly header: Readonly<Record<string, string>>;
  /** The server's body. */
  readonly body: Uint8Array;
}

/** A message that the server has delivered. */
export interface Received extends NativeMessage {
  /** The server's own key of the message. @default {none} */
  readonly key?: string | undefined;
  /**
   * The id, if the publisher has set no `Micro-Id`. It must be the same at each delivery, as an offset is.
   *
   * @default {a hash of the topic, the key and the body}
   */
  readonly id?: string | undefined;
  /** Tells messages without `Micro-Id` apart, if the server may give them the same `id`. @default {none} */
  readonly occurrence?: string | undefined;
  /** Whether the message has no value, which says that its key was deleted. @default {false} */
  readonly tombstone?: boolean | undefined;
  /** The server's time of the message, in ms since the epoch. Only an external topic passes it on. @default {none} */
  readonly time?: number | undefined;
  /** Which bodies are read as Go Micro's envelope. @default {"any"} */
  readonly envelope?: EnvelopeRule | undefined;
}

/** Options of {@link writeNative}. */
export interface WriteOptions {
  /** How the message is written. @default {"native"} */
  readonly format?: MessageFormat | undefined;
  /** Whether the server's messages have a key, so that it needs no header. @default {false} */
  readonly hasKeys?: boolean;
}

/** Returns the headers and the body to send. */
export function writeNative(topic: string, message: Message, options: WriteOptions = {}): NativeMessage {
  const header: Record<string, string> = {};
  for (const name of Object.keys(message.header)) if (!OWN.test(name)) header[name] = message.header[name]!;
  if (message.key !== undefined && !options.hasKeys) header[KEY] = message.key;
  if (options.format === "micro") {
    return { header: {}, body: encodeMessage(topic, { ...message, header, key: undefined }) };
  }
  header["Micro-Topic"] = topic;
  header["Micro-Id"] = message.id;
  return { header, body: message.body };
}

/** Reads a message of any publisher, in either format. One without a content type is JSON. It never throws. */
export function readNative(topic: string, received: Received): Message {
  const { header: came, body, key: wrappedKey } = received.envelope === "external"
    ? asExternal(topic, received)
    : unwrap(received);
  const header: Record<string, string> = {};
  let key = received.key ?? wrappedKey;
  let id = "";
  let typed = false;
  for (const name of Object.keys(came)) {
    const value = came[name]!;
    const lower = name.toLowerCase();
    if (lower === "muon-key") key ??= value;
    else if (name !== "__proto__") header[name] = value;
    if (lower === "micro-id") id = value;
    else if (lower === "content-type") typed = true;
  }
  if (!typed) header["Content-Type"] = "application/json";
  header["Micro-Topic"] ??= topic;
  if (received.tombstone) header[TOMBSTONE_HEADER] = "true";
  if (id === "" && received.occurrence !== undefined) header[OCCURRENCE_HEADER] = received.occurrence;
  id ||= received.id || fnv1a64(utf8(JSON.stringify([topic, key, body.length]))) + fnv1a64(body);
  return key === undefined ? { id, header, body } : { id, header, body, key };
}

function asExternal(topic: string, received: Received): Received {
  const header = withoutCopiedHeaders(topic, received.header);
  if (received.time !== undefined) header[TIME_HEADER] = String(received.time);
  return { header, body: received.body };
}

/** An event may look like an envelope. It is none if it has native headers of muon or Go Micro, or other fields. */
function unwrap(received: Received): Received {
  const { header, body } = received;
  if (!hasAt(body, 0, ENVELOPE, ENVELOPE.length) || header["Micro-Topic"] !== undefined) return received;
  try {
    if (Object.keys(JSON.parse(text(body))).join() !== "Header,Body") return received;
    const { message } = decodeMessage(body);
    if (received.envelope !== "marked") return message;
    return Object.keys(message.header).some((name) => MARK.test(name)) ? message : received;
  } catch {
    return received;
  }
}

/**
 * Returns a message whose headers have at most `max` bytes each. If `Muon-Event` is larger, its CBOR becomes the body.
 *
 * @throws {RefusedMessage} If another header is larger.
 */
export function fitHeaders(message: Message, max: number): Message {
  let fitted = message;
  for (const name of Object.keys(message.header)) {
    const value = message.header[name]!;
    // A unit of UTF-16 takes at most three bytes.
    const size = value.length * 3 <= max ? 0 : utf8(value).length;
    if (size <= max) continue;
    if (name !== EXACT) {
      throw new RefusedMessage(
        `the header "${name}" of event "${message.id}" has ${size} bytes, and the broker takes at most ${max}: ` +
          "send the value in the event",
      );
    }
    const { [EXACT]: _exact, ...header } = message.header;
    fitted = {
      ...message,
      header: { ...header, "Content-Type": "application/cbor" },
      body: fromBase64(value),
    };
  }
  return fitted;
}
