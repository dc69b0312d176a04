/**
 * muon on the edge: services as an object with `fetch`, without `node:*` and `ws`, for Cloudflare Workers, Deno Deploy
 * and whatever else takes one.
 *
 * ```ts
 * import { edge, Method, Service } from "@muon/muon/edge";
 * import * as z from "zod";
 *
 * @Service("greeter", { version: "1.0.0" })
 * class Greeter {
 *   @Method({ input: z.object({ name: z.string() }), http: "GET /hello/:name" })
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

import { webClock } from "../adapters/workers/clock.ts";
import { canWarmUp, isHosted, isWorkerd } from "../adapters/workers/hosting.ts";
import { KEEP_ALIVE, liftIdleTimeout, restoreIdleTimeout } from "../adapters/workers/idle_timeout.ts";
import { captureContext, createSystem } from "../adapters/workers/mod.ts";
import type { ServiceDefinition } from "../runtime/base/model/definition.ts";
import { environmentReader, headOf, isContext, peerOf, waitUntilOf } from "../adapters/workers/request.ts";
import { acceptsSockets, dialWebSocket, upgradeOf } from "../adapters/workers/socket.ts";
import { scanLater } from "../decorators/from_env.ts";
import { definitionOf } from "../decorators/scan.ts";
import type { Runnable } from "../decorators/types.ts";
import { EdgeCore, type EdgePlatform, type HasCore } from "./core/core.ts";
import { Cores } from "./core/cores.ts";
import type { EdgeOptions } from "./core/options.ts";
import { calls, type EdgePart, type Loaders, loadersOf, withEvents, withProtobuf } from "./core/parts.ts";
import { checkDefaultSite } from "./core/site.ts";
import { warmUp } from "./core/warm_up.ts";
import { describeService } from "../runtime/server/debug.ts";
import { withShortcuts } from "../runtime/server/guard.ts";
import { keepContextForImports } from "../runtime/base/system/async_context.ts";
import type { System } from "../runtime/base/system/platform.ts";

export type { EdgeOptions } from "./core/options.ts";
export { type EdgePart, withEvents, withProtobuf } from "./core/parts.ts";
export { fromEnv } from "../decorators/from_env.ts";
export { type Contract, contract } from "../decorators/contract.ts";
export { Intercept } from "../decorators/intercept.ts";
export { Method } from "../decorators/method.ts";
export { Service } from "../decorators/service.ts";
export { Subscribe } from "../decorators/subscribe.ts";
export { topic } from "../decorators/topic.ts";
export { definitionOf } from "../decorators/scan.ts";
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
} from "../runtime/base/model/call.ts";
export {
  type Caller,
  type Context,
  type Topic,
  type ValueKey,
  valueKey,
} from "../runtime/base/model/context.ts";
export { lastEventIdOf } from "../runtime/base/model/resume.ts";
export {
  type ErrorDeclaration,
  type ErrorDeclarations,
  isDeclared,
  safe,
  type SafeResult,
  type Throws,
} from "../runtime/base/model/declared_errors.ts";
export type { ServiceDefinition } from "../runtime/base/model/definition.ts";
export { type ErrorDetail, MuonError, type Status } from "../runtime/base/model/errors.ts";
export type { ReadOptions, RecordOptions, StoredEvent } from "../runtime/base/model/event.ts";
export { bytesOfText, textOfBytes } from "../runtime/base/util/binary_text.ts";
export type { Input } from "../runtime/base/schema/input.ts";
export type { Handler, Interceptor, Invocation } from "../runtime/base/model/interceptor.ts";
export type { Resource } from "../runtime/base/model/resource.ts";
export { bind } from "../runtime/base/model/bind.ts";
export { declared } from "../runtime/server/server.ts";
export { recheck } from "../runtime/server/guard.ts";
export { Metadata } from "../runtime/base/model/metadata.ts";
export { httpStatusOf as httpStatus } from "../runtime/transport/http_calls.ts";

export type { Registry } from "../runtime/registry/registry.ts";
export { byLabel, byVersion } from "../runtime/selector/filters.ts";
export type { Decision, Filter } from "../runtime/selector/selector.ts";
export { ipOf } from "../runtime/base/http/peer_address.ts";
export type { LogFields, Logger } from "../runtime/base/log/log.ts";

/** Services on the edge: what a runtime expects of a module's default export. */
export interface Edge {
  /**
   * Answers a request. What the runtime hands over beside it may follow as it is: `Deno.serve(edge(Greeter).fetch)`,
   * `Bun.serve(edge(Greeter))`.
   *
   * @param beside Deno's `info`, Bun's `server`, workerd's `env`.
   * @param context workerd's `ctx`, without which a request fails there.
   */
  fetch(request: Request, beside?: unknown, context?: unknown): Promise<Response>;
  /**
   * The entry point for service bindings, at which all methods are open. Export it under a name that the bindings use
   * as their `entrypoint`: `export const { internal } = app`. Never serve it to strangers.
   */
  readonly internal?: Pick<Edge, "fetch">;
  /** For `Bun.serve`, in s. It counts where a router has replaced the request, so that muon cannot lift its timeout. */
  readonly idleTimeout?: number;
  /** For a cron trigger: runs the `@Every` jobs that are due, relays SQL outboxes, and registers anew, so that an idle service is still found. */
  scheduled(event?: unknown, environment?: unknown, context?: unknown): Promise<void>;
}

/** Options, or a function that returns them for an environment. It is called at the first request, and after a change. */
export type EdgeSettings = EdgeOptions | ((environment: Readonly<Record<string, unknown>>) => EdgeOptions);

/**
 * Serves decorated classes, or instances of them, by Connect's form of HTTP: `POST /greeter.Greeter/Hello`.
 *
 * @param services One, or a list.
 * @param settings Options.
 * @throws {TypeError} If one is no service, or if its routes need the option `web`. Wrong options fail the first request.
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
/** @internal As above, for the entry module of a platform. */
export function edge(services: object, settings: EdgeSettings, platform: EdgePlatform): Edge & HasCore;
/** As above, for one service. */
export function edge<T>(service: Runnable<T>, settings?: EdgeSettings): Edge;
export function edge(
  services: object | readonly object[],
  settings?: EdgeSettings,
  platform?: EdgePlatform,
): Edge {
  return createEdge(services, [withCalls, withRoutes, withEvents, withProtobuf], settings, platform);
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

const ROUTES = { name: "withRoutes", routes: () => import("../web/site/define.ts") };

/** Serves the `http` routes of methods on workerd and Deno Deploy, if there is no option `web`. */
export const withRoutes: EdgePart = ROUTES;

/** Code is compiled once for an isolate, however many services it creates. */
let warming: Promise<unknown> | undefined;

function createEdge(
  services: object | readonly object[],
  parts: readonly EdgePart[],
  settings: EdgeSettings = {},
  platform?: EdgePlatform,
): Edge & Partial<HasCore> {
  const listed: Loaders & Partial<typeof CALLS> = loadersOf(parts);
  const { acceptsSockets = false, dialWebSocket, upgradeOf } = listed;
  const loaders = { ...listed, ...listed.calls };
  const all: readonly object[] = [services].flat();
  const scans = all.map(scanLater);
  const definitions = all.map(definitionOf);
  // A cache that cannot work on the edge, or an open question, fails the deployment, and not its first request.
  const served = definitions.map((definition) =>
    withShortcuts({ definition, implementation: {} }, { edge: true }).definition
  );
  checkEveryNode(definitions);
  keepContextForImports({ captureContext, endsContexts: isWorkerd() });
  // `muon check` creates this list before it imports a Worker.
  const { muonDescribedEdges } = globalThis as { readonly muonDescribedEdges?: (() => unknown)[] };
  muonDescribedEdges?.push((): unknown =>
    served.map((definition) =>
      describeService(
        definition,
        typeof settings === "function" ? {} : { interceptors: settings?.interceptors },
      )
    )
  );
  const environmentOf = environmentReader();
  // Fail before the runtime opens its port. Options that depend on the environment are checked at the first request.
  if (typeof settings === "object" && !settings?.web && muonDescribedEdges === undefined && !isWorkerd()) {
    checkDefaultSite(served, (settings?.system ?? createSystem(environmentOf())).platform);
  }
  if (canWarmUp()) {
    // Only speed depends on it. If a part is missing, the first request says so.
    warming ??= warmUp({ definitions, host: platform?.warmUp, system: createSystem, loaders, headOf }).catch(
      () => {},
    );
  }
  // At the first request: before it workerd has neither environment nor random bytes.
  const cores = new Cores((environment, waitUntil) => {
    const { view } = environment;
    return EdgeCore.start({
      services: scans.map((scan) => withShortcuts(scan(view), { edge: true })),
      options: typeof settings === "function" ? settings(view) : settings,
      environment,
      system: () => createSystem(view, dialWebSocket),
      loaders,
      headOf,
      acceptsSockets,
    }, waitUntil);
  }, webClock);
  const answering = (trusted: boolean): Edge["fetch"] => async (request, beside, context) => {
    const environment = environmentOf(beside, context);
    const waitUntil = waitUntilOf(context);
    const peer = peerOf(request, beside, context);
    const head = headOf(request);
    liftIdleTimeout(request, beside);
    const core = await cores.of(environment, waitUntil);
    const upgrade = upgradeOf?.(request);
    const response = await core.answer({
      request,
      head,
      peer,
      trusted,
      environment,
      waitUntil,
      upgrade,
      context: isContext(context) ? context : undefined,
    });
    restoreIdleTimeout(request, beside, response);
    return response;
  };
  return {
    // Only a platform gets it, because workerd lets a service binding call each method of a Worker's default export.
    ...platform &&
      { coreOf: (environment, context) => cores.of(environment ?? environmentOf(), waitUntilOf(context)) },
    idleTimeout: KEEP_ALIVE,
    fetch: answering(false),
    internal: { fetch: answering(true) },
    async scheduled(_event, environment, context) {
      const started = await cores.of(environmentOf(environment, context), waitUntilOf(context));
      await Promise.all([started.register(), started.runJobs(waitUntilOf(context))]);
      await started.relayOutboxes(waitUntilOf(context));
    },
  };
}

/** @throws {TypeError} If a subscription has `everyNode` on a hosted platform, which gives an event to one isolate. */
function checkEveryNode(definitions: readonly ServiceDefinition[]): void {
  for (const { name, subscriptions } of definitions) {
    const topic = subscriptions.find(({ everyNode }) => everyNode)?.topic;
    if (topic === undefined || !isHosted(environmentReader()())) continue;
    throw new TypeError(
      `The service "${name}" has everyNode for "${topic}", but on this platform each event reaches only one isolate. ` +
        'If one handler is enough, write queue: "NAME". Otherwise keep the state in a bucket, and read or watch that bucket',
    );
  }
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

// Loads the names that declaration files need for inferred types.
export type {} from "../decorators/inferred.ts";
