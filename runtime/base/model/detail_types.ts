/**
 * Associates the details of an error with the protobuf types of the method that has failed. This connects two layers:
 * the server knows the types, and the transport knows whether the caller needs them.
 *
 * @module
 */

import type { ErrorDetail } from "./errors.ts";

/** Encodes a value as a protobuf message. Throws if the value does not fit. */
export type DetailEncoder = (value: unknown) => Uint8Array;

const encodersByDetail = new WeakMap<ErrorDetail, DetailEncoder>();

/** Records the function that encodes a detail as the protobuf message that the detail's type names. */
export function setDetailEncoder(detail: ErrorDetail, encoder: DetailEncoder): void {
  encodersByDetail.set(detail, encoder);
}

/** Returns the encoder of a detail, if the method's `.proto` files define the detail's type. */
export function detailEncoderOf(detail: ErrorDetail): DetailEncoder | undefined {
  return encodersByDetail.get(detail);
}
