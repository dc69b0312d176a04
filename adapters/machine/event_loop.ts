/**
 * The end of the event loop's turn.
 *
 * @module
 */

import { setImmediate } from "node:timers";

/**
 * Calls back after all microtasks and all sockets that were readable in this turn, before the loop waits for I/O. This
 * is `setImmediate`. Deno's adapter adds pauses to it, in which Deno reads its sockets.
 *
 * Microtasks and ticks cost as little, but run too early: before the next message of the same read, and before handlers
 * with several awaits have finished.
 */
export function endOfTurn<A extends readonly unknown[]>(
  callback: (...args: A) => void,
  ...args: A
): void {
  setImmediate(callback, ...args);
}
