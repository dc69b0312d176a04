/**
 * The codec of REST requests and responses.
 *
 * @module
 */

import type { Marshal } from "../../runtime/codec/codec.ts";
import { json } from "../../runtime/codec/json.ts";
import { LIMITS, type Limits } from "../../runtime/base/model/policy.ts";

/** The JSON codec, with its default limits. */
export const JSON_CODEC: Marshal = json().bind();

/** Returns the JSON codec for requests, which enforces `maxDepth`. */
export function jsonForInputs({ maxDepth }: Limits): Marshal {
  return maxDepth === LIMITS.maxDepth ? JSON_CODEC : json({ maxDepth }).bind();
}

/**
 * Returns the JSON codec for responses. A `maxDepth` above the default applies to responses too, but a lower one
 * restricts only requests.
 */
export function jsonForOutputs(limits: Limits): Marshal {
  return limits.maxDepth > LIMITS.maxDepth ? jsonForInputs(limits) : JSON_CODEC;
}
