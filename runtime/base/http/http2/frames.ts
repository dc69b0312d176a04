/**
 * The constants of HTTP/2's frames.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9113#section-6 | RFC 9113 §6}.
 *
 * @module
 */

import { utf8 } from "../../util/bytes.ts";

/** The first bytes that a client sends. */
export const PREFACE: Uint8Array = utf8("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
/** Size of the header that precedes the payload of each frame, in bytes. */
export const FRAME_HEADER = 9;
/** Largest payload that is sent or accepted, in bytes: the size that every peer supports. */
export const MAX_PAYLOAD = 16_384;
/** Size of a flow-control window until a setting or an update changes it, in bytes. */
export const DEFAULT_WINDOW = 65_535;
/** Largest flow-control window, in bytes. */
export const MAX_WINDOW = 0x7fff_ffff;
/** Largest stream id. */
export const MAX_STREAM_ID = 0x7fff_ffff;

/** Frame types. */
export const Frame = {
  DATA: 0,
  HEADERS: 1,
  PRIORITY: 2,
  RST_STREAM: 3,
  SETTINGS: 4,
  PUSH_PROMISE: 5,
  PING: 6,
  GOAWAY: 7,
  WINDOW_UPDATE: 8,
  CONTINUATION: 9,
} as const;

/** Frame flags. */
export const Flag = { END_STREAM: 1, ACK: 1, END_HEADERS: 4, PADDED: 8, PRIORITY: 32 } as const;

/** Ids of settings. */
export const Setting = {
  HEADER_TABLE_SIZE: 1,
  ENABLE_PUSH: 2,
  MAX_CONCURRENT_STREAMS: 3,
  INITIAL_WINDOW_SIZE: 4,
  MAX_FRAME_SIZE: 5,
  MAX_HEADER_LIST_SIZE: 6,
  /** A custom setting that says that the sender is muon. Other peers ignore this setting, and proxies do not forward it. */
  MUON: 0xf06d,
} as const;

/** Reads an unsigned big-endian integer of 32 bits. */
export function readUint32(bytes: Uint8Array, at: number): number {
  return (bytes[at]! << 24 | bytes[at + 1]! << 16 | bytes[at + 2]! << 8 | bytes[at + 3]!) >>> 0;
}

/** Writes an unsigned big-endian integer of 32 bits. */
export function writeUint32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
}
