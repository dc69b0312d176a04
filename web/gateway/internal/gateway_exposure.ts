/**
 * Decides which methods a gateway serves. Unlike a process, a gateway cannot refuse to start because of a service, so
 * it leaves out what the process would refuse.
 *
 * @module
 */

import type { EndpointRecord, ServiceRecord } from "../../../plugin.ts";
import { IGNORES_TOKEN } from "../../../runtime/base/model/authorization.ts";
import { GUARDS } from "../../../runtime/base/model/guard_description.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import {
  type Exposure,
  exposureOf,
  methodNamesOf,
  patternMatchesAnyRecord,
  patternsIn,
} from "../../routing/exposure.ts";
import { OptionError } from "../../../runtime/config/settings.ts";
import type { ExposedMethod } from "../../routing/routes.ts";
import type { RouteProblem } from "../../site/route_problems.ts";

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

/**
 * The exclusions in `expose` that name no expected service, and so must match a method of one. They are checked because
 * an exclusion with a typo would serve what it should hide. A gateway cannot tell a typo from a service that is down, so
 * it checks only against the services that it expects.
 */
export class Exclusions {
  /** For each pattern, the expected services whose methods it may mean. */
  readonly #ownersByPattern = new Map<string, readonly string[]>();

  /** @throws {OptionError} If services are expected, and an exclusion can mean none of them. */
  constructor(expose: string | undefined, expect: readonly string[]) {
    if (expect.length === 0) return;
    const expectedRecords = expect.map((name) => ({ name, endpoints: [] }));
    for (const pattern of patternsIn(expose)) {
      if (!pattern.startsWith("!") || patternMatchesAnyRecord(pattern, expectedRecords)) continue;
      const [start, ...afterWildcards] = pattern.slice(1).split("*") as [string, ...string[]];
      const owners = expect.filter((name) =>
        start.startsWith(`${name}.`) || afterWildcards.length > 0 && `${name}.`.startsWith(start)
      );
      if (owners.length === 0) {
        throw new OptionError(
          `The exclusion ${pattern} in expose matches none of the expected services: correct it, or add its service ` +
            "to expect (--api_expect)",
          "muon list",
        );
      }
      this.#ownersByPattern.set(pattern, owners);
    }
  }

  /**
   * Returns a problem for each method that an exclusion may have missed. The methods of `shop.orders` also count for
   * `shop`, because `!shop.order` may mean either.
   *
   * @param records The records of all services that the gateway has seen.
   */
  problemsOf(methods: readonly ExposedMethod[], records: readonly ServiceRecord[]): readonly RouteProblem[] {
    return [...this.#ownersByPattern].flatMap(([pattern, owners]) => {
      const hasSeenOwners = owners.every((owner) => records.some(({ name }) => name === owner));
      if (!hasSeenOwners || patternMatchesAnyRecord(pattern, records)) return [];
      const message = `the exclusion ${pattern} in expose matches no service and no method: correct it`;
      return methods.filter(({ service }) => owners.some((owner) => `${service}.`.startsWith(`${owner}.`)))
        .map((method) => ({ method, message }));
    });
  }
}
