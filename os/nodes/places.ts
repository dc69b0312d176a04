/**
 * Finds the nodes of services, and calls each one directly. The OS and the toolkit share it.
 *
 * @module
 */

import type { CallOptions } from "../../runtime/model/call.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { isDatabase, namesNoProtocol } from "../../runtime/model/record/foreign_nodes.ts";
import { BROKER_SERVICE, type Node, type ServiceRecord } from "../../runtime/model/record/record.ts";
import type { RecordReader } from "../../runtime/model/record/record_watch.ts";
import { EDGE_NODE } from "../../runtime/system/edge_key.ts";

/** Nodes that are asked at a time. */
const AT_ONCE = 32;

/** A node, and the record that lists it. */
export interface Place {
  /** The record. */
  readonly record: ServiceRecord;
  /** The node. */
  readonly node: Node;
}

/** Names a node in a response. */
export interface NodeName {
  /** Name of its service. */
  readonly service: string;
  /** Its id. */
  readonly node: string;
}

/** Returns the name of a node. */
export function nameOf({ record, node }: Place): NodeName {
  return { service: record.name, node: node.id };
}

/**
 * Returns the records of one service, or of all.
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

/** As {@link recordsOf} for all services, with the subscriptions of the http broker. */
export async function allRecords(
  registry: RecordReader,
  signal: AbortSignal = new AbortController().signal,
): Promise<readonly ServiceRecord[]> {
  // The first event has all records, which a registry reads at once.
  for await (const event of registry.watch({ signal })) {
    if (event.type === "sync") return event.services;
  }
  signal.throwIfAborted();
  throw new MuonError("unavailable", `The ${registry.name} registry does not respond`, {
    id: "muon.registry",
  });
}

/** Returns all nodes of records, except those of databases. */
export function placesOf(records: readonly ServiceRecord[]): readonly Place[] {
  return records.filter((record) => !isDatabase(record)).flatMap((record) =>
    record.nodes.map((node) => ({ record, node }))
  );
}

/** Returns the id of a node's process: the services of one process have the same id after their names. */
export function processOf({ record, node }: Place): string {
  return node.id.startsWith(`${record.name}-`) ? node.id.slice(record.name.length + 1) : node.id;
}

/** Returns a key that differs for each process, even if two have the same id. */
export function processKey(place: Place): string {
  return `${processOf(place)} ${place.node.address}`;
}

/** Returns one node for each process: a process can serve several services. */
export function processesOf(records: readonly ServiceRecord[]): readonly Place[] {
  return [...new Map(placesOf(records).map((place) => [processKey(place), place])).values()];
}

/** Returns the options of a call that only this node may serve. */
export function toNode(node: Node): Pick<CallOptions, "filters" | "retries" | "ejection"> {
  const keep = (candidate: { readonly node: Node }) => candidate.node.id === node.id;
  return { filters: [{ name: `node=${node.id}`, keep }], retries: 0, ejection: false };
}

/** As {@link toNode}, but without a look-up in the registry if the node speaks muon.v1. */
export function callTo(node: Node): CallOptions {
  const { address, metadata: { muon = "", secure } } = node;
  if (!muon.split(",").includes("muon.v1")) return toNode(node);
  return { address: secure === "true" ? `wss://${address}` : address, retries: 0 };
}

/** Whether a node has responded that it lacks a `Debug` endpoint, as those of Go Micro do. */
export function lacksEndpoint({ answered, status }: MuonError): boolean {
  return answered && (status === "not_found" || status === "unimplemented");
}

/** Whether a node is a service on the edge. */
export function isOnEdge({ metadata }: Node): boolean {
  return metadata[EDGE_NODE] !== undefined;
}

/** Whether a node is a plain web server, as of Go Micro's package `web`: its metadata names no protocol for calls. */
export function isWebServer(node: Node): boolean {
  return namesNoProtocol(node);
}

/** Asks nodes, 32 at a time, and returns the results in the order of the nodes. */
export async function askEach<T>(places: readonly Place[], ask: (place: Place) => Promise<T>): Promise<T[]> {
  const results: T[] = [];
  const waiting = places.entries();
  const work = async () => {
    for (const [at, place] of waiting) results[at] = await ask(place);
  };
  await Promise.all(places.slice(0, AT_ONCE).map(work));
  return results;
}
