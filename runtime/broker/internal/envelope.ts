/**
 * Go Micro's JSON envelope for messages. The `http` and `nats` brokers of both Go Micro and muon use it. Source:
 * go-micro `codec/json`, `broker/http.go`, `broker/nats/nats.go`.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { documentText, fromBase64, toBase64, utf8 } from "../../base/util/bytes.ts";
import type { Message } from "../broker.ts";
import { type History, NEW } from "../inbox.ts";

/**
 * Header with the attempt number of the next delivery. It is set when a message is passed to another consumer of the
 * queue. Go Micro ignores this header.
 */
const ATTEMPT_HEADER = "Muon-Attempt";
/**
 * Header with the ids of the subscriptions that have already received the message, separated by spaces. Go Micro
 * ignores this header.
 */
const TRIED_HEADER = "Muon-Tried";
/** Header with the message key, for servers that have no message keys of their own. Go Micro ignores this header. */
export const MESSAGE_KEY_HEADER = "Muon-Key";
/** Headers that the broker sets itself. Values from publishers are dropped. */
const RESERVED_HEADERS: ReadonlySet<string> = new Set([
  "micro-topic",
  "micro-id",
  "muon-attempt",
  "muon-tried",
]);

/** Encodes the body of a delivery. */
export function encodeMessage(
  topic: string,
  message: Message,
  { attempt, tried }: History = NEW,
): Uint8Array {
  const headers: Record<string, string> = {};
  for (const [name, value] of Object.entries(message.header)) {
    if (!RESERVED_HEADERS.has(name.toLowerCase())) headers[name] = value;
  }
  if (message.key !== undefined) headers[MESSAGE_KEY_HEADER] = message.key;
  headers["Micro-Topic"] = topic;
  headers["Micro-Id"] = message.id;
  if (attempt > 1) headers[ATTEMPT_HEADER] = `${attempt}`;
  if (tried.length > 0) headers[TRIED_HEADER] = tried.join(" ");
  return utf8(JSON.stringify({ Header: headers, Body: toBase64(message.body) }));
}

/** A decoded delivery. */
export interface DecodedDelivery {
  /**
   * The message. Its id comes from the `Micro-Id` header (`Micro-ID` in Go Micro), and is empty if the header is
   * missing.
   */
  readonly message: Message;
  /** The delivery history of the message. */
  readonly history: History;
}

/**
 * Decodes a delivery.
 *
 * @throws {MuonError} `invalid_argument`, if the body is not a delivery.
 */
export function decodeMessage(body: Uint8Array): DecodedDelivery {
  let parsed: unknown;
  try {
    parsed = JSON.parse(documentText(body));
  } catch {
    // Do not pass on the parser's error: it quotes the text, which may contain secrets.
    throw unreadableError("it is not valid JSON");
  }
  if (typeof parsed !== "object" || parsed === null) throw unreadableError("it is not a JSON object");
  const { Header, Body } = parsed as { Header?: unknown; Body?: unknown };
  const receivedHeaders = headersOf(Header);
  const headers: Record<string, string> = {};
  let id = "";
  let { attempt, tried } = NEW;
  for (const name of Object.keys(receivedHeaders)) {
    const value = receivedHeaders[name];
    if (typeof value !== "string") {
      throw unreadableError(`"Header" has ${JSON.stringify(name)}, which is not a string`);
    }
    const key = name.toLowerCase();
    if (key === "muon-attempt") attempt = /^[1-9]\d{0,5}$/.test(value) ? Number(value) : 1;
    else if (key === "muon-tried") tried = value.split(" ").filter((subscriptionId) => subscriptionId !== "");
    else if (name !== "__proto__" && name !== MESSAGE_KEY_HEADER) headers[name] = value;
    if (key === "micro-id") id = value;
  }
  const keyField = receivedHeaders[MESSAGE_KEY_HEADER] === undefined
    ? {}
    : { key: receivedHeaders[MESSAGE_KEY_HEADER] as string };
  return { message: { id, header: headers, body: bodyOf(Body), ...keyField }, history: { attempt, tried } };
}

function headersOf(value: unknown): Readonly<Record<string, unknown>> {
  if (value === undefined || value === null) return {};
  if (typeof value !== "object" || Array.isArray(value)) throw unreadableError('"Header" is not an object');
  return value as Record<string, unknown>;
}

/** Decodes the base64 `Body` field. `null` means an empty body, because Go encodes missing bytes as `null`. */
function bodyOf(value: unknown): Uint8Array {
  if (value === undefined || value === null) return new Uint8Array(0);
  if (typeof value !== "string") throw unreadableError('"Body" is not a string');
  try {
    return fromBase64(value);
  } catch {
    throw unreadableError('"Body" is not base64');
  }
}

function unreadableError(reason: string): MuonError {
  return new MuonError(
    "invalid_argument",
    `cannot read the delivery: ${reason}; it must be JSON as {"Header":{"Micro-Topic":"…"},"Body":"<base64>"}`,
    { id: "muon.broker" },
  );
}
