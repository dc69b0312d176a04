/**
 * Marks in the records of nodes that neither muon nor Go Micro has registered, such as those in DNS.
 *
 * @module
 */

import type { ServiceRecord } from "./record.ts";

/** Key of a service's metadata: the registry does not know its methods, so its nodes must be asked. */
export const UNLISTED = "muon.unlisted";

/** The `protocol` of a node for which the registry has no hint. No transport calls it. */
export const UNKNOWN_PROTOCOL = "unknown";

/** Whether muon knows how to call any node of a record. If not, it is nothing that tools check or monitor. */
export function hasProtocol({ nodes }: ServiceRecord): boolean {
  return nodes.some(({ metadata }) => metadata.protocol !== UNKNOWN_PROTOCOL);
}
