/**
 * The authority of a node: the host name that requests to it carry, if that differs from its address.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { AUTHORITY } from "../../base/model/record/foreign_nodes.ts";
import type { Node } from "../../base/model/record/record.ts";
import { isAuthority } from "../../base/system/host_port.ts";

/**
 * Returns a node's authority as a root URL, or `undefined` if the node has only its address.
 *
 * @throws {MuonError} `unavailable`, if the authority is invalid. It is checked because anybody on the network may have
 *   sent the record.
 */
export function authorityUrlOf({ id, address, metadata }: Node): URL | undefined {
  const authority = metadata[AUTHORITY];
  if (authority === undefined) return undefined;
  if (isAuthority(authority)) {
    return new URL(`${metadata.secure === "true" ? "https" : "http"}://${authority}`);
  }
  throw new MuonError("unavailable", `The node's authority is no host:port: ${JSON.stringify(authority)}`, {
    id: "muon.client",
    notProcessed: true,
    where: { node: id, address },
  });
}
