/**
 * Marks in the records of nodes that neither muon nor Go Micro has registered, such as those in DNS, and databases.
 *
 * @module
 */

import type { Node, ServiceRecord } from "./record.ts";

/** Key of a service's metadata: the registry does not know its methods, so its nodes must be asked. */
export const UNLISTED = "muon.unlisted";

/** The `protocol` of a node for which the registry has no hint. No transport calls it. */
export const UNKNOWN_PROTOCOL = "unknown";

/** Key of a node's metadata: the names that its certificate may have instead of its address, with commas. */
export const SERVER_NAMES = "muon_server_names";

/**
 * Key of a node's metadata: its `:authority` and `Host`, instead of its address. Its certificate must have that name.
 */
export const AUTHORITY = "muon.authority";

/** How the names of the records of databases begin. */
export const DATABASES = "go.micro.db.";

/** Whether only the nodes of a record know its methods. */
export function isUnlisted({ metadata, endpoints }: ServiceRecord): boolean {
  return metadata[UNLISTED] === "true" && endpoints.length === 0;
}

/** Whether muon knows how to call any node of a record. If not, it is nothing that tools check or monitor. */
export function hasProtocol(record: ServiceRecord): boolean {
  return !isDatabase(record) && record.nodes.some(({ metadata }) => metadata.protocol !== UNKNOWN_PROTOCOL);
}

/** Whether a node's metadata names no protocol for calls. */
export function namesNoProtocol({ metadata }: Node): boolean {
  return !["muon", "protocol", "server", "transport"].some((label) => label in metadata);
}

/** Whether a record says where a database is. It must not be dialled: MySQL blocks a host after failed handshakes. */
export function isDatabase({ name, nodes }: Pick<ServiceRecord, "name" | "nodes">): boolean {
  return name.startsWith(DATABASES) && nodes.some(namesNoProtocol);
}
