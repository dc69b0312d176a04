/**
 * Collects the schemas of one version of a service from its nodes.
 *
 * @module
 */

import type { Description, Node, ServiceRecord } from "../../plugin.ts";
import { nodesByEndpoints } from "../../runtime/model/record/node_endpoints.ts";

/** What the nodes of a record say. */
export interface NodesDescription {
  /** The schemas of all that responded; `undefined` if none did. */
  readonly description: Description | undefined;
  /** Whether no endpoint is missing because its nodes did not respond. */
  readonly isComplete: boolean;
}

/**
 * Asks each group of nodes that have the same endpoints, and merges their descriptions.
 *
 * @param ask Calls `Debug.Describe` on one of these nodes. Returns `undefined` if none responds.
 */
export async function describeNodes(
  record: ServiceRecord,
  ask: (nodes: readonly Node[]) => Promise<Description | undefined>,
): Promise<NodesDescription> {
  const responses = await Promise.all(nodesByEndpoints(record).map(ask));
  const parts = responses.filter((response) => response !== undefined);
  const isComplete = parts.length > 0 && parts.length === responses.length;
  if (parts.length <= 1) return { description: parts[0], isComplete };
  const members = new Map(record.endpoints.map(({ name, metadata }) => [name, metadata.member]));
  const uses = [...new Set(parts.flatMap(({ uses = [] }) => uses))];
  const description: Description = {
    ...parts[0]!,
    endpoints: firstOfEach(parts.flatMap(({ endpoints }) => endpoints), ({ name }) => name)
      .map((endpoint) => ({ ...endpoint, member: members.get(endpoint.name) ?? endpoint.member })),
    subscriptions: firstOfEach(
      parts.flatMap(({ subscriptions = [] }) => subscriptions),
      ({ topic, queue }) => JSON.stringify([topic, queue]),
    ),
    ...(uses.length === 0 ? {} : { uses }),
    buckets: parts.every(({ buckets }) => buckets !== undefined)
      ? firstOfEach(parts.flatMap(({ buckets = [] }) => buckets), (bucket) => JSON.stringify(bucket))
      : undefined,
  };
  return { description, isComplete };
}

function firstOfEach<T>(all: readonly T[], keyOf: (one: T) => string): T[] {
  return Array.from(Map.groupBy(all, keyOf).values(), ([first]) => first!);
}
