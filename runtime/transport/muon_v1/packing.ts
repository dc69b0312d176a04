/**
 * Negotiates packed CBOR. A side offers it in HELLO, and the other side then names it as the content type of its calls.
 * The transport itself passes bodies on unchanged.
 *
 * @module
 */

import { PACKED_CBOR, PACKED_CBOR_FOR_JSON, type PackingLimits } from "../../codec/codec.ts";
import type { CallHandler } from "../transport.ts";
import type { Hello } from "./frames.ts";

/** Feature of HELLO: the sender serves calls in packed CBOR. A side with only `packed-cbor` cannot read it. */
const PACKING = "packed-cbor-2";

/** By identity, so that a function that wraps a handler, and may read or pass on its bytes, gets plain CBOR. */
const offering = new WeakSet<CallHandler>();

/** What the negotiation needs of a connection. */
export interface PackingSession {
  /** Limits of this side. */
  readonly options: Pick<Hello, "maxMessage">;
  /** Has the peer's HELLO, or defaults until it arrives. */
  readonly sender: { readonly peer: Pick<Hello, "maxMessage" | "features"> };
}

/** Lets the connections of a handler offer packed CBOR. The handler must pass its calls to a server that has a packer. */
export function offerPacking(handler: CallHandler): void {
  offering.add(handler);
}

/** Returns the features for the HELLO of a connection with this handler. */
export function packingFeatures(handler: CallHandler): readonly string[] {
  return offering.has(handler) ? [PACKING] : [];
}

/** Returns the limits for calls to the peer; `undefined` unless its HELLO has arrived and offers packed CBOR. */
export function packingForPeer(session: PackingSession): PackingLimits | undefined {
  return session.sender.peer.features.includes(PACKING) ? limitsOf(session) : undefined;
}

/** Returns the limits for a call of the peer; `undefined` if its content type is not packed CBOR. */
export function packingOfCall(session: PackingSession, contentType: string): PackingLimits | undefined {
  return contentType === PACKED_CBOR || contentType === PACKED_CBOR_FOR_JSON ? limitsOf(session) : undefined;
}

function limitsOf({ options, sender }: PackingSession): PackingLimits {
  return { maxSent: sender.peer.maxMessage, maxReceived: options.maxMessage };
}
