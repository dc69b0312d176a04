/**
 * Reports to a gateway whether a call that failed as `unauthenticated` has reached its handler. If it has not, a
 * browser may repeat the call with a new token.
 *
 * The report is a trailer. It cannot be `notProcessed`, because services with `passOn` turn an error that has
 * `notProcessed` into `internal`. Unlike the details of an error, a trailer is never passed on to other callers.
 *
 * @module
 */

import { type Context, valueKey } from "../../base/model/context.ts";
import type { Interceptor } from "../../base/model/interceptor.ts";
import { completeInvocationOf } from "./copied_calls.ts";

/** Name of the trailer. Its value is `true` or `false`. */
export const HANDLER_STARTED = "muon-handler-started";

const IS_BEFORE_HANDLER = valueKey<boolean>("before the handler", false);

/** Wraps the interceptors of a method in two more interceptors, which record whether a call has passed all of them. */
export function trackingHandlerStart(interceptors: readonly Interceptor[]): readonly Interceptor[] {
  return interceptors.length === 0
    ? interceptors
    : [createMarkerInterceptor(true), ...interceptors, createMarkerInterceptor(false)];
}

/** Sets the {@link HANDLER_STARTED} trailer of a call that has failed. */
export function reportHandlerStart(context: Pick<Context, "values" | "setTrailer">): void {
  context.setTrailer({ [HANDLER_STARTED]: String(!context.values.get(IS_BEFORE_HANDLER)) });
}

function createMarkerInterceptor(isBeforeHandler: boolean): Interceptor {
  return (next) => (call) => {
    // Fall back to the context's values, because an invocation that an interceptor has built by hand may have only a
    // context.
    (call.values ?? completeInvocationOf(call).values ?? call.context!.values).set(
      IS_BEFORE_HANDLER,
      isBeforeHandler,
    );
    return next(call);
  };
}
