/**
 * The additional arguments that runtimes pass with a request: Deno the client's address, Bun its server, workerd the
 * environment and a context.
 *
 * @module
 */

import type { Peer } from "../../runtime/base/http/host.ts";
import { hostPort } from "../web/address.ts";
import { isWorkerd } from "./hosting.ts";

export { headOf } from "../web/request_head.ts";

type Environment = Readonly<Record<string, unknown>>;

interface Address {
  readonly address?: string;
  readonly hostname?: string;
  readonly port: number;
}

/** Possible second arguments of `fetch`. */
interface Beside {
  readonly remoteAddr?: Address;
  requestIP?(request: Request): Address | null;
}

/** workerd's context of a request. */
interface ExecutionContext {
  waitUntil(promise: Promise<unknown>): void;
}

/** Whether the third argument of `fetch` is a context like workerd's. */
export function isContext(context: unknown): context is ExecutionContext {
  return typeof (context as Partial<ExecutionContext> | undefined)?.waitUntil === "function";
}

/** Returns the client of a request. Its address is `edge` if the runtime does not report it. */
export function peerOf(request: Request, beside: unknown, context: unknown): Peer {
  if (isContext(context) || isWorkerd()) {
    // Cloudflare sets this header itself. From others it could be forged.
    return { address: request.headers.get("cf-connecting-ip") ?? "edge" };
  }
  const { remoteAddr, requestIP } = (beside ?? {}) as Beside;
  const from = remoteAddr ?? requestIP?.call(beside, request);
  const host = from?.hostname ?? from?.address;
  return { address: from && host !== undefined ? hostPort(host, from.port) : "edge" };
}

/**
 * Creates a function that returns the variables and bindings of a request. On workerd, they are the second argument of
 * `fetch`. Other runtimes have the variables of their process, to which a test or a router may add with a plain object.
 */
export function environmentReader(): (beside?: unknown, context?: unknown) => Environment {
  let variables: Environment | undefined;
  return (beside, context) => {
    const isObject = typeof beside === "object" && beside !== null;
    if (isObject && (isContext(context) || isWorkerd())) return beside as Environment;
    variables ??= processVariables();
    // Deno's own argument has no bindings. The `c.env` of a site also has `remoteAddr`, and does have bindings.
    const adds = isObject && Object.getPrototypeOf(beside) === Object.prototype &&
      (!("remoteAddr" in beside) || "peer" in beside);
    return adds ? { ...variables, ...beside } : variables;
  };
}

function processVariables(): Environment {
  const { Deno: deno, process } = globalThis as {
    readonly Deno?: { readonly permissions?: { querySync?(permission: object): { readonly state: string } } };
    readonly process?: { readonly env?: Readonly<Record<string, unknown>> };
  };
  // Deno would ask at the terminal, or throw.
  const { state = "granted" } = deno?.permissions?.querySync?.({ name: "env" }) ?? {};
  return state === "granted" ? { ...process?.env } : {};
}

/**
 * Returns a function that keeps the isolate running until a promise is settled, where that is needed.
 *
 * @throws {TypeError} On workerd, if there is no context.
 */
export function waitUntilOf(context: unknown): (promise: Promise<unknown>) => void {
  if (isContext(context)) return (promise) => context.waitUntil(promise);
  if (!isWorkerd()) return () => {};
  throw new TypeError(
    "Pass workerd's context as the third argument, as in app.fetch(request, env, context). Without it, all work stops " +
      "with the response, and events are lost",
  );
}
