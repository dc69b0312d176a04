/**
 * Records for nodes that neither muon nor Go Micro has registered, such as those in DNS. They list no methods, and their
 * protocol comes from a hint or from the registry's address.
 *
 * @module
 */

import { BOOLEAN } from "../engine_support/address.ts";
import { SERVER_NAMES, UNKNOWN_PROTOCOL, UNLISTED } from "../model/record/foreign_nodes.ts";
import type { Node, ServiceRecord } from "../model/record/record.ts";

/** The metadata by which transports recognise each protocol. */
const PROTOCOLS: ReadonlyMap<string, Node["metadata"]> = new Map<string, Node["metadata"]>([
  ["muon", { muon: "muon.v1" }],
  ["connect", { muon: "connect" }],
  ["grpc", { protocol: "grpc" }],
  ["mucp", { protocol: "mucp" }],
]);

/** The protocols of such nodes, the preferred protocol first. */
export const FOREIGN_PROTOCOLS: readonly string[] = [...PROTOCOLS.keys()];

/** Options of an address that say how such nodes are called. */
export const FOREIGN_OPTIONS: Readonly<Record<string, RegExp>> = {
  protocol: new RegExp(`^(${FOREIGN_PROTOCOLS.join("|")})$`),
  secure: BOOLEAN,
  servername: /^(?![\d.]+$)([\w.-]|\{(service|dashed)\})+$/,
};

/** What a registry knows of such a node. */
export interface ForeignNode extends Pick<Node, "id" | "address"> {
  /** Name of its service. */
  readonly service: string;
  /** Its version. @default {""} */
  readonly version?: string | undefined;
  /** Its labels. @default {none} */
  readonly metadata?: Node["metadata"] | undefined;
  /** Words that may name its protocol, the most reliable first. */
  readonly hints: readonly unknown[];
  /** The names that its certificate may have, unless `?servername=` sets a name. @default {only its address} */
  readonly serverNames?: readonly string[];
}

/** Returns the protocol that the first of these words names: `grpc`, or `grpc-orders` as ports are often called. */
export function protocolIn(hints: readonly unknown[]): string | undefined {
  return hints
    .map((hint) => typeof hint === "string" ? hint.toLowerCase().replace(/-(?!web\b).*/s, "") : "")
    .find((word) => PROTOCOLS.has(word));
}

/**
 * Returns the record of a node.
 *
 * @param options The options of the registry's address, for what the node does not say.
 */
export function foreignRecord(
  { service, version = "", id, address, metadata = {}, hints, serverNames = [] }: ForeignNode,
  options: ReadonlyMap<string, string>,
): ServiceRecord {
  const { protocol: _, ...labels } = metadata;
  const protocol = PROTOCOLS.get(protocolIn([...hints, options.get("protocol")]) ?? "");
  const secure = options.get("secure");
  const names = options.get("servername")?.replaceAll("{service}", service)
    .replaceAll("{dashed}", service.replaceAll(".", "-")) ?? serverNames.join();
  const hasNames = (labels.secure ?? secure) === "true" && names !== "";
  return {
    name: service,
    version,
    metadata: { [UNLISTED]: "true" },
    endpoints: [],
    nodes: [{
      id,
      address,
      metadata: {
        ...(secure === undefined ? {} : { secure }),
        // Without any protocol, it would be called as Go Micro's first generation, though it may be a database.
        ...(labels.muon === undefined ? protocol ?? { protocol: UNKNOWN_PROTOCOL } : {}),
        ...labels,
        ...(hasNames ? { [SERVER_NAMES]: names } : {}),
      },
    }],
  };
}
