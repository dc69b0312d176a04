/**
 * The interceptor `once`, which makes a call take effect once, however often it is sent with the same idempotency key.
 *
 * @module
 */

import type { Detachment } from "../../runtime/client/detachment.ts";
import { ACCOUNT, type ShortcutTarget } from "../../runtime/server/guard.ts";
import { issuerOf } from "../auth/account_issuer.ts";
import type { Context } from "../../runtime/base/model/context.ts";
import { isOfCall, MuonError, originOf, valueText } from "../../runtime/base/model/errors.ts";
import { isRaisedByMuon } from "../../runtime/base/model/own_errors.ts";
import {
  IDEMPOTENCY_KEY,
  IDEMPOTENCY_KEY_RULE,
  isIdempotencyKey,
  KEY_LIFETIME,
  KEY_MAY_BE_FORGOTTEN,
  KEY_REQUIRED,
} from "../../runtime/base/model/idempotency.ts";
import type { Handler, Interceptor, Invocation } from "../../runtime/base/model/interceptor.ts";
import { checkNames } from "../../runtime/base/model/policy.ts";
import { asReply } from "../../runtime/server/server.ts";
import type { Parent } from "../../runtime/server/server_call.ts";
import { type HandlerOutcome, idempotencyKeys, ONCE_ID } from "./internal/claims.ts";
import { digest } from "./digest.ts";
import { replayResponse, watchMetadata } from "./internal/response.ts";
import {
  awaitOptionResult,
  type By,
  callerExample,
  checkFunctionOption,
  checkShortcutOptions,
  createShortcutInterceptor,
  unsuitableMethodError,
} from "./shortcut.ts";
import { isUnexpectedFailure } from "./failures.ts";

/** Options of {@link once}. */
export interface OnceOptions {
  /**
   * How long a key and its response are stored after the last call with that key, in ms. The key of a workflow's step is
   * stored for as long as that step can be retried, if that is longer. @default {24 hours}
   */
  readonly ttl?: number;
  /** The maximum size of a stored response, in bytes. The store may have a lower limit. @default {256 KiB} */
  readonly maxBytes?: number;
  /**
   * Returns a string with all that identifies the caller, such as the tenant and the user. Each result has its own set
   * of idempotency keys. If the result is `undefined`, the keys are those of the caller's account, and only `compare`
   * can admit a repeat. Either `by` or `compare` must be set.
   */
  readonly by?: By;
  /**
   * Returns a string with all that identifies the caller, which must be the same in a repeated call. Unlike `by`, it
   * does not choose the set of keys. So if you add or change this option, no retry runs the method again.
   */
  readonly compare?: By;
  /**
   * Whether a call without a key fails with `invalid_argument`. If so, muon's client does not generate a key by itself.
   * @default {false}
   */
  readonly required?: boolean;
}

/** The defaults of {@link once}. */
export const ONCE_DEFAULTS = {
  ttl: 86_400_000,
  maxBytes: 262_144,
  /** The minimum time that a handler gets if its method has no timeout, in ms. */
  timeout: 30_000,
  /** The maximum time that any handler gets, in ms. */
  longest: 86_400_000,
} as const;

const unknownCallersProblem = (): string =>
  "once() must say who may repeat a call. Add compare, and return a text with all that identifies the caller: " +
  `compare: ${
    callerExample("accountOf(ctx)?.id")
  }. compare keeps the stored keys. With by, a call that is retried across the deployment ` +
  "runs again";

/**
 * Runs a method at most once for each `Idempotency-Key` of a caller, among all nodes that share a store. A repeated
 * call gets the first call's response, and waits for it if necessary. The repeated call fails with `invalid_argument`
 * if it differs in its input or in the result of `compare`, and with `aborted` if neither `by` nor `compare` identifies
 * its caller. It also fails with `aborted` if the first call failed unexpectedly or its node died, unless the method is
 * `idempotent`.
 *
 * `once` must be the last interceptor of a method that has no streams. Otherwise the service does not start.
 *
 * @throws {TypeError | RangeError} If an option is invalid.
 *
 * @example
 * ```ts
 * // `tenantOf` is your own function.
 * const callerOf = (ctx: Context) => JSON.stringify([tenantOf(ctx), accountOf(ctx)!.id]);
 *
 * @Method({ input: Order, interceptors: [allow("orders:write"), once({ by: callerOf })] })
 * ```
 */
export function once(options: OnceOptions = {}): Interceptor {
  checkNames(options, { names: ["ttl", "maxBytes", "by", "compare", "required"], of: "once" });
  const { ttl = ONCE_DEFAULTS.ttl, maxBytes = ONCE_DEFAULTS.maxBytes, by, compare, required = false } =
    options;
  checkShortcutOptions("once", { ttl, maxBytes, by });
  checkFunctionOption("once: compare", compare);
  if (typeof required !== "boolean") {
    throw new TypeError(`once: required must be true or false: current value is ${valueText(required)}`);
  }
  return createShortcutInterceptor("once", (site) => {
    const { name, idempotent, timeout = ONCE_DEFAULTS.timeout } = site.endpoint;
    if ((by ?? compare) === undefined) throw unsuitableMethodError(site, unknownCallersProblem());
    if (site.definition.forward.some((key) => key.toLowerCase() === IDEMPOTENCY_KEY)) {
      throw unsuitableMethodError(
        site,
        `once() does not work with "${IDEMPOTENCY_KEY}" in forward: inner calls need keys of their own`,
      );
    }

    async function respond(call: Invocation, handler: Handler): Promise<unknown> {
      const context = call.context!;
      const key = idempotencyKeyOf(context);
      if (key === undefined) {
        if (required) throw missingKeyError(name);
        return await handler(call);
      }
      const callerKey = await awaitOptionResult("by", by?.(context));
      const comparedValue = await awaitOptionResult("compare", compare?.(context));
      // Give the handler at least its full timeout. If it ended at a caller's shorter deadline, the key would be left
      // without a response.
      const handlerTimeout = context.deadline === undefined
        ? timeout
        : Math.max(timeout, context.remaining());
      const keyStore = call.use(idempotencyKeys);
      const claimOrResponse = await keyStore.claim(context, {
        key: `${call.service}/${digest(ownerOf(context, callerKey), key)}`,
        // The third value is part of each stored digest.
        input: digest(name, call.input, undefined),
        issuer: issuerDigestOf(context),
        hasSeveralIssuers: issuerOf(context) !== undefined,
        isKeyOfCaller: callerKey !== undefined,
        compared: comparedValue === undefined ? undefined : digest(key, comparedValue),
        timeout: Math.min(handlerTimeout, ONCE_DEFAULTS.longest),
        mayRerun: idempotent,
        ttl,
        lifetime: lifetimeOf(context),
        mayBeForgotten: context.metadata.get(KEY_MAY_BE_FORGOTTEN) === "true",
        maxBytes,
      });
      if ("response" in claimOrResponse) {
        context.setHeader({ "idempotent-replayed": "true" });
        return replayResponse(claimOrResponse.response, context);
      }
      const getAddedMetadata = watchMetadata(context);
      // Let the handler continue if the caller disconnects, because that caller will retry.
      const detachedContext = context.detach({ timeout: claimOrResponse.timeout });
      let output: unknown;
      try {
        output = await handler(withContext(call, detachedContext));
      } catch (error) {
        await keyStore.end(claimOrResponse, outcomeOfError(error, site, getAddedMetadata()));
        throw error;
      } finally {
        ((detachedContext as Context & Parent).calls as Detachment).finish();
      }
      await keyStore.end(claimOrResponse, { response: { output, ...getAddedMetadata() } });
      return output;
    }

    return {
      respond,
      uses: idempotencyKeys,
      metadata: { [IDEMPOTENCY_KEY]: required ? KEY_REQUIRED : "true" },
    };
  });
}

function idempotencyKeyOf({ metadata }: Context): string | undefined {
  const headerValue = metadata.get(IDEMPOTENCY_KEY);
  if (headerValue === undefined) return undefined;
  // Accept the key with or without quotes. The IETF draft has quotes around the key, but most clients send none.
  const key = headerValue.replace(/^"(.*)"$/, "$1");
  if (isIdempotencyKey(key)) return key;
  const detail = `The Idempotency-Key must be ${IDEMPOTENCY_KEY_RULE}, such as a UUID`;
  throw new MuonError("invalid_argument", detail, { id: ONCE_ID });
}

/** Returns for how long the caller may repeat its call, in ms, if it has said so. Callers from outside cannot. */
function lifetimeOf({ metadata }: Context): number | undefined {
  const lifetime = Number(metadata.get(KEY_LIFETIME));
  return lifetime > 0 ? Math.ceil(lifetime) : undefined;
}

function missingKeyError(endpoint: string): MuonError {
  const detail =
    `${endpoint} needs the header Idempotency-Key, or the call option idempotencyKey, such as a UUID`;
  return new MuonError("invalid_argument", detail, { id: ONCE_ID });
}

/**
 * Returns the owner of a call's idempotency key, which is part of the stored key. Never change the result: the handler
 * would run again for a retry across the upgrade.
 */
function ownerOf({ values, metadata, peer }: Context, callerKey: string | undefined): unknown {
  if (callerKey !== undefined) return { by: callerKey };
  const account = values.get(ACCOUNT);
  return account === undefined ? [metadata.get("muon-account"), peer.identity] : { account: account.id };
}

/**
 * Returns the digest of the caller's issuer. An identity provider counts even while it is the only one, because the
 * program may accept a second one tomorrow. muon's own tokens have no URL as their issuer, and are never one of several.
 */
function issuerDigestOf(context: Context): string | undefined {
  const named = context.values.get(ACCOUNT)?.claims?.iss;
  const issuer = issuerOf(context) ?? (URL.canParse(String(named)) ? named : undefined);
  return issuer === undefined ? undefined : digest(issuer).slice(0, 32);
}

function outcomeOfError(
  thrown: unknown,
  { definition, endpoint }: ShortcutTarget,
  metadata: object,
): HandlerOutcome {
  if (!(thrown instanceof MuonError)) return { failure: "internal" };
  const isFromInnerCall: boolean = isOfCall(thrown as unknown);
  const isInvalidInput = originOf(thrown).refusedValue === `input of ${endpoint.name}`;
  // Ignore `notProcessed` in errors of muon's components, such as a store. There it describes only that component's
  // operation, not the whole handler.
  if (!isFromInnerCall && (isInvalidInput || (thrown.notProcessed && !thrown.id.startsWith("muon.")))) {
    return "no effect";
  }
  if (isUnexpectedFailure(thrown)) return { failure: thrown.status };
  const { status, answered, notProcessed } = thrown;
  const reply = asReply(thrown, { entry: { service: definition, definition: endpoint }, over: false });
  const error = {
    ...thrown.toJSON(),
    status,
    answered,
    notProcessed,
    inner: isFromInnerCall,
    ...isRaisedByMuon(reply) && { own: true },
  };
  return { response: { error, ...metadata } };
}

function withContext(call: Invocation, context: Context): Invocation {
  return new Proxy(call, { get: (_, name) => name === "context" ? context : Reflect.get(call, name) });
}
