/**
 * Links the details of an error to the protobuf types of the method that has failed. The server knows these types, and the
 * transport knows whether the caller needs them.
 *
 * @module
 */

import type { ErrorDetail } from "./errors.ts";

/** Encodes a value as a protobuf message. Throws if the value does not fit. */
export type DetailEncoder = (value: unknown) => Uint8Array;

const encoders = new WeakMap<ErrorDetail, DetailEncoder>();

/** Notes how a detail is written as the message that it names. */
export function setDetailType(detail: ErrorDetail, encoder: DetailEncoder): void {
  encoders.set(detail, encoder);
}

/** Returns the encoder of a detail, if the method's `.proto` files have its type. */
export function detailType(detail: ErrorDetail): DetailEncoder | undefined {
  return encoders.get(detail);
}
