/**
 * Finds a safe moment to close a port. When a port closes, the operating system resets the connections that are still
 * waiting to be accepted.
 *
 * @module
 */

import { machineClock } from "../machine/clock.ts";
import { endOfTurn } from "../machine/event_loop.ts";
import { type Clock, sleep } from "../../runtime/base/system/clock.ts";
import { BACKLOG } from "./bounds.ts";

/** How often {@link pollUntil} checks its condition, in ms. */
const POLL_INTERVAL = 10;
/** The longest time to wait for a pause between incoming connections or requests before the port closes, in ms. */
const MAX_WAIT_FOR_PAUSE = 40;
/** The wait of {@link lateRequests} ends when no request has arrived for this long, in ms. */
const REQUIRED_IDLE_TIME = 10;
/**
 * The idle time is counted in timer steps of this length, in ms. A single long timer would not do: on a busy machine,
 * it can expire before the process has read its connections even once.
 */
const IDLE_STEP = 2;
/** Maximum wait for late requests, in ms. A client that keeps sending requests must not keep the server running. */
const DEFAULT_MAX_WAIT = 250;

/** Counts the connections or requests that arrive at a port. */
export class Arrivals {
  /** How many connections or requests have arrived. */
  count: number = 0;
  /**
   * While this promise is set, new connections or requests must wait for it before they are handled. A server that is
   * busy with new work would never empty its accept queue.
   */
  hold: Promise<void> | undefined;
  readonly #mayHaveClients: () => boolean;

  /**
   * @param mayHaveClients Returns whether clients may be connecting. Only then is it worth waiting for a pause between
   *   them.
   */
  constructor(mayHaveClients: () => boolean) {
    this.#mayHaveClients = mayHaveClients;
  }

  /**
   * Lets the event loop accept everything that is waiting at the port, and then calls `close` immediately. Aborting
   * `signal` cuts the wait short.
   */
  async whenNoneWaits(signal: AbortSignal, close: () => void): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.hold = promise;
    const getCount = (): number => this.count;
    await acceptWaitingConnections(getCount, signal);
    const mayHaveClients = this.#mayHaveClients();
    if (mayHaveClients) {
      // Also wait in real time until no new connections arrive: connections come in bursts, and Deno notices them
      // only when its event loop sleeps.
      await lateRequests(getCount, { clock: machineClock, signal, most: MAX_WAIT_FOR_PAUSE });
      await acceptWaitingConnections(getCount, signal);
    }
    close();
    // Hold new work back a little longer: Deno closes the port in a later tick of the event loop, and the held work
    // must not delay that.
    if (mayHaveClients) await sleep(machineClock, 1);
    this.hold = undefined;
    resolve();
  }
}

async function acceptWaitingConnections(count: () => number, signal: AbortSignal): Promise<void> {
  // Limit the loop by a count and not by time, because a busy machine may take long to accept the connections that are
  // already waiting.
  const maxCount = count() + BACKLOG;
  let countBefore: number;
  do {
    countBefore = count();
    // Wait three ticks of the event loop: the first ends the current tick, the second accepts a connection, and the
    // third reads its request.
    for (let tick = 0; tick < 3; tick++) await new Promise<void>((next) => endOfTurn(next));
  } while (count() > countBefore && count() <= maxCount && !signal.aborted);
}

/**
 * Polls until `isDone` returns true, `signal` is aborted, or `longest` ms have passed. Uses the machine's clock,
 * because sockets work in real time even if the service has a virtual clock.
 */
export async function pollUntil(
  isDone: () => boolean,
  { signal, longest = Infinity }: { readonly signal?: AbortSignal; readonly longest?: number },
): Promise<void> {
  // Add up the poll intervals instead of reading the clock, so that time in which the process did not run does not
  // count.
  for (let waitedMs = 0; !isDone() && !signal?.aborted && waitedMs < longest; waitedMs += POLL_INTERVAL) {
    await sleep(machineClock, POLL_INTERVAL, { signal }).catch(() => {});
  }
}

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
    await sleep(clock, IDLE_STEP, { signal }).catch(() => {});
    idleTime = count() > countBefore ? 0 : idleTime + IDLE_STEP;
    waited += IDLE_STEP;
  } while (idleTime < REQUIRED_IDLE_TIME && waited < most && !signal.aborted);
}
