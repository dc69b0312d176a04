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
  /** Its `traceparent`. */
  readonly traceparent: string;
  /** Writes the trace in binary, as {@link TRACE_BYTES} bytes. Returns `false` if it has no binary form. */
  writeTrace?(into: Uint8Array): boolean;
}

/** Metadata key of the trace. */
export const TRACEPARENT = "traceparent";

/** Version, trace id, parent id and flags. Versions after 00 may have more fields at the end. */
const FORM = /^(?!ff)([\da-f]{2})-(?!0{32})([\da-f]{32})-(?!0{16})[\da-f]{16}-[\da-f]{2}(|-.*)$/;
const UUID = /^[\da-f]{8}-[\da-f]{4}-[\da-f]{4}-[\da-f]{4}-[\da-f]{12}$/i;

const NO_TRACE = "0".repeat(32);
const NO_PARENT = "0".repeat(16);

/** The last `traceparent` that was found valid. A traced call asks about the same one several times. */
let lastValid: string | undefined;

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
  if (traceparent === lastValid) return traceparent.slice(3, 35);
  const [, version, id, more] = FORM.exec(traceparent) ?? [];
  if (more === "") lastValid = traceparent;
  return more === "" || version !== "00" ? id : undefined;
}

/** Returns a `traceparent` if it is valid. */
export function validTraceparent(traceparent: string | undefined): string | undefined {
  return traceIdOf(traceparent) === undefined ? undefined : traceparent;
}

/** Length of a `traceparent` of version 00. */
const LENGTH = 55;

/** Size of a binary `traceparent` in bytes: trace id, parent id and flags. */
export const TRACE_BYTES = 25;

/** Whether the binary form can hold everything in a `traceparent`. */
export function fitsBinary(traceparent: string): boolean {
  return traceparent.length === LENGTH && traceparent.startsWith("00");
}

/** Writes a trace in binary. Its `traceparent` must pass {@link fitsBinary}. */
export function writeTrace(trace: Traced, into: Uint8Array): void {
  if (trace.writeTrace?.(into) === true) return;
  const { traceparent } = trace;
  fromHexInto(traceparent.slice(3, 35), into, 0);
  fromHexInto(traceparent.slice(36, 52), into, 16);
  fromHexInto(traceparent.slice(53), into, 24);
}

/** Copies a binary trace. Returns whether it is valid. */
export function copyTrace(from: Uint8Array, at: number, into: Uint8Array): boolean {
  let trace = 0;
  let parent = 0;
  for (let i = 0; i < TRACE_BYTES; i++) {
    const byte = into[i] = from[at + i]!;
    if (i < 16) trace |= byte;
    else if (i < 24) parent |= byte;
  }
  return trace !== 0 && parent !== 0;
}

/** Reads a binary trace. Returns `undefined` if one of its ids is all zeros. */
export function readTrace(bytes: Uint8Array, at: number): string | undefined {
  const hex = toHex(bytes.subarray(at, at + TRACE_BYTES));
  const trace = hex.slice(0, 32);
  const parent = hex.slice(32, 48);
  if (trace === NO_TRACE || parent === NO_PARENT) return undefined;
  return lastValid = `00-${trace}-${parent}-${hex.slice(48)}`;
}

/** Whether a metadata entry is a `traceparent` as muon adds it to calls. It does not count towards their limits. */
export function isTrace(key: string, value: string | undefined): boolean {
  return key === TRACEPARENT && value?.length === LENGTH;
}

/** Whether the flags of a `traceparent` say that its trace is sampled: spans of its calls are recorded. */
export function isSampled(traceparent: string): boolean {
  return (hexDigit(traceparent, 54) & 1) === 1;
}

/** How the parent id of a trace begins that muon has made up: "muon" in ASCII. No span has that id. */
const INVENTED = "6d756f6e";
const INVENTED_WORD = 0x6d756f6e;

/**
 * Whether muon has made a trace up, only to give log lines an id. That it is not sampled is then no decision of a tracer.
 * The mark is in the `traceparent`, as every process and transport passes that on.
 */
export function isInvented(traceparent: string): boolean {
  const parent = traceparent.slice(36, 52);
  const isCounted = parent.startsWith("00000000") && parent === traceparent.slice(19, 35);
  return (parent.startsWith(INVENTED) || isCounted) && !isSampled(traceparent);
}

function invented(trace: string): string {
  return `00-${trace}-${INVENTED}${trace.slice(24)}-00`;
}

/** Starts a new trace each time `traceparent` is read. It is not sampled. */
export function traces(entropy: Entropy): Traced {
  return {
    get traceparent() {
      return newTraceparent(entropy);
    },
  };
}

/** Returns the `traceparent` of a new trace. It is not sampled. */
export function newTraceparent(entropy: Entropy): string {
  const bytes = entropy.fill(new Uint8Array(16));
  // The id may not be all zeros.
  bytes[0]! |= 1;
  return invented(toHex(bytes));
}

/**
 * Ends the seed of a connection whose peers both mix it with the id of a stream. Earlier releases append that id, but
 * samplers need a trace id whose right half is evenly spread.
 */
export const MIXED = "m";

/**
 * Returns the `traceparent` of a call that was sent without one. Client and server compute the same value, and
 * only when it is needed, so that it need not be sent. The trace is not sampled: the `traceparent` of a sampled one is sent.
 *
 * @param seed The connection's 8 bytes in hex, with or without {@link MIXED}.
 * @param stream Id of the call's stream.
 */
export function callTraceparent(seed: string, stream: number): string {
  const bytes = new Uint8Array(TRACE_BYTES);
  writeCallTrace(seed, stream, bytes);
  return `00-${toHex(bytes.subarray(0, 16))}-${toHex(bytes.subarray(16, 24))}-00`;
}

/** Returns the trace id of an event from its header, else from its id; `undefined` if it has none. */
export function traceOfEvent(
  { id, header }: { readonly id: string; readonly header: Readonly<Record<string, string>> },
): string | undefined {
  const name = Object.keys(header).find((key) => key.toLowerCase() === TRACEPARENT);
  return traceIdOf(name === undefined ? undefined : header[name]) ?? traceIdOf(eventTraceparent(id));
}

/** Writes the value of {@link callTraceparent} in binary. */
export function writeCallTrace(seed: string, stream: number, into: Uint8Array): void {
  const first = wordOf(seed, 0);
  const second = wordOf(seed, 8);
  const mixed = seed.endsWith(MIXED);
  const low = mixed ? mix(stream ^ second) : stream;
  const high = mixed ? mix(stream / 2 ** 32 ^ first ^ low) : stream / 2 ** 32;
  writeWord(first, into, 0);
  writeWord(second, into, 4);
  writeWord(high, into, 8);
  writeWord(low, into, 12);
  writeWord(mixed ? INVENTED_WORD : high, into, 16);
  writeWord(low, into, 20);
  into[24] = 0;
}

/** MurmurHash3's finalizer. It maps 32 bits one to one, so no two calls of a connection get the same trace. */
function mix(word: number): number {
  word = Math.imul(word ^ word >>> 16, 0x85ebca6b);
  word = Math.imul(word ^ word >>> 13, 0xc2b2ae35);
  return word ^ word >>> 16;
}

/** Reads 8 hex digits. */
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
 * is the same for each delivery. `undefined`: the id is not a UUID.
 */
export function eventTraceparent(id: string): string | undefined {
  if (!UUID.test(id)) return undefined;
  const traceparent = invented(id.replaceAll("-", "").toLowerCase());
  return traceIdOf(traceparent) === undefined ? undefined : traceparent;
}
