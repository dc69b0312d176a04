/**
 * The gateway, through which clients outside of the mesh call its services: browsers, phones and partners.
 *
 * @module
 */

import { type Logger, type Mesh, type Peer, SILENT, system as systemOfRuntime } from "../../mod.ts";
import type { Clock } from "../../plugin.ts";
import { warnOfNames } from "../../runtime/util/unknown_options.ts";
import { type Limits, limitsOf } from "../../runtime/model/policy.ts";
import { Cors } from "../../runtime/system/cors.ts";
import type {
  BareAnswer,
  BareRequest,
  MessageSocket,
  ProxyAnswer,
  RequestHead,
} from "../../runtime/system/host.ts";
import type { NativeConnection } from "../../runtime/system/native_server.ts";
import { routeProcess } from "../../runtime/mesh/mesh_internals.ts";
import { BackgroundWork } from "../../runtime/mesh/phases.ts";
import { createDownloadCheck } from "../../runtime/rest/page_warning.ts";
import { responseOf } from "../../runtime/system/response.ts";
import { type Exposure, exposureOf } from "../routing/exposure.ts";
import { Admission, type AdmissionOptions } from "../access/admission.ts";
import { methodTimeoutsHandler } from "../calls/typed_client.ts";
import type { GatewayCatalog, GatewayHandler } from "../routing/handler.ts";
import { exposedMethods } from "../handlers/exposed_methods.ts";
import { openApiDocument } from "../openapi/openapi.ts";
import { typedCalls } from "../handlers/typed_calls.ts";
import { createCallQueue, createRequestQueue } from "./queued_calls.ts";
import { withRequestRecording } from "../dispatch/recorded_requests.ts";
import type { Routes } from "../routing/routes.ts";
import { HTTP_METHODS } from "../../runtime/model/http_route.ts";
import type { Web } from "../../runtime/rest/web.ts";
import { RunningStreams } from "../../runtime/server/running_streams.ts";
import type { RequestRecorder } from "../../runtime/tracing/requests.ts";
import { untilAborted } from "../../runtime/util/async.ts";
import { refuseUpgrade } from "../calls/sockets.ts";
import { Dispatcher } from "../dispatch/dispatcher.ts";
import type { DispatchContext } from "../dispatch/settings.ts";
import { MeshBackend } from "./mesh_backend.ts";
import { webOptionsOf } from "../site/define.ts";
import { WEB_TIMEOUT } from "../site/options.ts";
import { Site } from "../site/site.ts";
import {
  isReadinessProbe,
  programResponseToProbe,
  readinessResponse,
} from "../../runtime/rest/readiness_probe.ts";
import { pathOf, type ResponseOrPromise } from "../../runtime/rest/entry_checks.ts";
import type { SiteRequestContext } from "../site/last_handler.ts";

/** Options of {@link createGateway}. */
export interface GatewayOptions extends AdmissionOptions {
  /** Finds and calls the services. */
  readonly mesh: Mesh;
  /**
   * The site to serve, from `defineWeb`. `cors` and `handlers` add to its settings, and the other options replace them.
   *
   * @default {none}
   */
  readonly web?: Web | undefined;
  /** Whether an `EventSource` reconnects after muon has ended its stream. @default {only with `web`} */
  readonly reconnectStreams?: boolean | undefined;
  /** Methods that may be called, such as `shop.*,!shop.payments`. @default {only those that declare `http`} */
  readonly expose?: string | Exposure;
  /**
   * The names of services that are expected to start. Until all of them have registered, a request without a route gets
   * 503 instead of 404. If the site has a `prefix`, this holds only for the paths below it.
   *
   * @default {[]}
   */
  readonly expect?: readonly string[];
  /**
   * The origins whose pages may call, such as `https://shop.example`. `*` allows all origins, but without cookies.
   * @default {[]}
   */
  readonly cors?: readonly string[];
  /** The name of the flag that sets `cors`, for error messages. @default {"--api_cors (or the option cors)"} */
  readonly corsFlag?: string;
  /** Whether callers get the whole text of every error. @default {false} */
  readonly details?: boolean;
  /** The limits for requests. The mesh's own `maxMessage` must be at least as large. @default {LIMITS} */
  readonly limits?: Partial<Limits> | undefined;
  /**
   * The `policy.timeout` of the mesh, in ms. The browser client fetches it to decide when a response is overdue.
   * @default {not known}
   */
  readonly defaultTimeout?: number | undefined;
  /** Whether requests wait in a queue while the thread is busy, and are refused if they would be late. @default {true} */
  readonly overloadQueue?: boolean | undefined;
  /** The logger. @default {none} */
  readonly log?: Logger;
  /** The clock for timeouts and rate limits. @default {the runtime's clock} */
  readonly clock?: Clock;
  /**
   * The handlers for requests that match no route. They are tried in order.
   * @default {[exposedMethods, openApiDocument, typedCalls]}
   */
  readonly handlers?: readonly GatewayHandler[];
  /** Called when the exposed methods have changed, and once at the start. */
  readonly changed?: ((routes: Routes) => void) | undefined;
}

/** A running gateway. Disposing it ends its watch of the registry. */
export interface Gateway extends AsyncDisposable {
  /** The methods and routes that are currently exposed. */
  readonly routes: Routes;
  /** The services of the mesh. */
  readonly catalog: GatewayCatalog;
  /** Responds to a request, for `Deno.serve`, `Bun.serve` and `service.app`. */
  fetch(request: Request, env?: { readonly peer?: Peer }): Promise<Response>;
  /** Like `fetch`, but without a web `Request`, which is faster on Node. */
  answer(request: BareRequest, peer: Peer): Promise<BareAnswer> | BareAnswer;
  /** Like `answer`, for an upgrade request, which `proxy` passes on to a service. */
  upgrade(request: BareRequest, peer: Peer): Promise<ProxyAnswer> | ProxyAnswer;
  /** Whether a WebSocket can be opened at a path. */
  takesSocket(path: string): boolean;
  /** Calls the method at a path over a WebSocket: each message is a value as JSON, in both directions. */
  socket(socket: MessageSocket, peer: Peer, head: RequestHead): void;
  /** Ends the endless streams, and waits for other calls and `waitUntil`. At the signal, ends the streams that are still open. */
  drain(signal: AbortSignal): Promise<void>;
}

/** A gateway that can list the routes it serves. */
export interface ListedGateway extends Gateway {
  /** All routes that the gateway currently serves, in the format `GET /orders/:id`. */
  readonly paths: readonly string[];
}

/**
 * Creates a gateway. It watches the registry, so a service that starts is reachable at once, without configuration.
 *
 * @throws {CommandError} If `expose` or `rate` is invalid.
 * @throws {TypeError | RangeError} If an origin in `cors`, a name in `expect` or a limit is invalid.
 *
 * @example
 * ```ts
 * await using mesh = await connect();
 * await using gateway = await createGateway({ mesh, expose: "shop.*" });
 * Deno.serve((request) => gateway.fetch(request));
 * ```
 */
export async function createGateway(options: GatewayOptions): Promise<ListedGateway> {
  warnOfNames(options, {
    names: [
      "mesh",
      "web",
      "reconnectStreams",
      "expose",
      "expect",
      "cors",
      "corsFlag",
      "details",
      "limits",
      "defaultTimeout",
      "overloadQueue",
      "log",
      "clock",
      "handlers",
      "changed",
      "authorize",
      "rate",
      "trustedProxies",
    ],
    of: "createGateway",
  });
  return await openGateway(options, {});
}

/** The additional options that a `muon` command sets for a gateway whose port it opens itself. */
export interface CommandGatewayOptions {
  /** The host names of the server. @default {[]} */
  readonly hosts?: readonly string[];
  /** Whether foreign pages are forbidden to embed a response. It applies only without `web`. @default {false} */
  readonly refusesEmbedding?: boolean;
  /** Replaces the `timeout` of `web`, in ms. @default {the `timeout` of `web` applies} */
  readonly webTimeout?: number | undefined;
  /** Records the requests, under `muon dev`. @default {nothing is recorded} */
  readonly requests?: RequestRecorder | undefined;
  /** The value of `--api_auth`, for the OpenAPI document. @default {none} */
  readonly auth?: string | undefined;
  /** Whether the gateway serves `/readyz`. @default {false} */
  readonly hasProbe?: boolean;
}

/** A gateway with the additional members that a `muon` command needs to serve it. */
export interface CommandGateway extends ListedGateway {
  /** Like {@link Gateway.fetch}, but it also accepts the connection from the runtime's own server. */
  respond(request: Request, peer: Peer, connection?: NativeConnection): Promise<Response>;
  /** Whether the gateway has seen all expected services, and is not stopping. */
  isReady(): boolean;
}

/** Like {@link createGateway}, with the additional options of a `muon` command. */
export async function openGateway(
  options: GatewayOptions,
  { hosts, refusesEmbedding, webTimeout, auth, requests, hasProbe }: CommandGatewayOptions,
): Promise<CommandGateway> {
  const webOptions = options.web && webOptionsOf(options.web);
  const web = webOptions && { ...webOptions, timeout: webTimeout ?? webOptions.timeout ?? WEB_TIMEOUT };
  const {
    mesh,
    expose = web?.expose,
    expect = [],
    cors: origins = [],
    log = SILENT,
    details = false,
  } = options;
  const { authorize, rate = web?.rate, trustedProxies = web?.trustedProxies ?? 0, reconnectStreams } =
    options;
  const { handlers = web === undefined ? [exposedMethods, openApiDocument, typedCalls] : [] } = options;
  const clock = options.clock ?? (await systemOfRuntime()).clock;
  const limits = limitsOf(options.limits);
  const exposure = typeof expose === "object" ? expose : exposureOf(expose);
  const onRoutesChanged = (routes: Routes): void => {
    site?.checkRoutes();
    options.changed?.(routes);
  };
  const queue = options.overloadQueue === false ? undefined : await createCallQueue(clock);
  // Queue a request only once: before the middleware if the site has any, and otherwise before the call is forwarded.
  const runQueued = queue && web?.app && createRequestQueue(queue, clock);
  const streams = new RunningStreams({ clock, log });
  const backend = new MeshBackend({
    mesh,
    streams,
    clock,
    queue: runQueued === undefined ? queue : undefined,
    log,
    limits,
    details,
    timeout: web?.timeout,
    exposure,
    expect,
    onRoutesChanged,
  });
  const admission = new Admission({ authorize, rate, trustedProxies }, clock, log);
  const sharedOptions = { backend, admission, clock, limits, reconnectStreams, apiAuth: auth, requests };
  const stopController = new AbortController();
  const backgroundWork = new BackgroundWork(log);
  const isReady = (): boolean => !stopController.signal.aborted && backend.absences.awaited.size === 0;
  const readinessCheck = hasProbe ? isReady : undefined;
  const site = web &&
    new Site(web, {
      ...sharedOptions,
      handlers,
      origins,
      hosts,
      log,
      runQueued,
      trustedProxies,
      stopping: stopController.signal,
      isReady: readinessCheck,
      waitUntil: (work) => backgroundWork.add(work),
      process: () => mesh.use(routeProcess),
    });
  const corsSettingName = options.corsFlag ?? "--api_cors (or the option cors)";
  const cors = new Cors({ origins, hosts, setting: corsSettingName, methods: HTTP_METHODS.join(", ") });
  const dispatcher = site?.dispatcher ?? new Dispatcher({
    ...sharedOptions,
    cors,
    refusesEmbedding,
    checkDownload: createDownloadCheck(log),
    readsQueryToken: authorize !== undefined,
    handlers: [methodTimeoutsHandler(options.defaultTimeout), ...handlers],
  });
  const respondToProbe = async (
    request: BareRequest,
    context: DispatchContext,
  ): Promise<Awaited<ResponseOrPromise>> =>
    await programResponseToProbe(
      (unserved) => dispatcher.answer(request, { ...context, unserved }),
      (response) => response,
    ) ??
      readinessResponse(request.method, isReady());
  const responder = site ?? {
    answer: withRequestRecording(
      requests,
      (request: BareRequest, context: SiteRequestContext): ResponseOrPromise =>
        context.isReady && isReadinessProbe({ method: request.method, path: pathOf(request) })
          ? respondToProbe(request, context)
          : dispatcher.answer(request, context),
      ({ status }) => status,
    ),
  };
  // With `web`, a WebSocket comes through `upgrade`, which runs the middleware first.
  const streamAt = (path: string): ReturnType<Routes["match"]> =>
    site === undefined ? dispatcher.settings.router.streamAt(path.split("?", 1)[0]!) : undefined;
  const respond: CommandGateway["respond"] = async (request, peer, connection) =>
    await site?.fetch(request, peer, connection) ??
      responseOf(await responder.answer(request, { peer, isReady: readinessCheck }));
  await backend.open();
  return {
    get routes(): Routes {
      return backend.routes;
    },
    catalog: backend.catalog,
    get paths(): readonly string[] {
      return (site ?? dispatcher).paths;
    },
    respond,
    isReady,
    fetch: (request, { peer = { address: "" } } = {}) => respond(request, peer),
    answer: (request, peer) => responder.answer(request, { peer, isReady: readinessCheck }),
    upgrade: (request, peer) =>
      refuseUpgrade(request) ?? responder.answer(request, { peer, isUpgrade: true }),
    takesSocket: (path) => streamAt(path) !== undefined,
    socket(socket, peer, head) {
      const pageVerdict = cors.pageOf(head.method, { get: (name) => head.header(name) });
      dispatcher.socket(head, streamAt(head.path)!, { requestContext: { peer }, page: pageVerdict }).serve(
        socket,
      );
    },
    async drain(signal) {
      stopController.abort();
      streams.stop(signal);
      // Wait for the queue first, because the dispatcher does not know the requests that are still queued before the
      // middleware.
      if (runQueued !== undefined) await untilAborted(queue!.caughtUp(), signal).catch(() => {});
      await dispatcher.drain(signal);
      await backgroundWork.ended(signal);
    },
    [Symbol.asyncDispose]() {
      queue?.close();
      return backend[Symbol.asyncDispose]();
    },
  };
}
