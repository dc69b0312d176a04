/**
 * Collects the schemas of one version of a service from its nodes.
 *
 * @module
 */

import type { Description, Node, ServiceRecord } from "../../plugin.ts";
import { nodesByEndpoints } from "../../runtime/base/model/record/node_endpoints.ts";

/** The merged description from the nodes of a record. */
export interface NodesDescription {
  /** The schemas from all nodes that responded; `undefined` if no node did. */
  readonly description: Description | undefined;
  /** Whether every group of nodes has responded, so that no endpoint is missing. */
  readonly isComplete: boolean;
}

/**
 * Fetches a description from each group of nodes that have the same endpoints, and merges the descriptions.
 *
 * @param fetchDescription Calls `Debug.Describe` on one of the given nodes. Returns `undefined` if no node responds.
 */
export async function describeNodes(
  record: ServiceRecord,
  fetchDescription: (nodes: readonly Node[]) => Promise<Description | undefined>,
): Promise<NodesDescription> {
  const responses = await Promise.all(nodesByEndpoints(record).map(fetchDescription));
  const descriptions = responses.filter((response) => response !== undefined);
  const isComplete = descriptions.length > 0 && descriptions.length === responses.length;
  if (descriptions.length <= 1) return { description: descriptions[0], isComplete };
  const membersByEndpoint = new Map(record.endpoints.map(({ name, metadata }) => [name, metadata.member]));
  const uses = [...new Set(descriptions.flatMap(({ uses = [] }) => uses))];
  const description: Description = {
    ...descriptions[0]!,
    endpoints: uniqueBy(descriptions.flatMap(({ endpoints }) => endpoints), ({ name }) => name)
      .map((endpoint) => ({ ...endpoint, member: membersByEndpoint.get(endpoint.name) ?? endpoint.member })),
    subscriptions: uniqueBy(
      descriptions.flatMap(({ subscriptions = [] }) => subscriptions),
      ({ topic, queue }) => JSON.stringify([topic, queue]),
    ),
    ...(uses.length === 0 ? {} : { uses }),
    buckets: descriptions.every(({ buckets }) => buckets !== undefined)
      ? uniqueBy(descriptions.flatMap(({ buckets = [] }) => buckets), (bucket) => JSON.stringify(bucket))
      : undefined,
  };
  return { description, isComplete };
}

function uniqueBy<T>(items: readonly T[], keyOf: (item: T) => string): T[] {
  return Array.from(Map.groupBy(items, keyOf).values(), ([first]) => first!);
}
