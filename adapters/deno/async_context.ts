/**
 * Async contexts on Deno.
 *
 * @module
 */

import type { RunInContext } from "../../runtime/system/platform.ts";
import { captureContext as captureWithNode } from "../machine/async_context.ts";

/** The functions with which Deno's own modules switch contexts. */
interface Core {
  getAsyncContext?(): unknown;
  setAsyncContext?(context: unknown): void;
}

/**
 * Captures the current context. Returns a function that runs callbacks in it. Deno's internal functions are much faster
 * than `node:async_hooks`, which is used only if a version does not have them.
 */
export function captureContext(): RunInContext {
  const core = coreOfDeno();
  const get = core?.getAsyncContext;
  const set = core?.setAsyncContext;
  if (typeof get !== "function" || typeof set !== "function") return captureWithNode();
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
 * Returns a function that makes the current context active again, for the rest of a socket's event. Deno gives those
 * events the context of the latest `import()`, which may be that of another user's request.
 */
export function contextResetter(): () => void {
  const core = coreOfDeno();
  const held = core?.getAsyncContext?.();
  return () => core?.setAsyncContext?.(held);
}

function coreOfDeno(): Core | undefined {
  const { internal } = Deno as unknown as { readonly internal?: symbol };
  return internal && (Deno as unknown as Record<symbol, { core?: Core }>)[internal]?.core;
}
