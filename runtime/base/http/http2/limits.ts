/**
 * Limits on the streams, memory and control frames of one HTTP/2 connection.
 *
 * @module
 */

import { LIMITS, type Limits } from "../../model/policy.ts";
import type { Clock } from "../../system/clock.ts";
import { ConnectionError, ErrorCode } from "./errors.ts";
import { DEFAULT_WINDOW, MAX_WINDOW } from "./frames.ts";

const MIB = 1_048_576;

/** Limits of one connection. */
export interface Http2Limits {
  /** Maximum number of streams that the peer may have open. */
  readonly maxStreams: number;
  /** The receive window of a stream: the number of bytes that may arrive before they are read. */
  readonly window: number;
  /** Maximum size of a header list, in bytes. It counts names, values, and 32 bytes for each field. */
  readonly maxHeaders: number;
  /**
   * Maximum total size, in bytes, of the messages that are larger than the window and arrive at the same time. Further
   * large messages wait.
   */
  readonly maxPartial: number;
  /**
   * Maximum number of unread bytes of all streams, and separately of unsent bytes of all responses. A stream that
   * exceeds the limit is reset.
   */
  readonly maxHeld: number;
}

/** Derives the limits of a connection from the limits of the process. */
export function http2Limits({ maxStreams, window, maxMetadata, maxMessage }: Limits = LIMITS): Http2Limits {
  return {
    maxStreams,
    // The window is at least HTTP/2's default, because a peer may use the default window before it has read our
    // settings.
    window: Math.min(Math.max(window, DEFAULT_WINDOW), MAX_WINDOW),
    maxHeaders: Math.max(65_536, 2 * maxMetadata),
    maxPartial: 32 * MIB,
    maxHeld: Math.max(256 * MIB, 4 * maxMessage),
  };
}

/** The sustained rate at which a peer may send frames that make no progress, per second. */
export const FLOOD_TOKENS_PER_SECOND = 1_000;

/**
 * A token bucket for frames that cause work but no progress: resets, pings, settings, empty or invalid frames.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9113#section-10.5 | RFC 9113 §10.5}.
 */
export class FloodGuard {
  readonly #clock: Clock;
  readonly #capacity: number;
  #tokens: number;
  #refilledAt: number;

  constructor(clock: Clock, { maxStreams }: Http2Limits) {
    this.#clock = clock;
    // The capacity includes one token for each stream, because a client may cancel all of its streams at once.
    this.#tokens = this.#capacity = maxStreams + FLOOD_TOKENS_PER_SECOND;
    this.#refilledAt = clock.now();
  }

  /**
   * Adds a token. Call this for each DATA frame that is sent, because gRPC libraries respond to DATA with a ping to
   * measure the bandwidth, and for each reset that is expected.
   */
  addToken(): void {
    if (this.#tokens < this.#capacity) this.#tokens++;
  }

  /** @throws {ConnectionError} ENHANCE_YOUR_CALM, if the bucket is empty. */
  spend(frameKind: string, tokens = 1): void {
    const now = this.#clock.now();
    const refill = (now - this.#refilledAt) * FLOOD_TOKENS_PER_SECOND / 1_000;
    this.#tokens = Math.min(this.#capacity, this.#tokens + refill) - tokens;
    this.#refilledAt = now;
    if (this.#tokens < 0) throw new ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, `too many ${frameKind}`);
  }
}
