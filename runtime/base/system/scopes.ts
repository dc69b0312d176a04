/**
 * Applies the `withScope` option. An interceptor could not replace this option: interceptors do not run for jobs and
 * steps, and muon logs an error only after the interceptors have returned.
 *
 * @module
 */

import { captureContext } from "./async_context.ts";
import type { Logger } from "../log/logger.ts";
import type { Platform, RunInContext } from "./platform.ts";

/** The type of the `withScope` option: a function that opens a new scope, and calls `begin` inside it. */
export type WithScope = (begin: () => void) => unknown;

/** Runs work in a new scope. */
export interface InScope extends RunInContext {
  /**
   * Opens the scope in the caller's current async context. Use it for a request, which has its own context, with the
   * values that a middleware has put there.
   */
  readonly here: RunInContext;
}

/**
 * Returns a function that runs work in a new scope. Each scope is opened in the async context that is current when
 * `createScopeRunner` is called. The reason is that an error tracker copies the enclosing scope, and one user's call may
 * start the work of another user.
 *
 * If `withScope` fails, the work still runs exactly once, and the first such failure is logged.
 */
export function createScopeRunner(
  withScope: WithScope,
  { platform, log }: { readonly platform: Pick<Platform, "captureContext">; readonly log: Logger },
): InScope {
  const runInCapturedContext = captureContext(platform);
  let hasFailed = false;
  const logFirstFailure = (error: unknown): void => {
    if (hasFailed) return;
    hasFailed = true;
    log.error("the option withScope has failed, so handlers may share a scope", { error });
  };
  const openScope = async (begin: () => void): Promise<void> => {
    try {
      await withScope(begin);
    } catch (error) {
      logFirstFailure(error);
    }
  };
  const run = <R>(work: () => R): R => {
    let outcome: Outcome<R> | undefined;
    void openScope(() => void (outcome ??= outcomeOf(work)));
    if (outcome === undefined) {
      logFirstFailure(
        new TypeError('The option "withScope" must call its argument before it returns or awaits'),
      );
      outcome = outcomeOf(work);
    }
    if ("error" in outcome) throw outcome.error;
    return outcome.value;
  };
  const runHere: RunInContext = (work, ...args) => run(() => work(...args));
  const inCapturedContext: RunInContext = (work, ...args) =>
    runInCapturedContext(() => runHere(work, ...args));
  return Object.assign(inCapturedContext, { here: runHere });
}

/** Returns a function that runs `work` in a new scope each time. If `inScope` is `undefined`, returns `work` itself. */
export function scoped<A extends readonly unknown[], R>(
  inScope: RunInContext | undefined,
  work: (...args: A) => R,
): (...args: A) => R {
  return inScope === undefined ? work : (...args) => inScope(work, ...args);
}

type Outcome<R> = { readonly value: R } | { readonly error: unknown };

function outcomeOf<R>(work: () => R): Outcome<R> {
  try {
    return { value: work() };
  } catch (error) {
    return { error };
  }
}
