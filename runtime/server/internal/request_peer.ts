/**
 * Marks the peer objects that belong to one request, and so can identify it. The requests of a connection may share
 * any other peer.
 *
 * @module
 */

import type { Peer } from "../../base/http/host.ts";

const OF_ONE_REQUEST = Symbol("peer of one request");

/** Marks a peer. It uses a property, because an entry of a `WeakSet` would survive V8's cheap garbage collections. */
export function asRequestPeer(peer: Peer): Peer {
  return Object.defineProperty(peer, OF_ONE_REQUEST, { value: true });
}

/** Whether {@link asRequestPeer} has marked a peer. */
export function isRequestPeer(peer: Peer): boolean {
  return OF_ONE_REQUEST in peer;
}
