/**
 * The machine's clock.
 *
 * @module
 */

import { clearTimeout, setTimeout } from "node:timers";
import { type Clock, MAX_DELAY, type Timer } from "../../runtime/base/system/clock.ts";

// The global, as `node:perf_hooks` is slow to load. It is kept, as the fake timers of test runners replace it.
const { performance } = globalThis;
// Cached, as reading it is slow on Deno.
const ORIGIN = performance.timeOrigin;

const CLOCK = Symbol.for("muon.clock.v1");

/** The machine's clock, the same on Node, Deno and Bun. All copies of muon in a process share it. */
export const machineClock: Clock = (globalThis as { [CLOCK]?: Clock })[CLOCK] ??= {
  leftovers: new Set(),
  now: () => ORIGIN + performance.now(),
  wall: () => Date.now(),
  after(ms, callback, options): Timer {
    if (!(ms >= 0 && ms <= MAX_DELAY)) {
      throw new RangeError(`Timer delay must be from 0 to ${MAX_DELAY} ms: current value is ${ms}`);
    }
    if (options?.outlastsMesh) {
      // Deno's sanitizers do not report the timeout of a signal.
      const signal = AbortSignal.timeout(Math.ceil(ms));
      signal.addEventListener("abort", callback);
      return { cancel: () => signal.removeEventListener("abort", callback) };
    }
    // Deno 2.5 still fires a timer that is cleared in the turn in which it is due.
    let isCanceled = false;
    const timeout = setTimeout(() => isCanceled || callback(), ms);
    if (options?.background ?? true) timeout.unref();
    return {
      cancel() {
        isCanceled = true;
        clearTimeout(timeout);
      },
    };
  },
};
