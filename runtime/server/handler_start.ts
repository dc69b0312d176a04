/**
 * Tells a gateway whether a call that failed as `unauthenticated` has reached its handler. If it has not, a browser may
 * repeat the call with a new token.
 *
 * A trailer says so, and not `notProcessed`: with `passOn`, released services turn an error that has `notProcessed` into
 * `internal`. Unlike the details of an error, its trailer is never passed on.
 *
 * @module
 */

import { type Context, valueKey } from "../model/context.ts";
import type { Interceptor } from "../model/interceptor.ts";
import { wholeCall } from "./copied_calls.ts";

/** Name of the trailer. Its value is `true` or `false`. */
export const HANDLER_STARTED = "muon-handler-started";

const IS_BEFORE_HANDLER = valueKey<boolean>("before the handler", false);

/** Adds to the interceptors of a method two that record whether a call has passed them all. */
export function trackingHandlerStart(interceptors: readonly Interceptor[]): readonly Interceptor[] {
  return interceptors.length === 0 ? interceptors : [marking(true), ...interceptors, marking(false)];
}

/** Sets the trailer of a call that has failed. */
export function reportHandlerStart(context: Pick<Context, "values" | "setTrailer">): void {
  context.setTrailer({ [HANDLER_STARTED]: String(!context.values.get(IS_BEFORE_HANDLER)) });
}

function marking(isBeforeHandler: boolean): Interceptor {
  return (next) => (call) => {
    // An invocation that an interceptor has made by hand may have only a context.
    (call.values ?? wholeCall(call).values ?? call.context!.values).set(IS_BEFORE_HANDLER, isBeforeHandler);
    return next(call);
  };
}
