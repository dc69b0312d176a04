/**
 * Time for tests with real I/O, in which muon decides what has expired.
 *
 * @module
 */

import { setTimeout as sleep } from "node:timers/promises";
import { machineClock } from "../../adapters/machine/clock.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";

/** How often to poll with {@link manualTime}, in real ms. Each `advance` takes that long. */
export const POLL = 20;

/**
 * Returns a clock that shows a later time only after `advance`, so that nothing expires because the machine is busy.
 * Its timers are real, for polls and retries.
 */
export function manualTime(): { readonly clock: Clock; advance(ms: number): Promise<void> } {
  let time = Date.now();
  return {
    clock: { now: () => time, wall: () => time, after: machineClock.after },
    advance(ms) {
      time += ms;
      return sleep(POLL);
    },
  };
}
