/**
 * Findings about the registry and its records.
 *
 * @module
 */

import { failureOf } from "./internal/errors.ts";
import type { Finding, MeshSnapshot } from "./findings.ts";
import { methodNameOf, methodsOf, registryLabelOf, unreadableRecordText } from "./services.ts";
import { formatDuration } from "./view/duration.ts";

const REGISTRY_ADVICE = "check --registry_address and that its server runs";

/** Returns the finding that the registry cannot be read. */
export function registryFailureFinding(registry: MeshSnapshot["registry"], error: unknown): Finding {
  return {
    ok: false,
    what: `the ${registryLabelOf(registry)} cannot be read: ${failureOf(error)?.detail ?? String(error)}`,
    next: REGISTRY_ADVICE,
  };
}

/**
 * Returns findings if the registry is unreachable, so that its records are stale, or if some records have a newer
 * format than this release can read.
 */
export function checkRegistry({ registry }: MeshSnapshot): readonly Finding[] {
  const { away: unreachableMs = 0 } = registry;
  const unreadableRecordMessage = unreadableRecordText(registry);
  const findings: Finding[] = [];
  if (unreadableRecordMessage !== undefined) {
    findings.push({ ok: false, what: unreadableRecordMessage, next: "install a newer muon" });
  }
  if (unreachableMs > 0) {
    findings.push({
      ok: "warn",
      isUrgent: true,
      what: `the ${registryLabelOf(registry)} has not responded for ${
        formatDuration(unreachableMs / 1_000)
      }; these are its last known services`,
      next: REGISTRY_ADVICE,
    });
  }
  return findings;
}

/** Returns a finding for each HTTP route that two methods declare, because `muon api` serves neither. */
export async function checkRoutes({ registeredRecords: records }: MeshSnapshot): Promise<readonly Finding[]> {
  if (!records.some(({ endpoints }) => endpoints.some(({ metadata }) => metadata.http !== undefined))) {
    return [];
  }
  const [{ Routes }, { exposureOf }] = await Promise.all([
    import("../../web/routing/routes.ts"),
    import("../../web/routing/exposure.ts"),
  ]);
  const { conflicts: routeConflicts } = new Routes({ records }, { exposure: exposureOf(undefined) });
  return routeConflicts.map(({ http: httpRoute, first: firstMethod, second: secondMethod }) => ({
    ok: "warn",
    what:
      `${firstMethod.service} ${firstMethod.member} and ${secondMethod.service} ${secondMethod.member} have the same route, ${httpRoute}`,
    next: "give one of them another path: muon api serves neither",
    about: { kind: "service", service: secondMethod.service },
  }));
}

/** Returns a finding for each method whose schemas differ between the running versions of its service. */
export function checkVersions({ registeredRecords }: MeshSnapshot): readonly Finding[] {
  return [...Map.groupBy(registeredRecords, ({ name: serviceName }) => serviceName)].flatMap(
    ([serviceName, versionRecords]) => {
      if (versionRecords.length < 2) return [];
      const versionsByEndpoint = Map.groupBy(
        versionRecords.flatMap(({ version, endpoints }) =>
          endpoints.map((endpoint) => ({ version, endpoint }))
        ),
        ({ endpoint }) => endpoint.name,
      );
      return methodsOf(versionRecords).flatMap((method): Finding | [] => {
        const versionsWithMethod = versionsByEndpoint.get(method.name)!;
        if (new Set(versionsWithMethod.map(({ endpoint }) => endpoint.metadata.schema)).size < 2) return [];
        const versionsText = versionsWithMethod.map(({ version }) => version).join(" and ");
        return {
          ok: "warn",
          what: `${serviceName} ${methodNameOf(method)} differs between versions ${versionsText}`,
          next: `muon check ${serviceName}`,
          about: { kind: "service", service: serviceName },
        };
      });
    },
  );
}
