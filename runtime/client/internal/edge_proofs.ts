/**
 * Authenticates a caller to services on the edge, with a header that proves that the caller knows the shared secret.
 *
 * @module
 */

import { AUTHORITY } from "../../base/model/record/foreign_nodes.ts";
import type { Node } from "../../base/model/record/record.ts";
import type { Clock } from "../../base/system/clock.ts";
import { EDGE_NODE, EDGE_PROOF, EdgeKey, MAX_PROOF_AGE } from "../../base/system/edge_key.ts";
import { isHostPort } from "../../base/system/host_port.ts";
import type { DialOptions } from "../../transport/transport.ts";
import { DIRECT } from "./direct_address.ts";

/** How long a proof is reused, in ms. The rest of its validity is a margin for clock skew. */
const PROOF_REUSE_TIME = MAX_PROOF_AGE / 10;

/** Returns the headers for the requests to a node. */
export type HeadersFor = (node: Node) => DialOptions["headers"];

/**
 * Returns a function that adds the proof header to requests. It does so for nodes on the edge, and for calls by
 * address, because an address may belong to such a node.
 *
 * @throws {TypeError} If the secret is too short.
 */
export function edgeProofs(secret: string, clock: Clock): HeadersFor {
  const key = new EdgeKey(secret, clock);
  return ({ address, metadata }) => {
    if (metadata[EDGE_NODE] === undefined && metadata[DIRECT] === undefined) return undefined;
    // The service checks the proof against the host of the request.
    const host = metadata[DIRECT] === undefined ? address : metadata[AUTHORITY] ?? address;
    const hostAndPort = isHostPort(host) ? host : `${host}:${metadata.secure === "true" ? 443 : 80}`;
    let [headers, createdAt] = [{}, -Infinity];
    return async () => {
      const now = clock.wall();
      if (Math.abs(now - createdAt) < PROOF_REUSE_TIME) return headers;
      headers = { [EDGE_PROOF]: await key.proofFor(hostAndPort) };
      createdAt = now;
      return headers;
    };
  };
}
