/**
 * Chooses the TLS options for a node whose record lists the names that its certificate must have.
 *
 * @module
 */

import { SERVER_NAMES } from "../../base/model/record/foreign_nodes.ts";
import type { Node } from "../../base/model/record/record.ts";
import { withNodeName, withServerNames } from "../../base/http/fetch.ts";
import type { DialTlsOptions, PeerTlsOptions } from "../../base/system/platform.ts";
import { authorityUrlOf } from "./node_authority.ts";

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
