/**
 * Merges the records of many nodes into one per service and version, and finds the changes between two such records.
 *
 * @module
 */

import { qualifiedMember } from "../internal/names.ts";
import { LACKS, lacks, withLacking } from "./node_endpoints.ts";
import { type EndpointRecord, type Node, sameRecord, type ServiceRecord } from "./record.ts";
import { getOrCreate } from "../../util/maps.ts";

/** Nodes of one version of a service that were added, changed or removed. */
export interface RecordChange {
  /** What happened to the nodes. */
  readonly type: "create" | "update" | "delete";
  /** Record of this version, with the affected nodes only. */
  readonly service: ServiceRecord;
}

/**
 * Merges records into one for each service and version, sorted by name and version, with nodes sorted by id. The order
 * of the input does not matter: metadata comes from the node with the lowest id, and each endpoint from the first node
 * that lists it. A node that lacks endpoints of the others says so in its metadata.
 *
 * @param records Records of one or more nodes. If a node occurs twice, the later record wins.
 *
 * @example
 * ```ts
 * mergeRecords([{ ...greeter, nodes: [a] }, { ...greeter, nodes: [b] }]); // one record with two nodes
 * ```
 */
export function mergeRecords(records: Iterable<ServiceRecord>): ServiceRecord[] {
  const groups = new Map<string, Map<string, ServiceRecord>>();
  for (const record of records) {
    const key = JSON.stringify([record.name, record.version]);
    let nodes = groups.get(key);
    if (nodes === undefined) groups.set(key, nodes = new Map());
    for (const node of record.nodes) {
      nodes.set(node.id, record.nodes.length === 1 ? record : { ...record, nodes: [node] });
    }
  }
  const merged: ServiceRecord[] = [];
  for (const nodes of groups.values()) {
    const parts = [...nodes.values()].sort((a, b) => compare(a.nodes[0]!.id, b.nodes[0]!.id));
    if (parts.length > 0) merged.push(mergeNodes(parts));
  }
  return merged.sort(byVersion);
}

/** Merges records of one version that have one node each. */
function mergeNodes(parts: readonly ServiceRecord[]): ServiceRecord {
  const first = parts[0]!;
  const lists = new Set(parts.map(({ endpoints }) => endpoints));
  if (lists.size === 1) return { ...first, nodes: parts.map(({ nodes }) => nodes[0]!) };
  const all = new Map<string, EndpointRecord>();
  for (const list of lists) {
    for (const endpoint of list) getOrCreate(all, identityOf(endpoint), () => endpoint);
  }
  const completeLists = new Set([...lists].filter((list) => new Set(list.map(identityOf)).size === all.size));
  const isComplete = (list: readonly EndpointRecord[]): boolean => completeLists.has(list);
  const methods = [...all.values()].filter(({ metadata }) => metadata.subscriber !== "true");
  const nodes = parts.map(({ endpoints, nodes: [node] }) => {
    if (isComplete(endpoints) && node!.metadata[LACKS] === undefined) return node!;
    const own = new Set(endpoints.map(({ name }) => name));
    const lacking = methods.map(({ name }) => name).filter((name) => !own.has(name) || lacks(node!, name));
    return withLacking(node!, lacking.join());
  });
  // Reuse the array of the first node if it is complete: comparing an array with itself is cheap.
  const endpoints = isComplete(first.endpoints) ? first.endpoints : withUniqueMembers([...all.values()]);
  return { ...first, endpoints, nodes };
}

/** Tells endpoints apart. One name can have several subscriptions, in one node and in different nodes. */
function identityOf({ name, metadata }: EndpointRecord): string {
  return metadata.subscriber === "true" ? JSON.stringify([name, Object.entries(metadata).sort()]) : name;
}

/** Gives members that two handlers have the names that they would have in one process. */
function withUniqueMembers(endpoints: readonly EndpointRecord[]): readonly EndpointRecord[] {
  const byMember = Map.groupBy(endpoints, ({ metadata }) => metadata.member);
  return endpoints.map((endpoint) => {
    const { name, metadata } = endpoint;
    if (metadata.member === undefined || byMember.get(metadata.member)!.length === 1) return endpoint;
    const member = qualifiedMember(name.split(".")[0]!, metadata.member);
    return { ...endpoint, metadata: { ...metadata, member } };
  });
}

/**
 * Returns the changes from `before` to `after`: at most one `delete`, one `update` and one `create`. If the metadata or
 * the endpoints of the service changed, every remaining node is updated.
 *
 * @param before Record of one version of a service; `undefined`: it did not exist.
 * @param after Later record of the same version; `undefined`: it was removed.
 */
export function diffRecord(
  before: ServiceRecord | undefined,
  after: ServiceRecord | undefined,
): RecordChange[] {
  if (before === after) return [];
  const old = new Map(before?.nodes.map((node) => [node.id, node]));
  const sameHead = before !== undefined && after !== undefined && hasSameHead(before, after);
  const created: Node[] = [];
  const updated: Node[] = [];
  for (const node of after?.nodes ?? []) {
    const known = old.get(node.id);
    old.delete(node.id);
    if (known === undefined) created.push(node);
    else if (!sameHead || !sameNode(known, node)) updated.push(node);
  }
  const changes: RecordChange[] = [];
  if (old.size > 0) changes.push({ type: "delete", service: { ...before!, nodes: [...old.values()] } });
  if (updated.length > 0) changes.push({ type: "update", service: { ...after!, nodes: updated } });
  if (created.length > 0) changes.push({ type: "create", service: { ...after!, nodes: created } });
  return changes;
}

/**
 * Applies a change from a watch to the records of a service. A `delete` without nodes removes the whole version.
 *
 * @param records Current records, one per version.
 * @returns New records, sorted by name and version, with nodes sorted by id. `records` is not modified.
 */
export function applyChange(records: readonly ServiceRecord[], change: RecordChange): ServiceRecord[] {
  const { type, service } = change;
  const rest: ServiceRecord[] = [];
  let known: ServiceRecord | undefined;
  for (const record of records) {
    if (record.name === service.name && record.version === service.version) known = record;
    else rest.push(record);
  }
  const nodes = changeNodes(known?.nodes ?? [], change);
  if (nodes.length > 0) rest.push({ ...(type === "delete" ? known! : service), nodes });
  return rest.sort(byVersion);
}

/** Lists that are known to be sorted by id and to have no duplicates. */
const SORTED = new WeakSet<readonly Node[]>();

/**
 * Sorts nodes by id and removes duplicates; the later node wins. A list that is known to be sorted is returned as it
 * is.
 */
export function sortedById(nodes: readonly Node[]): readonly Node[] {
  if (SORTED.has(nodes)) return nodes;
  const sorted = [...new Map(nodes.map((node) => [node.id, node])).values()]
    .sort((a, b) => compare(a.id, b.id));
  SORTED.add(sorted);
  return sorted;
}

/** If more nodes than this change at once, the whole list is sorted again. */
const FEW = 8;

/**
 * Applies a change to a list of nodes. A few changed nodes are found by binary search, as a service may have thousands.
 */
function changeNodes(before: readonly Node[], { type, service }: RecordChange): readonly Node[] {
  if (type === "delete" && service.nodes.length === 0) return [];
  let nodes: Node[];
  if (SORTED.has(before) && service.nodes.length <= FEW) {
    nodes = before.slice();
    for (const node of service.nodes) {
      let at = 0;
      for (let end = nodes.length; at < end;) {
        const middle = (at + end) >>> 1;
        if (nodes[middle]!.id < node.id) at = middle + 1;
        else end = middle;
      }
      const known = nodes[at]?.id === node.id ? 1 : 0;
      if (type === "delete") nodes.splice(at, known);
      else nodes.splice(at, known, node);
    }
  } else {
    const byId = new Map(before.map((node) => [node.id, node]));
    for (const node of service.nodes) {
      if (type === "delete") byId.delete(node.id);
      else byId.set(node.id, node);
    }
    nodes = [...byId.values()].sort((a, b) => compare(a.id, b.id));
  }
  SORTED.add(nodes);
  return nodes;
}

/** Compares strings by code unit, so that the order does not depend on the locale of the machine. */
export function compare(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

function byVersion(a: ServiceRecord, b: ServiceRecord): number {
  return compare(a.name, b.name) || compare(a.version, b.version);
}

/** Whether two records of one service and version have the same metadata and endpoints. */
export function hasSameHead(a: ServiceRecord, b: ServiceRecord): boolean {
  return sameMap(a.metadata, b.metadata) &&
    (a.endpoints === b.endpoints || sameRecord({ ...a, nodes: [] }, { ...b, nodes: [] }));
}

/** Whether two nodes with the same id have the same address and metadata. */
export function sameNode(a: Node, b: Node): boolean {
  return a === b || a.address === b.address && sameMap(a.metadata, b.metadata);
}

function sameMap(a: Readonly<Record<string, string>>, b: Readonly<Record<string, string>>): boolean {
  const keys = Object.keys(a);
  return keys.length === Object.keys(b).length &&
    keys.every((key) => Object.hasOwn(b, key) && a[key] === b[key]);
}
