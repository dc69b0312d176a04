/**
 * Chooses how an attempt encodes its input and output.
 *
 * @module
 */

import { CBOR, type Marshal, PACKED_CBOR, PACKED_CBOR_FOR_JSON, TAKES_JSON } from "../../codec/codec.ts";
import type { Connection } from "../../transport/transport.ts";
import type { CallPlan } from "./client_core.ts";

/** The content type of an attempt, and the encoder and decoder for that content type. */
export interface CallEncoding {
  /** The content type as it is sent in the request. */
  readonly contentType: string;
  /** Encodes the input and decodes the output. */
  readonly marshal: Marshal;
}

/**
 * Returns the encoding of a call on one connection. Packed CBOR replaces plain CBOR if the server has offered it.
 *
 * @throws {MuonError} If there is no codec for the content type.
 */
export function encodingOf(plan: CallPlan, connection: Connection): CallEncoding {
  const encoding = chooseEncoding(plan, connection);
  if (plan.options?.contentType === undefined) plan.target.lastEncoding = encoding;
  return encoding;
}

/** Returns the encoding that a call will probably have, before its connection is known. */
export function expectedEncoding(plan: CallPlan): CallEncoding {
  const lastEncoding = plan.options?.contentType === undefined ? plan.target.lastEncoding : undefined;
  return lastEncoding ?? chooseEncoding(plan, {});
}

/**
 * Whether an attempt with the first encoding can send, unchanged, bytes that were written with the second encoding.
 * Plain CBOR is also valid as packed CBOR.
 */
export function canSendAsIs(
  { contentType }: CallEncoding,
  { contentType: writtenType }: CallEncoding,
): boolean {
  return contentType === writtenType ||
    isPacked(contentType) && (writtenType === CBOR || isPacked(writtenType));
}

/**
 * Whether an attempt with the first encoding can send bytes of the second encoding after unpacking them, from packed
 * CBOR to plain CBOR.
 */
export function canSendUnpacked(
  { contentType }: CallEncoding,
  { contentType: writtenType }: CallEncoding,
): boolean {
  return contentType === CBOR && isPacked(writtenType);
}

/**
 * Returns a marshal that decodes inputs that were written with an encoding. The encoding's own marshal cannot do that,
 * because it decodes outputs.
 */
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

function chooseEncoding(
  plan: CallPlan,
  connection: Pick<Connection, "contentType" | "packing">,
): CallEncoding {
  const { client, options, target } = plan;
  const contentType = options?.contentType ?? client.contentType ?? target.contentType ??
    connection.contentType ?? CBOR;
  const marshal = target.marshal(contentType, client.codecs);
  const { packer } = client.codecs;
  const limits = contentType === CBOR ? connection.packing : undefined;
  if (packer === undefined || limits === undefined) return { contentType, marshal };
  return acceptsJsonOutput(plan) && packer.readsAnyJson
    ? { contentType: PACKED_CBOR_FOR_JSON, marshal: packer.marshal(marshal, limits, "reads") }
    : { contentType: PACKED_CBOR, marshal: packer.marshal(marshal, limits) };
}

/**
 * Whether the caller accepts the output as JSON instead of a decoded value. This is never so with interceptors, because
 * they may inspect the output.
 */
function acceptsJsonOutput({ client, options }: CallPlan): boolean {
  return options !== undefined && TAKES_JSON in options && client.aroundCall === undefined &&
    client.aroundAttempt === undefined;
}
