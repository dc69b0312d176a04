/**
 * Findings about work that is currently failing: calls, requests to sites, and deliveries of events.
 *
 * @module
 */

import { processKey } from "../../../os/shared/registered_nodes.ts";
import {
  type RecentTotals,
  SLOW_CALL_THRESHOLD,
  sumOfTotals,
} from "../../../runtime/base/model/recent_counts.ts";
import { type NodeStatistics, recentActivityOf } from "../../dashboard/stats.ts";
import type { Finding, MeshSnapshot } from "../findings.ts";
import type { NodeResponse } from "../nodes.ts";
import { methodNameOf, methodsOf } from "../services.ts";

/** A method is reported if at least this fraction of its calls fail or are slow. */
const MIN_FAILURE_RATE = 0.01;
/**
 * A method is reported as slow only if it has at least this many slow calls, because the first call of a process often
 * has to open connections.
 */
const MIN_SLOW_CALLS = 3;
/**
 * A method is reported if at least this fraction and this number of its calls are refused. Callers make mistakes all
 * the time, so the thresholds are higher for the dashboard, which stays open, than for a single run of `muon doctor`.
 */
const REFUSAL_THRESHOLDS = { once: { share: 0.05, least: 1 }, watching: { share: 0.5, least: 10 } } as const;
/**
 * Failures are blamed on particular nodes only if the other nodes fail this many times less often. The other nodes must
 * also have served enough calls to expect this many failures at the bad nodes' failure rate.
 */
const BAD_NODE_FAILURE_RATE_RATIO = 5;

/** The counters of one node for one method or topic. */
interface NodeCounters extends RecentTotals {
  readonly nodeResponse: NodeResponse<NodeStatistics>;
  /** The endpoint or the topic. */
  readonly name: string;
}

/** Returns a finding for each method whose calls fail, time out, are refused or are slow. */
export function checkCalls(snapshot: MeshSnapshot): readonly Finding[] {
  const { share: minRefusedFraction, least: minRefusedCount } = snapshot.watching === undefined
    ? REFUSAL_THRESHOLDS.once
    : REFUSAL_THRESHOLDS.watching;
  return counterGroupsOf(snapshot, "calls").flatMap((nodeCounters): Finding | [] => {
    const { name: endpointName, nodeResponse: { record } } = nodeCounters[0]!;
    const { requests: requestCount, refused: refusedCount, slow: slowCount } = sumOfTotals(nodeCounters);
    const failureFinding = failureFindingOf(nodeCounters, { survey: snapshot, noun: "calls" });
    const hasManyRefusedCalls = refusedCount >= Math.max(minRefusedCount, minRefusedFraction * requestCount);
    if (
      failureFinding === undefined && !hasManyRefusedCalls &&
      slowCount < Math.max(MIN_SLOW_CALLS, MIN_FAILURE_RATE * requestCount)
    ) return [];
    const method = methodsOf([record]).find((candidate) => candidate.name === endpointName);
    const methodLabel = `${record.name} ${method === undefined ? endpointName : methodNameOf(method)}`;
    const findingSubject = { kind: "failure", service: record.name, name: endpointName } as const;
    if (failureFinding !== undefined) {
      return { ...failureFinding, what: `${methodLabel}: ${failureFinding.what}`, about: findingSubject };
    }
    const [affectedCallCount, problemText] = hasManyRefusedCalls
      ? [refusedCount, "failed through mistakes of their callers"]
      : [slowCount, `took ${SLOW_CALL_THRESHOLD / 1_000} s or longer`];
    return {
      ok: "warn",
      what: `${methodLabel}: ${affectedCallCount} of ${requestCount} calls ${problemText} in the last minute`,
      next: "muon trace",
      about: hasManyRefusedCalls ? findingSubject : { ...findingSubject, kind: "service" },
    };
  });
}

/**
 * Returns a finding for each site that fails outside of its methods, such as in a middleware or in a route that renders
 * a page.
 */
export function checkSites(snapshot: MeshSnapshot): readonly Finding[] {
  const nodeCounters = snapshot.answers.flatMap((nodeResponse): NodeCounters | [] => {
    const siteStats = nodeResponse.value?.site;
    if (siteStats === undefined) return [];
    return {
      ...siteStats.recent,
      requests: siteStats.recent.requests + siteStats.recentCalls,
      nodeResponse,
      name: "site",
    };
  });
  return [...Map.groupBy(nodeCounters, ({ nodeResponse }) => nodeResponse.record.name)].flatMap(
    ([serviceName, counterGroup]) => {
      const failureFinding = failureFindingOf(counterGroup, { survey: snapshot, noun: "requests" });
      return failureFinding === undefined ? [] : {
        ...failureFinding,
        what: `the site of ${serviceName}: ${failureFinding.what}`,
        next: `muon logs ${serviceName} --level error`,
        about: { kind: "service", service: serviceName } as const,
      };
    },
  );
}

/** Returns a finding for each subscription whose handler fails. */
export function checkDeliveries(snapshot: MeshSnapshot): readonly Finding[] {
  return counterGroupsOf(snapshot, "events").flatMap((nodeCounters): Finding | [] => {
    const { name: topic, nodeResponse: { record } } = nodeCounters[0]!;
    const failureFinding = failureFindingOf(nodeCounters, { survey: snapshot, noun: "deliveries" });
    return failureFinding === undefined ? [] : {
      ...failureFinding,
      what: `${record.name} on ${topic}: ${failureFinding.what}`,
      about: { kind: "failure", service: record.name, name: topic },
    };
  });
}

/** Returns a finding for each service that has no node, and to which calls have failed. */
export function checkMissingServices(
  { registeredRecords, answers: nodeResponses, watching: dashboardState }: MeshSnapshot,
): readonly Finding[] {
  const registeredNames = new Set(registeredRecords.map(({ name }) => name));
  // Use one response per process, because all services of a process report the same calls.
  const responsesByProcess = new Map(
    nodeResponses.map((nodeResponse) => [processKey(nodeResponse), nodeResponse]),
  );
  const countFailedCalls = (stats: NodeStatistics | undefined, missingServiceName: string): number =>
    (stats?.calls ?? []).reduce(
      (sum, { service: serviceName, errors: errorCount }) =>
        sum + (serviceName === missingServiceName ? errorCount : 0),
      0,
    );
  const failingCalls = [...responsesByProcess.values()].flatMap(({ record, node, value: nodeStats }) =>
    (nodeStats?.calls ?? []).filter(({ service: serviceName, errors: errorCount }) =>
      errorCount > 0 && !registeredNames.has(serviceName) &&
      countFailedCalls(nodeStats, serviceName) >
        countFailedCalls(dashboardState?.earlier.get(node.id), serviceName)
    ).map(({ service: serviceName, from: callerName = record.name }) => ({
      service: serviceName,
      from: callerName,
    }))
  );
  return Array.from(
    Map.groupBy(failingCalls, ({ service: serviceName }) => serviceName),
    ([serviceName, callsToService]) => ({
      ok: "warn",
      isUrgent: true,
      what: `${serviceName} has no node, and calls of ${
        [...new Set(callsToService.map(({ from: callerName }) => callerName))].join(", ")
      } to it have failed`,
      next: "start it, or compare the names: muon list",
      about: { kind: "absence", service: serviceName },
    }),
  );
}

/** Groups the counters of all nodes by method or subscription. The groups with the most errors come first. */
function counterGroupsOf(
  { answers: nodeResponses, watching: dashboardState }: MeshSnapshot,
  kind: "calls" | "events",
): readonly (readonly NodeCounters[])[] {
  const nodeCounters = nodeResponses.flatMap((nodeResponse): NodeCounters[] =>
    nodeResponse.value === undefined
      ? []
      : recentActivityOf(nodeResponse.value, dashboardState?.earlier.get(nodeResponse.node.id))[kind].map((
        counters,
      ) => ({
        ...counters,
        nodeResponse,
      }))
  );
  return [
    ...Map.groupBy(nodeCounters, ({ nodeResponse, name }) => `${nodeResponse.record.name} ${name}`)
      .values(),
  ]
    .map((counterGroup) => ({ group: counterGroup, errors: sumOfTotals(counterGroup).errors }))
    .sort((a, b) => b.errors - a.errors)
    .map(({ group: counterGroup }) => counterGroup);
}

/**
 * Returns a finding if too many of the calls, requests or deliveries in `nodeCounters` fail. If only some nodes or versions
 * fail, the finding names them.
 */
function failureFindingOf(
  nodeCounters: readonly NodeCounters[],
  { survey: snapshot, noun: pluralUnitNoun }: { readonly survey: MeshSnapshot; readonly noun: string },
): Finding | undefined {
  const failureRateOf = ({ errors: errorCount, requests: requestCount }: RecentTotals): number =>
    errorCount / Math.max(1, requestCount);
  const worstFailureRate = Math.max(...nodeCounters.map(failureRateOf));
  if (worstFailureRate < MIN_FAILURE_RATE) return undefined;
  // A node on the edge reports only totals since its start, and no counts for the last minute.
  const hasLastMinuteCounts = snapshot.watching !== undefined ||
    nodeCounters.every(({ nodeResponse }) => nodeResponse.value!.recent !== undefined);
  const periodText = hasLastMinuteCounts ? " in the last minute" : "";
  const describeFailures = (
    { errors: errorCount, requests: requestCount, timeouts: timeoutCount }: RecentTotals,
  ): string =>
    `${errorCount} of ${requestCount} ${pluralUnitNoun} ${
      timeoutCount === errorCount ? "timed out" : timeoutCount > 0 ? `failed or timed out` : "failed"
    }${periodText}`;
  const badNodeCounters = nodeCounters.filter((counters) =>
    failureRateOf(counters) > worstFailureRate / BAD_NODE_FAILURE_RATE_RATIO
  );
  const goodNodeCounters = nodeCounters.filter((counters) => !badNodeCounters.includes(counters));
  const [badNodeTotals, goodNodeTotals, allTotals] = [
    sumOfTotals(badNodeCounters),
    sumOfTotals(goodNodeCounters),
    sumOfTotals(nodeCounters),
  ];
  const baseFinding = { ok: "warn", isUrgent: true } as const;
  // Report bad nodes regardless of the overall failure rate: callers avoid a bad node, so its failures can be a tiny
  // fraction of all calls.
  if (
    hasLastMinuteCounts &&
    goodNodeTotals.requests * failureRateOf(badNodeTotals) >= BAD_NODE_FAILURE_RATE_RATIO
  ) {
    return {
      ...baseFinding,
      what: `${describeFailures(badNodeTotals)} ${
        describeBadNodes(badNodeCounters, { good: goodNodeCounters, survey: snapshot })
      }, and ${goodNodeTotals.errors} of ${goodNodeTotals.requests} elsewhere`,
      next: `muon logs ${nodeCounters[0]!.nodeResponse.record.name} --level warn`,
    };
  }
  return failureRateOf(allTotals) < MIN_FAILURE_RATE
    ? undefined
    : { ...baseFinding, what: describeFailures(allTotals), next: "muon trace" };
}

/** Returns a text that names the failing nodes. It also names their version if no healthy node runs that version. */
function describeBadNodes(
  badNodeCounters: readonly NodeCounters[],
  { good: goodNodeCounters, survey: snapshot }: {
    readonly good: readonly NodeCounters[];
    readonly survey: MeshSnapshot;
  },
): string {
  const versions = new Set(badNodeCounters.map(({ nodeResponse }) => nodeResponse.record.version));
  const nodeLabels = [
    ...new Set(
      badNodeCounters.map(({ nodeResponse: { node } }) =>
        `${snapshot.shortIdByNode.get(node)} at ${node.address}`
      ),
    ),
  ];
  const nodesPhrase = nodeLabels.length === 1
    ? `on the node ${nodeLabels[0]}`
    : `on ${nodeLabels.length} nodes`;
  if (!goodNodeCounters.some(({ nodeResponse }) => versions.has(nodeResponse.record.version))) {
    return `in version ${[...versions].join(" and ")}, ${nodesPhrase}`;
  }
  return nodeLabels.length === 1 ? nodesPhrase : `${nodesPhrase}, such as ${nodeLabels[0]}`;
}
