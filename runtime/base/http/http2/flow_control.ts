/**
 * The part of flow control that all streams of a connection share.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9113#section-5.2 | RFC 9113 §5.2}.
 *
 * @module
 */

import { Backlog } from "../../util/backlog.ts";
import type { FrameWriter } from "./frame_writer.ts";
import { DEFAULT_WINDOW } from "./frames.ts";
import type { Http2Limits } from "./limits.ts";

/** Size of the connection's receive window: the bytes of all streams together that may be in transit to this side. */
const CONNECTION_WINDOW = 16_777_216;

/** A stream that waits until its connection lets it send, or receive a large message. */
export interface WaitingStream {
  /** Sends a part of the stream's queued data. */
  resume(): void;
  /** Called when memory has been reserved for the stream's large message, so that the stream can open its window. */
  admit(): void;
}

/** Shares the windows and the memory of a connection among its streams. */
export class FlowControl {
  /** Number of bytes that the peer still accepts on all streams together. */
  sendWindow: number = DEFAULT_WINDOW;
  /** Number of bytes that the peer accepts on a new stream. */
  initialWindow: number = DEFAULT_WINDOW;
  /** Counts the bytes that open streams have received, and that were not read. */
  readonly inbound: Backlog;
  /** Counts the bytes that streams have queued for sending. */
  readonly outbound: Backlog;
  /** When the last bytes arrived, in ms on the monotonic clock. */
  now = 0;
  /** Streams that wait to send, because the connection's window or the socket is full. They are served round-robin. */
  readonly senders: Set<WaitingStream> = new Set();
  readonly #writer: FrameWriter;
  readonly #maxReservedBytes: number;
  /** The streams whose large messages wait for memory, with the size of each message. */
  readonly #waitingForMemory = new Map<WaitingStream, number>();
  #reservedBytes = 0;
  #bytesSinceWindowUpdate = 0;

  /**
   * Opens the connection's receive window.
   *
   * @param inbound The counter of unread bytes. Pass the counter of other connections if this connection shares their
   *   limit.
   */
  constructor(writer: FrameWriter, limits: Http2Limits, inbound: Backlog = new Backlog(limits.maxHeld)) {
    this.inbound = inbound;
    this.outbound = new Backlog(limits.maxHeld);
    this.#writer = writer;
    this.#maxReservedBytes = limits.maxPartial;
    writer.windowUpdate(0, CONNECTION_WINDOW - DEFAULT_WINDOW);
  }

  /** Bytes that open streams have received, and that were not read. */
  get unread(): number {
    return this.inbound.bytes;
  }

  /** Bytes that streams have queued for sending. */
  get unsent(): number {
    return this.outbound.bytes;
  }

  /**
   * Counts received data. The connection's window is reopened without waiting for readers, so that a slow reader blocks
   * no other stream.
   */
  received(bytes: number): void {
    if ((this.#bytesSinceWindowUpdate += bytes) < CONNECTION_WINDOW / 4) return;
    this.#writer.windowUpdate(0, this.#bytesSinceWindowUpdate);
    this.#bytesSinceWindowUpdate = 0;
  }

  /** Lets waiting streams send, until the connection's window is used up or the writer is congested. */
  resume(): void {
    if (this.senders.size === 0) return;
    for (const stream of this.senders) {
      if (this.sendWindow <= 0 || this.#writer.congested) return;
      this.senders.delete(stream);
      stream.resume();
    }
  }

  /**
   * Requests memory for a message that is larger than the stream's window. Memory is reserved for the whole message at
   * once, so that the message can always arrive completely.
   */
  reserve(stream: WaitingStream, bytes: number): void {
    this.#waitingForMemory.set(stream, bytes);
    this.#admitWaitingMessages();
  }

  /**
   * Frees the memory of a message. Call this once for each `reserve`, when the message is complete or its stream is
   * closed.
   */
  release(stream: WaitingStream, bytes: number): void {
    if (!this.#waitingForMemory.delete(stream)) this.#reservedBytes -= bytes;
    this.#admitWaitingMessages();
  }

  #admitWaitingMessages(): void {
    for (const [stream, bytes] of this.#waitingForMemory) {
      if (this.#reservedBytes > 0 && this.#reservedBytes + bytes > this.#maxReservedBytes) return;
      this.#waitingForMemory.delete(stream);
      this.#reservedBytes += bytes;
      stream.admit();
    }
  }
}
