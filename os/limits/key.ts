/**
 * Finds the key under which a limit counts a call or an event.
 *
 * @module
 */

import type { Context } from "../../runtime/model/context.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { Invocation } from "../../runtime/model/interceptor.ts";
import { validateDelivered } from "../../runtime/model/schema/converted_json.ts";
import { validate } from "../../runtime/model/schema/schema.ts";
import type { ServerCall } from "../../runtime/server/server_call.ts";
import { ORIGINAL_PEER, type WatchedPeer } from "../../runtime/server/shortcuts.ts";
import { ipOf } from "../../runtime/system/peer_address.ts";
import { isPromise, isStream } from "../../runtime/util/async.ts";

/** The option `by` of a limit. */
export type KeyFunction = (ctx: Context, input: never) => unknown;

/**
 * Returns the key of a call or an event. It fails if `by` throws or returns no text, unless the input is to blame.
 *
 * @throws {TypeError} If the limit runs on a client.
 */
export function keyOf(call: Invocation, by: KeyFunction | undefined): string | Promise<string> {
  if (call.context === undefined) {
    throw new TypeError("limit belongs into interceptors, not callInterceptors");
  }
  const checked = (key: unknown): string => withoutPort(textOfKey(key), call.context!);
  try {
    const key = by?.(call.context, call.input as never);
    return isPromise(key) ? key.then(checked).catch((error) => keyAfterFailure(call, error)) : checked(key);
  } catch (error) {
    return keyAfterFailure(call, error);
  }
}

/** A client gets another port with each connection, so a limit by `ctx.peer.address` would let every request pass. */
function withoutPort(key: string, context: Context): string {
  if (!/:\d/.test(key)) return key;
  // For a cache, this is not the handler's look at the address.
  const peer = (context.peer as WatchedPeer)[ORIGINAL_PEER] ?? context.peer;
  return key.replaceAll(peer.address, () => ipOf(peer));
}

function textOfKey(key: unknown): string {
  if (key === undefined || key === null) return "";
  if (typeof key === "string") return key;
  throw new TypeError(`limit: by must return a text: it returned a value of type ${typeof key}`);
}

/**
 * `by` sees the input before the schema does. An input that does not fit goes on, to be refused with the schema's own error.
 * It is still counted, because an inner interceptor may repair it.
 */
async function keyAfterFailure(call: Invocation, error: unknown): Promise<string> {
  const { definition, subscription } = call.context as ServerCall;
  const schema = (definition ?? subscription)?.input;
  if (schema === undefined || error instanceof MuonError || isStream(call.input)) throw error;
  try {
    await (definition === undefined ? validateDelivered : validate)(schema, call.input, "input");
  } catch {
    return "";
  }
  throw error;
}
