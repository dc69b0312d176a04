/**
 * Converts between muon's messages and the messages on a NATS server.
 *
 * @module
 */

import type { Msg, MsgHdrs, NatsConnection } from "@nats-io/transport-node";
import { type Message, RefusedMessage } from "../../../runtime/broker/broker.ts";
import {
  type DecodedDelivery,
  decodeMessage,
  encodeMessage,
  MESSAGE_KEY_HEADER,
  readNative,
  type ReceivedNativeMessage,
  writeNative,
} from "../../../runtime/broker/native.ts";
import { NEW } from "../../../runtime/broker/inbox.ts";
import { textOfBytes } from "../../../runtime/base/util/binary_text.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import type { Nats } from "../client/nats.ts";

/** The first bytes of a message in Go Micro's JSON envelope. */
const ENVELOPE_PREFIX = new TextEncoder().encode('{"Header":');

/** The common prefix of the subjects of all namespaces. */
export const NAMESPACE_SUBJECT_PREFIX = "muon.ns.";

/** Returns the subject prefix of a namespace. Without a namespace the prefix is empty, so the subject equals the topic. */
export function subjectPrefixOf(namespace: string | undefined): string {
  return namespace === undefined ? "" : `${NAMESPACE_SUBJECT_PREFIX}${namespace}.`;
}

/**
 * Checks that a topic is a valid NATS subject.
 *
 * @throws {TypeError} If the topic has an empty part between its dots.
 */
export function checkSubject(topic: string): void {
  if (!/^\.|\.\.|\.$/.test(topic)) return;
  throw new TypeError(
    `On NATS, a topic must not have empty parts between its dots: current value is ${JSON.stringify(topic)}`,
  );
}

/** @throws {RefusedMessage} If a message of `bytes` bytes exceeds the server's `max_payload`. */
export function checkSize(topic: string, bytes: number, { info }: NatsConnection): void {
  const limit = info?.max_payload ?? Infinity;
  if (bytes <= limit) return;
  throw new RefusedMessage(
    `the message for "${topic}" has ${bytes} bytes, and the NATS server accepts at most ${limit}: send less, or raise ` +
      "max_payload in its configuration",
  );
}

/**
 * Decodes a message from any publisher. The message may be in Go Micro's JSON envelope, have NATS headers, or be plain
 * JSON such as `nats pub` sends.
 *
 * @throws {MuonError} `invalid_argument`, if the message is a damaged Go Micro envelope.
 */
export function readMessage(
  received: Pick<Msg, "subject" | "data" | "headers">,
): DecodedDelivery {
  const { subject, data } = received;
  const unwrappedMessage = unwrapEnvelope(data);
  if (unwrappedMessage !== undefined) return unwrappedMessage;
  const { [MESSAGE_KEY_HEADER]: key, ...header } = headerOf(received);
  if (!Object.keys(header).some((name) => name.toLowerCase() === "content-type")) {
    header["Content-Type"] = "application/json";
  }
  if (header["Micro-Topic"] === undefined) header["Micro-Topic"] = subject;
  return {
    message: { id: header["Micro-Id"] ?? "", header, body: data, ...key !== undefined && { key } },
    history: NEW,
  };
}

/** An encoded message that is ready to be sent to NATS. */
export interface OutgoingNatsMessage {
  /** The message's body. */
  readonly data: Uint8Array;
  /** The message's NATS headers. @default {none} */
  readonly headers?: MsgHdrs;
  /** The total size of body and headers in bytes, which counts toward the server's limit. */
  readonly size: number;
}

/**
 * Encodes an event. An event for an external topic gets NATS headers. Any other event is wrapped in Go Micro's JSON
 * envelope.
 *
 * @throws {RefusedMessage} If NATS cannot carry a header.
 */
export function writeMessage(
  topic: string,
  message: Message,
  { nats, isExternal }: { readonly nats: Nats; readonly isExternal: boolean },
): OutgoingNatsMessage {
  if (!isExternal) {
    const data = encodeMessage(topic, message);
    return { data, size: data.length };
  }
  const { header, body: data } = writeNative(topic, message);
  const headers = nats.createHeaders();
  for (const [name, value] of Object.entries(header)) {
    try {
      headers.set(name, value);
    } catch {
      throw new RefusedMessage(
        `the message for "${topic}" cannot have the header "${name}": NATS takes no space or colon in a name, and no line ` +
          "break in a value",
      );
    }
  }
  return { data, headers, size: data.length + utf8(String(headers)).length };
}

/**
 * Decodes a message of an external topic. Never throws.
 *
 * @param metadata The message's id, occurrence and time, which only the server knows.
 */
export function readExternal(
  received: Pick<Msg, "subject" | "data" | "headers">,
  metadata: Pick<ReceivedNativeMessage, "id" | "occurrence" | "time">,
): Message {
  const nativeMessage = { header: headerOf(received), body: received.data };
  return readNative(received.subject, { ...nativeMessage, ...metadata, envelope: "external" });
}

/** Decodes Go Micro's JSON envelope. Returns `undefined` for any other message. */
function unwrapEnvelope(data: Uint8Array): DecodedDelivery | undefined {
  if (!ENVELOPE_PREFIX.every((byte, i) => data[i] === byte)) return undefined;
  try {
    const decodedMessage = decodeMessage(data);
    return "Micro-Topic" in decodedMessage.message.header || !isOtherJson(data) ? decodedMessage : undefined;
  } catch (error) {
    if (isOtherJson(data)) return undefined;
    throw error;
  }
}

/**
 * Whether a message is another program's JSON whose first field just happens to be `Header`, and not a Go Micro
 * envelope.
 */
function isOtherJson(data: Uint8Array): boolean {
  try {
    const { Header: _header, Body, ...others } = JSON.parse(text(data));
    return Object.keys(others).length > 0 || typeof (Body ?? "") !== "string";
  } catch {
    return false;
  }
}

function headerOf(received: Pick<Msg, "data" | "headers">): Record<string, string> {
  const headers: Record<string, string> = {};
  for (const [name, [value]] of received.headers ?? []) {
    if (name === "__proto__" || name.startsWith("Nats-")) continue;
    headers[name] = value!.includes("\ufffd") ? rawHeaderValue(received, name) ?? value! : value!;
  }
  return headers;
}

/**
 * Returns the original value of a header in which the package has replaced bytes that are not valid UTF-8. The package
 * has the original bytes only in a private field, which a JetStream message keeps under `msg`.
 */
function rawHeaderValue(received: Pick<Msg, "data">, name: string): string | undefined {
  const rawMessage: Uint8Array | undefined = (Object(received).msg ?? received)._rdata;
  const headerBytes = rawMessage?.subarray(0, rawMessage.length - received.data.length) ?? new Uint8Array();
  const lines = Array.from(headerBytes, (byte) => String.fromCharCode(byte)).join("").split("\r\n");
  const value = lines.find((line) => line.startsWith(`${name}:`))?.slice(name.length + 1).replace(/^ /, "");
  return value && textOfBytes(Uint8Array.from(value, (character) => character.charCodeAt(0)));
}
