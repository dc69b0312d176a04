/**
 * Detects whether the code runs on a hosted platform or on somebody's own machine.
 *
 * @module
 */

/**
 * Whether the runtime is workerd. Only workerd has the global `WebSocketPair`, and has it with every compatibility
 * date.
 */
export function isWorkerd(): boolean {
  return "WebSocketPair" in globalThis;
}

/**
 * Whether muon's lazy modules may be loaded now. Older releases of workerd refuse an `AbortController` in global scope, and a
 * module that has failed to load fails each later request.
 */
export function canWarmUp(): boolean {
  try {
    return isWorkerd() && !new AbortController().signal.aborted;
  } catch {
    return false;
  }
}

/** Whether the code runs on workerd or Deno Deploy. */
export function isHosted(environment: Readonly<Record<string, unknown>>): boolean {
  return isWorkerd() || Boolean(environment.DENO_DEPLOY || environment.DENO_DEPLOYMENT_ID);
}
