/**
 * The namespaces in which the calls of a client may run.
 *
 * @module
 */

import { NO_NAMESPACE, REALM_KEY } from "../../base/model/peer_namespace.ts";
import type { Node } from "../../base/model/record/record.ts";
import { DIRECT } from "./direct_address.ts";

/**
 * Returns the request header's `namespaces` for a call to a node: the comma-separated namespaces in which the call may
 * run and the node's realm, or `undefined` for any.
 */
export type WantedNamespaces = (node: Node) => string | undefined;

/**
 * Returns the function that restricts a client's calls to namespaces. A node that has registered itself must be in the
 * client's namespace, where its record is. A node that something else has listed, such as DNS, may also be a shared
 * node without a namespace. A client without a namespace may call any such listed node.
 *
 * @param own The namespace of the client; `undefined` if it names none.
 */
export function wantedNamespaces(own: string | undefined): WantedNamespaces {
  const namespacesOfListedNodes = own === undefined || own === NO_NAMESPACE
    ? undefined
    : `${own},${NO_NAMESPACE}`;
  let last: { readonly realm: string | undefined; readonly list: string | undefined } = {
    realm: undefined,
    list: own,
  };
  return ({ metadata }) => {
    if (metadata.muon === undefined) return undefined;
    if (metadata.registry !== undefined) {
      const realm = metadata[REALM_KEY];
      if (realm !== last.realm) last = { realm, list: own && realm ? `${own},${realm}` : own ?? realm };
      return last.list;
    }
    return metadata[DIRECT] === undefined ? namespacesOfListedNodes : undefined;
  };
}
