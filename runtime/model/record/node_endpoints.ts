/**
 * Which endpoints of a record a node has. Nodes of one name and version may differ: each may serve one service of a
 * `.proto` package, or a deployment may add a method and keep the version.
 *
 * @module
 */

import { endpointOf } from "../names.ts";
import type { EndpointRecord, Node, ServiceRecord } from "./record.ts";

/** Key of a node's metadata in a merged record: the endpoints that only other nodes have, separated by commas. */
export const LACKS = "muon.lacks";

/** Whether a record lists an endpoint only because other nodes than this one have it. */
export function lacks({ metadata }: Node, endpoint: string): boolean {
  const names = metadata[LACKS];
  return names !== undefined && `,${names},`.includes(`,${endpoint},`);
}

/** Returns a node that lacks these endpoints, and no others. */
export function withLacking(node: Node, endpoints: string): Node {
  const { [LACKS]: before = "", ...metadata } = node.metadata;
  if (before === endpoints) return node;
  return { ...node, metadata: endpoints === "" ? metadata : { ...metadata, [LACKS]: endpoints } };
}

/**
 * Returns the endpoints of a record by the names that calls pick a node with. A client without a definition knows only
 * the member, and derives a name from it.
 */
export function calledNames({ name: service, endpoints }: ServiceRecord): ReadonlyMap<string, string> {
  let names = CALLED.get(endpoints);
  if (names?.service !== service) {
    const derived = endpoints.flatMap(({ name, metadata: { member } }) =>
      member === undefined ? [] : [[endpointOf(service, member), name] as const]
    );
    names = { service, all: new Map([...derived, ...endpoints.map(({ name }) => [name, name] as const)]) };
    CALLED.set(endpoints, names);
  }
  return names.all;
}

const CALLED = new WeakMap<
  readonly EndpointRecord[],
  { readonly service: string; readonly all: ReadonlyMap<string, string> }
>();

/** Whether a node has the endpoint that a call names. */
export function hasEndpoint(
  { service, node }: { readonly service: ServiceRecord; readonly node: Node },
  called: string,
): boolean {
  const name = calledNames(service).get(called);
  return name !== undefined && !lacks(node, name);
}

/** Groups the nodes of a record by their endpoints. Mostly there is one group. */
export function nodesByEndpoints({ nodes }: ServiceRecord): readonly (readonly Node[])[] {
  return [...Map.groupBy(nodes, ({ metadata }) => metadata[LACKS]).values()];
}
