/**
 * When a parent or a child tries the other's service again.
 *
 * @module
 */

/** The shortest and the longest delay between two tries, in ms, and the delay as a share of the outage so far. */
const DELAY = { least: 1_000, longest: 3_600_000, share: 1 / 8 } as const;

/** How long a child's service may be down before its parent is blocked, in ms. The attempts of a step last about as long. */
export const MAX_QUIET_OUTAGE: number = 15 * 60_000;

/** Returns the delay before the next try, in ms. It needs no stored count, because it follows from the outage's length. */
export function delayAfterOutageOf(duration: number): number {
  return Math.ceil(Math.min(Math.max(DELAY.least, duration * DELAY.share), DELAY.longest));
}
