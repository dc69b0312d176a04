/**
 * Finds out which of a record's endpoints a node has. Nodes with the same service name and version may differ: each may
 * serve one service of a `.proto` package, or a deployment may add a method and keep the version.
 *
 * @module
 */

import { endpointOf } from "../internal/names.ts";
import type { EndpointRecord, Node, ServiceRecord } from "./record.ts";

/**
 * The key in a node's metadata, in a merged record, that lists the endpoints which only other nodes have, separated by
 * commas.
 */
export const LACKS = "muon.lacks";

/** Whether this node lacks an endpoint that the merged record lists because other nodes have it. */
export function lacks({ metadata }: Node, endpoint: string): boolean {
  const lackedEndpointNames = metadata[LACKS];
  return lackedEndpointNames !== undefined && `,${lackedEndpointNames},`.includes(`,${endpoint},`);
}

/** Returns the node with metadata that lists exactly these endpoints as missing. `endpoints` is a comma-separated list. */
export function withLacking(node: Node, endpoints: string): Node {
  const { [LACKS]: before = "", ...metadata } = node.metadata;
  if (before === endpoints) return node;
  return { ...node, metadata: endpoints === "" ? metadata : { ...metadata, [LACKS]: endpoints } };
}

/**
 * Maps each name by which a call may refer to an endpoint of a record to the endpoint's real name. There can be two
 * such names, because a client without a definition knows only the method's name, and derives an endpoint name from it.
 */
export function calledNames({ name: service, endpoints }: ServiceRecord): ReadonlyMap<string, string> {
  let names = CALLED_NAMES_CACHE.get(endpoints);
  if (names?.service !== service) {
    const derivedNameEntries = endpoints.flatMap(({ name, metadata: { member } }) =>
      member === undefined ? [] : [[endpointOf(service, member), name] as const]
    );
    names = {
      service,
      all: new Map([...derivedNameEntries, ...endpoints.map(({ name }) => [name, name] as const)]),
    };
    CALLED_NAMES_CACHE.set(endpoints, names);
  }
  return names.all;
}

const CALLED_NAMES_CACHE = new WeakMap<
  readonly EndpointRecord[],
  { readonly service: string; readonly all: ReadonlyMap<string, string> }
>();

/** Whether a node has the endpoint that a call names. */
export function hasEndpoint(
  { service, node }: { readonly service: ServiceRecord; readonly node: Node },
  calledName: string,
): boolean {
  const endpointName = calledNames(service).get(calledName);
  return endpointName !== undefined && !lacks(node, endpointName);
}

/** Groups the nodes of a record by the set of endpoints that they have. Usually there is only one group. */
export function nodesByEndpoints({ nodes }: ServiceRecord): readonly (readonly Node[])[] {
  return [...Map.groupBy(nodes, ({ metadata }) => metadata[LACKS]).values()];
}
