/**
 * Decides which methods of the mesh a gateway, `muon mcp`, `muon bot` and a sidecar offer. Unlike a process, they cannot
 * refuse to start because of a service, so they leave out what the process would refuse.
 *
 * @module
 */

import type { EndpointRecord, ServiceRecord } from "../../plugin.ts";
import { IGNORES_TOKEN } from "../../runtime/server/guard.ts";
import { GUARDS } from "../../runtime/base/model/guard_description.ts";
import type { Logger } from "../../runtime/base/log/log.ts";
import {
  type Exposure,
  exposureOf,
  methodNamesOf,
  patternMatchesAnyRecord,
  patternsIn,
} from "../routing/exposure.ts";
import {
  internalOperationsOf,
  LACKS_PER_ACCOUNT,
  patternsOfInternalStarts,
} from "../routing/internal_workflows.ts";

const LEFT_OUT =
  "a method is not served, because it has no guard and its service has guards: give it one or " +
  "allowPublic, or write its full name in expose, with ! if it is an inner method";
const UNMATCHED_EXCLUSION =
  "an exclusion matches nothing, so the wildcards that it narrows expose nothing: correct it, or start its service";
const INTERNAL_START = `a method that expose names is not served, because ${LACKS_PER_ACCOUNT}`;
const INTERNAL_IN_OTHER_VERSION =
  "a method is not served while a version runs in which its workflow does not state perAccount: stop that version";

/** An exposure that depends on the services that have run. */
export interface MeshExposure extends Exposure {
  /** Takes the running services. For an exclusion, one match is enough, because it rules out a typo. */
  update(records: readonly ServiceRecord[]): void;
}

/** Options of {@link meshExposureOf}. */
export interface MeshExposureOptions {
  /** Says why a method is left out, because its callers see only a refusal. */
  readonly log: Logger;
  /** As for {@link exposureOf}. @default {false} */
  readonly areInMesh?: boolean;
  /** Whether the caller finds typos in exclusions itself, as a gateway does with its expected services. @default {false} */
  readonly checksExclusions?: boolean;
}

/**
 * Like {@link exposureOf}, but some methods are exposed only if a pattern is exactly their name:
 *
 * - a method without a guard and without a route, in a service that has guards;
 * - the methods that an exclusion may have meant, until {@link MeshExposure.update} has seen a match of it.
 *
 * A workflow is not exposed while one running version does not state `perAccount`, because a call may reach any version.
 *
 * @throws {OptionError} If a pattern has invalid characters.
 */
export function meshExposureOf(
  patterns: string | undefined,
  { log, areInMesh = false, checksExclusions = false }: MeshExposureOptions,
): MeshExposure {
  const exposure = exposureOf(patterns, { areInMesh });
  const patternList = patternsIn(patterns);
  const inclusions = patternList.filter((pattern) => !pattern.startsWith("!"));
  let unmatchedExclusions = patternList.filter((pattern) => pattern.startsWith("!") && !checksExclusions);
  let internalOperations = new Set<string>();
  const reportedNames = new Set<string>();
  const warnOnce = (message: string, field: "method" | "exclusion", name: string): void => {
    if (!reportedNames.has(name)) log.warn(message, { [field]: name });
    reportedNames.add(name);
  };
  return {
    update(records) {
      unmatchedExclusions = unmatchedExclusions.filter((pattern) =>
        !patternMatchesAnyRecord(pattern, records)
      );
      for (const pattern of unmatchedExclusions) warnOnce(UNMATCHED_EXCLUSION, "exclusion", pattern);
      if (areInMesh) return;
      internalOperations = new Set(
        records.flatMap((record) =>
          internalOperationsOf(record).flatMap((endpoint) => methodNamesOf(record, endpoint))
        ),
      );
      for (const pattern of patternsOfInternalStarts(patterns, records)) {
        warnOnce(INTERNAL_START, "method", pattern);
      }
    },
    allows(service, endpoint) {
      if (!exposure.allows(service, endpoint)) return false;
      const names = methodNamesOf(service, endpoint);
      if (names.some((name) => internalOperations.has(name))) {
        warnOnce(INTERNAL_IN_OTHER_VERSION, "method", names[0]!);
        return false;
      }
      if (names.some((name) => inclusions.includes(name))) return true;
      const closedPrefixes = unmatchedExclusions.flatMap((pattern) => prefixesClosedBy(pattern, inclusions));
      if (closedPrefixes.some((prefix) => names.some((name) => name.startsWith(prefix)))) return false;
      const lacksGuard = !hasGuard(endpoint) && service.endpoints?.some(hasGuard);
      if (!lacksGuard || endpoint.metadata.http !== undefined) return true;
      warnOnce(LEFT_OUT, "method", names[0]!);
      return false;
    },
  };
}

function hasGuard({ metadata }: EndpointRecord): boolean {
  return metadata[GUARDS] !== undefined || metadata[IGNORES_TOKEN] === "true";
}

/**
 * Returns how the names of the methods begin that an exclusion may have meant: as its own names do, or as those of an
 * inclusion that it narrows. If it narrows none, as `!shpo.payments` beside `shop.*`, it may have meant any method.
 */
function prefixesClosedBy(exclusion: string, inclusions: readonly string[]): readonly string[] {
  const ownPrefix = prefixOf(exclusion.slice(1));
  const narrowedPrefixes = inclusions.map(prefixOf).filter((prefix) =>
    ownPrefix.startsWith(prefix) || prefix.startsWith(ownPrefix)
  );
  return narrowedPrefixes.length === 0 ? [""] : [ownPrefix, ...narrowedPrefixes];
}

/** Returns the text before the first wildcard. The name of a service is a wildcard for its methods. */
function prefixOf(pattern: string): string {
  return `${pattern}.*`.split("*")[0]!;
}
