/**
 * The namespaces in which the calls of a client may run.
 *
 * @module
 */

import { NO_NAMESPACE } from "../model/peer_namespace.ts";
import type { Node } from "../model/record/record.ts";
import { DIRECT } from "./direct_address.ts";

/** Returns the `namespaces` of a call to a node. */
export type WantedNamespaces = (node: Node) => string | undefined;

/**
 * A node that has written its own record is in the namespace of that record. A node that others have listed, as in DNS,
 * may be a shared one without a namespace, and a caller without a namespace may reach any of those nodes.
 *
 * @param own The namespace of the client; `undefined` if it names none.
 */
export function wantedNamespaces(own: string | undefined): WantedNamespaces {
  const ofListed = own === undefined || own === NO_NAMESPACE ? undefined : `${own},${NO_NAMESPACE}`;
  return ({ metadata }) => {
    if (metadata.muon === undefined) return undefined;
    if (metadata.registry !== undefined) return own;
    return metadata[DIRECT] === undefined ? ofListed : undefined;
  };
}
