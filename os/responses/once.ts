/**
 * The interceptor `once`, which makes a call take effect once, however often it is sent with the same idempotency key.
 *
 * @module
 */

import type { Detachment } from "../../runtime/client/detachment.ts";
import type { Context } from "../../runtime/model/context.ts";
import { applies } from "../../runtime/model/edition.ts";
import { isOfCall, MuonError, valueText } from "../../runtime/model/errors.ts";
import { isRaisedByMuon } from "../../runtime/model/own_errors.ts";
import {
  IDEMPOTENCY_KEY,
  IDEMPOTENCY_KEY_RULE,
  isIdempotencyKey,
  KEY_REQUIRED,
} from "../../runtime/model/idempotency.ts";
import type { Handler, Interceptor, Invocation } from "../../runtime/model/interceptor.ts";
import { checkNames } from "../../runtime/model/policy.ts";
import { asReply } from "../../runtime/server/reply_error.ts";
import type { Parent } from "../../runtime/server/server_call.ts";
import type { ShortcutTarget } from "../../runtime/server/shortcuts.ts";
import { refusedValueOf } from "../../runtime/model/schema/schema.ts";
import { stableMetadataOf } from "./changing_fields.ts";
import { type HandlerOutcome, idempotencyKeys, ONCE_ID } from "./claims.ts";
import { digest } from "./digest.ts";
import { CallerReads, unwatchedMetadataOf } from "./reads.ts";
import { IdempotencyKeyCaller } from "./repeats.ts";
import { replayResponse, watchMetadata } from "./response.ts";
import {
  awaitOptionResult,
  type By,
  checkFunctionOption,
  checkShortcutOptions,
  createShortcutInterceptor,
  unsuitableMethodError,
} from "./shortcut.ts";
import { isUnexpectedFailure } from "./failures.ts";

/** Options of {@link once}. */
export interface OnceOptions {
  /**
   * How long a key and its response are stored, in ms. If the service has an `edition`, each repeated call restarts
   * this time. @default {24 hours}
   */
  readonly ttl?: number;
  /** The maximum size of a stored response, in bytes. The store may have a lower limit. @default {256 KiB} */
  readonly maxBytes?: number;
  /**
   * Returns a string that identifies the caller. Each result has its own set of idempotency keys, and callers with the
   * same result are not distinguished in any other way.
   *
   * @default {the account, which also applies if `by` returns `undefined`}
   */
  readonly by?: By;
  /**
   * Returns a string that must be the same in a repeated call, such as the ids of the tenant and the user in
   * `ctx.values`. The result is compared instead of `ctx.values`, and instead of the claims and headers that no code
   * reads. Unlike adding `by`, adding this option leaves the stored keys valid.
   *
   * @default {the values that the handler reads, which also applies if `compare` returns `undefined`}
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

/**
 * Runs a method at most once for each `Idempotency-Key` of an account, among all nodes that share a store. A repeated
 * call gets the first call's response, and waits for it if necessary. The repeated call fails with `invalid_argument`
 * if it differs in its input, in its claims, or in something that the guards or the handler have read. If the first
 * call failed unexpectedly or its node died, a repeated call fails with `aborted`, unless the method is `idempotent`.
 *
 * `once` must be the last interceptor of a method that has no streams. Otherwise the service does not start.
 *
 * @throws {TypeError | RangeError} If an option is invalid.
 *
 * @example
 * ```ts
 * @Method({ input: Order, interceptors: [allow("orders:write"), once({ by: (ctx) => accountOf(ctx)!.id })] })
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
      // Do not record what `compare` reads. If it takes one cookie from the header, the other cookies must not be
      // compared.
      const comparedValue = await awaitOptionResult(
        "compare",
        CallerReads.of(context).unrecorded(() => compare?.(context)),
      );
      const { owner, proof: comparedMetadata } = ownerOf(context, callerKey);
      const inputDigest = digest(name, call.input, undefined);
      // Give the handler at least its full timeout. If it ended at a caller's shorter deadline, the key would be left
      // without a response.
      const handlerTimeout = context.deadline === undefined
        ? timeout
        : Math.max(timeout, context.remaining());
      const keyStore = call.use(idempotencyKeys);
      const claimOrResponse = await keyStore.claim(context, {
        key: `${call.service}/${digest(owner, key)}`,
        input: inputDigest,
        request: comparedMetadata === undefined ? inputDigest : digest(name, call.input, comparedMetadata),
        caller: callerKey === undefined
          ? new IdempotencyKeyCaller(context, { key, mounted: site.edge || site.web === true })
          : undefined,
        compared: comparedValue === undefined ? undefined : digest(key, comparedValue),
        timeout: Math.min(handlerTimeout, ONCE_DEFAULTS.longest),
        mayRerun: idempotent,
        ttl,
        renewsTtl: applies("renewedKeys", site.definition),
        maxBytes,
      });
      if ("response" in claimOrResponse) {
        context.setHeader({ "idempotent-replayed": "true" });
        return replayResponse(claimOrResponse.response, context);
      }
      CallerReads.of(context).beginHandler(context);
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
  }, { editionRows: (by ?? compare) === undefined ? ["repeatedBy", "renewedKeys"] : ["renewedKeys"] });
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

function missingKeyError(endpoint: string): MuonError {
  const detail =
    `${endpoint} needs the header Idempotency-Key, or the call option idempotencyKey, such as a UUID`;
  return new MuonError("invalid_argument", detail, { id: ONCE_ID });
}

/**
 * Returns the `owner`, which scopes a call's idempotency keys, and as `proof` the metadata that nodes of earlier
 * releases compare. Never add anything to the owner: the handler would run again for a retry that differs in the
 * addition, or that reaches a node of an earlier release.
 */
function ownerOf(context: Context, callerKey: string | undefined): { owner: unknown; proof?: unknown } {
  if (callerKey !== undefined) return { owner: { by: callerKey } };
  const { account, peer } = CallerReads.of(context);
  if (account !== undefined) return { owner: { account: account.id } };
  const metadata = unwatchedMetadataOf(context.metadata);
  return { owner: [metadata.get("muon-account"), peer.identity], proof: stableMetadataOf(metadata) };
}

function outcomeOfError(
  thrown: unknown,
  { definition, endpoint }: ShortcutTarget,
  metadata: object,
): HandlerOutcome {
  if (!(thrown instanceof MuonError)) return { failure: "internal" };
  const isFromInnerCall: boolean = isOfCall(thrown as unknown);
  const isInvalidInput = refusedValueOf(thrown) === `input of ${endpoint.name}`;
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
