/**
 * Checks the values that user code passes as messages. protobuf-es would turn a string or an array into an empty message.
 *
 * @module
 */

import { valueText } from "../runtime/model/errors.ts";

/** Whether a value is an object whose properties can be the fields of a message. */
export function isInit(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !ArrayBuffer.isView(value);
}

/**
 * Returns the fields of a message. `undefined` is the empty message.
 *
 * @throws {TypeError} If the value is not an object.
 */
export function initOf(value: unknown = {}): Record<string, unknown> {
  if (isInit(value)) return value;
  throw new TypeError(`expected an object, current value is ${valueText(value)}`);
}
