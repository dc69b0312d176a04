/**
 * Counts the responses of a site, so that a failure outside of a method shows in the metrics and in `muon doctor`.
 *
 * @module
 */

import { isServerFailure, type SiteStats } from "../../runtime/model/site_stats.ts";
import type { Answer } from "../../runtime/rest/front_door.ts";
import type { BareRequest } from "../../runtime/system/host.ts";
import type { SiteArrival } from "./last_handler.ts";

/** Options of {@link counting}. */
export interface CountingOptions<R> {
  /** `undefined`: nothing is counted. */
  readonly stats: SiteStats | undefined;
  /** Whether a request is a load balancer's probe. Probes would hide the failures of a site with few visitors. */
  readonly isProbe: (request: BareRequest, arrival: SiteArrival) => boolean;
  readonly statusOf: (result: Awaited<R>) => number;
}

/** Returns a function that also counts each response. It returns the result of `respond` itself, and so no later. */
export function counting<R>(
  respond: (request: BareRequest, arrival: SiteArrival) => R,
  { stats, isProbe, statusOf }: CountingOptions<R>,
): (request: BareRequest, arrival: SiteArrival) => R {
  if (stats === undefined) return respond;
  return (request, arrival) => {
    if (isProbe(request, arrival)) return respond(request, arrival);
    let ofMethod: Answer | undefined;
    const count = (status: number): void => {
      if (ofMethod === undefined) return stats.addOwn(status);
      if (!isServerFailure(status)) return stats.addOfMethod();
      // A middleware may fail after its method has succeeded.
      Promise.resolve(ofMethod).then(
        (answer) => isServerFailure(answer.status) ? stats.addOfMethod() : stats.addOwn(status),
        () => stats.addOwn(status),
      );
    };
    const result = respond(request, { ...arrival, onCall: (answer) => ofMethod = answer });
    Promise.resolve(result).then((final) => count(statusOf(final)), () => count(500));
    return result;
  };
}
