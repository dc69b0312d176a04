/**
 * Converts registry records to the views that the pages show.
 *
 * @module
 */

import type { RegisteredNode } from "../../../os/shared/registered_nodes.ts";
import type { ServiceRecord } from "../../../plugin.ts";
import { UNREADY } from "../../../runtime/base/model/record/readiness.ts";
import { sumOfTotals } from "../../../runtime/base/model/recent_counts.ts";
import { isAlive, type NodeResponse, shortReasonOf } from "../../cli/nodes.ts";
import { compareNaturally, labelsOf, methodNameOf, methodsOf, shortNodeIdsOf } from "../../cli/services.ts";
import { isReadOnlyMethod } from "./descriptions.ts";
import { roundToThreeDigits } from "./rates.ts";
import type { NodeView, ServiceView } from "./model.ts";
import { type NodeStatistics, recentActivityOf } from "../stats.ts";

/** Returns a view of each service in the records, with its versions merged. */
export function serviceViewsOf(records: readonly ServiceRecord[]): readonly ServiceView[] {
  return [...Map.groupBy(records, ({ name }) => name)].map(([name, versions]) => ({
    name,
    versions: versions.map(({ version }) => version).sort(compareNaturally),
    metadata: versions.at(-1)!.metadata,
    methods: methodsOf(versions).map((method) => ({
      endpoint: method.name,
      member: methodNameOf(method),
      reads: isReadOnlyMethod(method),
      ...method.metadata.http && { route: method.metadata.http },
    })),
    topics: [
      ...new Set(
        versions.flatMap(({ endpoints }) => endpoints.flatMap(({ metadata }) => metadata.topic ?? [])),
      ),
    ].sort(),
  }));
}

/**
 * Returns a view of each node, including the statistics of the nodes that were polled.
 *
 * @param earlier The statistics of each node as they were up to a minute ago, by node id.
 */
export function nodeViewsOf(
  registeredNodes: readonly RegisteredNode[],
  responses: readonly NodeResponse<NodeStatistics>[],
  earlier: ReadonlyMap<string, NodeStatistics>,
): readonly NodeView[] {
  const responsesByNode = new Map(responses.map((response) => [response.node, response]));
  const shortIdsByNode = shortIdsByNodeOf(registeredNodes);
  return registeredNodes.map(({ record, node }) => {
    const response = responsesByNode.get(node);
    const stats = response?.value;
    const state = response === undefined
      ? "unknown"
      : stats !== undefined
      ? "ok"
      : isAlive(response)
      ? "plain"
      : "down";
    const failingChecks = state === "down" ? undefined : stats?.unready ?? node.metadata[UNREADY];
    return {
      service: record.name,
      version: record.version,
      id: node.id,
      short: shortIdsByNode.get(node)!,
      address: node.address,
      labels: Object.fromEntries(labelsOf(record, node).filter(([key]) => key !== UNREADY)),
      ...(node.metadata.sidecar === undefined ? {} : { sidecar: true }),
      state,
      ...(failingChecks === undefined ? {} : { unready: failingChecks }),
      ...(state === "down" ? { error: shortReasonOf(response!.error!) } : {}),
      ...(stats === undefined ? {} : statisticsFieldsOf(stats, earlier.get(node.id) ?? stats)),
    };
  });
}

/** Returns the ids of the nodes for display, each abbreviated as far as its service allows. */
export function shortIdsByNodeOf(
  registeredNodes: readonly RegisteredNode[],
): ReadonlyMap<RegisteredNode["node"], string> {
  return new Map(
    [...Map.groupBy(registeredNodes, ({ record }) => record.name).values()].flatMap((nodes) => [
      ...shortNodeIdsOf([...new Set(nodes.map(({ record }) => record))]),
    ]),
  );
}

function statisticsFieldsOf(stats: NodeStatistics, earlier: NodeStatistics): Partial<NodeView> {
  const { started, inflight, memory, site } = stats;
  const { calls, events } = recentActivityOf(stats, earlier);
  const { requests, errors } = sumOfTotals([...calls, ...events, ...site ? [site.recent] : []]);
  return { started, inflight, memory: memory && roundToThreeDigits(memory), recent: { requests, errors } };
}
