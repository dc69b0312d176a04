/**
 * What one HTTP/2 connection may cost.
 *
 * @module
 */

import { LIMITS, type Limits } from "../model/policy.ts";
import type { Clock } from "../system/clock.ts";
import { ConnectionError, ErrorCode } from "./errors.ts";
import { DEFAULT_WINDOW, MAX_WINDOW } from "./frames.ts";

const MIB = 1_048_576;

/** Limits of one connection. */
export interface Http2Limits {
  /** Streams that the peer may have open. */
  readonly maxStreams: number;
  /** Bytes of a stream that may arrive before they are read. */
  readonly window: number;
  /** Bytes of a header list: names, values, and 32 for each field. */
  readonly maxHeaders: number;
  /** Bytes of messages larger than the window that arrive at the same time. Further ones wait. */
  readonly maxPartial: number;
  /** Unread bytes of all streams, and unsent bytes of all responses. A stream that exceeds it is reset. */
  readonly maxHeld: number;
}

/** Returns the limits of a connection for those of a process. */
export function http2Limits({ maxStreams, window, maxMetadata, maxMessage }: Limits = LIMITS): Http2Limits {
  return {
    maxStreams,
    // A peer may use the default window before it has read our settings.
    window: Math.min(Math.max(window, DEFAULT_WINDOW), MAX_WINDOW),
    maxHeaders: Math.max(65_536, 2 * maxMetadata),
    maxPartial: 32 * MIB,
    maxHeld: Math.max(256 * MIB, 4 * maxMessage),
  };
}

/** Frames without progress that a peer may send per second, for any length of time. */
const PER_SECOND = 1_000;

/**
 * A token bucket for frames that cause work but no progress: resets, pings, settings, empty or invalid frames.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9113#section-10.5 | RFC 9113 §10.5}.
 */
export class FloodGuard {
  readonly #clock: Clock;
  readonly #capacity: number;
  #tokens: number;
  #refilled: number;

  constructor(clock: Clock, { maxStreams }: Http2Limits) {
    this.#clock = clock;
    // A client may cancel all of its streams at once.
    this.#tokens = this.#capacity = maxStreams + PER_SECOND;
    this.#refilled = clock.now();
  }

  /** Call this for each DATA frame that is sent: gRPC's libraries respond with a ping to measure the bandwidth. */
  earn(): void {
    if (this.#tokens < this.#capacity) this.#tokens++;
  }

  /** @throws {ConnectionError} ENHANCE_YOUR_CALM, if the bucket is empty. */
  spend(what: string, tokens = 1): void {
    const now = this.#clock.now();
    const refill = (now - this.#refilled) * PER_SECOND / 1_000;
    this.#tokens = Math.min(this.#capacity, this.#tokens + refill) - tokens;
    this.#refilled = now;
    if (this.#tokens < 0) throw new ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, `too many ${what}`);
  }
}
