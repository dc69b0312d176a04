/**
 * The names in a node's record: those that its certificate must have, and its authority, which is the host name that
 * requests to it carry, if that differs from its address.
 *
 * @module
 */

import { AUTHORITY, SERVER_NAMES } from "../../base/model/record/foreign_nodes.ts";
import { withNodeName, withServerNames } from "../../base/http/fetch.ts";
import type { DialTlsOptions, PeerTlsOptions } from "../../base/system/platform.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { Node } from "../../base/model/record/record.ts";
import { isAuthority } from "../../base/system/host_port.ts";

/**
 * Returns the TLS options for a node. If neither `--tls_server_name` nor the node's record gives a name, the result is
 * `tls` unchanged.
 */
export function tlsFor(node: Node, tls: DialTlsOptions | undefined): PeerTlsOptions | undefined {
  const name = authorityUrlOf(node)?.hostname.replace(/\.$/, "");
  // Accept only a certificate for the name, and none for the IP address. An attacker who forges a DNS response may well
  // have a certificate for the address in that response.
  if (name !== undefined) return withServerNames(tls, [name], { only: true });
  const serverNames = node.metadata[SERVER_NAMES];
  return withNodeName(tls) ?? (serverNames ? withServerNames(tls, serverNames.split(",")) : tls);
}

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
