/**
 * The clock of the web.
 *
 * @module
 */

import { type Clock, MAX_DELAY, type Timer } from "../../runtime/base/system/clock.ts";

/**
 * The clock for runtimes that have only the web's globals. On workerd, time stands still while code runs, against
 * timing attacks, and continues with each input or output. A timer belongs to the request that set it, and ends with
 * that request.
 */
export const webClock: Clock = {
  now: () => performance.timeOrigin + performance.now(),
  wall: () => Date.now(),
  after(ms, callback, options): Timer {
    if (!(ms >= 0 && ms <= MAX_DELAY)) {
      throw new RangeError(`Timer delay must be from 0 to ${MAX_DELAY} ms: current value is ${ms}`);
    }
    // A number on the web. On Bun and Node an object, which can be told not to keep the process running.
    const timeout = setTimeout(callback, ms) as number | { unref?(): void };
    if ((options?.background ?? true) && typeof timeout === "object") timeout.unref?.();
    return { cancel: () => clearTimeout(timeout as number) };
  },
};
