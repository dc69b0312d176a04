/**
 * `once`: a call takes effect once, however often it is sent with the same idempotency key.
 *
 * @module
 */

import type { Detachment } from "../../runtime/client/detachment.ts";
import type { Context } from "../../runtime/model/context.ts";
import { declaredOf } from "../../runtime/model/declared_detail.ts";
import { isOfCall, MuonError, type Status } from "../../runtime/model/errors.ts";
import { IDEMPOTENCY_KEY, IDEMPOTENCY_KEY_RULE, isIdempotencyKey } from "../../runtime/model/idempotency.ts";
import type { Handler, Interceptor, Invocation } from "../../runtime/model/interceptor.ts";
import { checkNames } from "../../runtime/model/policy.ts";
import type { Parent } from "../../runtime/server/server_call.ts";
import { ACCOUNT } from "../../runtime/events/event_credentials.ts";
import { type Ending, ID, idempotencyKeys } from "./claims.ts";
import { digest } from "./digest.ts";
import { replay, watchMetadata } from "./response.ts";
import { type By, checkShared, chosenOwner, marksOf, namesOf, shortcut, unfit } from "./shortcut.ts";

/** Options of {@link once}. */
export interface OnceOptions {
  /** How long a key and its response are kept, in ms. @default {24 hours} */
  readonly ttl?: number;
  /** Largest response that is kept, in bytes. The store may have a lower limit. @default {256 KiB} */
  readonly maxBytes?: number;
  /** Returns whose call it is. Each has its own keys. @default {the account, also if it returns `undefined`} */
  readonly by?: By;
}

/** The defaults of {@link once}. */
export const ONCE = {
  ttl: 86_400_000,
  maxBytes: 262_144,
  /** Least time of a handler whose method has no timeout, in ms. */
  timeout: 30_000,
  /** Longest time of any handler, in ms. */
  longest: 86_400_000,
} as const;

/** Statuses that say nothing about what the handler has done. */
const FAILURES: readonly Status[] = [
  "canceled",
  "unknown",
  "deadline_exceeded",
  "resource_exhausted",
  "internal",
  "unavailable",
  "data_loss",
];

/**
 * Runs a method at most once for each `Idempotency-Key` of an account, among all nodes that share a store. A repeat gets
 * the first response, and waits for it if necessary. With another input it fails with `invalid_argument`. If the first
 * call failed unexpectedly or its node died, a repeat fails with `aborted`, unless the method is `idempotent`.
 *
 * It must be the last interceptor of a method without streams, or the service does not start.
 *
 * @throws {TypeError | RangeError} If an option is invalid.
 *
 * @example
 * ```ts
 * @Method({ input: Order, http: "POST /orders", interceptors: [allow("orders:write"), once()] })
 * ```
 */
export function once(options: OnceOptions = {}): Interceptor {
  checkNames(options, { names: ["ttl", "maxBytes", "by"], of: "once" });
  const { ttl = ONCE.ttl, maxBytes = ONCE.maxBytes, by } = options;
  checkShared("once", { ttl, maxBytes, by });
  return shortcut("once", (site) => {
    const { name, idempotent, timeout = ONCE.timeout } = site.endpoint;
    if (site.definition.forward.some((key) => key.toLowerCase() === IDEMPOTENCY_KEY)) {
      throw unfit(
        site,
        `once() does not work with "${IDEMPOTENCY_KEY}" in forward: inner calls need keys of their own`,
      );
    }

    async function respond(call: Invocation, handler: Handler): Promise<unknown> {
      const context = call.context!;
      const key = keyOf(context);
      if (key === undefined) return await handler(call);
      const { owner, proof } = await callerOf(context, by);
      // A handler that ended with an impatient caller would leave the key without a response.
      const limit = context.deadline === undefined ? timeout : Math.max(timeout, context.remaining());
      const keys = call.use(idempotencyKeys);
      const found = await keys.claim(context, {
        key: `${call.service}/${digest(owner, key)}`,
        request: digest(name, call.input, proof),
        timeout: Math.min(limit, ONCE.longest),
        again: idempotent,
        ttl,
        maxBytes,
      });
      if ("response" in found) {
        context.setHeader({ "idempotent-replayed": "true" });
        return replay(found.response, context);
      }
      const metadata = watchMetadata(context);
      // A caller whose connection breaks will ask again, so the handler goes on.
      const detached = context.detach({ timeout: found.timeout });
      let output: unknown;
      try {
        output = await handler(withContext(call, detached));
      } catch (error) {
        await keys.end(found, endingOf(error, name, metadata()));
        throw error;
      } finally {
        ((detached as Context & Parent).calls as Detachment).finish();
      }
      await keys.end(found, { response: { output, ...metadata() } });
      return output;
    }

    return { respond, uses: idempotencyKeys, metadata: { [IDEMPOTENCY_KEY]: "true" } };
  });
}

function keyOf({ metadata }: Context): string | undefined {
  const given = metadata.get(IDEMPOTENCY_KEY);
  if (given === undefined) return undefined;
  // The IETF's draft has quotes around the key, and most clients send none.
  const key = given.replace(/^"(.*)"$/, "$1");
  if (isIdempotencyKey(key)) return key;
  const detail = `The Idempotency-Key must be ${IDEMPOTENCY_KEY_RULE}, such as a UUID`;
  throw new MuonError("invalid_argument", detail, { id: ID });
}

/**
 * Without a verified account, a repeat must have the same metadata. That is no part of the owner: after the renewal of
 * a token, the call would run again.
 */
async function callerOf(context: Context, by: By | undefined): Promise<{ owner: unknown; proof?: unknown }> {
  const chosen = await chosenOwner(by, context);
  if (chosen !== undefined) return { owner: { by: chosen } };
  const account = context.values.get(ACCOUNT)?.id;
  if (account !== undefined) return { owner: { account } };
  return { owner: namesOf(context), proof: marksOf(context) };
}

function endingOf(thrown: unknown, endpoint: string, metadata: object): Ending {
  if (!(thrown instanceof MuonError)) return { failure: "internal" };
  const inner: boolean = isOfCall(thrown as unknown);
  const isUnfit = thrown.detail.startsWith(`The input of ${endpoint} does not fit its schema`);
  // The errors of muon's parts, such as a store, speak only of their own operation.
  if (!inner && (isUnfit || (thrown.notProcessed && !thrown.id.startsWith("muon.")))) return "no effect";
  if (declaredOf(thrown) === undefined && FAILURES.includes(thrown.status)) return { failure: thrown.status };
  const { status, answered, notProcessed } = thrown;
  return { response: { error: { ...thrown.toJSON(), status, answered, notProcessed, inner }, ...metadata } };
}

function withContext(call: Invocation, context: Context): Invocation {
  return new Proxy(call, { get: (_, name) => name === "context" ? context : Reflect.get(call, name) });
}
