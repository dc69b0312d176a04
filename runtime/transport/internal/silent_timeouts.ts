/**
 * Decides when new calls should stop using a silent connection, for protocols in which a caller must not ping early.
 * Without pings, a slow call looks like a lost connection, so the calls that already wait are not disturbed.
 *
 * @module
 */

/**
 * A connection counts as silent when at least `calls` calls have timed out, and the first of them began at least `time`
 * ms ago.
 */
export const SILENCE_THRESHOLD = { calls: 3, time: 1_000 } as const;

/** Counts the calls of a connection that have timed out since the peer last sent something. */
export class SilentTimeouts {
  #timeoutCount = 0;
  #firstCallStartedAt = 0;

  /** Called when anything arrives from the peer. */
  heard(): void {
    this.#timeoutCount = 0;
  }

  /**
   * Counts a call that was sent and has timed out. Returns whether new calls should use a new connection.
   *
   * @param timeout The call's timeout, in ms.
   * @param now The current time, in ms on the monotonic clock.
   */
  timedOut(timeout: number, now: number): boolean {
    if (this.#timeoutCount++ === 0) this.#firstCallStartedAt = now - timeout;
    return this.#timeoutCount >= SILENCE_THRESHOLD.calls &&
      now - this.#firstCallStartedAt >= SILENCE_THRESHOLD.time;
  }
}
