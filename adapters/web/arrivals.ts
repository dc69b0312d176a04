/**
 * Finds the moment at which a port can close. The system resets the connections that still wait to be accepted then.
 *
 * @module
 */

import { machineClock } from "../machine/clock.ts";
import { endOfTurn } from "../machine/event_loop.ts";
import { sleep } from "../../runtime/system/clock.ts";
import { BACKLOG } from "./bounds.ts";

/** How often {@link pollUntil} checks its condition, in ms. */
const POLL = 10;

/** Resolves when the server has taken all that waits at its port, or at the signal. `count` returns the arrivals so far. */
export type TakeWaiting = (count: () => number, signal: AbortSignal) => Promise<void>;

/** Counts the connections or requests that arrive at a port. */
export class Arrivals {
  /** How many have arrived. */
  count: number = 0;
  /** While this is set, an arrival must wait for it. A server that is busy with new work would never empty its queue. */
  hold: Promise<void> | undefined;
  readonly #takeWaiting: TakeWaiting;

  constructor(takeWaiting: TakeWaiting = takeInTurns) {
    this.#takeWaiting = takeWaiting;
  }

  /** Lets the event loop take all that waits at the port, unless the signal is aborted. Then calls `close` at once. */
  async whenNoneWaits(signal: AbortSignal, close: () => void): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.hold = promise;
    await this.#takeWaiting(() => this.count, signal);
    this.hold = undefined;
    resolve();
    close();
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
