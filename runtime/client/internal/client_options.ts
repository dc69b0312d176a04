/**
 * Options of a client, which apply to each of its calls.
 *
 * @module
 */

import type { CallOptions, ClientOptions } from "../../base/model/call.ts";
import { Metadata } from "../../base/model/metadata.ts";
import { byVersion } from "../../selector/filters.ts";
import { unknownName } from "../../base/util/suggest.ts";
import { withoutNull } from "../../base/util/without_null.ts";
import { CALL_OPTIONS, checkOptions } from "./target.ts";

const CLIENT_OPTION_NAMES = ["version", ...CALL_OPTIONS].filter((name) =>
  name !== "signal" && name !== "idempotencyKey"
);

/**
 * Checks the options of a client. Returns the options for its calls, or `undefined` if there are none.
 *
 * @throws {TypeError | RangeError} If an option is invalid. The message names the option.
 */
export function callDefaults(options: ClientOptions | undefined): CallOptions | undefined {
  if (options === undefined) return undefined;
  if (typeof options !== "object" || options === null) {
    throw new TypeError(`Options of a client must be an object: current value is ${String(options)}`);
  }
  if (Object.hasOwn(options, "signal")) {
    throw new TypeError(`Unknown client option "signal": give "signal" to each call that it is to cancel`);
  }
  if (Object.hasOwn(options, "idempotencyKey")) {
    throw new TypeError(`Unknown client option "idempotencyKey": give each call its own`);
  }
  const unknownOption = unknownName(options, { names: CLIENT_OPTION_NAMES });
  if (unknownOption !== undefined) throw new TypeError(`Unknown client option ${unknownOption}`);
  const { version, metadata, ...rest } = withoutNull(options);
  checkOptions(rest);
  const filters = [...version === undefined ? [] : [byVersion(version)], ...rest.filters ?? []];
  return {
    ...rest,
    ...(metadata === undefined ? {} : { metadata: Metadata.from(metadata) }),
    ...(filters.length === 0 ? {} : { filters }),
  };
}

/**
 * Merges the options of a call with those of its client. The call's own options take precedence. Metadata is merged key
 * by key. The filters and weights of both apply.
 */
export function withDefaults(defaults: CallOptions, callOptions: CallOptions | undefined): CallOptions {
  if (!isGiven(callOptions)) return defaults;
  const mergedOptions: Record<string, unknown> = { ...defaults };
  for (const [name, value] of Object.entries(callOptions)) {
    if (isGiven(value)) mergedOptions[name] = value;
  }
  if (defaults.metadata !== undefined && isGiven(callOptions.metadata)) {
    mergedOptions.metadata = Metadata.from(defaults.metadata).with(callOptions.metadata);
  }
  for (const name of ["filters", "weights"] as const) {
    if (defaults[name] !== undefined && isGiven(callOptions[name])) {
      mergedOptions[name] = [...defaults[name], ...callOptions[name]];
    }
  }
  return mergedOptions;
}

/** Whether an option is set. `null`, for example from JSON, counts as not set. */
function isGiven<T>(value: T | undefined): value is NonNullable<T> {
  return value !== undefined && value !== null;
}
