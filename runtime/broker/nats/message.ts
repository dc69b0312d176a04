/**
 * Messages as they are on a NATS server.
 *
 * @module
 */

import type { Msg, MsgHdrs, NatsConnection } from "@nats-io/transport-node";
import { RefusedMessage } from "../broker.ts";
import { decodeMessage, type Delivered, KEY } from "../envelope.ts";
import { NEW } from "../inbox.ts";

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
 * @throws {MuonError} `invalid_argument`, if it begins like Go Micro's JSON, and is not.
 */
export function readMessage(
  { subject, data, headers }: Pick<Msg, "subject" | "data" | "headers">,
): Delivered {
  if (ENVELOPE.every((byte, i) => data[i] === byte)) return decodeMessage(data);
  const { [KEY]: key, ...header } = headers === undefined ? {} : headerOf(headers);
  if (!Object.keys(header).some((name) => name.toLowerCase() === "content-type")) {
    header["Content-Type"] = "application/json";
  }
  if (header["Micro-Topic"] === undefined) header["Micro-Topic"] = subject;
  return {
    message: { id: header["Micro-Id"] ?? "", header, body: data, ...key !== undefined && { key } },
    history: NEW,
  };
}

function headerOf(headers: MsgHdrs): Record<string, string> {
  const header: Record<string, string> = {};
  for (const [name, [value]] of headers) {
    if (name !== "__proto__" && !name.startsWith("Nats-")) header[name] = value!;
  }
  return header;
}
