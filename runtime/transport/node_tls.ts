/**
 * TLS to a node whose record has names for its certificate.
 *
 * @module
 */

import { SERVER_NAMES } from "../model/record/foreign_nodes.ts";
import type { Node } from "../model/record/record.ts";
import { withServerNames } from "../system/fetch.ts";
import type { DialTlsOptions, PeerTlsOptions } from "../system/platform.ts";

/** Returns the TLS options for a node. Without names in its record, that is `tls` itself. */
export function tlsFor({ metadata }: Node, tls: DialTlsOptions | undefined): PeerTlsOptions | undefined {
  const names = metadata[SERVER_NAMES];
  return names ? withServerNames(tls, names.split(",")) : tls;
}
