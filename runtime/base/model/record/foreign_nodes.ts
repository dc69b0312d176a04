/**
 * The metadata that marks the records of nodes which neither muon nor Go Micro has registered, such as nodes in DNS,
 * and databases.
 *
 * @module
 */

import type { Node, ServiceRecord } from "./record.ts";

/**
 * The key in a service's metadata that says that the registry does not know the service's methods, so its nodes must be
 * queried for them.
 */
export const UNLISTED = "muon.unlisted";

/** The `protocol` of a node whose protocol the registry cannot tell. No transport calls such a node. */
export const UNKNOWN_PROTOCOL = "unknown";

/**
 * The key in a node's metadata that lists, with commas, the names that the node's certificate may have instead of its
 * address.
 */
export const SERVER_NAMES = "muon_server_names";

/**
 * The key in a node's metadata that holds the value to send as `:authority` and `Host`, instead of the node's address.
 * The node's certificate must have that name.
 */
export const AUTHORITY = "muon.authority";

/** The prefix of the names of records that describe databases. */
export const DATABASE_RECORD_PREFIX = "go.micro.db.";

/** Whether a record lists no methods because the registry does not know them, so only the service's nodes know them. */
export function isUnlisted({ metadata, endpoints }: ServiceRecord): boolean {
  return metadata[UNLISTED] === "true" && endpoints.length === 0;
}

/** Whether muon knows how to call at least one node of a record. If not, tools do not check or monitor the service. */
export function hasProtocol(record: ServiceRecord): boolean {
  return !isDatabase(record) && record.nodes.some(({ metadata }) => metadata.protocol !== UNKNOWN_PROTOCOL);
}

/** Whether a node's metadata names no protocol for calls. */
export function namesNoProtocol({ metadata }: Node): boolean {
  return !["muon", "protocol", "server", "transport"].some((label) => label in metadata);
}

/**
 * Whether a record holds the address of a database. muon must not connect to that address to call it, because MySQL
 * blocks a host after failed handshakes.
 */
export function isDatabase({ name, nodes }: Pick<ServiceRecord, "name" | "nodes">): boolean {
  return name.startsWith(DATABASE_RECORD_PREFIX) && nodes.some(namesNoProtocol);
}
