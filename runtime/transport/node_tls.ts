/**
 * TLS to a node whose record has names for its certificate.
 *
 * @module
 */

import { SERVER_NAMES } from "../model/record/foreign_nodes.ts";
import type { Node } from "../model/record/record.ts";
import { withNodeName, withServerNames } from "../system/fetch.ts";
import type { DialTlsOptions, PeerTlsOptions } from "../system/platform.ts";
import { authorityUrlOf } from "./node_authority.ts";

/** Returns the TLS options for a node. Without `--tls_server_name` and names in its record, that is `tls` itself. */
export function tlsFor(node: Node, tls: DialTlsOptions | undefined): PeerTlsOptions | undefined {
  const name = authorityUrlOf(node)?.hostname.replace(/\.$/, "");
  // Whoever forges an answer of DNS may well have a certificate for the IP address in it.
  if (name !== undefined) return withServerNames(tls, [name], { only: true });
  const names = node.metadata[SERVER_NAMES];
  return withNodeName(tls) ?? (names ? withServerNames(tls, names.split(",")) : tls);
}
