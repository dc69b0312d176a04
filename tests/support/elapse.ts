/**
 * For tests of the exact time at which something happens.
 *
 * @module
 */

import { setImmediate as turn } from "node:timers/promises";
import type { VirtualClock } from "../../testing.ts";

/** Advances a clock. Work without I/O comes to rest before each timer, however many microtasks it takes. */
export async function elapse(clock: VirtualClock, ms = 0): Promise<void> {
  const end = clock.now() + ms;
  do await turn(); while (clock.step(end));
  await clock.advance(end - clock.now());
}

/** Returns the result of a promise, or `"waits"` if it has none after a turn of the event loop. */
export function soFar<T>(work: PromiseLike<T>): Promise<T | "waits"> {
  return Promise.race([work, turn().then(() => "waits" as const)]);
}
