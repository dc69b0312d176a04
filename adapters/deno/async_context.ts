/**
 * Async contexts on Deno. Deno gives the events of sockets and of `Deno.serve` the context of the latest `import()`, which
 * may be that of another user's request.
 *
 * @module
 */

import type { RunInContext } from "../../runtime/system/platform.ts";
import { captureContext as captureWithNode } from "../machine/async_context.ts";

/** The functions with which Deno's own modules switch contexts. */
interface Core {
  readonly getAsyncContext?: () => unknown;
  readonly setAsyncContext?: (context: unknown) => void;
}

/** Captures the current context. Deno's internal functions do that much faster than `node:async_hooks`. */
export function captureContext(): RunInContext {
  const { getAsyncContext: get, setAsyncContext: set } = coreOfDeno() ?? {};
  if (get === undefined || set === undefined) return captureWithNode();
  const held = get();
  return (callback, ...args) => {
    const before = get();
    set(held);
    try {
      return callback(...args);
    } finally {
      set(before);
    }
  };
}

/**
 * Returns a function that gives an event the current context, also for Deno's own code after the callback. No public API
 * can do that, so the result is `undefined` if Deno lacks its internal functions.
 *
 * @param keepsEmpty Whether an event without any values stays so, because other servers inherit the context, too.
 */
export function contextResetter(keepsEmpty = false): (() => void) | undefined {
  const { getAsyncContext: get, setAsyncContext: set } = coreOfDeno() ?? {};
  const held = get?.();
  return get && set && (() => keepsEmpty && get() === undefined ? undefined : set(held));
}

/** Returns the current context itself, which Deno replaces at each change. */
export function contextValues(): readonly unknown[] {
  return [coreOfDeno()?.getAsyncContext?.()];
}

function coreOfDeno(): Core | undefined {
  return Reflect.get(Deno, Reflect.get(Deno, "internal"))?.core;
}
