/**
 * The handler table, in which a server finds the handler of a call. It is built when a service is added.
 *
 * @module
 */

import {
  type Handler,
  type Interceptor,
  interceptorsProblem,
  type Invocation,
} from "../../base/model/interceptor.ts";
import { typeOf } from "../../codec/codec.ts";
import { CallStats } from "../../base/model/call_stats.ts";
import { RecentCounts } from "../../base/model/recent_counts.ts";
import type { CallAsCaller, EndpointDefinition, ServiceDefinition } from "../../base/model/definition.ts";
import { errorsProblem, passOnProblem } from "../../base/model/error_options.ts";
import { isPromise, isStream } from "../../base/util/async.ts";
import { MappedStream } from "../../base/util/map_stream.ts";
import { validateOutput } from "../../base/schema/declared_part.ts";
import { Shape } from "../../base/schema/json_shape.ts";
import { accepts, type AnySchema, jsonSchema, validate } from "../../base/schema/schema.ts";
import type { Context } from "../../base/model/context.ts";
import type { Platform } from "../../base/system/platform.ts";
import { interceptOnServer } from "./copied_calls.ts";
import { trackingHandlerStart } from "./handler_start.ts";
import { ORIGINAL, type ServerCall } from "../server_call.ts";
import { streamInput } from "./stream_input.ts";
import { type ServedUpload, servedUploadOf } from "./upload_input.ts";

/** Counts the calls of an endpoint. */
export class EndpointStats extends CallStats {
  /** Calls that arrived. */
  requests = 0;
  /** Calls whose caller gave up before they ended. They also count as failed. */
  canceled = 0;
  /** Calls whose handler has not ended. */
  inflight = 0;
  /** Calls that ended with a declared error, by its name. They count as successful. */
  readonly declared: Map<string, number> = new Map();
  /** The failed calls that the handler or a customer's limit has refused on purpose, by status. */
  readonly refusals: Map<string, number> = new Map();
  /** The calls of the last minute. */
  readonly recent: RecentCounts = new RecentCounts();
  /** Whether the endpoint changes nothing. The queue of a node knows an endpoint only by this object. */
  readonly readOnly: boolean;

  constructor(readOnly: boolean = false) {
    super();
    this.readOnly = readOnly;
  }
}

/** One endpoint, ready to be called. */
export interface TableEntry {
  /** Its definition. */
  readonly definition: EndpointDefinition;
  /** Service it belongs to. */
  readonly service: ServiceDefinition;
  /** Interceptors, validation and the handler itself, as one function. */
  readonly handle: Handler;
  /** The upload that it takes. @default {none} */
  readonly upload?: ServedUpload | undefined;
  /** Counts of its calls. */
  readonly stats: EndpointStats;
  /** Whether it is one of muon's own: its calls are not recorded, and `maxConcurrentCalls` does not limit them. */
  readonly internal: boolean;
}

/** The endpoints of one service. */
export interface ServiceEntry {
  /** Its definition. */
  readonly definition: ServiceDefinition;
  /** Its endpoints by name, `Debug` ones included. */
  readonly endpoints: ReadonlyMap<string, TableEntry>;
  /** Counts the calls of endpoints that the service does not have. */
  readonly unknown: CallStats;
}

/**
 * Builds the table of one service.
 *
 * @param definition The service and its endpoints.
 * @param implementation The object whose methods handle the calls.
 * @param options `interceptors` run around every handler, outermost first. The interceptors of the service run inside
 * them, and those of the endpoint run innermost.
 * @throws {TypeError} If a member is missing or not a function, or an interceptor is invalid.
 *
 * @example
 * ```ts
 * serviceEntry(definition, { hello: ({ name }) => ({ greeting: `Hello ${name}` }) });
 * ```
 */
export function serviceEntry(
  definition: ServiceDefinition,
  implementation: object,
  options: {
    readonly interceptors?: readonly Interceptor[];
    readonly platform?: Pick<Platform, "captureContext">;
  } = {},
): ServiceEntry {
  const refuse = (problem: string | undefined, at = "") => {
    if (problem !== undefined) throw new TypeError(`Cannot serve "${definition.name}": ${at}${problem}`);
  };
  refuse(interceptorsProblem(definition) ?? passOnProblem(definition));
  const endpoints = new Map<string, TableEntry>();
  for (const endpoint of definition.endpoints) {
    refuse(interceptorsProblem(endpoint) ?? errorsProblem(endpoint), `member "${endpoint.member}": `);
    const { addedHandler } = endpoint;
    const method = addedHandler === undefined
      ? memberOf(definition, implementation, endpoint.member)
      : (input: unknown, context: Context) => addedHandler(input, context, callerOf(context, endpoints));
    const interceptors = [
      ...options.interceptors ?? [],
      ...definition.interceptors ?? [],
      ...endpoint.interceptors ?? [],
    ];
    endpoints.set(endpoint.name, {
      definition: endpoint,
      service: definition,
      handle: interceptOnServer(
        trackingHandlerStart(interceptors),
        checked(endpoint, method, options.platform),
      ),
      upload: servedUploadOf(endpoint),
      stats: new EndpointStats(endpoint.readOnly),
      internal: false,
    });
  }
  return { definition, endpoints, unknown: new CallStats() };
}

function callerOf(context: Context, endpoints: ReadonlyMap<string, TableEntry>): CallAsCaller {
  return (member, call) => {
    const { definition, handle } = [...endpoints.values()].find((entry) =>
      entry.definition.member === member
    )!;
    return handle((context as ServerCall)[ORIGINAL].read().toOther(definition, call));
  };
}

/**
 * Returns a method of an implementation, bound to the implementation.
 *
 * @throws {TypeError} If it is missing or not a function.
 */
export function memberOf(
  definition: ServiceDefinition,
  implementation: object,
  member: string,
): (input: unknown, context: Context) => unknown {
  const method = (implementation as Record<string, unknown>)[member];
  if (typeof method !== "function") {
    throw new TypeError(
      `Cannot serve "${definition.name}": its definition names the member "${member}", and the implementation has ` +
        `${method === undefined ? "none of that name" : `a ${typeof method} there`}`,
    );
  }
  return method.bind(implementation);
}

/**
 * Returns a handler that validates the input, calls the method, and validates its output. Streams are validated by
 * item.
 */
function checked(
  endpoint: EndpointDefinition,
  method: (input: unknown, context: Context) => unknown,
  platform: Pick<Platform, "captureContext"> = {},
): Handler {
  // A type with its own codec is checked when it is decoded or encoded.
  const [input, output] = [endpoint.input, endpoint.output].map((schema) =>
    typeOf(schema) ? undefined : schema
  );
  const inputName = `input of ${endpoint.name}`;
  const outputName = `output of ${endpoint.name}`;
  const takesStream = endpoint.kind === "client" || endpoint.kind === "bidi";

  const checkOutput = (value: unknown, context: Context): unknown => {
    if (!isStream(value)) {
      return output === undefined ? value : validateOutput(output, value, outputName);
    }
    (context as ServerCall).streamContext = platform.captureContext?.();
    return output === undefined
      ? value
      : new MappedStream(value, (item) => validateOutput(output, item, outputName));
  };

  const run = (value: unknown, context: Context): unknown => {
    const result = method(value, context);
    return isPromise(result)
      // A query builder also has a `then` method, but that may not return a promise.
      ? Promise.resolve(result).then((settled) => checkOutput(settled, context))
      : checkOutput(result, context);
  };

  if (input === undefined) return (invocation) => run(invocation.input, invocation.context!);
  let takesNothing: boolean | undefined;
  return (invocation: Invocation) => {
    const context = invocation.context!;
    if (isStream(invocation.input)) {
      const items = new MappedStream(invocation.input, (item) => validate(input, item, inputName));
      return run(takesStream ? items : streamInput(items, endpoint.name), context);
    }
    const isNothing = isEmptyObject(invocation.input) && (takesNothing ??= isOptionalValue(input));
    const value = validate(input, isNothing ? undefined : invocation.input, inputName);
    return isPromise(value) ? value.then((parsed) => run(parsed, context)) : run(value, context);
  };
}

/** Over HTTP, `{}` also stands for no input. */
function isEmptyObject(value: unknown): boolean {
  if ((value as object | null | undefined)?.constructor !== Object) return false;
  for (const _ in value as object) return false;
  return true;
}

/** Whether a schema takes no input, and no object either, as `z.void()`. */
function isOptionalValue(schema: AnySchema): boolean {
  return schema["~standard"].jsonSchema !== undefined &&
    !Shape.of(jsonSchema(schema, "input").schema).types.has("object") && accepts(schema, undefined) &&
    !accepts(schema, {});
}
