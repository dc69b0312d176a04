/**
 * Async contexts. User code that muon calls must not see the `AsyncLocalStorage` values of another call.
 *
 * @module
 */

import { type Clock, LEFTOVERS, leftoversOf } from "./clock.ts";
import type { Platform, RunInContext, System } from "./platform.ts";

/**
 * Captures the current async context.
 *
 * @returns A function that runs other functions in this context. If the platform has no async contexts, or keeps
 * them apart by itself, it only calls them.
 *
 * @example
 * ```ts
 * const run = captureContext(platform);
 * socket.onmessage = ({ data }) => run(receive, data);
 * ```
 */
export function captureContext(platform: Pick<Platform, "captureContext" | "endsContexts">): RunInContext {
  // On workerd, the first capture loads `node:process`, which costs an isolate more CPU than its first request.
  if (platform.endsContexts) return DIRECT;
  return platform.captureContext?.() ?? DIRECT;
}

/**
 * Returns a clock whose timers run in the current async context, no matter which code sets them. One timer serves many
 * calls, so it must not run in the context of one of them.
 *
 * @param system Provides the clock and the async contexts.
 */
export function clockInContext(
  { clock, platform = {} }: Pick<System, "clock"> & { readonly platform?: Pick<Platform, "captureContext"> },
): Clock {
  const run = captureContext(platform);
  return {
    ...{ [LEFTOVERS]: leftoversOf(clock) },
    slack: clock.slack?.bind(clock),
    now: () => clock.now(),
    wall: () => clock.wall(),
    after: (ms, callback, options) => run(() => clock.after(ms, callback, options)),
  };
}

const DIRECT: RunInContext = (callback, ...args) => callback(...args);
