/**
 * The frame types of muon.v1, and the encoding of the longer payloads. See `contributing/protocol.md`.
 *
 * @module
 */

import { shortDetails } from "../../base/model/declared_without_data.ts";
import { EMPTY, hasAt, looseText, toHex, utf8 } from "../../base/util/bytes.ts";
import {
  type ErrorDetail,
  messageOf,
  MuonError,
  type Status,
  STATUSES,
  type Where,
} from "../../base/model/errors.ts";
import { readJson, writeJson } from "../../base/util/json.ts";
import { detailsFromJson, detailsToJson } from "../internal/error_fields.ts";
import { LIMITS } from "../../base/model/policy.ts";
import { FLOOR, type WireOptions } from "./limits.ts";
import { ProtocolError, Reader } from "./reader.ts";
import { textRoom, type Writer } from "./writer.ts";

/** The first frame of each side, with its limits. */
export const HELLO = 1;
/** Starts a call. */
export const CALL = 2;
/** A message on a stream, or a part of one. */
export const DATA = 3;
/** The single response to a call, or a part of it. */
export const REPLY = 4;
/** Metadata that is sent before the response. */
export const HEADER = 5;
/** The sender sends no more messages in this call. */
export const END = 6;
/** Ends a call with an error. */
export const ERROR = 7;
/** The caller cancels the call. */
export const CANCEL = 8;
/** Allows the peer to send more bytes in this call. */
export const CREDIT = 9;
/** Requests a PONG. */
export const PING = 10;
/** The response to a PING. */
export const PONG = 11;
/** The sender accepts no more calls. */
export const GOAWAY = 12;
/** Asks how many messages the peer has read from another connection, or answers that. */
export const PROGRESS = 13;

/** Flag of CALL, DATA and REPLY: more parts of the message follow. */
export const MORE = 1 << 4;
/** Flag of CALL: the input is a stream. */
export const STREAM = 2 << 4;
/** Flag of CALL: the call may safely run twice. */
export const IDEMPOTENT = 4 << 4;
/** Flag of CALL: the trace follows the timeout. */
export const TRACED = 8 << 4;
/** Flag of REPLY: the trailer is included, before the output. */
export const TRAILER = 2 << 4;
/** Flag of ERROR: the handler did not run. */
export const NOT_RUN = 1 << 4;
/** Flag of ERROR: the reason follows the trailer, where a peer that does not know the flag reads nothing. */
export const REASON = 2 << 4;
/** Flag of PROGRESS: the frame is the answer. */
export const ANSWER = 1 << 4;

const VERSION = 1;
/** Longest error detail that is sent, in UTF-16 units. The rest is cut off. */
const MAX_DETAIL = 1_024;
/** Longest error id that is sent, in UTF-16 units. */
const MAX_ID = 256;

/** The contents of HELLO. */
export interface Hello extends
  Pick<
    WireOptions,
    | "maxMessage"
    | "maxMetadata"
    | "maxStreams"
    | "window"
    | "fragment"
    | "routes"
    | "keys"
    | "reassembly"
    | "tokens"
  > {
  /** Name of the program, for people to read. */
  readonly agent: string;
  /** Id of the peer's node; may be empty. */
  readonly node: string;
  /** The namespace of the peer's node; `-` if it is in none. @default {it names none} */
  readonly namespace?: string | undefined;
  /** The realm of the peer's node. @default {it names none} */
  readonly realm?: string | undefined;
  /** Features that the peer supports beyond version 1. */
  readonly features: readonly string[];
}

const REASSEMBLY = 12;
const NUMBERS = [
  [2, "maxMessage"],
  [3, "fragment"],
  [4, "window"],
  [5, "maxStreams"],
  [6, "routes"],
  [7, "keys"],
  [8, "maxMetadata"],
  [REASSEMBLY, "reassembly"],
  [14, "tokens"],
] as const;
const TEXTS = [[9, "agent"], [10, "node"], [15, "namespace"], [16, "realm"]] as const;
const FEATURES = 11;
const TRACE = 13;
/** Number of bytes at the start of the trace id that all calls of a connection share. */
const TRACE_LENGTH = 8;

/**
 * Writes HELLO.
 *
 * @param trace The first 8 bytes of the trace ids of the connection's calls, if this side sets them.
 */
export function writeHello(writer: Writer, hello: Hello, trace?: Uint8Array): void {
  const texts = [
    ...TEXTS.map(([field, name]) => [field, utf8(hello[name] ?? "")] as const),
    [FEATURES, utf8(hello.features.join(","))] as const,
  ].filter(([, value]) => value.length > 0);
  const room = 160 + texts.reduce((sum, [, value]) => sum + value.length + 16, 0);
  const frame = writer.begin(HELLO, 0, room);
  if (trace !== undefined) {
    writer.varint(TRACE);
    writer.varint(trace.length);
    writer.raw(trace);
  }
  writeNumber(writer, 1, VERSION);
  for (const [field, name] of NUMBERS) writeNumber(writer, field, hello[name] ?? 0);
  for (const [field, value] of texts) {
    writer.varint(field);
    writer.varint(value.length);
    writer.raw(value);
  }
  writer.finish(frame);
}

const NONE: readonly string[] = [];

/** Longest HELLO that is cached, in bytes. */
const MEMO = 256;
/** The last HELLO read. Clients that run the same program send the same HELLO, and share this object. */
let last: { readonly bytes: Uint8Array; readonly hello: Hello } | undefined;

/**
 * Reads the trace field of HELLO. It differs for each connection, so it comes first, and the rest of HELLO can be
 * cached.
 *
 * @returns The first 8 bytes of the trace ids of the connection's calls, in hex; empty if there are none.
 */
export function readHelloTrace(reader: Reader): string {
  const { bytes, at, end } = reader;
  if (at + 2 + TRACE_LENGTH > end || bytes[at] !== TRACE || bytes[at + 1] !== TRACE_LENGTH) return "";
  reader.at = at + 2 + TRACE_LENGTH;
  return toHex(bytes.subarray(at + 2, reader.at));
}

/**
 * Reads HELLO.
 *
 * @throws {ProtocolError} If it is malformed, has another version, or has a limit that is too low.
 */
export function readHello(reader: Reader): Hello {
  const { bytes, at, end } = reader;
  if (last?.bytes.length === end - at && hasAt(bytes, at, last.bytes, end - at)) return last.hello;
  const hello = parseHello(reader);
  if (end - at <= MEMO) last = { bytes: bytes.slice(at, end), hello };
  return hello;
}

function parseHello(reader: Reader): Hello {
  const hello: { -readonly [K in keyof Hello]: Hello[K] } = {
    maxMessage: 4_194_304,
    fragment: FLOOR,
    window: FLOOR,
    maxStreams: 4_096,
    routes: 0,
    keys: 0,
    maxMetadata: 16_384,
    reassembly: 0,
    tokens: 0,
    agent: "",
    node: "",
    features: NONE,
  };
  let version = VERSION;
  while (reader.at < reader.end) {
    const field = reader.varint();
    const value = fieldOf(reader);
    if (field === 1) version = value.varint();
    for (const [number, name] of NUMBERS) if (number === field) hello[name] = value.varint();
    for (const [number, name] of TEXTS) if (number === field) hello[name] = looseText(value.rest());
    if (field === FEATURES) hello.features = looseText(value.rest()).split(",");
  }
  if (version !== VERSION) {
    throw new ProtocolError(`HELLO says version ${version}, and this end speaks ${VERSION}`);
  }
  for (const name of ["fragment", "window"] as const) {
    if (hello[name] < FLOOR) throw new ProtocolError(`HELLO says ${name} ${hello[name]}, less than ${FLOOR}`);
  }
  hello.reassembly = Math.max(hello.reassembly, 2 * hello.maxMessage);
  return hello;
}

function fieldOf(reader: Reader): Reader {
  const length = reader.varint();
  const start = reader.at;
  if (start + length > reader.end) throw new ProtocolError("a field of HELLO is cut short");
  reader.at = start + length;
  return new Reader(reader.bytes.subarray(start, start + length));
}

function writeNumber(writer: Writer, field: number, value: number): void {
  writer.varint(field);
  writer.varint(varintLength(value));
  writer.varint(value);
}

function varintLength(value: number): number {
  let length = 1;
  for (; value >= 128; value = Math.floor(value / 128)) length++;
  return length;
}

/** Returns the gRPC number of a status. */
export function statusNumber(status: Status): number {
  return STATUSES.indexOf(status) + 1;
}

/** Returns the status with this gRPC number; `unknown` if there is none. */
export function statusAt(number: number): Status {
  return STATUSES[number - 1] ?? "unknown";
}

/** The texts of an error, as they are sent. */
export interface ErrorTexts {
  /** What reported the error, such as `muon.wire`. */
  readonly id: string;
  /** What went wrong. */
  readonly detail: string;
  /** The details as JSON; may be empty. */
  readonly details: Uint8Array;
}

/**
 * Returns the texts of an error, shortened to fit into a frame. Details that are too large or not valid JSON are left
 * out, and `detail` says so.
 *
 * @param limit Most bytes of the details.
 */
export function errorTexts(error: MuonError, limit: number): ErrorTexts {
  const id = error.id.slice(0, MAX_ID);
  let detail = error.detail.length > MAX_DETAIL ? `${error.detail.slice(0, MAX_DETAIL)}…` : error.detail;
  let details = EMPTY;
  if (error.details !== undefined) {
    try {
      details = utf8(writeJson(detailsToJson(error.details), LIMITS.maxDepth)!);
      if (details.length > limit) {
        detail += ` (its details were left out: they have ${details.length} bytes, more than ${limit})`;
        details = utf8(JSON.stringify(shortDetails(error)) ?? "");
      }
    } catch (cause) {
      detail += ` (its details were left out: they are no JSON: ${messageOf(cause)})`;
    }
  }
  return { id, detail, details };
}

/** Returns the most bytes that {@link writeError} writes. */
export function errorRoom(texts: ErrorTexts): number {
  return 32 + textRoom(texts.id) + textRoom(texts.detail) + texts.details.length;
}

/** Writes the payload of ERROR, except the trailer. */
export function writeError(writer: Writer, error: MuonError, texts: ErrorTexts): void {
  writer.byte(statusNumber(error.status));
  writer.varint(Number.isSafeInteger(error.code) && error.code >= 0 ? error.code : 0);
  writer.text(texts.id);
  writer.text(texts.detail);
  writer.varint(texts.details.length);
  writer.raw(texts.details);
}

/** Reads the payload of ERROR, except the trailer. */
export function readError(reader: Reader, notProcessed: boolean, where: Where): MuonError {
  const status = statusAt(reader.byte());
  const code = reader.varint();
  const id = reader.text(Infinity, "an error's id");
  let detail = reader.text(Infinity, "an error's detail");
  const json = reader.text(Infinity, "an error's details");
  let details: readonly ErrorDetail[] | undefined;
  if (json !== "") {
    details = parseDetails(json);
    if (details === undefined) detail += " (its details could not be read)";
  }
  return new MuonError(status, detail, {
    id,
    where,
    notProcessed,
    answered: true,
    ...(code === 0 ? {} : { code }),
    ...(details === undefined ? {} : { details }),
  });
}

/**
 * Whether a message is a single CALL. If the response is ready immediately, it is sent without waiting for others at
 * the end of the event-loop turn. With many connections this saves CPU time, because the connection's data is still in
 * the CPU's cache.
 */
export function isLoneCall(message: Uint8Array): boolean {
  return (message[0]! & 15) === CALL &&
    message.length === 4 + ((message[1]! << 16) | (message[2]! << 8) | message[3]!);
}

/** Reads the payload of PING or PONG. */
export function readPing(reader: Reader): Uint8Array {
  const bytes = reader.rest();
  if (bytes.length !== 8) throw new ProtocolError(`PING or PONG has ${bytes.length} bytes instead of 8`);
  return bytes;
}

function parseDetails(json: string): readonly ErrorDetail[] | undefined {
  try {
    const value = readJson(json);
    if (!Array.isArray(value)) return undefined;
    const details = detailsFromJson(value);
    return details.length === value.length ? details : undefined;
  } catch {
    return undefined;
  }
}
