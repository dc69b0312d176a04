/**
 * Selects the nodes that the dashboard polls.
 *
 * @module
 */

import type { RegisteredNode } from "../../../os/shared/registered_nodes.ts";

/** With more nodes than this, only a sample of each service's nodes is polled. */
const MAX_POLLED_NODES = 50;

/**
 * Returns the nodes to poll. If there are too many to poll them all, returns an equal number from each service: at
 * least one, and always the same nodes.
 */
export function sampleNodes(allNodes: readonly RegisteredNode[]): readonly RegisteredNode[] {
  if (allNodes.length <= MAX_POLLED_NODES) return allNodes;
  const services = Map.groupBy(allNodes, ({ record }) => record.name);
  const nodesPerService = Math.max(1, Math.floor(MAX_POLLED_NODES / services.size));
  return [...services.values()].flatMap((nodes) =>
    nodes.toSorted((a, b) => a.node.id < b.node.id ? -1 : 1).slice(0, nodesPerService)
  );
}
