/**
 * Findings about single nodes: whether they respond, are ready, and use their settings.
 *
 * @module
 */

import { IGNORED_FACT } from "../../../os/config/live.ts";
import type { Health } from "../../../runtime/server/debug.ts";
import type { NodeStatistics } from "../../dashboard/stats.ts";
import { formatFailingChecks } from "../../inspect/failing_checks.ts";
import { readResourceUsage } from "../../inspect/resources.ts";
import { checkRelays, checkSubscriptions } from "./check_events.ts";
import type { Finding, MeshSnapshot } from "../findings.ts";
import { healthOfNodes } from "./node_health.ts";
import { isAlive, type NodeResponse, recordWithOnlyNode } from "../nodes.ts";

/** The largest accepted difference between two clocks, in seconds. With more, registry records seem too old or too new. */
const MAX_CLOCK_SKEW = 2;

/** Returns findings about nodes that do not respond, have a wrong clock, or cannot reach their registry. */
export function checkNodes(
  { commandLine, answers: nodeResponses, shortIdByNode, watching: dashboardState }: MeshSnapshot,
): readonly Finding[] {
  const now = commandLine.system.clock.wall();
  const findings = nodeResponses.flatMap((nodeResponse) =>
    diagnoseNode(nodeResponse, shortIdByNode.get(nodeResponse.node)!, now).map((finding): Finding => ({
      ...finding,
      about: { kind: "service", service: nodeResponse.record.name },
    }))
  );
  // Leave out the count of responding nodes for the dashboard, which already shows it above its map.
  if (nodeResponses.length === 0 || dashboardState !== undefined) return findings;
  const respondingNodeCount = nodeResponses.filter(isAlive).length;
  const summaryText = `${respondingNodeCount} of ${nodeResponses.length} nodes answer from here`;
  return [...findings, { ok: respondingNodeCount === nodeResponses.length, what: summaryText }];
}

/** Returns the findings about one node. */
function diagnoseNode(
  nodeResponse: NodeResponse<NodeStatistics>,
  shortNodeId: string,
  now: number,
): readonly Finding[] {
  const { record, node, value: nodeStats, error, ms: responseTimeMs } = nodeResponse;
  const nodeLabel = `${record.name} ${shortNodeId} at ${node.address}`;
  if (!isAlive(nodeResponse)) {
    const advice = error!.status === "unavailable"
      ? "start it, or check the network; a record that is not renewed expires, by default after 60 s"
      : error!.status === "deadline_exceeded"
      ? "it is reached and does not respond in time: look at its log, or restart it"
      : `muon health ${record.name}`;
    return [{ ok: false, what: `${nodeLabel}: ${error!.detail}`, next: advice }];
  }
  const findings: Finding[] = [];
  const clockSkewSeconds = nodeStats?.timestamp === undefined ? 0 : nodeStats.timestamp - now / 1_000;
  if (Math.abs(clockSkewSeconds) > MAX_CLOCK_SKEW + responseTimeMs / 1_000) {
    findings.push({
      ok: "warn",
      what: `${nodeLabel}: its clock is ${Math.round(Math.abs(clockSkewSeconds))} s ${
        clockSkewSeconds < 0 ? "behind" : "ahead"
      }`,
      next: "synchronize the clocks: records expire by them",
    });
  }
  if (nodeStats?.registryAway !== undefined) {
    findings.push({
      ok: "warn",
      what: `${nodeLabel} has not reached its registry for ${nodeStats.registryAway} s`,
      next: "check that the registry runs, and that this node can connect to it",
    });
  }
  return findings;
}

/** Returns findings about nodes that are not ready, about their subscriptions and outboxes that do not work, and about data at risk. */
export async function checkHealth(
  { commandLine, answers: nodeResponses, shortIdByNode, signal, watching: dashboardState }: MeshSnapshot,
): Promise<readonly Finding[]> {
  const respondingRecords = nodeResponses.filter(isAlive).map(recordWithOnlyNode);
  // Do not trigger the nodes' health checks for the dashboard: an open page must not make them run more often.
  const nodeHealthResults = await healthOfNodes(commandLine, respondingRecords, {
    signal,
    runsChecks: dashboardState === undefined,
  });
  const unreadyFindings = nodeHealthResults.flatMap((
    { record, node, failingChecks },
  ): Finding | [] =>
    failingChecks === undefined ? [] : {
      ok: false,
      what: `${record.name} ${shortIdByNode.get(node)} at ${node.address} is not ready: ${
        formatFailingChecks(failingChecks)
      }`,
      next: "check the settings of this node, and that it can reach what the check needs",
      about: { kind: "service", service: record.name },
    }
  );
  return [
    ...unreadyFindings,
    ...checkSubscriptions(nodeHealthResults),
    ...checkRelays(nodeHealthResults),
    ...checkDataRisks(nodeHealthResults),
  ];
}

/** Returns one finding for each risk of losing data, however many nodes report it. */
function checkDataRisks(nodeResponses: readonly NodeResponse<Health>[]): readonly Finding[] {
  const reports = nodeResponses.flatMap(({ record, value: healthReport }) =>
    Object.entries(Object(healthReport?.risks)).map(([part, risk]) => ({ service: record.name, part, risk }))
  );
  return Array.from(
    Map.groupBy(reports, ({ part, risk }) => `${part} ${risk}`).values(),
    (group): Finding => {
      const { service, part, risk } = group[0]!;
      return {
        ok: "warn",
        what: `data of ${[...new Set(group.map(({ service }) => service))].join(", ")} is at risk: ${risk}`,
        next:
          `show this to the operator of the server, or accept the risk with MUON_ACCEPT_DATA_LOSS=${part}`,
        about: { kind: "service", service },
      };
    },
  );
}

/**
 * Returns a finding for each config whose last change is ignored by a service. For each such config, one node is
 * queried for the reason.
 */
export function checkSettings(
  { commandLine, answers: nodeResponses, records, signal, watching: dashboardState }: MeshSnapshot,
): Promise<readonly Finding[]> {
  const ignoredConfigsOfNodes = nodeResponses.flatMap((nodeResponse) =>
    Array.from(
      new Set(nodeResponse.value?.recent?.ignoredConfigs),
      (configName) => ({ ...nodeResponse, config: configName }),
    )
  );
  return Promise.all(
    Array.from(
      Map.groupBy(ignoredConfigsOfNodes, ({ config: configName }) => configName),
      async ([configName, ignoringNodeResponses]): Promise<Finding> => {
        const serviceNames = [...new Set(ignoringNodeResponses.map(({ record }) => record.name))];
        const recordToQuery = records.find(({ nodes }) =>
          ignoringNodeResponses.some(({ node }) => nodes.includes(node))
        );
        const { resources: resourceReports = [] } = recordToQuery === undefined
          ? {}
          : await readResourceUsage(commandLine, recordToQuery, signal, [`config ${configName}`]);
        const ignoreReason = resourceReports.filter(({ name }) => name === `config ${configName}`).flatMap((
          { facts },
        ) => facts)
          .find(({ name }) => name === IGNORED_FACT)?.value;
        return {
          ok: "warn",
          what: `a change of the config ${configName} is ignored by ${serviceNames.join(", ")}${
            ignoreReason === undefined || dashboardState !== undefined ? "" : `: ${ignoreReason}`
          }`,
          cause: ignoreReason,
          next: `muon get ${serviceNames[0]}`,
          about: { kind: "service", service: serviceNames[0]! },
        };
      },
    ),
  );
}
