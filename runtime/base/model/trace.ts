/**
 * Traces of calls and events: the header `traceparent` of
 * {@link https://www.w3.org/TR/trace-context/#traceparent-header | W3C Trace Context}.
 *
 * @module
 */

import { fromHexInto, hexDigit, toHex } from "../util/bytes.ts";
import type { Entropy } from "../system/entropy.ts";

/** Something that has a trace, or starts one. */
export interface Traced {
  /** The trace context, as the value of a `traceparent` header. */
  readonly traceparent: string;
  /**
   * Writes the trace context in binary, as {@link TRACE_BYTES} bytes. Returns `false` if it cannot be represented in
   * binary.
   */
  writeTrace?(into: Uint8Array): boolean;
}

/** Metadata key of the trace. */
export const TRACEPARENT = "traceparent";

/** Matches a `traceparent`: version, trace id, parent id and flags. Versions after 00 may have more fields at the end. */
const TRACEPARENT_PATTERN =
  /^(?!ff)([\da-f]{2})-(?!0{32})([\da-f]{32})-(?!0{16})[\da-f]{16}-[\da-f]{2}(|-.*)$/;
const UUID_PATTERN = /^[\da-f]{8}-[\da-f]{4}-[\da-f]{4}-[\da-f]{4}-[\da-f]{12}$/i;

const ZERO_TRACE_ID = "0".repeat(32);
const ZERO_PARENT_ID = "0".repeat(16);

/**
 * The last `traceparent` that was found valid. It is cached because a traced call validates the same value several
 * times.
 */
let lastValidTraceparent: string | undefined;

/**
 * Returns the trace id of a `traceparent`; `undefined` if it is missing or malformed.
 *
 * @example
 * ```ts
 * traceIdOf("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"); // "4bf92f3577b34da6a3ce929d0e0e4736"
 * ```
 */
export function traceIdOf(traceparent: string | undefined): string | undefined {
  if (traceparent === undefined) return undefined;
  if (traceparent === lastValidTraceparent) return traceparent.slice(3, 35);
  const [, version, id, extraFields] = TRACEPARENT_PATTERN.exec(traceparent) ?? [];
  if (extraFields === "") lastValidTraceparent = traceparent;
  return extraFields === "" || version !== "00" ? id : undefined;
}

/** Returns a `traceparent` if it is valid. */
export function validTraceparent(traceparent: string | undefined): string | undefined {
  return traceIdOf(traceparent) === undefined ? undefined : traceparent;
}

/** Length of a `traceparent` of version 00. */
const TRACEPARENT_LENGTH = 55;

/** Size of a binary `traceparent` in bytes: trace id, parent id and flags. */
export const TRACE_BYTES = 25;

/** Whether a `traceparent` can be written in the binary format without losing anything. */
export function fitsBinary(traceparent: string): boolean {
  return traceparent.length === TRACEPARENT_LENGTH && traceparent.startsWith("00");
}

/** Writes a trace context in binary. Its `traceparent` must pass {@link fitsBinary}. */
export function writeTrace(trace: Traced, into: Uint8Array): void {
  if (trace.writeTrace?.(into) === true) return;
  const { traceparent } = trace;
  fromHexInto(traceparent.slice(3, 35), into, 0);
  fromHexInto(traceparent.slice(36, 52), into, 16);
  fromHexInto(traceparent.slice(53), into, 24);
}

/** Copies a binary trace context. Returns whether it is valid, which means that neither of its ids is all zeros. */
export function copyTrace(from: Uint8Array, at: number, into: Uint8Array): boolean {
  let traceIdBits = 0;
  let parentIdBits = 0;
  for (let i = 0; i < TRACE_BYTES; i++) {
    const byte = into[i] = from[at + i]!;
    if (i < 16) traceIdBits |= byte;
    else if (i < 24) parentIdBits |= byte;
  }
  return traceIdBits !== 0 && parentIdBits !== 0;
}

/** Reads a binary trace context as a `traceparent`. Returns `undefined` if one of its ids is all zeros. */
export function readTrace(bytes: Uint8Array, at: number): string | undefined {
  const hex = toHex(bytes.subarray(at, at + TRACE_BYTES));
  const traceId = hex.slice(0, 32);
  const parentId = hex.slice(32, 48);
  if (traceId === ZERO_TRACE_ID || parentId === ZERO_PARENT_ID) return undefined;
  return lastValidTraceparent = `00-${traceId}-${parentId}-${hex.slice(48)}`;
}

/**
 * Whether a metadata entry is a `traceparent` as muon adds it to calls. Such an entry does not count towards the limits
 * on metadata.
 */
export function isTrace(key: string, value: string | undefined): boolean {
  return key === TRACEPARENT && value?.length === TRACEPARENT_LENGTH;
}

/**
 * Whether the flags of a `traceparent` say that its trace is sampled, which means that the spans of its calls are
 * recorded.
 */
export function isSampled(traceparent: string): boolean {
  return (hexDigit(traceparent, 54) & 1) === 1;
}

/**
 * The prefix of the parent id in a synthetic trace, which muon generates for work that has no trace. It is "muon" in
 * ASCII. No span has such an id.
 */
const SYNTHETIC_PARENT_PREFIX = "6d756f6e";
const SYNTHETIC_PARENT_WORD = 0x6d756f6e;

/**
 * Whether a trace is synthetic: muon has generated it only to give log lines a trace id. Such a trace is not sampled,
 * but that was not a tracer's decision. The mark is in the `traceparent` itself, because every process and transport
 * passes that value on.
 */
export function isSyntheticTrace(traceparent: string): boolean {
  const parentId = traceparent.slice(36, 52);
  const isFromStreamId = parentId.startsWith("00000000") && parentId === traceparent.slice(19, 35);
  return (parentId.startsWith(SYNTHETIC_PARENT_PREFIX) || isFromStreamId) && !isSampled(traceparent);
}

function syntheticTraceparent(trace: string): string {
  return `00-${trace}-${SYNTHETIC_PARENT_PREFIX}${trace.slice(24)}-00`;
}

/** Returns an object that starts a new, unsampled trace each time its `traceparent` is read. */
export function traces(entropy: Entropy): Traced {
  return {
    get traceparent() {
      return newTraceparent(entropy);
    },
  };
}

/** Returns the `traceparent` of a new trace that is not sampled. */
export function newTraceparent(entropy: Entropy): string {
  const bytes = entropy.fill(new Uint8Array(16));
  // The id may not be all zeros.
  bytes[0]! |= 1;
  return syntheticTraceparent(toHex(bytes));
}

/**
 * Derives the `traceparent` of a call that was sent without one. Client and server compute the same value, and only
 * when they need it, so it does not have to be sent. The trace is not sampled, because a sampled trace always sends its
 * `traceparent`.
 *
 * @param seed The connection's trace seed: 8 bytes in hex. Further characters are ignored.
 * @param stream Id of the call's stream.
 */
export function callTraceparent(seed: string, stream: number): string {
  const bytes = new Uint8Array(TRACE_BYTES);
  writeCallTrace(seed, stream, bytes);
  return `00-${toHex(bytes.subarray(0, 16))}-${toHex(bytes.subarray(16, 24))}-00`;
}

/**
 * Returns the trace id of an event from its `traceparent` header, or else derives it from the event's id. Returns
 * `undefined` if neither is possible.
 */
export function traceOfEvent(
  { id, header }: { readonly id: string; readonly header: Readonly<Record<string, string>> },
): string | undefined {
  const headerName = Object.keys(header).find((key) => key.toLowerCase() === TRACEPARENT);
  return traceIdOf(headerName === undefined ? undefined : header[headerName]) ??
    traceIdOf(eventTraceparent(id));
}

/** Writes the value of {@link callTraceparent} in binary. */
export function writeCallTrace(seed: string, stream: number, into: Uint8Array): void {
  const firstSeedWord = wordOf(seed, 0);
  const secondSeedWord = wordOf(seed, 8);
  // Hash the stream id, because samplers need a trace id whose right half is evenly distributed.
  const lowWord = mixBits(stream ^ secondSeedWord);
  const highWord = mixBits(stream / 2 ** 32 ^ firstSeedWord ^ lowWord);
  writeWord(firstSeedWord, into, 0);
  writeWord(secondSeedWord, into, 4);
  writeWord(highWord, into, 8);
  writeWord(lowWord, into, 12);
  writeWord(SYNTHETIC_PARENT_WORD, into, 16);
  writeWord(lowWord, into, 20);
  into[24] = 0;
}

/** MurmurHash3's finalizer. It maps 32-bit values one to one, so no two calls of a connection get the same trace id. */
function mixBits(word: number): number {
  word = Math.imul(word ^ word >>> 16, 0x85ebca6b);
  word = Math.imul(word ^ word >>> 13, 0xc2b2ae35);
  return word ^ word >>> 16;
}

/** Parses 8 hex digits as a 32-bit word. */
function wordOf(hex: string, at: number): number {
  let word = 0;
  for (let i = at; i < at + 8; i++) word = word << 4 | hexDigit(hex, i);
  return word;
}

function writeWord(word: number, into: Uint8Array, at: number): void {
  for (let i = 0; i < 4; i++) into[at + i] = word >>> (24 - 8 * i);
}

/**
 * Returns the `traceparent` of an event that was published without one. It is derived from the event's id, so that it
 * is the same for each delivery. Returns `undefined` if the id is not a UUID.
 */
export function eventTraceparent(id: string): string | undefined {
  if (!UUID_PATTERN.test(id)) return undefined;
  const traceparent = syntheticTraceparent(id.replaceAll("-", "").toLowerCase());
  return traceIdOf(traceparent) === undefined ? undefined : traceparent;
}
