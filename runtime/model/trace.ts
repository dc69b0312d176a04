/**
 * Traces of calls and events: the header `traceparent` of
 * {@link https://www.w3.org/TR/trace-context/#traceparent-header | W3C Trace Context}.
 *
 * @module
 */

import { toHex } from "../util/bytes.ts";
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
  const [, version, id, more] = FORM.exec(traceparent) ?? [];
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
  writeHex(traceparent.slice(3, 35), into, 0);
  writeHex(traceparent.slice(36, 52), into, 16);
  writeHex(traceparent.slice(53), into, 24);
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
  const traceparent = `00-${hex.slice(0, 32)}-${hex.slice(32, 48)}-${hex.slice(48)}`;
  return traceIdOf(traceparent) === undefined ? undefined : traceparent;
}

/** Whether a metadata entry is a `traceparent` as muon adds it to calls. It does not count towards their limits. */
export function isTrace(key: string, value: string | undefined): boolean {
  return key === TRACEPARENT && value?.length === LENGTH;
}

/** Whether the flags of a `traceparent` say that its trace is sampled: spans of its calls are recorded. */
export function isSampled(traceparent: string): boolean {
  return (Number.parseInt(traceparent.slice(53, 55), 16) & 1) === 1;
}

/** Starts a new trace each time `traceparent` is read. It is not sampled. */
export function traces(entropy: Entropy): Traced {
  return {
    get traceparent() {
      return newTraceparent(entropy);
    },
  };
}

/**
 * Returns the `traceparent` of a new trace.
 *
 * @param flags `01` for a sampled trace. @default {"00"}
 */
export function newTraceparent(entropy: Entropy, flags: "00" | "01" = "00"): string {
  const bytes = entropy.fill(new Uint8Array(24));
  // Neither id may be all zeros.
  bytes[15]! |= 1;
  bytes[23]! |= 1;
  const ids = toHex(bytes);
  return `00-${ids.slice(0, 32)}-${ids.slice(32)}-${flags}`;
}

/**
 * Returns the `traceparent` of a call that was sent without one. Client and server compute the same value, and
 * only when it is needed, so that it need not be sent. The trace is not sampled: the `traceparent` of a sampled one is sent.
 *
 * @param connection The connection's 8 bytes, in hex.
 * @param stream Id of the call's stream.
 */
export function callTraceparent(connection: string, stream: number): string {
  const id = stream.toString(16).padStart(16, "0");
  return `00-${connection}${id}-${id}-00`;
}

/** Returns the trace id of an event from its header, else from its id; `undefined` if it has none. */
export function traceOfEvent(
  { id, header }: { readonly id: string; readonly header: Readonly<Record<string, string>> },
): string | undefined {
  const name = Object.keys(header).find((key) => key.toLowerCase() === TRACEPARENT);
  return traceIdOf(name === undefined ? undefined : header[name]) ?? traceIdOf(eventTraceparent(id));
}

/** Writes the value of {@link callTraceparent} in binary. */
export function writeCallTrace(connection: string, stream: number, into: Uint8Array): void {
  writeHex(connection, into, 0);
  const high = Math.floor(stream / 2 ** 32);
  for (let i = 0; i < 4; i++) {
    into[8 + i] = into[16 + i] = high >>> (24 - 8 * i);
    into[12 + i] = into[20 + i] = stream >>> (24 - 8 * i);
  }
  into[24] = 0;
}

function writeHex(hex: string, into: Uint8Array, at: number): void {
  for (let i = 0; i < hex.length; i += 2) into[at + i / 2] = (digit(hex, i) << 4) | digit(hex, i + 1);
}

/** Value of a lower-case hex digit. */
function digit(hex: string, at: number): number {
  const code = hex.charCodeAt(at);
  return code < 58 ? code - 48 : code - 87;
}

/**
 * Returns the `traceparent` of an event that was published without one. It is derived from the event's id, so that it
 * is the same for each delivery. `undefined`: the id is not a UUID.
 */
export function eventTraceparent(id: string): string | undefined {
  if (!UUID.test(id)) return undefined;
  const trace = id.replaceAll("-", "").toLowerCase();
  const traceparent = `00-${trace}-${trace.slice(16)}-00`;
  return traceIdOf(traceparent) === undefined ? undefined : traceparent;
}
