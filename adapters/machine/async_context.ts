/**
 * Async contexts, which hold the values of each `AsyncLocalStorage`.
 *
 * @module
 */

import type { AsyncResource } from "node:async_hooks";
import process from "node:process";
import type { RunInContext } from "../../runtime/base/system/platform.ts";

let asyncHooks: typeof import("node:async_hooks") | undefined;

/** Captures the current context. Returns a function that runs callbacks in it. */
export function captureContext(): RunInContext {
  const resource = createContextResource();
  return (callback, ...args) =>
    resource.runInAsyncScope(callback as Callback<typeof callback>, undefined, ...args);
}

/**
 * Returns the current value of each `AsyncLocalStorage` that has a value. Node has no public way to list them, so they
 * are read from an `AsyncResource`, which holds all values in one map.
 */
export function contextValues(): readonly unknown[] {
  const resource = createContextResource();
  const key = Object.getOwnPropertySymbols(resource).find(({ description }) =>
    description === "context_frame"
  );
  const frame: ReadonlyMap<unknown, unknown> | undefined = key && Reflect.get(resource, key);
  return [...frame?.values() ?? []].filter((value) => value !== undefined);
}

/** Creates a resource that holds the current context. `AsyncLocalStorage.snapshot` does the same but is much slower. */
function createContextResource(): AsyncResource {
  // Load `node:async_hooks` only when first needed, because Deno uses its own functions instead.
  asyncHooks ??= process.getBuiltinModule("node:async_hooks");
  return new asyncHooks.AsyncResource("muon", { requireManualDestroy: true });
}

// deno-lint-ignore no-explicit-any -- as node:async_hooks has it
type Callback<F extends (...args: any) => unknown> = (...args: any[]) => ReturnType<F>;
