/**
 * Builds records for foreign nodes: nodes that neither muon nor Go Micro has registered, such as those in DNS. These
 * records list no methods, and their protocol comes from a hint or from the registry's address.
 *
 * @module
 */

import { BOOLEAN_VALUE } from "../../base/system/server_address.ts";
import { SERVER_NAMES, UNKNOWN_PROTOCOL, UNLISTED } from "../../base/model/record/foreign_nodes.ts";
import type { Node, ServiceRecord } from "../../base/model/record/record.ts";

/** The metadata by which transports recognise each protocol. */
const METADATA_BY_PROTOCOL: ReadonlyMap<string, Node["metadata"]> = new Map<string, Node["metadata"]>([
  ["muon", { muon: "muon.v1" }],
  ["connect", { muon: "connect" }],
  ["grpc", { protocol: "grpc" }],
  ["mucp", { protocol: "mucp" }],
]);

/** The protocols that a foreign node may speak, the preferred protocol first. */
export const FOREIGN_PROTOCOLS: readonly string[] = [...METADATA_BY_PROTOCOL.keys()];

/** The options of a registry's address that say how foreign nodes are called. */
export const FOREIGN_OPTIONS: Readonly<Record<string, RegExp>> = {
  protocol: new RegExp(`^(${FOREIGN_PROTOCOLS.join("|")})$`),
  secure: BOOLEAN_VALUE,
  servername: /^(?![\d.]+$)([\w.-]|\{(service|dashed)\})+$/,
};

/** What a registry knows about a node that neither muon nor Go Micro has registered. */
export interface ForeignNode extends Pick<Node, "id" | "address"> {
  /** Name of the node's service. */
  readonly service: string;
  /** Version of the node's service. @default {""} */
  readonly version?: string | undefined;
  /** The node's labels. @default {none} */
  readonly metadata?: Node["metadata"] | undefined;
  /** Words that may name the node's protocol, the most reliable first. */
  readonly hints: readonly unknown[];
  /** The names that the node's certificate may have, unless `?servername=` sets a name. @default {only its address} */
  readonly serverNames?: readonly string[];
}

/**
 * Returns the protocol from the first hint that names one. A hint may be a protocol name such as `grpc`, or a typical
 * port name such as `grpc-orders`.
 */
export function protocolFromHints(hints: readonly unknown[]): string | undefined {
  return hints
    .map((hint) => typeof hint === "string" ? hint.toLowerCase().replace(/-(?!web\b).*/s, "") : "")
    .find((word) => METADATA_BY_PROTOCOL.has(word));
}

/**
 * Builds the service record of a foreign node.
 *
 * @param options The options of the registry's address. They supply the settings that the node does not specify.
 */
export function foreignRecord(
  { service, version = "", id, address, metadata = {}, hints, serverNames = [] }: ForeignNode,
  options: ReadonlyMap<string, string>,
): ServiceRecord {
  const { protocol: _, ...labels } = metadata;
  const protocol = METADATA_BY_PROTOCOL.get(protocolFromHints([...hints, options.get("protocol")]) ?? "");
  const secureOption = options.get("secure");
  const names = options.get("servername")?.replaceAll("{service}", service)
    .replaceAll("{dashed}", service.replaceAll(".", "-")) ?? serverNames.join();
  const hasNames = (labels.secure ?? secureOption) === "true" && names !== "";
  return {
    name: service,
    version,
    metadata: { [UNLISTED]: "true" },
    endpoints: [],
    nodes: [{
      id,
      address,
      metadata: {
        ...(secureOption === undefined ? {} : { secure: secureOption }),
        // Mark a missing protocol as unknown. Without any protocol, the node would be called with the protocol of Go
        // Micro's first generation, although it may be a database.
        ...(labels.muon === undefined ? protocol ?? { protocol: UNKNOWN_PROTOCOL } : {}),
        ...labels,
        ...(hasNames ? { [SERVER_NAMES]: names } : {}),
      },
    }],
  };
}
