/**
 * The part of flow control that all streams of a connection share.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9113#section-5.2 | RFC 9113 §5.2}.
 *
 * @module
 */

import { Backlog } from "../util/backlog.ts";
import type { FrameWriter } from "./frame_writer.ts";
import { DEFAULT_WINDOW } from "./frames.ts";
import type { Http2Limits } from "./limits.ts";

/** Bytes of all streams that may be in transit to this side. */
const CONNECTION_WINDOW = 16_777_216;

/** A stream that waits for its connection. */
export interface WaitingStream {
  /** Sends a part of what is queued. */
  resume(): void;
  /** Its large message may arrive now. */
  admit(): void;
}

/** Shares the windows and the memory of a connection among its streams. */
export class FlowControl {
  /** Bytes that the peer accepts on all streams together. */
  sendWindow: number = DEFAULT_WINDOW;
  /** Bytes that the peer accepts on a new stream. */
  initialWindow: number = DEFAULT_WINDOW;
  /** Counts the bytes that open streams have received, and that were not read. */
  readonly inbound: Backlog;
  /** Counts the bytes that streams have queued. */
  readonly outbound: Backlog;
  /** When the last bytes arrived, in ms on the steady clock. */
  now = 0;
  /** Streams that wait for the connection's window or for the socket. They take turns. */
  readonly senders: Set<WaitingStream> = new Set();
  readonly #writer: FrameWriter;
  readonly #maxPartial: number;
  /** Large messages that wait to be admitted, with their sizes. */
  readonly #waiting = new Map<WaitingStream, number>();
  #partial = 0;
  #received = 0;

  /**
   * Opens the connection's receive window.
   *
   * @param inbound That of other connections, if this one shares their limit of unread bytes.
   */
  constructor(writer: FrameWriter, limits: Http2Limits, inbound: Backlog = new Backlog(limits.maxHeld)) {
    this.inbound = inbound;
    this.outbound = new Backlog(limits.maxHeld);
    this.#writer = writer;
    this.#maxPartial = limits.maxPartial;
    writer.windowUpdate(0, CONNECTION_WINDOW - DEFAULT_WINDOW);
  }

  /** Bytes that open streams have received, and that were not read. */
  get unread(): number {
    return this.inbound.bytes;
  }

  /** Bytes that streams have queued. */
  get unsent(): number {
    return this.outbound.bytes;
  }

  /** Counts received data. The window opens again without waiting for readers, so a slow one blocks no other stream. */
  received(bytes: number): void {
    if ((this.#received += bytes) < CONNECTION_WINDOW / 4) return;
    this.#writer.windowUpdate(0, this.#received);
    this.#received = 0;
  }

  /** Lets waiting streams send, for as long as there is room. */
  resume(): void {
    if (this.senders.size === 0) return;
    for (const stream of this.senders) {
      if (this.sendWindow <= 0 || this.#writer.congested) return;
      this.senders.delete(stream);
      stream.resume();
    }
  }

  /** Asks for room for a message that is larger than the window. A message is admitted whole, so it can always finish. */
  reserve(stream: WaitingStream, bytes: number): void {
    this.#waiting.set(stream, bytes);
    this.#admit();
  }

  /** Call this once for each `reserve`, when the message is complete or its stream is closed. */
  release(stream: WaitingStream, bytes: number): void {
    if (!this.#waiting.delete(stream)) this.#partial -= bytes;
    this.#admit();
  }

  #admit(): void {
    for (const [stream, bytes] of this.#waiting) {
      if (this.#partial > 0 && this.#partial + bytes > this.#maxPartial) return;
      this.#waiting.delete(stream);
      this.#partial += bytes;
      stream.admit();
    }
  }
}
