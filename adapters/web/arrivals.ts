/**
 * Finds the moment at which a port can close. The system resets the connections that still wait to be accepted then.
 *
 * @module
 */

import { machineClock } from "../machine/clock.ts";
import { endOfTurn } from "../machine/event_loop.ts";
import { sleep } from "../../runtime/system/clock.ts";
import { BACKLOG } from "./bounds.ts";
import { lateRequests } from "./late_requests.ts";

/** How often {@link pollUntil} checks its condition, in ms. */
const POLL = 10;
/** How long a port waits for a pause between arrivals, in ms. */
const LONGEST_HOLD = 40;

/** Counts the connections or requests that arrive at a port. */
export class Arrivals {
  /** How many have arrived. */
  count: number = 0;
  /** While this is set, an arrival must wait for it. A server that is busy with new work would never empty its queue. */
  hold: Promise<void> | undefined;
  readonly #mayHaveClients: () => boolean;

  /** @param mayHaveClients Whether it is worth waiting for a pause between arrivals. */
  constructor(mayHaveClients: () => boolean) {
    this.#mayHaveClients = mayHaveClients;
  }

  /** Lets the event loop take all that waits at the port, unless the signal is aborted. Then calls `close` at once. */
  async whenNoneWaits(signal: AbortSignal, close: () => void): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.hold = promise;
    const count = (): number => this.count;
    await takeInTurns(count, signal);
    const mayHaveClients = this.#mayHaveClients();
    if (mayHaveClients) {
      // Connections come in bursts. And Deno notices new ones only when its event loop sleeps.
      await lateRequests(count, { clock: machineClock, signal, most: LONGEST_HOLD });
      await takeInTurns(count, signal);
    }
    close();
    // Deno closes the port in a later turn, which the work that is held must not delay.
    if (mayHaveClients) await sleep(machineClock, 1);
    this.hold = undefined;
    resolve();
  }
}

async function takeInTurns(count: () => number, signal: AbortSignal): Promise<void> {
  // A count, not a time: a busy machine may need long for those that wait already.
  const most = count() + BACKLOG;
  let before: number;
  do {
    before = count();
    // One turn ends the current one, the next accepts a connection, and the third reads its request.
    for (let turn = 0; turn < 3; turn++) await new Promise<void>((next) => endOfTurn(next));
  } while (count() > before && count() <= most && !signal.aborted);
}

/** Waits for a condition, for the signal, or for `longest` ms. Sockets live in real time, also beside a virtual clock. */
export async function pollUntil(
  isDone: () => boolean,
  { signal, longest = Infinity }: { readonly signal?: AbortSignal; readonly longest?: number },
): Promise<void> {
  // Time in which the process did not run does not count.
  for (let waited = 0; !isDone() && !signal?.aborted && waited < longest; waited += POLL) {
    await sleep(machineClock, POLL, { signal }).catch(() => {});
  }
}
