/**
 * muon on the edge: services as an object with `fetch`, without `node:*` and `ws`, for Cloudflare Workers, Deno Deploy
 * and whatever else takes one.
 *
 * ```ts
 * import { edge, Method, Service } from "@muon/muon/edge";
 * import { z } from "zod";
 *
 * @Service("greeter", { version: "1.0.0" })
 * class Greeter {
 *   @Method({ input: z.object({ name: z.string() }), output: z.object({ greeting: z.string() }) })
 *   hello({ name }: { name: string }) {
 *     return { greeting: `Hello ${name}` };
 *   }
 * }
 *
 * export default edge(Greeter);
 * ```
 *
 * @module
 */

import { createSystem } from "./adapters/workers/mod.ts";
import { environmentOf, headOf, peerOf, waitUntilOf } from "./adapters/workers/request.ts";
import { acceptsSockets, dialWebSocket, upgradeOf } from "./adapters/workers/socket.ts";
import { scan } from "./decorators/scan.ts";
import type { Runnable } from "./decorators/types.ts";
import { CORE, EdgeCore, type HasCore } from "./runtime/edge/core.ts";
import type { EdgeOptions } from "./runtime/edge/options.ts";
import {
  calls,
  type EdgePart,
  type Loaders,
  loadersOf,
  withEvents,
  withProtobuf,
  withRoutes,
} from "./runtime/edge/parts.ts";
import { withShortcuts } from "./runtime/server/shortcuts.ts";
import type { System } from "./runtime/system/platform.ts";

export type { EdgeOptions } from "./runtime/edge/options.ts";
export { type EdgePart, withEvents, withProtobuf, withRoutes } from "./runtime/edge/parts.ts";
export { Method } from "./decorators/method.ts";
export { Service } from "./decorators/service.ts";
export { Subscribe } from "./decorators/subscribe.ts";
export { topic } from "./decorators/topic.ts";
export { definitionOf } from "./decorators/scan.ts";
export type {
  CallOptions,
  Client,
  ClientOptions,
  PublishOptions,
  Receipt,
  Stream,
  StreamCall,
  UnaryCall,
  UntypedCall,
} from "./runtime/model/call.ts";
export { type Caller, type Context, type Topic, type ValueKey, valueKey } from "./runtime/model/context.ts";
export {
  type ErrorDeclaration,
  type ErrorDeclarations,
  isDeclared,
  safe,
  type SafeResult,
  type Throws,
} from "./runtime/model/declared_errors.ts";
export type { ServiceDefinition } from "./runtime/model/definition.ts";
export { type ErrorDetail, MuonError, type Status } from "./runtime/model/errors.ts";
export type { ReadOptions, RecordOptions, StoredEvent } from "./runtime/model/event.ts";
export { bytesOfText, textOfBytes } from "./runtime/util/binary_text.ts";
export type { Input } from "./runtime/model/input.ts";
export type { Handler, Interceptor, Invocation } from "./runtime/model/interceptor.ts";
export type { Resource } from "./runtime/model/resource.ts";
export { Metadata } from "./runtime/model/metadata.ts";
export { httpStatusOf as httpStatus } from "./runtime/transport/http/errors.ts";

export type { Registry } from "./runtime/registry/registry.ts";
export { byLabel, byVersion } from "./runtime/selector/filters.ts";
export type { Decision, Filter } from "./runtime/selector/selector.ts";
export type { LogFields, Logger } from "./runtime/system/log.ts";

export * from "./deprecated/edge.ts";

/** Services on the edge: what a runtime expects of a module's default export. */
export interface Edge {
  /**
   * Answers a request. What the runtime hands over beside it may follow as it is: `Deno.serve(edge(Greeter).fetch)`,
   * `Bun.serve(edge(Greeter))`.
   *
   * @param beside Deno's `info`, Bun's `server`, workerd's `env`.
   * @param context workerd's `ctx`.
   */
  fetch(request: Request, beside?: unknown, context?: unknown): Promise<Response>;
  /**
   * The entry point for service bindings, at which all methods are open. Export it under a name that the bindings use
   * as their `entrypoint`: `export const { internal } = app`. Never serve it to strangers.
   */
  readonly internal?: Pick<Edge, "fetch">;
  /** For a cron trigger: runs the `@Every` jobs that are due, and registers anew, so that an idle service is still found. */
  scheduled(event?: unknown, environment?: unknown, context?: unknown): Promise<void>;
}

/** Options, or a function that returns them for the environment, which comes with the first request. */
export type EdgeSettings = EdgeOptions | ((environment: Readonly<Record<string, unknown>>) => EdgeOptions);

/**
 * Serves decorated classes, or instances of them, by Connect's form of HTTP: `POST /greeter.Greeter/Hello`.
 *
 * @param services One, or a list.
 * @param settings Options.
 * @throws {TypeError} If one is no service. Wrong options fail the first request.
 *
 * @example
 * ```ts
 * export default edge(Greeter, (env) => ({ registry: myRegistry(env.REGISTRY_URL), advertise: "https://greet.example" }));
 * ```
 */
export function edge<const T extends readonly unknown[]>(
  services: { [K in keyof T]: Runnable<T[K]> },
  settings?: EdgeSettings,
): Edge;
/** As above, for one service. */
export function edge<T>(service: Runnable<T>, settings?: EdgeSettings): Edge;
export function edge(services: object | readonly object[], settings?: EdgeSettings): Edge {
  return createEdge(services, [withCalls, withRoutes, withEvents, withProtobuf], settings);
}

/**
 * As {@link edge}, with a bundle that has only the parts which the services need. What needs another part fails, and
 * the error names it.
 *
 * @example
 * ```ts
 * export default leanEdge(Greeter, [withRoutes]);
 * ```
 */
export function leanEdge<const T extends readonly unknown[]>(
  services: { [K in keyof T]: Runnable<T[K]> },
  parts?: readonly EdgePart[],
  settings?: EdgeSettings,
): Edge;
/** As above, for one service. */
export function leanEdge<T>(service: Runnable<T>, parts?: readonly EdgePart[], settings?: EdgeSettings): Edge;
export function leanEdge(
  services: object | readonly object[],
  parts: readonly EdgePart[] = [],
  settings?: EdgeSettings,
): Edge {
  return createEdge(services, parts, settings);
}

// Only plugins use WebSockets. It is a plain literal, so that a bundler can drop it.
const CALLS = { name: "withCalls", calls, acceptsSockets, dialWebSocket, upgradeOf };

/** Lets handlers call, publish and use resources, and adds registries, plugins and traces. */
export const withCalls: EdgePart = CALLS;

function createEdge(
  services: object | readonly object[],
  parts: readonly EdgePart[],
  settings: EdgeSettings = {},
): Edge & HasCore {
  const listed: Loaders & Partial<typeof CALLS> = loadersOf(parts);
  const { acceptsSockets = false, dialWebSocket, upgradeOf } = listed;
  const loaders = { ...listed, ...listed.calls };
  const scanned = (Array.isArray(services) ? services : [services]).map((service) =>
    withShortcuts(scan(service), { edge: true })
  );
  // At the first request: before it workerd has neither environment nor random bytes.
  let starting: Promise<EdgeCore> | undefined;
  const start: HasCore[typeof CORE] = (given, waitUntil) => {
    if (starting !== undefined) return starting;
    const environment = given ?? environmentOf(undefined, undefined);
    const options = typeof settings === "function" ? settings(environment) : settings;
    const system = (): System => createSystem(environment, dialWebSocket);
    starting = EdgeCore.start(
      { services: scanned, options, environment, system, loaders, headOf, acceptsSockets },
      waitUntil,
    );
    // Other requests may wait for it. After a failure, the next one tries again.
    waitUntil(starting.catch(() => starting = undefined));
    return starting;
  };
  const core = (beside: unknown, context: unknown): Promise<EdgeCore> =>
    starting ?? start(environmentOf(beside, context), waitUntilOf(context));
  const answering = (trusted: boolean): Edge["fetch"] => async (request, beside, context) => {
    const asked = { request, head: headOf(request), peer: peerOf(request, beside, context), trusted };
    return await (await core(beside, context)).answer({
      ...asked,
      waitUntil: waitUntilOf(context),
      upgrade: upgradeOf?.(request),
    });
  };
  return {
    [CORE]: start,
    fetch: answering(false),
    internal: { fetch: answering(true) },
    async scheduled(_event, environment, context) {
      const started = await core(environment, context);
      await Promise.all([started.register(), started.runJobs(waitUntilOf(context))]);
    },
  };
}

/**
 * Time and chance as the edge has them: what implementations of one's own are made with.
 *
 * @example
 * ```ts
 * export default edge(Greeter, (env) => ({ registry: myRegistry(env.REGISTRY_URL, system()) }));
 * ```
 */
export function system(): System {
  return createSystem({}, dialWebSocket);
}
