/**
 * Negotiates packed CBOR. A side offers it in HELLO, and the other side then names it as the content type of its calls.
 * The transport itself passes bodies on unchanged.
 *
 * @module
 */

import { PACKED_CBOR, PACKED_CBOR_FOR_JSON, type PackingLimits } from "../../codec/codec.ts";
import type { CallHandler } from "../transport.ts";
import type { Hello } from "./frames.ts";

/**
 * The feature in HELLO which says that the sender serves calls in packed CBOR. A peer that offers only the feature
 * `packed-cbor` cannot read this format.
 */
const PACKED_CBOR_FEATURE = "packed-cbor-2";

/**
 * The handlers that offer packed CBOR. They are matched by identity, so that a wrapper around a handler, which may read
 * or forward the bytes, gets plain CBOR.
 */
const handlersOfferingPacking = new WeakSet<CallHandler>();

/** What the negotiation needs of a connection. */
export interface PackingSession {
  /** Limits of this side. */
  readonly options: Pick<Hello, "maxMessage">;
  /** The connection's sender. Its `peer` has the values of the peer's HELLO, or defaults until that arrives. */
  readonly sender: { readonly peer: Pick<Hello, "maxMessage" | "features"> };
}

/** Lets the connections of a handler offer packed CBOR. The handler must pass its calls to a server that has a packer. */
export function offerPacking(handler: CallHandler): void {
  handlersOfferingPacking.add(handler);
}

/** Returns the features for the HELLO of a connection with this handler. */
export function packingFeatures(handler: CallHandler): readonly string[] {
  return handlersOfferingPacking.has(handler) ? [PACKED_CBOR_FEATURE] : [];
}

/**
 * Returns the size limits for packed calls to the peer; `undefined` unless the peer's HELLO has arrived and offers
 * packed CBOR.
 */
export function packingForPeer(session: PackingSession): PackingLimits | undefined {
  return session.sender.peer.features.includes(PACKED_CBOR_FEATURE) ? limitsOf(session) : undefined;
}

/** Returns the size limits for a call from the peer; `undefined` if the call's content type is not packed CBOR. */
export function packingOfCall(session: PackingSession, contentType: string): PackingLimits | undefined {
  return contentType === PACKED_CBOR || contentType === PACKED_CBOR_FOR_JSON ? limitsOf(session) : undefined;
}

function limitsOf({ options, sender }: PackingSession): PackingLimits {
  return { maxSent: sender.peer.maxMessage, maxReceived: options.maxMessage };
}
