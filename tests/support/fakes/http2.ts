/** A scripted peer for tests of HTTP/2: it writes raw frames, and records those of the connection under test. */

import type { Http2Options } from "../../../runtime/base/http/http2/connection.ts";
import { sizeOfList } from "../../../runtime/base/http/http2/fields.ts";
import {
  Flag,
  Frame,
  FRAME_HEADER,
  PREFACE,
  readUint32,
  writeUint32,
} from "../../../runtime/base/http/http2/frames.ts";
import { HpackEncoder } from "../../../runtime/base/http/http2/hpack.ts";
import { type Http2Limits, http2Limits } from "../../../runtime/base/http/http2/limits.ts";
import type { ByteSocket, ByteSocketEvents } from "../../../runtime/base/http/host.ts";
import { concat, EMPTY, hasAt } from "../../../runtime/base/util/bytes.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";

export const REQUEST = { ":method": "POST", ":scheme": "http", ":path": "/echo.Echo/Echo" };

export function frame(type: number, flags: number, id: number, payload: Uint8Array = EMPTY): Uint8Array {
  const bytes = new Uint8Array(FRAME_HEADER + payload.length);
  writeUint32(bytes, 0, payload.length << 8 | type);
  bytes[4] = flags;
  writeUint32(bytes, 5, id);
  bytes.set(payload, FRAME_HEADER);
  return bytes;
}

export function uint32s(...values: number[]): Uint8Array {
  const bytes = new Uint8Array(4 * values.length);
  values.forEach((value, at) => writeUint32(bytes, 4 * at, value));
  return bytes;
}

export function setting(id: number, value: number): Uint8Array {
  return frame(Frame.SETTINGS, 0, 0, uint32s(id, value).subarray(2));
}

export function block(headers: Readonly<Record<string, string>>, indexed = false): Uint8Array {
  const fields = Object.entries(headers).map(([name, value]) => ({ name, value, indexed }));
  const bytes = new Uint8Array(sizeOfList(fields));
  return bytes.slice(0, new HpackEncoder().encode(fields, bytes, 0));
}

export function headers(
  id: number,
  fields: Readonly<Record<string, string>> = REQUEST,
  flags = 0,
): Uint8Array {
  return frame(Frame.HEADERS, Flag.END_HEADERS | flags, id, block(fields));
}

export interface SentFrame {
  readonly type: number;
  readonly flags: number;
  readonly id: number;
  readonly payload: Uint8Array;
}

/** The socket, the clock and the event loop of a connection. */
export class ScriptedPeer implements ByteSocket {
  readonly clock = new VirtualClock();
  readonly sent: SentFrame[] = [];
  buffered = 0;
  /** Whether the peer reads. If not, the socket buffers. */
  reads = true;
  state: "open" | "closed" | "terminated" = "open";
  events!: ByteSocketEvents;
  readonly #turn: (() => void)[] = [];

  options(limits: Partial<Http2Limits> = {}): Http2Options {
    return {
      clock: this.clock,
      platform: { endOfTurn: (callback, ...args) => void this.#turn.push(() => callback(...args)) },
      limits: { ...http2Limits(), ...limits },
      report(error) {
        throw error;
      },
    };
  }

  /** Passes frames to the connection in one chunk, and runs the event loop until it is idle. */
  write(...frames: Uint8Array[]): void {
    if (frames.length > 0) this.events.data(concat(frames));
    while (this.#turn.length > 0) this.#turn.shift()!();
  }

  /** Returns the frames of one type that the connection has sent. */
  of(type: number): SentFrame[] {
    this.write();
    return this.sent.filter((one) => one.type === type);
  }

  /** Ids and codes of the streams that the connection has reset. */
  get resets(): number[][] {
    return this.of(Frame.RST_STREAM).map(({ id, payload }) => [id, readUint32(payload, 0)]);
  }

  /** Last ids and codes of the connection's GOAWAY frames. */
  get goAways(): number[][] {
    return this.of(Frame.GOAWAY).map(({ payload }) => [readUint32(payload, 0), readUint32(payload, 4)]);
  }

  listen(events: ByteSocketEvents): void {
    this.events = events;
  }

  send(bytes: Uint8Array): void {
    if (this.state !== "open") return;
    if (!this.reads) this.buffered += bytes.length;
    let at = hasAt(bytes, 0, PREFACE, PREFACE.length) ? PREFACE.length : 0;
    while (at < bytes.length) {
      const end = at + FRAME_HEADER + (readUint32(bytes, at) >>> 8);
      if (end > bytes.length) throw new Error("The connection sent an incomplete frame");
      const payload = bytes.subarray(at + FRAME_HEADER, end);
      this.sent.push({ type: bytes[at + 3]!, flags: bytes[at + 4]!, id: readUint32(bytes, at + 5), payload });
      at = end;
    }
  }

  close(): void {
    this.state = "closed";
  }

  terminate(): void {
    this.state = "terminated";
  }
}
