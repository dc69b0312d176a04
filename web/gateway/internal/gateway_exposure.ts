/**
 * Decides which methods a gateway serves. Unlike a process, a gateway cannot refuse to start because of a service, so
 * it leaves out what the process would refuse.
 *
 * @module
 */

import type { EndpointRecord } from "../../../plugin.ts";
import { IGNORES_TOKEN } from "../../../runtime/base/model/authorization.ts";
import { GUARDS } from "../../../runtime/base/model/guard_description.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { type Exposure, exposureOf, methodNamesOf, patternsIn } from "../../routing/exposure.ts";

const LEFT_OUT =
  "a method is not served, because it has no guard and its service has guards: give it one or " +
  "allowPublic, or write its full name in expose, with ! if it is an inner method";

/**
 * Like {@link exposureOf}. But in a service that has guards, a method without a guard and without a route is served
 * only if a pattern is exactly its name. The log names each other such method once, because its callers see only 404.
 */
export function gatewayExposureOf(patterns: string | undefined, log: Logger): Exposure {
  const exposure = exposureOf(patterns);
  const patternList = patternsIn(patterns);
  const reportedNames = new Set<string>();
  return {
    allows(service, endpoint) {
      if (!exposure.allows(service, endpoint)) return false;
      const names = methodNamesOf(service, endpoint);
      const lacksGuard = !hasGuard(endpoint) && service.endpoints?.some(hasGuard);
      if (
        !lacksGuard || endpoint.metadata.http !== undefined ||
        names.some((name) => patternList.includes(name))
      ) return true;
      const method = names[0]!;
      if (!reportedNames.has(method)) log.warn(LEFT_OUT, { method });
      reportedNames.add(method);
      return false;
    },
  };
}

function hasGuard({ metadata }: EndpointRecord): boolean {
  return metadata[GUARDS] !== undefined || metadata[IGNORES_TOKEN] === "true";
}
