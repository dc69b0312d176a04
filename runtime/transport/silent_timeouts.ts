/**
 * Decides when new calls leave a silent connection, for protocols in which a caller must not ping early. There, a slow
 * call looks like a lost connection, so the calls that wait are left alone.
 *
 * @module
 */

/** So many calls must have timed out, and the first of them must have begun so many ms ago. */
export const SILENCE = { calls: 3, time: 1_000 } as const;

/** Counts the calls of a connection that have timed out since the peer last sent something. */
export class SilentTimeouts {
  #count = 0;
  #since = 0;

  /** Called when something arrives. */
  heard(): void {
    this.#count = 0;
  }

  /**
   * Counts a call that was sent and has timed out. Returns whether new calls should use a new connection.
   *
   * @param timeout The call's timeout, in ms.
   * @param now The steady clock.
   */
  timedOut(timeout: number, now: number): boolean {
    if (this.#count++ === 0) this.#since = now - timeout;
    return this.#count >= SILENCE.calls && now - this.#since >= SILENCE.time;
  }
}
