/**
 * Counts the responses of a site, so that a failure outside of a method shows in the metrics and in `muon doctor`.
 *
 * @module
 */

import { isServerFailure, type SiteStats } from "../../../runtime/service/site_stats.ts";
import type { ResponseOrPromise } from "../../rest/entry_checks.ts";
import type { BareRequest } from "../../../runtime/base/http/host.ts";
import type { SiteRequestContext } from "./last_handler.ts";

/** Options of {@link withResponseCounting}. */
export interface ResponseCountingOptions<R> {
  /** The counters of the site. If it is `undefined`, nothing is counted. */
  readonly stats: SiteStats | undefined;
  /**
   * Whether a request is a load balancer's probe. Probes are not counted, because they would hide the failures of a
   * site with few visitors.
   */
  readonly isProbe: (request: BareRequest, requestContext: SiteRequestContext) => boolean;
  readonly statusOf: (result: Awaited<R>) => number;
}

/**
 * Wraps `respond` so that each response is counted. The wrapper returns the original result of `respond`, so counting
 * adds no delay.
 */
export function withResponseCounting<R>(
  respond: (request: BareRequest, requestContext: SiteRequestContext) => R,
  { stats, isProbe, statusOf }: ResponseCountingOptions<R>,
): (request: BareRequest, requestContext: SiteRequestContext) => R {
  if (stats === undefined) return respond;
  return (request, requestContext) => {
    if (isProbe(request, requestContext)) return respond(request, requestContext);
    let methodResponse: ResponseOrPromise | undefined;
    const countResponse = (status: number): void => {
      if (methodResponse === undefined) return stats.addOwn(status);
      if (!isServerFailure(status)) return stats.addOfMethod();
      // Count the failure for the method only if the method's own response has failed, because a middleware may fail
      // after the method has succeeded.
      Promise.resolve(methodResponse).then(
        (response) => isServerFailure(response.status) ? stats.addOfMethod() : stats.addOwn(status),
        () => stats.addOwn(status),
      );
    };
    const result = respond(request, { ...requestContext, onCall: (response) => methodResponse = response });
    Promise.resolve(result).then((settled) => countResponse(statusOf(settled)), () => countResponse(500));
    return result;
  };
}
