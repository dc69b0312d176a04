/**
 * Service definitions as plain data. Decorators and code generation create them, and the server builds its handler
 * table from them. Also has the rules for names.
 *
 * @module
 */

import { fromProblem, type ReadFrom, type RecordOptions } from "./event.ts";
import type { Context, Values } from "./context.ts";
import type { Endpoint, Kind, ServiceContract } from "./endpoint.ts";
import { type Status, textOf, valueText } from "./errors.ts";
import type { Interceptor } from "./interceptor.ts";
import type { JobDefinition } from "./job.ts";
import { type RetryPolicy, retryPolicyOf } from "./policy.ts";
import type { ProtoFile } from "./proto_file.ts";
import { type AnyResource, usesProblem } from "./resource.ts";
import type { AnySchema } from "../schema/schema.ts";

export type { Kind };

/** One endpoint of a service. */
export interface EndpointDefinition extends Endpoint {
  /** Interceptors for its calls and streams, outermost first. They run inside the interceptors of the service. */
  readonly interceptors?: readonly Interceptor[];
  /** Handles its calls, if the implementation has no member for it, as for the endpoints of a workflow. */
  readonly addedHandler?: (input: unknown, context: Context, callAsCaller: CallAsCaller) => unknown;
}

/**
 * Calls another method of the same service as the present caller, through all interceptors of that method.
 *
 * @param call `values` are the first values of that call.
 */
export type CallAsCaller = (
  member: string,
  call: { readonly input: unknown; readonly values: Values },
) => unknown;

/** One subscription of a service. */
export interface SubscriptionDefinition extends RecordOptions {
  /** Name of the topic. */
  readonly topic: string;
  /** For a handler that is no method: a name that stays when other subscriptions are added. @default {it is a method} */
  readonly functionName?: string;
  /** Name of the method that handles the events. */
  readonly member: string;
  /** Schema of an event. */
  readonly input?: AnySchema | undefined;
  /**
   * Name of a group of subscribers that share the events: only one subscriber of the group receives each event.
   * @default {none: every node receives every event}
   */
  readonly queue?: string;
  /**
   * States explicitly that every node receives every event. A subscription needs either
   * this option or a `queue`. @default {false}
   */
  readonly everyNode?: boolean;
  /**
   * Says that another service may have the same queue on this topic, so that each gets only some of the events, as while
   * a service is renamed. Without this option in one of the two, the second service fails at its start. @default {false}
   */
  readonly sharedQueue?: boolean;
  /**
   * Requires a broker that stores events while no subscriber of the queue is running; with any other broker, the start
   * fails. A broker that stores events does so for every queue, even without this option. `nsq` does not count as a
   * broker that stores events.
   *
   * @default {true for a queue, otherwise false}
   */
  readonly durable?: boolean;
  /**
   * Maximum number of events handled at the same time. Methods with the same topic and queue use the lowest of their values.
   *
   * @default {the broker's: 64}
   */
  readonly concurrency?: number;
  /**
   * Timeout for handling one event, in ms; `Infinity`: no limit. When it expires, `ctx.signal` is aborted, and the
   * delivery has failed. It is retried as if the handler had thrown an error. Without a limit, handlers that never end can
   * block the subscription.
   *
   * @default {300_000}
   */
  readonly timeout?: number;
  /**
   * Redelivery after the handler failed, such as `{ attempts: 20, backoff: 1_000, maxBackoff: 60_000 }`. The delays, in ms,
   * double from `backoff` up to `maxBackoff`. Each is shortened at random by up to half. Methods with the same topic and queue
   * use the highest of their values.
   *
   * @default {`eventRetry` of the service, else the broker's}
   */
  readonly retry?: Partial<RetryPolicy>;
  /**
   * Where a new queue starts to read: `"first"` delivers all events that the broker has retained. A subscription
   * without a queue starts at this position each time the service starts. This option needs a broker that retains
   * events.
   *
   * @default {"new", but ten minutes before a topic's first queue for the queues of its first ten minutes}
   */
  readonly from?: ReadFrom;
  /**
   * Interceptors that run around the event handler, inside those of `createService`; the first is the outermost. The
   * interceptors of `@Service` do not run for events. @default {[]}
   */
  readonly interceptors?: readonly Interceptor[];
  /** @internal Whether an earlier subscription of the same service has the same queue. @default {false} */
  readonly isAdditional?: boolean;
}

/**
 * Definition of a service as plain data. `T` is the type of the implementation; only the compiler uses it.
 *
 * @example
 * ```ts
 * const definition: ServiceDefinition = {
 *   name: "greeter", version: "1.0.0", handler: "Greeter", metadata: {}, forward: [],
 *   endpoints: [{ name: "Greeter.Hello", member: "hello", idempotent: true }],
 *   subscriptions: [],
 * };
 * ```
 */
export interface ServiceDefinition<T = unknown> extends ServiceContract<T> {
  /** Version of the service. */
  readonly version: string;
  /** First part of its endpoints' names: `Greeter`. */
  readonly handler: string;
  /** Full name of the service in its `.proto` file: `acme.shop.v1.Shop`. @default {it has no such file} */
  readonly type?: string;
  /** Returns its `.proto` file. @default {one is derived from the schemas} */
  readonly file?: () => ProtoFile;
  /** Metadata of the service and its node in the registry. */
  readonly metadata: Readonly<Record<string, string>>;
  /** Metadata keys that are forwarded from an incoming call to the calls that its handler makes. */
  readonly forward: readonly string[];
  /** Statuses with which the errors of its handlers' calls reach its own callers. @default {none} */
  readonly passOn?: readonly Status[] | undefined;
  /** Its endpoints. */
  readonly endpoints: readonly EndpointDefinition[];
  /** Its subscriptions. */
  readonly subscriptions: readonly SubscriptionDefinition[];
  /** Its scheduled methods. @default {none} */
  readonly jobs?: readonly JobDefinition[];
  /** Interceptors for the calls and streams of all endpoints, outermost first. They do not run for events. */
  readonly interceptors?: readonly Interceptor[];
  /** Resources that are opened before the service listens. */
  readonly uses?: readonly AnyResource[];
  /** Whether `contract` or `proto` has made it. It then lacks what only the server has, such as `once`. @default {false} */
  readonly isContract?: boolean;
  /** The workflows of a contract, which its class must have. @default {none} */
  readonly workflows?: Readonly<
    Record<string, Pick<Endpoint, "input" | "output"> & { readonly view?: Endpoint["output"] }>
  >;
}

/** A definition and the object that implements it. */
export interface Handled {
  /** Endpoints and subscriptions. */
  readonly definition: ServiceDefinition;
  /** The object whose members are called. */
  readonly implementation: object;
}

/** A definition whose implementation has the type `I`. For a `.proto` file, that differs from what clients see. */
export type ImplementedBy<T, I> = ServiceDefinition<T> & { readonly "~implementation"?: I };

/** Version of a service that sets none, as in Go Micro. */
export const DEFAULT_VERSION = "latest";

/** Handler name that is reserved for muon. */
export const RESERVED_HANDLER = "Debug";

/** Whether an endpoint is one of `Debug`: those are neither counted nor recorded, and `maxConcurrentCalls` does not limit them. */
export function isDebug(endpoint: string): boolean {
  return endpoint.startsWith(`${RESERVED_HANDLER}.`);
}

export { endpointOf, handlerOf, pascalCase } from "./internal/names.ts";

const SERVICE_NAME = /^[A-Za-z0-9](?:[A-Za-z0-9._-]*[A-Za-z0-9])?$/;
const HANDLER_NAME = /^[A-Za-z_][A-Za-z0-9_]*$/;

/**
 * Checks the name of a service: letters, digits, `.`, `_` and `-`, at most 128 characters.
 *
 * @throws {TypeError} If the name is not valid; the message has the name.
 */
export function checkServiceName(name: string): void {
  if (typeof name !== "string" || name.length > 128 || !SERVICE_NAME.test(name)) {
    throw new TypeError(
      `Service name must be 1 to 128 letters, digits, ".", "_" or "-", the first and last a letter or digit: ` +
        `current value is ${JSON.stringify(name)}`,
    );
  }
}

/**
 * Returns the name of a service from its name or its definition.
 *
 * @throws {TypeError} If it is neither, such as a class without `definitionOf`, or if the name is not valid.
 */
export function serviceNameOf(service: string | ServiceDefinition): string {
  if (typeof service !== "string" && !Array.isArray((service as ServiceDefinition | undefined)?.endpoints)) {
    throw new TypeError(
      `A client is made of a service's name, as "greeter", or of its definition, as definitionOf(Greeter): current value ` +
        `is ${valueText(service)}`,
    );
  }
  const name = typeof service === "string" ? service : service.name;
  checkServiceName(name);
  return name;
}

/**
 * Checks a definition that was written by hand or generated by a tool.
 *
 * @throws {TypeError} If a field is missing or wrong; the message names it.
 */
export function checkDefinition(definition: ServiceDefinition): void {
  const { name } = definition;
  checkServiceName(name);
  const wrong = (what: string, value: unknown) =>
    new TypeError(`The definition of service "${name}" needs ${what}: current value is ${valueText(value)}`);
  for (const text of ["version", "handler"] as const) {
    if (typeof definition[text] !== "string") throw wrong(`"${text}", a string`, definition[text]);
  }
  const { metadata } = definition;
  if (typeof metadata !== "object" || metadata === null) throw wrong(`"metadata", an object`, metadata);
  for (const list of ["forward", "endpoints", "subscriptions"] as const) {
    if (!Array.isArray(definition[list])) {
      throw wrong(`"${list}", an array that is empty if there are none`, definition[list]);
    }
  }
  const [workflow] = definition.isContract ? Object.keys(definition.workflows ?? {}) : [];
  if (workflow !== undefined) {
    throw new TypeError(
      `The contract of "${name}" has the workflow "${workflow}": serve it with a class that has @Service and @Workflow`,
    );
  }
  const problem = usesProblem(definition);
  if (problem !== undefined) throw new TypeError(`The definition of service "${name}": ${problem}`);
  const parts = { endpoints: ["name", "member"], subscriptions: ["topic", "member"] } as const;
  for (const [list, texts] of Object.entries(parts)) {
    for (const [index, part] of definition[list as keyof typeof parts].entries()) {
      for (const text of texts) {
        const value = Reflect.get(Object(part), text);
        if (typeof value !== "string") throw wrong(`${list}[${index}].${text}, a string`, value);
      }
    }
  }
  for (const subscription of definition.subscriptions) {
    const problem = receiversProblem(subscription);
    if (problem !== undefined) {
      throw new TypeError(`The definition of service "${name}", topic "${subscription.topic}": ${problem}`);
    }
  }
}

/**
 * Checks a handler name, the part of an endpoint's name before the dot: a letter or `_`, then letters, digits or `_`.
 *
 * @param way How the user gives another name.
 * @throws {TypeError} If the name is not valid, or is {@link RESERVED_HANDLER}.
 */
export function checkHandlerName(
  name: string,
  service: string,
  way = `@Service("${service}", { handler: "…" })`,
): void {
  if (!HANDLER_NAME.test(name)) {
    throw new TypeError(
      `Handler name of service "${service}" must be a letter followed by letters and digits: current value is ` +
        `${JSON.stringify(name)}; give one with ${way}`,
    );
  }
  if (name === RESERVED_HANDLER) {
    throw new TypeError(
      `Handler name "${RESERVED_HANDLER}" is muon's own; give service "${service}" another with ${way}`,
    );
  }
}

// deno-lint-ignore no-control-regex
const TOPIC_NAME = /^[^\s\u0000-\u001f\u007f]{1,255}$/;

/**
 * Checks the name of a topic: 1 to 255 characters, without white space and control characters.
 *
 * @throws {TypeError} If the name is not valid; the message has the name.
 */
export function checkTopicName(name: string): void {
  if (typeof name !== "string" || !TOPIC_NAME.test(name)) {
    throw new TypeError(
      `Topic name must be 1 to 255 characters without white space: current value is ${JSON.stringify(name)}`,
    );
  }
}

/**
 * Whether the name of a topic is a pattern, as in NATS (`user.*`, `user.>`) or MQTT (`user/+`, `user/#`).
 *
 * @example
 * ```ts
 * isPattern("user.*"); // true
 * ```
 */
export function isPattern(topic: string): boolean {
  return /\*|(?:^|[./])[>+#](?:$|[./])/.test(topic);
}

/**
 * Checks that an event can be published to a name.
 *
 * @throws {TypeError} If the name is a pattern.
 */
export function checkSingleTopic(name: string): void {
  if (isPattern(name)) {
    throw new TypeError(
      `Cannot publish to "${name}": an event has one topic, and this is a pattern for many`,
    );
  }
}

/** Returns the error text for a subscription to a pattern, if the broker does not support patterns. */
export function patternRefusal(topic: string, broker: string): string {
  return `"${topic}" is a pattern, and the ${broker} broker has none: it would never deliver an event. Subscribe to ` +
    "each topic by its name; one method may have several @Subscribe";
}

/** Returns what is wrong with a timeout in ms, or `undefined` if it is valid. `Infinity` means no limit. */
export function timeoutProblem(timeout: unknown): string | undefined {
  if (timeout === undefined || (typeof timeout === "number" && timeout > 0)) return undefined;
  return `timeout must be a number of ms above 0: current value is ${textOf(timeout)}`;
}

/** The names of the options of `subscribe` and `@Subscribe`. */
export const SUBSCRIBE_OPTIONS = {
  queue: true,
  everyNode: true,
  sharedQueue: true,
  durable: true,
  concurrency: true,
  input: true,
  timeout: true,
  retry: true,
  from: true,
  interceptors: true,
  tombstones: true,
  raw: true,
} as const;

/** Returns what is wrong with the options of a subscription for the broker, or `undefined` if they are valid. */
export function deliveryProblem(
  { everyNode, sharedQueue, durable, concurrency, retry, from, tombstones, raw }: RecordOptions & {
    readonly everyNode?: unknown;
    readonly sharedQueue?: unknown;
    readonly durable?: unknown;
    readonly concurrency?: unknown;
    readonly retry?: unknown;
    readonly from?: unknown;
  },
): string | undefined {
  for (const [name, value] of Object.entries({ everyNode, sharedQueue, durable, tombstones, raw })) {
    if (value === undefined || typeof value === "boolean") continue;
    return `${name} must be true or false: current value is ${textOf(value)}`;
  }
  if (concurrency !== undefined && !(Number.isInteger(concurrency) && concurrency as number >= 1)) {
    return `concurrency must be a whole number from 1: current value is ${textOf(concurrency)}`;
  }
  return retryProblem(retry) ?? fromProblem(from);
}

/** Returns the problem of a subscription that does not say who receives an event, or `undefined` if it does. */
export function receiversProblem(
  { queue, everyNode = false }: Pick<SubscriptionDefinition, "queue" | "everyNode">,
): string | undefined {
  if ((queue !== undefined) !== everyNode) return undefined;
  return 'say whether one node or every node gets an event: write either queue: "NAME" or everyNode: true';
}

const ANY_RETRY: RetryPolicy = { attempts: 1, backoff: 0, maxBackoff: 0 };

/** Returns what is wrong with `retry` of a subscription or `eventRetry` of a service, or `undefined` if it is valid. */
export function retryProblem(retry: unknown): string | undefined {
  if (retry === undefined || retry === null) return undefined;
  if (typeof retry !== "object") {
    return `retry must be { attempts, backoff, maxBackoff }: current value is ${textOf(retry)}`;
  }
  const unknown = Object.keys(retry).find((key) => !Object.hasOwn(ANY_RETRY, key));
  if (unknown !== undefined) return `retry has no "${unknown}"; there is attempts, backoff, maxBackoff`;
  try {
    retryPolicyOf(retry, ANY_RETRY);
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}

const METHOD_NAME = /^[A-Za-z][A-Za-z0-9]*$/;

/**
 * Checks a method name, the part of an endpoint's name after the dot: a letter, then letters and digits.
 *
 * @param way How the user gives another name.
 * @throws {TypeError} If the name is not valid.
 */
export function checkMethodName(name: string, member: string, way = `@Method({ name: "…" })`): void {
  if (!METHOD_NAME.test(name)) {
    throw new TypeError(
      `Method name of member "${member}" must be a letter followed by letters and digits: current value is ` +
        `${JSON.stringify(name)}; give one with ${way}`,
    );
  }
}
