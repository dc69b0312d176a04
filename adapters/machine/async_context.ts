/**
 * Async contexts, which hold the values of each `AsyncLocalStorage`.
 *
 * @module
 */

import type { AsyncResource } from "node:async_hooks";
import process from "node:process";
import type { RunInContext } from "../../runtime/base/system/platform.ts";

let asyncHooks: typeof import("node:async_hooks") | undefined;
let enterWithChangesResource: boolean | undefined;

/** Captures the current context. Returns a function that runs callbacks in it. */
export function captureContext(): RunInContext {
  const capturedResource = createContextResource();
  enterWithChangesResource ??= changesResource();
  const resourceForCall = enterWithChangesResource
    ? () => capturedResource.runInAsyncScope(createContextResource)
    : () => capturedResource;
  return (callback, ...args) =>
    resourceForCall().runInAsyncScope(callback as Callback<typeof callback>, undefined, ...args);
}

/**
 * Returns the current value of each `AsyncLocalStorage` that has a value. Node has no public way to list them, so they
 * are read from an `AsyncResource`. From Node 24 on, the resource holds all values in one map; earlier versions hold
 * each value under its own symbol.
 */
export function contextValues(): readonly unknown[] {
  const resource = createContextResource();
  return Object.getOwnPropertySymbols(resource).flatMap((key): unknown[] => {
    const storedValue = Reflect.get(resource, key);
    if (key.description === "context_frame") return [...storedValue?.values() ?? []];
    return key.description === "kResourceStore" ? [storedValue] : [];
  }).filter((value) => value !== undefined);
}

/** Creates a resource that holds the current context. `AsyncLocalStorage.snapshot` does the same but is much slower. */
function createContextResource(): AsyncResource {
  // Load `node:async_hooks` only when first needed, because Deno uses its own functions instead.
  asyncHooks ??= process.getBuiltinModule("node:async_hooks");
  return new asyncHooks.AsyncResource("muon", { requireManualDestroy: true });
}

/**
 * Whether `enterWith` modifies the `AsyncResource` in whose scope it is called, as on Node 22. Later callbacks that run
 * in the same resource would then see the change.
 */
export function changesResource(): boolean {
  const resource = createContextResource();
  const storage = new asyncHooks!.AsyncLocalStorage<boolean>();
  resource.runInAsyncScope(() => storage.enterWith(true));
  const hasChanged = resource.runInAsyncScope(() => storage.getStore()) === true;
  storage.disable();
  return hasChanged;
}

// deno-lint-ignore no-explicit-any -- as node:async_hooks has it
type Callback<F extends (...args: any) => unknown> = (...args: any[]) => ReturnType<F>;
