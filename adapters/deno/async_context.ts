/**
 * Async contexts on Deno. Deno runs the events of sockets and of `Deno.serve` in the context of the latest `import()`,
 * which may be the context of another user's request.
 *
 * @module
 */

import type { RunInContext } from "../../runtime/base/system/platform.ts";
import { captureContext as captureWithNode } from "../machine/async_context.ts";

/** The functions with which Deno's own modules switch contexts. */
interface DenoCore {
  readonly getAsyncContext?: () => unknown;
  readonly setAsyncContext?: (context: unknown) => void;
}

/** Captures the current context. Deno's internal functions do that much faster than `node:async_hooks`. */
export function captureContext(): RunInContext {
  const { getAsyncContext: get, setAsyncContext: set } = coreOfDeno() ?? {};
  if (get === undefined || set === undefined) return captureWithNode();
  const capturedContext = get();
  return (callback, ...args) => {
    const previousContext = get();
    set(capturedContext);
    try {
      return callback(...args);
    } finally {
      set(previousContext);
    }
  };
}

/**
 * Captures the current context, and returns a function that an event handler calls to switch to that context. The
 * switch also holds for Deno's own code that runs after the handler. No public API can do this, so the result is
 * `undefined` if Deno lacks its internal functions.
 *
 * @param keepsEmptyContext Whether to leave the context of an event unchanged if it is empty. This is needed because other
 *   servers inherit the context, too.
 */
export function contextResetter(keepsEmptyContext = false): (() => void) | undefined {
  const { getAsyncContext: get, setAsyncContext: set } = coreOfDeno() ?? {};
  const capturedContext = get?.();
  return get && set && (() => keepsEmptyContext && get() === undefined ? undefined : set(capturedContext));
}

/** Returns Deno's context object as the only value. Deno replaces that object whenever a value in the context changes. */
export function contextValues(): readonly unknown[] {
  return [coreOfDeno()?.getAsyncContext?.()];
}

function coreOfDeno(): DenoCore | undefined {
  return Reflect.get(Deno, Reflect.get(Deno, "internal"))?.core;
}
