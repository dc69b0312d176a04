/**
 * What `once` and `cached` share: where they may be listed, and whose call it is.
 *
 * @module
 */

import type { Context } from "../../runtime/model/context.ts";
import type { LeavesRows } from "../../runtime/model/edition.ts";
import { valueText } from "../../runtime/model/errors.ts";
import { ownError } from "../../runtime/model/own_errors.ts";
import type { Handler, Interceptor, Invocation } from "../../runtime/model/interceptor.ts";
import type { AnyResource } from "../../runtime/model/resource.ts";
import { wholeCall } from "../../runtime/server/copied_calls.ts";
import { withMembers } from "../../runtime/server/served.ts";
import type { Shortcut, Site, WithOutermost } from "../../runtime/server/shortcuts.ts";
import { isStream } from "../../runtime/util/async.ts";
import { recordReads } from "./reads.ts";

/** Returns whose call it is; `undefined`: the default applies. */
export type By = (ctx: Context) => string | undefined | Promise<string | undefined>;

/** What a shortcut does for one method. */
export interface Installed {
  /** Responds to a call, with or without the handler. */
  respond(call: Invocation, handler: Handler): unknown;
  /** The service checks it before it listens. */
  readonly uses: AnyResource;
  /** Added to the method's record. @default {none} */
  readonly metadata?: Readonly<Record<string, string>>;
  /** Topics that each node subscribes to, and their handler. @default {none} */
  readonly events?: { readonly topics: readonly string[]; handle(event: unknown, context: Context): unknown };
}

/**
 * Returns an interceptor that works only as the last one of a method, and fails the start anywhere else. Any interceptor
 * may be a guard, so none may come after it.
 *
 * @param install Throws {@link unfit} if the method is not suitable.
 * @param unwritten The rows of the edition that ask for an option which the shortcut lacks.
 */
export function shortcut(
  name: string,
  install: (site: Site) => Installed,
  unwritten: LeavesRows = {},
): Interceptor {
  const rule = "must be the last in the interceptors of a method, so that it bypasses no guard";
  const misplaced: Interceptor = () => {
    throw new TypeError(
      `${name}() ${rule}. It cannot be an interceptor of a service, a subscription or a client`,
    );
  };
  const installShortcut: Shortcut["installShortcut"] = (site) => {
    const { definition, endpoint, implementation } = site;
    const { interceptors = [], kind = "unary" } = endpoint;
    if (interceptors.indexOf(misplaced) < interceptors.length - 1) throw unfit(site, `${name}() ${rule}`);
    if (kind !== "unary") throw unfit(site, `${name}() does not work with streams`);
    const { respond, uses, metadata, events } = install(site);
    const single = (value: unknown): unknown => {
      if (!isStream(value)) return value;
      const detail = `${endpoint.name} has ${name}(), which does not work with streams`;
      throw ownError("unimplemented", detail);
    };
    const working: Interceptor = (next) => {
      const handler: Handler = async (call) => single(await next(call));
      return (call) => (single(call.input), respond(wholeCall(call), handler));
    };
    const changed = {
      ...endpoint,
      interceptors: interceptors.with(
        -1,
        Object.assign(working, { outermost: recordReads } satisfies WithOutermost, unwritten),
      ),
      metadata: { ...endpoint.metadata, ...metadata },
    };
    const member = `${name}_${endpoint.member}`;
    return {
      definition: {
        ...definition,
        endpoints: definition.endpoints.map((one) => one === endpoint ? changed : one),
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
  return Object.assign(misplaced, { installShortcut });
}

/** Returns the error for a method on which a shortcut cannot work. */
export function unfit({ definition, endpoint }: Site, problem: string): TypeError {
  return new TypeError(`Cannot serve "${definition.name}": member "${endpoint.member}": ${problem}`);
}

/**
 * Checks the options that both shortcuts have.
 *
 * @throws {TypeError | RangeError} If one is invalid.
 */
export function checkShared(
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
  checkFunction(`${name}: by`, by);
}

/** @throws {TypeError} If an option is set to something other than a function. */
export function checkFunction(option: string, value: unknown): void {
  if (value !== undefined && typeof value !== "function") {
    throw new TypeError(`${option} must be a function: current value is ${valueText(value)}`);
  }
}

/** Awaits and checks what the option `by` or `compare` has returned for a call. */
export async function resultOf(option: string, returned: unknown): Promise<string | undefined> {
  const result = await returned;
  if (result === undefined || typeof result === "string") return result;
  throw new TypeError(`${option} must return a text: it returned a value of type ${typeof result}`);
}
