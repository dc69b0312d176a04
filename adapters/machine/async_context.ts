/**
 * Async contexts, which hold the values of each `AsyncLocalStorage`.
 *
 * @module
 */

import type { AsyncResource } from "node:async_hooks";
import process from "node:process";
import type { RunInContext } from "../../runtime/system/platform.ts";

interface Contexts {
  /** Creates a resource that holds the current context. */
  readonly capture: () => AsyncResource;
  /**
   * Whether `enterWith` changes the resource in whose scope it is called, as on Node 22. Later calls would see the
   * change.
   */
  readonly change: boolean;
}

let contexts: Contexts | undefined;

// Loaded when first needed: Deno has its own functions.
function load(): Contexts {
  const { AsyncLocalStorage, AsyncResource } = process.getBuiltinModule("node:async_hooks");
  // `AsyncLocalStorage.snapshot` does the same but is much slower.
  const capture = () => new AsyncResource("muon", { requireManualDestroy: true });
  const storage = new AsyncLocalStorage<boolean>();
  const resource = capture();
  resource.runInAsyncScope(() => storage.enterWith(true));
  const change = resource.runInAsyncScope(() => storage.getStore()) === true;
  storage.disable();
  return { capture, change };
}

/** Captures the current context. Returns a function that runs callbacks in it. */
export function captureContext(): RunInContext {
  const { capture, change } = contexts ??= load();
  const held = capture();
  const scope = change ? () => held.runInAsyncScope(capture) : () => held;
  return (callback, ...args) =>
    scope().runInAsyncScope(callback as Callback<typeof callback>, undefined, ...args);
}

/**
 * Returns a function that begins a request in a copy of the current context. On Node 22, all requests of a connection
 * have one resource, so a value of `enterWith` would reach the following requests. Bun passes such a value to pipelined
 * requests, and Deno to all later ones. Newer versions of Node need no copy.
 *
 * @param capture The runtime's own way to capture a context.
 */
export function separatingRequests(capture: () => RunInContext): <R>(begin: () => R) => R {
  const { bun, deno } = process.versions;
  const needsCopy = bun !== undefined || deno !== undefined || (contexts ??= load()).change;
  return needsCopy ? (begin) => capture()(begin) : (begin) => begin();
}

// deno-lint-ignore no-explicit-any -- as node:async_hooks has it
type Callback<F extends (...args: any) => unknown> = (...args: any[]) => ReturnType<F>;
