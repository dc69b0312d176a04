/**
 * Runs the functions that a program passes as `beforeStart`, `afterStart`, `beforeStop` and `afterStop`.
 *
 * @module
 */

import type { ServiceOptions } from "../config/options.ts";
import { MuonError } from "../base/model/errors.ts";
import { type Deadline, until } from "../base/system/phases.ts";
import type { Service } from "./service.ts";

type HookOf<S> = (service: S) => unknown;
type Hooks<S> = HookOf<S> | readonly HookOf<S>[] | undefined;

/** Runs the start hooks in order. Stops at the first error, or when the signal cancels the start. */
export async function runStartHooks(
  hookName: "beforeStart" | "afterStart",
  { service, options, signal }: {
    readonly service: Service;
    readonly options: ServiceOptions;
    readonly signal: AbortSignal;
  },
): Promise<void> {
  for (const hook of toHookList(options[hookName])) {
    signal.throwIfAborted();
    await hook(service);
  }
}

/** Runs the stop hooks in order, and collects their errors. After the deadline, it no longer waits for a hook. */
export async function runStopHooks<S>(
  hookName: "beforeStop" | "afterStop",
  { service, options, deadline, errors }: {
    readonly service: S;
    readonly options: { readonly beforeStop?: Hooks<S>; readonly afterStop?: Hooks<S> };
    readonly deadline: Deadline;
    readonly errors: unknown[];
  },
): Promise<void> {
  for (const hook of toHookList(options[hookName])) {
    try {
      await until(deadline.signal, Promise.resolve(hook(service)));
    } catch (error) {
      errors.push(
        error === deadline.signal.reason
          ? new MuonError("deadline_exceeded", `A hook of ${hookName} was not done in time`, {
            id: "muon.service",
          })
          : error,
      );
    }
  }
}

function toHookList<S>(hooks: Hooks<S>): readonly HookOf<S>[] {
  if (hooks === undefined) return [];
  return typeof hooks === "function" ? [hooks] : hooks;
}
