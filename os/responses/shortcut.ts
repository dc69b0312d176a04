/**
 * The common code of the shortcuts `once` and `cached`, which are interceptors that can respond without running the
 * handler. It checks where they are listed, and how they identify the caller.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import { valueText } from "../../runtime/base/model/errors.ts";
import { ownError } from "../../runtime/base/model/own_errors.ts";
import type { Handler, Interceptor, Invocation } from "../../runtime/base/model/interceptor.ts";
import type { AnyResource } from "../../runtime/base/model/resource.ts";
import { uploadOf } from "../../runtime/base/model/http_route.ts";
import { completeInvocationOf } from "../../runtime/server/server.ts";
import { withMembers } from "../../runtime/server/served.ts";
import type { Shortcut, ShortcutTarget } from "../../runtime/server/guard.ts";
import { isStream } from "../../runtime/base/util/async.ts";

/** Returns a string that identifies the caller, or `undefined` if the caller is unknown. */
export type By = (ctx: Context) => string | undefined | Promise<string | undefined>;

/** The behaviour that `once` or `cached` adds to one method. */
export interface InstalledShortcut {
  /** Responds to a call, with or without the handler. */
  respond(call: Invocation, handler: Handler): unknown;
  /** The resource that the shortcut needs. The service checks that the resource is ready before it listens. */
  readonly uses: AnyResource;
  /** Metadata that is added to the method's record in the registry. @default {none} */
  readonly metadata?: Readonly<Record<string, string>>;
  /** Topics that each node subscribes to, and their handler. @default {none} */
  readonly events?: { readonly topics: readonly string[]; handle(event: unknown, context: Context): unknown };
}

/**
 * Returns an interceptor that works only as the last interceptor of a method, and fails the startup in any other
 * position. It can skip the handler, so no interceptor may follow it: that interceptor might be a guard.
 *
 * @param install Sets up the shortcut for one method. It throws the error of {@link unsuitableMethodError} if the method is not
 *   suitable.
 */
export function createShortcutInterceptor(
  name: string,
  install: (site: ShortcutTarget) => InstalledShortcut,
): Interceptor {
  const ruleText = "must be the last in the interceptors of a method, so that it bypasses no guard";
  const throwIfMisplaced: Interceptor = () => {
    throw new TypeError(
      `${name}() ${ruleText}. It cannot be an interceptor of a service, a subscription or a client`,
    );
  };
  const installShortcut: Shortcut["installShortcut"] = (site) => {
    const { definition, endpoint, implementation } = site;
    const { interceptors = [], kind = "unary" } = endpoint;
    if (interceptors.indexOf(throwIfMisplaced) < interceptors.length - 1) {
      const hasSecond = "installShortcut" in Object(interceptors.at(-1));
      const advice = hasSecond
        ? ". A method can have one once() or cached(), and a subclass inherits that of its base class"
        : "";
      throw unsuitableMethodError(site, `${name}() ${ruleText}${advice}`);
    }
    if (kind !== "unary" || uploadOf(endpoint.metadata) !== undefined) {
      throw unsuitableMethodError(site, `${name}() does not work with streams`);
    }
    const { respond, uses, metadata, events } = install(site);
    const refuseStream = (value: unknown): unknown => {
      if (!isStream(value)) return value;
      const detail = `${endpoint.name} has ${name}(), which does not work with streams`;
      throw ownError("unimplemented", detail);
    };
    const interceptor: Interceptor = (next) => {
      const handler: Handler = async (call) => refuseStream(await next(call));
      return (call) => (refuseStream(call.input), respond(completeInvocationOf(call), handler));
    };
    const updatedEndpoint = {
      ...endpoint,
      interceptors: interceptors.with(-1, interceptor),
      metadata: { ...endpoint.metadata, ...metadata },
    };
    const member = `${name}_${endpoint.member}`;
    return {
      definition: {
        ...definition,
        endpoints: definition.endpoints.map((candidate) =>
          candidate === endpoint ? updatedEndpoint : candidate
        ),
        subscriptions: [
          ...definition.subscriptions,
          ...events?.topics.map((topic) => ({ topic, member, everyNode: true })) ?? [],
        ],
        uses: [...definition.uses ?? [], uses],
      },
      implementation: events?.topics.length
        ? withMembers(implementation, { [member]: events.handle })
        : implementation,
    };
  };
  return Object.assign(throwIfMisplaced, { installShortcut });
}

/** Returns the error for a method on which `once` or `cached` cannot work. */
export function unsuitableMethodError({ definition, endpoint }: ShortcutTarget, problem: string): TypeError {
  return new TypeError(`Cannot serve "${definition.name}": member "${endpoint.member}": ${problem}`);
}

/**
 * Validates the options that `once` and `cached` have in common.
 *
 * @throws {TypeError | RangeError} If an option is invalid.
 */
export function checkShortcutOptions(
  name: string,
  { ttl, maxBytes, by }: { readonly ttl: number; readonly maxBytes: number; readonly by: By | undefined },
): void {
  if (!(Number.isFinite(ttl) && ttl >= 1 && ttl <= 365 * 86_400_000)) {
    throw new RangeError(`${name}: ttl must be from 1 ms to a year: current value is ${valueText(ttl)}`);
  }
  if (!(Number.isSafeInteger(maxBytes) && maxBytes > 0)) {
    throw new RangeError(
      `${name}: maxBytes must be a whole number above 0: current value is ${valueText(maxBytes)}`,
    );
  }
  checkFunctionOption(`${name}: by`, by);
}

/** @throws {TypeError} If an option is set to something other than a function. */
export function checkFunctionOption(option: string, value: unknown): void {
  if (value !== undefined && typeof value !== "function") {
    throw new TypeError(`${option} must be a function: current value is ${valueText(value)}`);
  }
}

/** Awaits and checks what the option `by` or `compare` has returned for a call. */
export async function awaitOptionResult(option: string, returned: unknown): Promise<string | undefined> {
  const result = await returned;
  if (result === undefined || typeof result === "string") return result;
  throw new TypeError(`${option} must return a text: it returned a value of type ${typeof result}`);
}

/**
 * Returns the function that a refusal offers for `by` or `compare`. It does not compile until the program has said where
 * its tenant is, because muon cannot know that, and the user alone would give one tenant the response of another.
 *
 * @param user The code for the user.
 */
export function callerExample(user: string): string {
  return `(ctx) => accountOf(ctx) && JSON.stringify([tenantOf(ctx), ${user}]). ` +
    "Write tenantOf yourself, and leave it out only if you have no tenants";
}
