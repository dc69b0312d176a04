/**
 * Async contexts. Each call, handler of an event, job and step begins in a context of its own, and what a request puts
 * off never runs in another request's context. What outlives a request captures its context when it is created.
 *
 * @module
 */

import { type Clock, LEFTOVERS, leftoversOf, outsideOfTime } from "./clock.ts";
import type { Platform, RunInContext, System } from "./platform.ts";

export type { RunInContext };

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

let ofImports: RunInContext = DIRECT;

/** Imports a module outside of a request's context, which Deno would give to later requests. A virtual clock waits. */
export function importApart<T>(load: () => Promise<T>, clock?: Clock): Promise<T> {
  return clock === undefined ? ofImports(load) : outsideOfTime(clock, ofImports(load));
}

/** Makes {@link importApart} use the current context. Call it at a start whose requests come from another server. */
export function keepContextForImports(platform: Pick<Platform, "captureContext" | "endsContexts">): void {
  ofImports = captureContext(platform);
}
