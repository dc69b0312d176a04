/**
 * Finds the key under which a limit counts a call or an event.
 *
 * @module
 */

import { ACCOUNT } from "../../../runtime/server/guard.ts";
import type { Context } from "../../../runtime/base/model/context.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Invocation } from "../../../runtime/base/model/interceptor.ts";
import { validateDelivered } from "../../../runtime/base/schema/converted_json.ts";
import { validate } from "../../../runtime/base/schema/schema.ts";
import type { ServerCall } from "../../../runtime/server/server_call.ts";
import { ipOf } from "../../../runtime/base/http/peer_address.ts";
import { isPromise, isStream } from "../../../runtime/base/util/async.ts";

/** The type of a limit's option `by`, which returns the key under which a call or an event is counted. */
export type LimitKeyFunction = (ctx: Context, input: never) => unknown;

/**
 * Returns the key under which a call or an event is counted. Fails if `by` throws or returns a key that is not a
 * string, unless the input is invalid: then the key is empty.
 *
 * @throws {TypeError} If the limit runs on a client.
 */
export function limitKeyOf(call: Invocation, by: LimitKeyFunction | undefined): string | Promise<string> {
  if (call.context === undefined) {
    throw new TypeError("limit belongs into interceptors, not callInterceptors");
  }
  const normalizeKey = (key: unknown): string => withIssuer(withoutPort(textOfKey(key), call.context!), call);
  try {
    const key = by?.(call.context, call.input as never);
    return isPromise(key)
      ? key.then(normalizeKey).catch((error) => keyAfterFailure(call, error))
      : normalizeKey(key);
  } catch (error) {
    return keyAfterFailure(call, error);
  }
}

/** Adds the issuer to a key that is the id of the caller's account, if another issuer may give out the same id. */
function withIssuer(key: string, { values }: Invocation): string {
  const account = values.get(ACCOUNT);
  return account?.issuer !== undefined && key === account.id ? `${key} ${account.issuer}` : key;
}

/**
 * Replaces the peer's address in a key with its IP address. A client gets a new port with each connection, so a limit
 * by `ctx.peer.address` would otherwise admit every request.
 */
function withoutPort(key: string, { peer }: Context): string {
  if (!/:\d/.test(key)) return key;
  return key.replaceAll(peer.address, () => ipOf(peer));
}

function textOfKey(key: unknown): string {
  if (key === undefined || key === null) return "";
  if (typeof key === "string") return key;
  throw new TypeError(`limit: by must return a text: it returned a value of type ${typeof key}`);
}

/**
 * Handles an error of `by`. If the input is invalid, returns an empty key, so that the call continues and fails with the
 * schema's own error. The call is still counted, because an inner interceptor may repair the input. Any other error is
 * rethrown.
 */
async function keyAfterFailure(call: Invocation, error: unknown): Promise<string> {
  try {
    await checkInputAfterFailure(call, error);
  } catch {
    return "";
  }
  throw error;
}

/**
 * Throws the schema's error if an invalid input may be why a function of a limit has failed. These functions get the
 * input before the schema has validated it.
 */
export async function checkInputAfterFailure(call: Invocation, error: unknown): Promise<void> {
  const { definition, subscription } = call.context as ServerCall;
  const schema = (definition ?? subscription)?.input;
  if (schema === undefined || error instanceof MuonError || isStream(call.input)) return;
  await (definition === undefined ? validateDelivered : validate)(schema, call.input, "input");
}
