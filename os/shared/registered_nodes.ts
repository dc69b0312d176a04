/**
 * Finds the nodes of services, and calls each node directly. Both `muon os` and the toolkit use this file.
 *
 * @module
 */

import type { CallOptions } from "../../runtime/base/model/call.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { isDatabase, namesNoProtocol } from "../../runtime/base/model/record/foreign_nodes.ts";
import { BROKER_SERVICE, type Node, type ServiceRecord } from "../../runtime/base/model/record/record.ts";
import type { RecordReader } from "../../runtime/base/model/record/record_watch.ts";
import { EDGE_NODE } from "../../runtime/base/system/edge_key.ts";

/** The maximum number of nodes that are queried concurrently. */
const MAX_CONCURRENT_QUERIES = 32;

/** A node, together with the registry record that lists it. */
export interface RegisteredNode {
  /** The registry record of the node's service. */
  readonly record: ServiceRecord;
  /** The node. */
  readonly node: Node;
}

/** Identifies a node in a response. */
export interface NodeName {
  /** The name of the node's service. */
  readonly service: string;
  /** The node's id. */
  readonly node: string;
}

/** Returns the service name and the id of a node. */
export function nodeNameOf({ record, node }: RegisteredNode): NodeName {
  return { service: record.name, node: node.id };
}

/**
 * Returns the registry records of one service, or of all services.
 *
 * @throws {MuonError} `unavailable`, if the registry does not respond.
 */
export async function recordsOf(
  registry: RecordReader,
  { service, signal }: { readonly service?: string | undefined; readonly signal?: AbortSignal | undefined } =
    {},
): Promise<readonly ServiceRecord[]> {
  if (service !== undefined) return await registry.getService(service, { signal });
  return (await allRecords(registry, signal)).filter(({ name }) => name !== BROKER_SERVICE);
}

/**
 * Returns the records of all services. Unlike {@link recordsOf}, it includes the records that hold the http broker's
 * subscriptions.
 */
export async function allRecords(
  registry: RecordReader,
  signal: AbortSignal = new AbortController().signal,
): Promise<readonly ServiceRecord[]> {
  // Use a watch, because its first event has all records, which the registry reads in one go.
  for await (const event of registry.watch({ signal })) {
    if (event.type === "sync") return event.services;
  }
  signal.throwIfAborted();
  throw new MuonError("unavailable", `The ${registry.name} registry does not respond`, {
    id: "muon.registry",
  });
}

/** Returns all nodes of the given records, except the nodes of databases. */
export function registeredNodesOf(records: readonly ServiceRecord[]): readonly RegisteredNode[] {
  return records.filter((record) => !isDatabase(record)).flatMap((record) =>
    record.nodes.map((node) => ({ record, node }))
  );
}

/**
 * Returns the id of a node's process. The node ids of all services in one process consist of the service's name and
 * this id.
 */
export function processOf({ record, node }: RegisteredNode): string {
  return node.id.startsWith(`${record.name}-`) ? node.id.slice(record.name.length + 1) : node.id;
}

/** Returns a key that differs for each process, even if two processes have the same id. */
export function processKey(registeredNode: RegisteredNode): string {
  return `${processOf(registeredNode)} ${registeredNode.node.address}`;
}

/** Returns one node for each process: a process can serve several services. */
export function processesOf(records: readonly ServiceRecord[]): readonly RegisteredNode[] {
  return [
    ...new Map(
      registeredNodesOf(records).map((registeredNode) => [processKey(registeredNode), registeredNode]),
    )
      .values(),
  ];
}

/** Returns the options of a call that only this node may serve. */
export function pinToNodeOptions(node: Node): Pick<CallOptions, "filters" | "retries" | "ejection"> {
  const isPinnedNode = (candidate: { readonly node: Node }) => candidate.node.id === node.id;
  return { filters: [{ name: `node=${node.id}`, keep: isPinnedNode }], retries: 0, ejection: false };
}

/** Like {@link pinToNodeOptions}, but if the node speaks muon.v1, the call goes straight to its address without a registry lookup. */
export function directCallOptions(node: Node): CallOptions {
  const { address, metadata: { muon = "", secure } } = node;
  if (!muon.split(",").includes("muon.v1")) return pinToNodeOptions(node);
  return { address: secure === "true" ? `wss://${address}` : address, retries: 0 };
}

/** Whether an error is a node's response that it lacks a `Debug` endpoint, as Go Micro's nodes do. */
export function lacksEndpoint({ answered, status }: MuonError): boolean {
  return answered && (status === "not_found" || status === "unimplemented");
}

/** Whether a node is a service on the edge. */
export function isOnEdge({ metadata }: Node): boolean {
  return metadata[EDGE_NODE] !== undefined;
}

/**
 * Whether a node is a plain web server, such as one from Go Micro's package `web`: its metadata names no protocol for
 * calls.
 */
export function isWebServer(node: Node): boolean {
  return namesNoProtocol(node);
}

/** Runs `query` for each node, 32 at a time, and returns the results in the order of the nodes. */
export async function queryEachNode<T>(
  registeredNodes: readonly RegisteredNode[],
  query: (registeredNode: RegisteredNode) => Promise<T>,
): Promise<T[]> {
  const results: T[] = [];
  const remainingNodes = registeredNodes.entries();
  const runWorker = async () => {
    for (const [index, registeredNode] of remainingNodes) results[index] = await query(registeredNode);
  };
  await Promise.all(registeredNodes.slice(0, MAX_CONCURRENT_QUERIES).map(runWorker));
  return results;
}
