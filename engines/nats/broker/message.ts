/**
 * Messages as they are on a NATS server.
 *
 * @module
 */

import type { Msg, MsgHdrs, NatsConnection } from "@nats-io/transport-node";
import { type Message, RefusedMessage } from "../../../runtime/broker/broker.ts";
import { decodeMessage, type Delivered, encodeMessage, KEY } from "../../../runtime/broker/envelope.ts";
import { NEW } from "../../../runtime/broker/inbox.ts";
import { readNative, type Received, writeNative } from "../../../runtime/broker/native.ts";
import { textOfBytes } from "../../../runtime/util/binary_text.ts";
import { text, utf8 } from "../../../runtime/util/bytes.ts";
import type { Nats } from "../client/nats.ts";

/** The beginning of Go Micro's JSON for messages. */
const ENVELOPE = new TextEncoder().encode('{"Header":');

/** What the subjects of all namespaces begin with. */
export const NAMESPACES = "muon.ns.";

/** Returns what the subjects of a namespace begin with. Without one, the subject is the topic. */
export function prefixOf(namespace: string | undefined): string {
  return namespace === undefined ? "" : `${NAMESPACES}${namespace}.`;
}

/**
 * Checks that a topic can be a subject.
 *
 * @throws {TypeError} If it has an empty part.
 */
export function checkSubject(topic: string): void {
  if (!/^\.|\.\.|\.$/.test(topic)) return;
  throw new TypeError(
    `On NATS, a topic must not have empty parts between its dots: current value is ${JSON.stringify(topic)}`,
  );
}

/** @throws {RefusedMessage} If the server does not accept a message of that size. */
export function checkSize(topic: string, bytes: number, { info }: NatsConnection): void {
  const limit = info?.max_payload ?? Infinity;
  if (bytes <= limit) return;
  throw new RefusedMessage(
    `the message for "${topic}" has ${bytes} bytes, and the NATS server accepts at most ${limit}: send less, or raise ` +
      "max_payload in its configuration",
  );
}

/**
 * Reads a message from any publisher: in Go Micro's JSON, with the headers of NATS, or plain JSON, as of `nats pub`.
 *
 * @throws {MuonError} `invalid_argument`, if it is Go Micro's JSON, but damaged.
 */
export function readMessage(
  received: Pick<Msg, "subject" | "data" | "headers">,
): Delivered {
  const { subject, data } = received;
  const unwrapped = unwrap(data);
  if (unwrapped !== undefined) return unwrapped;
  const { [KEY]: key, ...header } = headerOf(received);
  if (!Object.keys(header).some((name) => name.toLowerCase() === "content-type")) {
    header["Content-Type"] = "application/json";
  }
  if (header["Micro-Topic"] === undefined) header["Micro-Topic"] = subject;
  return {
    message: { id: header["Micro-Id"] ?? "", header, body: data, ...key !== undefined && { key } },
    history: NEW,
  };
}

/** A message to send. */
export interface Outgoing {
  /** Its body. */
  readonly data: Uint8Array;
  /** Its headers. @default {none} */
  readonly headers?: MsgHdrs;
  /** The bytes of both, which count toward the server's limit. */
  readonly size: number;
}

/**
 * Encodes an event: for an external topic with the headers of NATS, and otherwise in Go Micro's JSON.
 *
 * @throws {RefusedMessage} If NATS cannot carry a header.
 */
export function writeMessage(
  topic: string,
  message: Message,
  { nats, isExternal }: { readonly nats: Nats; readonly isExternal: boolean },
): Outgoing {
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
 * Reads a message of an external topic. It never throws.
 *
 * @param about What only the server knows.
 */
export function readExternal(
  received: Pick<Msg, "subject" | "data" | "headers">,
  about: Pick<Received, "id" | "occurrence" | "time">,
): Message {
  const native = { header: headerOf(received), body: received.data };
  return readNative(received.subject, { ...native, ...about, envelope: "external" });
}

/** Reads Go Micro's JSON. Returns `undefined` for any other message. */
function unwrap(data: Uint8Array): Delivered | undefined {
  if (!ENVELOPE.every((byte, i) => data[i] === byte)) return undefined;
  try {
    const delivered = decodeMessage(data);
    return "Micro-Topic" in delivered.message.header || !isOtherJson(data) ? delivered : undefined;
  } catch (error) {
    if (isOtherJson(data)) return undefined;
    throw error;
  }
}

/** Whether a message is an event of another program whose first field happens to be `Header`. */
function isOtherJson(data: Uint8Array): boolean {
  try {
    const { Header: _header, Body, ...others } = JSON.parse(text(data));
    return Object.keys(others).length > 0 || typeof (Body ?? "") !== "string";
  } catch {
    return false;
  }
}

function headerOf(received: Pick<Msg, "data" | "headers">): Record<string, string> {
  const header: Record<string, string> = {};
  for (const [name, [value]] of received.headers ?? []) {
    if (name === "__proto__" || name.startsWith("Nats-")) continue;
    header[name] = value!.includes("\ufffd") ? exactValue(received, name) ?? value! : value!;
  }
  return header;
}

/**
 * Returns a header in which the package has replaced bytes that are no UTF-8. The package has the original bytes only in a
 * private field, which a message of JetStream keeps under `msg`.
 */
function exactValue(received: Pick<Msg, "data">, name: string): string | undefined {
  const whole: Uint8Array | undefined = (Object(received).msg ?? received)._rdata;
  const head = whole?.subarray(0, whole.length - received.data.length) ?? new Uint8Array();
  const lines = Array.from(head, (byte) => String.fromCharCode(byte)).join("").split("\r\n");
  const value = lines.find((line) => line.startsWith(`${name}:`))?.slice(name.length + 1).replace(/^ /, "");
  return value && textOfBytes(Uint8Array.from(value, (character) => character.charCodeAt(0)));
}
