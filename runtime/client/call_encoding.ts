/**
 * Chooses how an attempt encodes its input and output.
 *
 * @module
 */

import { CBOR, type Marshal, PACKED_CBOR, PACKED_CBOR_FOR_JSON, TAKES_JSON } from "../codec/codec.ts";
import { onDroppedKey } from "../codec/dropped_keys.ts";
import type { Connection } from "../transport/transport.ts";
import type { CallPlan } from "./client_core.ts";

/** The content type of an attempt, and its marshal. */
export interface CallEncoding {
  /** As it is sent. */
  readonly contentType: string;
  /** Encodes the input and decodes the output. */
  readonly marshal: Marshal;
}

/**
 * Returns the encoding for one connection. CBOR is packed if the other side has offered that.
 *
 * @throws {MuonError} If there is no codec for the content type.
 */
export function encodingOf(plan: CallPlan, connection: Connection): CallEncoding {
  const encoding = choose(plan, connection);
  if (plan.options?.contentType === undefined) plan.target.lastEncoding = encoding;
  return encoding;
}

/** Returns the encoding that a call will probably have, before its connection is known. */
export function expectedEncoding(plan: CallPlan): CallEncoding {
  const last = plan.options?.contentType === undefined ? plan.target.lastEncoding : undefined;
  if (last === undefined) return choose(plan, {});
  if (!plan.target.takesMessages) return last;
  // The encoder of a message depends on the edition of the caller.
  return choose(plan, { contentType: isPacked(last.contentType) ? CBOR : last.contentType });
}

/** Whether an attempt can send an input that was encoded in another way. Plain CBOR is also valid as packed CBOR. */
export function carries({ contentType }: CallEncoding, { contentType: written }: CallEncoding): boolean {
  return contentType === written || isPacked(contentType) && (written === CBOR || isPacked(written));
}

/** Whether an attempt can send an input that was encoded in another way, once it is unpacked. */
export function carriesUnpacked(
  { contentType }: CallEncoding,
  { contentType: written }: CallEncoding,
): boolean {
  return contentType === CBOR && isPacked(written);
}

/** Returns a marshal that decodes the inputs of an encoding. Its own marshal decodes outputs. */
export function inputReaderOf(
  { client: { codecs }, target }: CallPlan,
  { contentType }: CallEncoding,
): Marshal {
  if (!isPacked(contentType)) return codecs.find(contentType, target.input)!;
  return codecs.packer!.marshal(codecs.find(CBOR, target.input)!, {
    maxSent: Infinity,
    maxReceived: Infinity,
  });
}

function isPacked(contentType: string): boolean {
  return contentType === PACKED_CBOR || contentType === PACKED_CBOR_FOR_JSON;
}

function choose(plan: CallPlan, connection: Pick<Connection, "contentType" | "packing">): CallEncoding {
  const { client, options, target } = plan;
  const contentType = options?.contentType ?? client.contentType ?? target.contentType ??
    connection.contentType ?? CBOR;
  const report = target.takesMessages ? onDroppedKey(plan.parent, client.log) : undefined;
  const marshal = target.marshal(contentType, client.codecs, report);
  const { packer } = client.codecs;
  const limits = contentType === CBOR ? connection.packing : undefined;
  if (packer === undefined || limits === undefined) return { contentType, marshal };
  return takesJson(plan) && packer.readsAnyJson
    ? { contentType: PACKED_CBOR_FOR_JSON, marshal: packer.marshal(marshal, limits, "reads") }
    : { contentType: PACKED_CBOR, marshal: packer.marshal(marshal, limits) };
}

/** Interceptors may look at the output, so they always get a value. */
function takesJson({ client, options }: CallPlan): boolean {
  return options !== undefined && TAKES_JSON in options && client.aroundCall === undefined &&
    client.aroundAttempt === undefined;
}
