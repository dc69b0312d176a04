/**
 * Applies the option `withScope`. An interceptor cannot do its job: interceptors do not run for jobs and steps, and muon
 * logs an error after they have returned.
 *
 * @module
 */

import { captureContext } from "./async_context.ts";
import type { Logger } from "./logger.ts";
import type { Platform, RunInContext } from "./platform.ts";

/** The option `withScope`. */
export type WithScope = (begin: () => void) => unknown;

/** Runs work in a new scope. */
export interface InScope extends RunInContext {
  /** Opens the scope in the current async context. That of a request is its own, and has what a middleware has put there. */
  readonly here: RunInContext;
}

/**
 * Returns a function that runs work in a new scope. Each scope is opened in the async context that is current now,
 * because a tracker copies the enclosing scope, and one user's call may begin the work of another user.
 *
 * If `withScope` fails, the work still runs exactly once, and the first such failure is logged.
 */
export function scopeRunner(
  withScope: WithScope,
  { platform, log }: { readonly platform: Pick<Platform, "captureContext">; readonly log: Logger },
): InScope {
  const inOwnContext = captureContext(platform);
  let hasFailed = false;
  const failed = (error: unknown): void => {
    if (hasFailed) return;
    hasFailed = true;
    log.error("the option withScope has failed, so handlers may share a scope", { error });
  };
  const open = async (begin: () => void): Promise<void> => {
    try {
      await withScope(begin);
    } catch (error) {
      failed(error);
    }
  };
  const run = <R>(work: () => R): R => {
    let outcome: Outcome<R> | undefined;
    void open(() => void (outcome ??= outcomeOf(work)));
    if (outcome === undefined) {
      failed(new TypeError('The option "withScope" must call its argument before it returns or awaits'));
      outcome = outcomeOf(work);
    }
    if ("error" in outcome) throw outcome.error;
    return outcome.value;
  };
  const here: RunInContext = (work, ...args) => run(() => work(...args));
  const atStart: RunInContext = (work, ...args) => inOwnContext(() => here(work, ...args));
  return Object.assign(atStart, { here });
}

/** Returns a function that runs `work` in a new scope each time. Without scopes, that is `work` itself. */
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
