/**
 * Helpers for async contexts. Each call, event handler, job and step begins in its own context, and work that a request
 * defers never runs in another request's context. An object that outlives a request captures its context when it is
 * created.
 *
 * @module
 */

import { outsideOfRepeatedFunction } from "../model/repeated_function.ts";
import { type Clock, outsideOfTime } from "./clock.ts";
import type { Platform, RunInContext, System } from "./platform.ts";

export type { RunInContext };

/**
 * Captures the current async context.
 *
 * @returns A function that runs other functions in the captured context. If the platform has no async contexts, or
 *   isolates them by itself, that function simply calls them.
 *
 * @example
 * ```ts
 * const run = captureContext(platform);
 * socket.onmessage = ({ data }) => run(receive, data);
 * ```
 */
export function captureContext(platform: Pick<Platform, "captureContext" | "endsContexts">): RunInContext {
  // Skip the capture where the platform isolates contexts. On workerd, the first capture loads `node:process`, which
  // costs an isolate more CPU than its first request.
  if (platform.endsContexts) return RUN_OUTSIDE_OF_REPEATED_FUNCTION;
  return platform.captureContext?.() ?? RUN_OUTSIDE_OF_REPEATED_FUNCTION;
}

/** Starts what outlives its caller, such as a service, without the caller's values: the caller may be a request. */
export function atTopLevel<T>({ runAtTopLevel }: Pick<Platform, "runAtTopLevel">, start: () => T): T {
  return runAtTopLevel === undefined ? start() : runAtTopLevel(start);
}

/**
 * Returns a clock whose timers run in the current async context, no matter which code sets them. A timer may serve many
 * calls, so it must not run in the context of any one call.
 *
 * @param system Provides the clock and the async contexts.
 */
export function clockInContext(
  { clock, platform = {} }: Pick<System, "clock"> & { readonly platform?: Pick<Platform, "captureContext"> },
): Clock {
  const run = captureContext(platform);
  return {
    leftovers: clock.leftovers,
    slack: clock.slack?.bind(clock),
    now: () => clock.now(),
    wall: () => clock.wall(),
    after: (ms, callback, options) => run(() => clock.after(ms, callback, options)),
  };
}

/**
 * Returns a signal that follows another one, and runs its listeners in the current async context. Otherwise they would
 * run in the context of the code that aborts. `source` keeps the result alive, so it must not outlive its call.
 */
export function signalInContext(
  source: AbortSignal,
  platform: Pick<Platform, "captureContext" | "endsContexts">,
): AbortSignal {
  if (source.aborted) return source;
  const run = captureContext(platform);
  const controller = new AbortController();
  source.addEventListener("abort", () => run(() => controller.abort(source.reason)));
  return controller.signal;
}

const RUN_DIRECTLY: RunInContext = (callback, ...args) => callback(...args);

/** Without a captured context, a handler would count as a part of the repeated function that has called it. */
const RUN_OUTSIDE_OF_REPEATED_FUNCTION: RunInContext = (callback, ...args) =>
  outsideOfRepeatedFunction(() => callback(...args));

let runInImportContext: RunInContext = RUN_DIRECTLY;

/**
 * Imports a module outside of the current request's async context, because Deno would leak that context to later
 * requests. A virtual clock does not advance during the import.
 */
export function importApart<T>(load: () => Promise<T>, clock?: Clock): Promise<T> {
  return clock === undefined ? runInImportContext(load) : outsideOfTime(clock, runInImportContext(load));
}

/**
 * Makes {@link importApart} use the current async context. Call this function at startup if requests will come from a
 * server that muon does not run.
 */
export function keepContextForImports(platform: Pick<Platform, "captureContext" | "endsContexts">): void {
  runInImportContext = captureContext(platform);
}
