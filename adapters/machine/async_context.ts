/**
 * Async contexts, which hold the values of each `AsyncLocalStorage`.
 *
 * @module
 */

import type { AsyncResource } from "node:async_hooks";
import process from "node:process";
import type { RunInContext } from "../../runtime/system/platform.ts";

let hooks: typeof import("node:async_hooks") | undefined;
let entersResource: boolean | undefined;

/** Captures the current context. Returns a function that runs callbacks in it. */
export function captureContext(): RunInContext {
  const held = capture();
  entersResource ??= changesResource();
  const scope = entersResource ? () => held.runInAsyncScope(capture) : () => held;
  return (callback, ...args) =>
    scope().runInAsyncScope(callback as Callback<typeof callback>, undefined, ...args);
}

/**
 * Returns the value of each `AsyncLocalStorage` that has one. Node has no public way to list them. A resource holds them in
 * one map from Node 24 on, and before that each under a symbol of its own.
 */
export function contextValues(): readonly unknown[] {
  const resource = capture();
  return Object.getOwnPropertySymbols(resource).flatMap((key): unknown[] => {
    const held = Reflect.get(resource, key);
    if (key.description === "context_frame") return [...held?.values() ?? []];
    return key.description === "kResourceStore" ? [held] : [];
  }).filter((value) => value !== undefined);
}

/** Creates a resource that holds the current context. `AsyncLocalStorage.snapshot` does the same but is much slower. */
function capture(): AsyncResource {
  // Loaded when first needed: Deno has its own functions.
  hooks ??= process.getBuiltinModule("node:async_hooks");
  return new hooks.AsyncResource("muon", { requireManualDestroy: true });
}

/** Whether `enterWith` changes the resource in whose scope it is called, as on Node 22. Later calls would see the change. */
export function changesResource(): boolean {
  const resource = capture();
  const storage = new hooks!.AsyncLocalStorage<boolean>();
  resource.runInAsyncScope(() => storage.enterWith(true));
  const hasChanged = resource.runInAsyncScope(() => storage.getStore()) === true;
  storage.disable();
  return hasChanged;
}

// deno-lint-ignore no-explicit-any -- as node:async_hooks has it
type Callback<F extends (...args: any) => unknown> = (...args: any[]) => ReturnType<F>;
