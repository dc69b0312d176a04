/**
 * Interceptors: middleware for calls, streams and events, on the client and on the server.
 *
 * @module
 */

import type { Context, Resource, Values } from "./context.ts";
import type { Endpoint, Kind } from "./endpoint.ts";
import { textOf } from "./errors.ts";
import type { Metadata } from "./metadata.ts";
import type { Node } from "./record/record.ts";
import type { Filter, Weight } from "./selection.ts";

/** A call, a stream or an event that passes through interceptors. */
export interface Invocation {
  /** Whether the interceptor runs on the client or on the server. */
  readonly side: "client" | "server";
  /**
   * Kind of the call, or `event`. On the client, `undefined` if only the response shows whether it is a stream. The
   * output is then a value or an AsyncIterable.
   */
  readonly kind: Kind | "event" | undefined;
  /** Name of the service. For an event: the service that publishes or handles it. */
  readonly service: string;
  /** Name of the endpoint. For an event: its topic. */
  readonly endpoint: string;
  /**
   * Definition of the endpoint, on the server. A guard can read its `metadata` and `idempotent`. `undefined` for
   * events, and on the client.
   */
  readonly definition?: Endpoint | undefined;
  /** Input, event, or AsyncIterable of inputs. May be replaced. */
  input: unknown;
  /** Metadata of the call or event. It may be replaced on the client. */
  metadata: Metadata;
  /** Filters beside those of the call's options. A call interceptor may set them before it calls `next`. */
  filters?: readonly Filter[] | undefined;
  /** Weights beside those of the call's options, as {@link Invocation.filters}. */
  weights?: readonly Weight[] | undefined;
  /** Typed values of this call, local to this process. */
  readonly values: Values;
  /** Aborted when the call ends early. */
  readonly signal: AbortSignal;
  /** Time when the call expires, in ms on the steady clock. */
  readonly deadline: number | undefined;
  /** Number of the attempt, from 1. 0 on the server, and for interceptors around the whole call. */
  readonly attempt: number;
  /** Node that was picked for this attempt. */
  readonly node: Node | undefined;
  /** The call or event whose handler makes this one, on the client. @default {no handler makes it} */
  readonly parent?: Invocation | undefined;
  /** The handler's context, on the server. */
  readonly context: Context | undefined;
  /** Returns a resource, as `use` of a context. */
  use<T>(resource: Resource<T>): T;
}

/** Returns the output (a value or an AsyncIterable), or a promise of it. */
export type Handler = (invocation: Invocation) => unknown;

/**
 * Wraps a handler. The first interceptor of a list is the outermost.
 *
 * @example
 * ```ts
 * const timed: Interceptor = (next) => async (invocation) => {
 *   const output = await next(invocation);
 *   console.log(invocation.endpoint);
 *   return output;
 * };
 * ```
 */
export type Interceptor = (next: Handler) => Handler;

/** An interceptor that checks callers. Once a service has one, each of its methods for outside callers needs one. */
export interface Guard extends Interceptor {
  /** The resource that it checks callers with. The service opens it before it listens. */
  readonly checksWith: Resource<unknown>;
  /** Whether it admits a caller whose token is not valid. @default {false} */
  readonly ignoresToken?: boolean;
}

/**
 * Wraps a handler in a list of interceptors.
 *
 * @throws {TypeError} If an interceptor does not return a function.
 *
 * @example
 * ```ts
 * intercept([outer, inner], handler);
 * ```
 */
export function intercept(interceptors: readonly Interceptor[], handler: Handler): Handler {
  return interceptors.reduceRight((next, interceptor) => {
    const wrapped: unknown = interceptor(next);
    if (typeof wrapped === "function") return wrapped as Handler;
    throw new TypeError(
      `The interceptor "${interceptor.name}" returned no function: write (next) => (invocation) => next(invocation)`,
    );
  }, handler);
}

/**
 * Returns what is wrong with the interceptors of a definition, or `undefined` if they are valid. An interceptor that is
 * `undefined` is an error: if a circular import caused it, a guard would be missing and everybody would have access.
 *
 * @example
 * ```ts
 * interceptorsProblem({ interceptors: [undefined] }); // "interceptors[0] must be a function: …"
 * ```
 */
export function interceptorsProblem(holder: object): string | undefined {
  if (!("interceptors" in holder)) return undefined;
  const { interceptors } = holder;
  if (!Array.isArray(interceptors)) {
    return `interceptors must be an array of functions: current value is ${
      textOf(interceptors)
    }; leave it out for none`;
  }
  const wrong = interceptors.findIndex((one) => typeof one !== "function");
  if (wrong < 0) return undefined;
  return `interceptors[${wrong}] must be a function: current value is ${textOf(interceptors[wrong])}` +
    (interceptors[wrong] === undefined ? ", as of a module that imports this one" : "");
}
