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
  const { internal } = Deno as unknown as { readonly internal?: symbol };
  const { core } =
    (internal === undefined ? undefined : (Deno as unknown as Record<symbol, { core?: Core }>)[internal]) ??
      {};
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
