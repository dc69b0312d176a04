/**
 * Handles requests that arrive while a server stops.
 *
 * @module
 */

import { type Clock, sleep } from "../../runtime/base/system/clock.ts";

/** The wait ends when no request has arrived for this long, in ms. */
const REQUIRED_IDLE_TIME = 10;
/**
 * The idle time is counted in timer steps of this length, in ms. A single long timer would not do: on a busy machine,
 * it can expire before the process has read its connections even once.
 */
const POLL_INTERVAL = 2;
/** Maximum wait, in ms. A client that keeps sending requests must not keep the server running. */
const DEFAULT_MAX_WAIT = 250;

/**
 * Waits until requests that are in transit have arrived. The server can then serve or refuse them. If their connections
 * were closed instead, the requests would fail.
 *
 * @param count Returns how many requests have arrived so far.
 */
export async function lateRequests(
  count: () => number,
  { clock, signal, most = DEFAULT_MAX_WAIT }: {
    readonly clock: Clock;
    readonly signal: AbortSignal;
    readonly most?: number;
  },
): Promise<void> {
  let waited = 0;
  let idleTime = 0;
  do {
    const countBefore = count();
    await sleep(clock, POLL_INTERVAL, { signal }).catch(() => {});
    idleTime = count() > countBefore ? 0 : idleTime + POLL_INTERVAL;
    waited += POLL_INTERVAL;
  } while (idleTime < REQUIRED_IDLE_TIME && waited < most && !signal.aborted);
}
