/**
 * Finds typos in the exclusions of a gateway.
 *
 * @module
 */

import type { ServiceRecord } from "../../../plugin.ts";
import { patternMatchesAnyRecord, patternsIn } from "../../routing/exposure.ts";
import { OptionError } from "../../../runtime/config/settings.ts";
import type { ExposedMethod } from "../../routing/routes.ts";
import type { RouteProblem } from "../../site/route_problems.ts";

/**
 * The exclusions in `expose` that name no expected service, and so must match a method of one. They are checked because
 * an exclusion with a typo would serve what it should hide. A gateway cannot tell a typo from a service that is down, so
 * it checks only against the services that it expects.
 */
export class Exclusions {
  /** For each pattern, the expected services whose methods it may mean. */
  readonly #ownersByPattern = new Map<string, readonly string[]>();

  /** @throws {OptionError} If an exclusion can mean none of the expected services. */
  constructor(expose: string | undefined, expect: readonly string[]) {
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
