/**
 * Handles requests that arrive while a server stops.
 *
 * @module
 */

import { type Clock, sleep } from "../../runtime/system/clock.ts";

/** The wait ends when no request has arrived for this long, in ms. */
const QUIET = 10;
/**
 * The quiet time is counted in steps of this length, in ms. On a busy machine, a single timer can expire before the
 * process has read its connections even once.
 */
const STEP = 2;
/** Maximum wait, in ms. A client that keeps sending requests must not keep the server running. */
const MOST = 250;

/**
 * Waits until requests that are on their way have arrived. The server can then serve or refuse them.
 * If the connection were closed instead, they would fail.
 *
 * @param count Returns how many requests have arrived so far.
 */
export async function lateRequests(
  count: () => number,
  { clock, signal, most = MOST }: {
    readonly clock: Clock;
    readonly signal: AbortSignal;
    readonly most?: number;
  },
): Promise<void> {
  let waited = 0;
  let quiet = 0;
  do {
    const before = count();
    await sleep(clock, STEP, { signal }).catch(() => {});
    quiet = count() > before ? 0 : quiet + STEP;
    waited += STEP;
  } while (quiet < QUIET && waited < most && !signal.aborted);
}
