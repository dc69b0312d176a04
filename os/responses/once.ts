/**
 * `once`: a call takes effect once, however often it is sent with the same idempotency key.
 *
 * @module
 */

import type { Detachment } from "../../runtime/client/detachment.ts";
import type { Context } from "../../runtime/model/context.ts";
import { applies } from "../../runtime/model/edition.ts";
import { isOfCall, MuonError, valueText } from "../../runtime/model/errors.ts";
import { isOwnError } from "../../runtime/model/own_errors.ts";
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
import type { Site } from "../../runtime/server/shortcuts.ts";
import { refusedValueOf } from "../../runtime/model/schema/schema.ts";
import { unlistedMetadata } from "./changing_fields.ts";
import { type Ending, ID, idempotencyKeys } from "./claims.ts";
import { digest } from "./digest.ts";
import { Reads, unwatched } from "./reads.ts";
import { RepeatingCaller } from "./repeats.ts";
import { replay, watchMetadata } from "./response.ts";
import { type By, checkFunction, checkShared, resultOf, shortcut, unfit } from "./shortcut.ts";
import { isFailure } from "./failures.ts";

/** Options of {@link once}. */
export interface OnceOptions {
  /** How long a key and its response are kept, in ms. With the edition, each repeat renews them. @default {24 hours} */
  readonly ttl?: number;
  /** Largest response that is kept, in bytes. The store may have a lower limit. @default {256 KiB} */
  readonly maxBytes?: number;
  /**
   * Returns whose call it is. Each result has its own keys, and nothing else then tells callers apart.
   *
   * @default {the account, also if it returns `undefined`}
   */
  readonly by?: By;
  /**
   * Returns what must be the same in a repeat, such as the ids of the tenant and the user in `ctx.values`. The result counts
   * in place of `ctx.values`, and of the claims and headers that nobody reads. Unlike `by`, it keeps the stored keys.
   *
   * @default {the values that the handler reads, also if it returns `undefined`}
   */
  readonly compare?: By;
  /** Whether a call without a key fails with `invalid_argument`. muon's client then creates no key. @default {false} */
  readonly required?: boolean;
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

/**
 * Runs a method at most once for each `Idempotency-Key` of an account, among all nodes that share a store. A repeat gets
 * the first response, and waits for it if necessary. It fails with `invalid_argument` if it differs in its input, in
 * its claims, or in something that the guards or the handler have read. If the first call failed unexpectedly or its node
 * died, a repeat fails with `aborted`, unless the method is `idempotent`.
 *
 * It must be the last interceptor of a method without streams, or the service does not start.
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
  const { ttl = ONCE.ttl, maxBytes = ONCE.maxBytes, by, compare, required = false } = options;
  checkShared("once", { ttl, maxBytes, by });
  checkFunction("once: compare", compare);
  if (typeof required !== "boolean") {
    throw new TypeError(`once: required must be true or false: current value is ${valueText(required)}`);
  }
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
      if (key === undefined) {
        if (required) throw keyMissing(name);
        return await handler(call);
      }
      const chosen = await resultOf("by", by?.(context));
      // If `compare` takes one cookie out of the header, the other cookies must not count.
      const compared = await resultOf("compare", Reads.of(context).unrecorded(() => compare?.(context)));
      const { owner, proof } = ownerOf(context, chosen);
      const input = digest(name, call.input, undefined);
      // A handler that ended with an impatient caller would leave the key without a response.
      const limit = context.deadline === undefined ? timeout : Math.max(timeout, context.remaining());
      const keys = call.use(idempotencyKeys);
      const found = await keys.claim(context, {
        key: `${call.service}/${digest(owner, key)}`,
        input,
        request: proof === undefined ? input : digest(name, call.input, proof),
        caller: chosen === undefined
          ? new RepeatingCaller(context, { key, mounted: site.edge || site.web === true })
          : undefined,
        compared: compared === undefined ? undefined : digest(key, compared),
        timeout: Math.min(limit, ONCE.longest),
        again: idempotent,
        ttl,
        renews: applies("renewedKeys", site.definition),
        maxBytes,
      });
      if ("response" in found) {
        context.setHeader({ "idempotent-replayed": "true" });
        return replay(found.response, context);
      }
      Reads.of(context).beginHandler(context);
      const metadata = watchMetadata(context);
      // A caller whose connection breaks will ask again, so the handler goes on.
      const detached = context.detach({ timeout: found.timeout });
      let output: unknown;
      try {
        output = await handler(withContext(call, detached));
      } catch (error) {
        await keys.end(found, endingOf(error, site, metadata()));
        throw error;
      } finally {
        ((detached as Context & Parent).calls as Detachment).finish();
      }
      await keys.end(found, { response: { output, ...metadata() } });
      return output;
    }

    return {
      respond,
      uses: idempotencyKeys,
      metadata: { [IDEMPOTENCY_KEY]: required ? KEY_REQUIRED : "true" },
    };
  }, { editionRows: (by ?? compare) === undefined ? ["repeatedBy", "renewedKeys"] : ["renewedKeys"] });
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

function keyMissing(endpoint: string): MuonError {
  const detail =
    `${endpoint} needs the header Idempotency-Key, or the call option idempotencyKey, such as a UUID`;
  return new MuonError("invalid_argument", detail, { id: ID });
}

/**
 * Returns whose keys a call uses, and the metadata that nodes of earlier releases compare. Nothing may be added to the
 * owner: a retry in which it differs, or which reaches such a node, would run again.
 */
function ownerOf(context: Context, chosen: string | undefined): { owner: unknown; proof?: unknown } {
  if (chosen !== undefined) return { owner: { by: chosen } };
  const { account, peer } = Reads.of(context);
  if (account !== undefined) return { owner: { account: account.id } };
  const metadata = unwatched(context.metadata);
  return { owner: [metadata.get("muon-account"), peer.identity], proof: unlistedMetadata(metadata) };
}

function endingOf(thrown: unknown, { definition, endpoint }: Site, metadata: object): Ending {
  if (!(thrown instanceof MuonError)) return { failure: "internal" };
  const inner: boolean = isOfCall(thrown as unknown);
  const isUnfit = refusedValueOf(thrown) === `input of ${endpoint.name}`;
  // The errors of muon's parts, such as a store, speak only of their own operation.
  if (!inner && (isUnfit || (thrown.notProcessed && !thrown.id.startsWith("muon.")))) return "no effect";
  if (isFailure(thrown)) return { failure: thrown.status };
  const { status, answered, notProcessed } = thrown;
  const reply = asReply(thrown, { entry: { service: definition, definition: endpoint }, over: false });
  const error = {
    ...thrown.toJSON(),
    status,
    answered,
    notProcessed,
    inner,
    ...isOwnError(reply) && { own: true },
  };
  return { response: { error, ...metadata } };
}

function withContext(call: Invocation, context: Context): Invocation {
  return new Proxy(call, { get: (_, name) => name === "context" ? context : Reflect.get(call, name) });
}
