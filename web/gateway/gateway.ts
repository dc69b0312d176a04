/**
 * The gateway, through which clients outside of the mesh call its services: browsers, phones and partners.
 *
 * @module
 */

import { READINESS_PATH } from "../rest/readiness_probe.ts";
import { type Logger, type Mesh, type Peer, SILENT, system as systemOfRuntime } from "../../mod.ts";
import type { Clock, ServiceRecord } from "../../plugin.ts";
import { isUnlisted } from "../../runtime/base/model/record/foreign_nodes.ts";
import { Exclusions } from "./internal/exclusions.ts";
import { type MeshExposure, meshExposureOf } from "./mesh_exposure.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import { type Limits, limitsOf } from "../../runtime/base/model/policy.ts";
import type { BareAnswer, BareRequest, ProxyAnswer, WebAnswer } from "../../runtime/base/http/host.ts";
import type { NativeConnection } from "../../runtime/base/http/native_server.ts";
import { routeProcess } from "../../runtime/mesh/process.ts";
import { BackgroundWork } from "../../runtime/base/system/phases.ts";
import type { Exposure } from "../routing/exposure.ts";
import { Admission, type AdmissionOptions } from "../access/admission.ts";
import type { GatewayCatalog, GatewayHandler } from "../routing/handler.ts";
import { createCallQueue, createRequestQueue } from "./internal/queued_calls.ts";
import type { Routes } from "../routing/routes.ts";
import { hostsProblemOf, type Web } from "../../runtime/service/web.ts";
import { RunningStreams } from "../../runtime/server/running_streams.ts";
import type { RequestRecorder } from "../../runtime/tracing/requests.ts";
import { untilAborted } from "../../runtime/base/util/async.ts";
import { refuseUpgrade } from "../calls/sockets.ts";
import { MeshBackend } from "./internal/mesh_backend.ts";
import { webOptionsOf } from "../site/define.ts";
import { WEB_TIMEOUT } from "../site/options.ts";
import { Site } from "../site/site.ts";

/** Options of {@link createGateway}. */
export interface GatewayOptions extends AdmissionOptions {
  /** Finds and calls the services. */
  readonly mesh: Mesh;
  /** The site to serve, from `defineWeb`. `cors` and `handlers` add to its settings, and the other options replace them. */
  readonly web: Web;
  /**
   * Methods that may be called, such as `shop.*,!shop.payments`. In a service that has guards, a method without a guard
   * needs its full name here. @default {only those that declare `http`}
   */
  readonly expose?: string | Exposure;
  /**
   * The names of services that are expected to start. Until all of them have registered, a request without a route gets
   * 503 instead of 404. If the site has a `prefix`, this holds only for the paths below it. Each exclusion in `expose`
   * must match one of these services, or one of their methods.
   *
   * @default {[]}
   */
  readonly expect?: readonly string[];
  /**
   * The origins whose pages may call, such as `https://shop.example`. `*` allows all origins, but without cookies.
   * @default {[]}
   */
  readonly cors?: readonly string[];
  /** Whether callers get the whole text of every error. @default {false} */
  readonly details?: boolean;
  /** The limits for requests. The mesh's own `maxMessage` must be at least as large. @default {LIMITS} */
  readonly limits?: Partial<Limits> | undefined;
  /** Whether requests wait in a queue while the thread is busy, and are refused if they would be late. @default {true} */
  readonly overloadQueue?: boolean | undefined;
  /** The logger. @default {none} */
  readonly log?: Logger;
  /** The clock for timeouts and rate limits. @default {the runtime's clock} */
  readonly clock?: Clock;
  /**
   * The handlers for requests that match no route. They are tried in order, before those of the site.
   * @default {[]}
   */
  readonly handlers?: readonly GatewayHandler[];
  /** Called when the exposed methods have changed, and once at the start. */
  readonly changed?: ((routes: Routes) => void) | undefined;
}

/** A running gateway. Disposing it ends its watch of the registry. */
export interface Gateway extends AsyncDisposable {
  /** The methods and routes that are currently exposed. */
  readonly routes: Routes;
  /** All routes that the gateway currently serves, in the format `GET /orders/:id`. */
  readonly paths: readonly string[];
  /** The services of the mesh. */
  readonly catalog: GatewayCatalog;
  /** Responds to a request, for `Deno.serve`, `Bun.serve` or another server. */
  fetch(request: Request, env?: { readonly peer?: Peer }): Promise<Response>;
  /** Like `fetch`, but without a web `Request`, which is faster on Node. */
  answer(request: BareRequest, peer: Peer): Promise<BareAnswer | WebAnswer> | BareAnswer;
  /** Like `answer`, for an upgrade request: a WebSocket to a method, or one that `proxy` passes on. */
  upgrade(request: BareRequest, peer: Peer): Promise<ProxyAnswer> | ProxyAnswer;
  /** Ends the endless streams, and waits for other calls and `waitUntil`. At the signal, ends the streams that are still open. */
  drain(signal: AbortSignal): Promise<void>;
}

/**
 * Creates a gateway. It watches the registry, so a service that starts is reachable at once, without configuration.
 *
 * @throws {CommandError} If `expose` or `rate` is invalid.
 * @throws {TypeError | RangeError} If `web` or its `hosts` are missing, or if an origin in `cors`, a name in `expect` or a limit is invalid.
 *
 * @example
 * ```ts
 * await using mesh = await connect();
 * await using gateway = await createGateway({ mesh, web: defineWeb({ hosts: ["shop.example"] }) });
 * Deno.serve((request, { remoteAddr }) => gateway.fetch(request, { peer: { address: remoteAddr.hostname } }));
 * ```
 */
export async function createGateway(options: GatewayOptions): Promise<Gateway> {
  checkOptionNames(options, {
    names: [
      "mesh",
      "web",
      "expose",
      "expect",
      "cors",
      "details",
      "limits",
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
  const problem = hostsProblemOf(options.web, "createGateway");
  if (problem !== undefined) throw new TypeError(problem);
  return await openGateway(options, {});
}

/** The additional options that a `muon` command sets for a gateway whose port it opens itself. */
export interface CommandGatewayOptions {
  /** The host names of the server. @default {[]} */
  readonly hosts?: readonly string[];
  /** The flag that sets `cors`, for error messages. @default {the messages name the option of `defineWeb`} */
  readonly corsFlag?: string | undefined;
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
export interface CommandGateway extends Gateway {
  /** Like {@link Gateway.fetch}, but it also accepts the connection from the runtime's own server. */
  respond(request: Request, peer: Peer, connection?: NativeConnection): Promise<Response>;
  /**
   * Whether the gateway has seen all expected services, and is not stopping. It is `undefined` if a route responds to
   * `/readyz`.
   */
  isReady(): boolean | undefined;
}

/** Like {@link createGateway}, with the additional options of a `muon` command. */
export async function openGateway(
  options: GatewayOptions,
  { hosts, corsFlag, webTimeout, auth, requests, hasProbe }: CommandGatewayOptions,
): Promise<CommandGateway> {
  const webOptions = webOptionsOf(options.web);
  const web = { ...webOptions, timeout: webTimeout ?? webOptions.timeout ?? WEB_TIMEOUT };
  const {
    mesh,
    expose = web.expose,
    expect = [],
    cors: origins = [],
    log = SILENT,
    details = false,
  } = options;
  const { authorize, rate = web.rate, trustedProxies = web.trustedProxies, handlers = [] } = options;
  const clock = options.clock ?? (await systemOfRuntime()).clock;
  const limits = limitsOf(options.limits);
  const exposure: MeshExposure = typeof expose === "object"
    ? { allows: (service, endpoint) => expose.allows(service, endpoint), update(): void {} }
    : meshExposureOf(expose, { log, checksExclusions: true });
  const onRoutesChanged = (routes: Routes, records: readonly ServiceRecord[]): void => {
    const seenRecords = records.filter((record) => !isUnlisted(record));
    site.refuseMethods([...site.checkRoutes(), ...exclusions.problemsOf(routes.methods, seenRecords)]);
    options.changed?.(routes);
  };
  const queue = options.overloadQueue === false ? undefined : await createCallQueue(clock);
  // Queue a request only once: before the middleware if the site has any, and otherwise before the call is forwarded.
  const runQueued = queue && web.app && createRequestQueue(queue, clock);
  const streams = new RunningStreams({ clock, log });
  const backend = new MeshBackend({
    mesh,
    streams,
    clock,
    queue: runQueued === undefined ? queue : undefined,
    log,
    limits,
    details,
    timeout: web.timeout,
    exposure,
    expect,
    onRoutesChanged,
  });
  const exclusions = new Exclusions(typeof expose === "object" ? undefined : expose, expect);
  const admission = new Admission({ authorize, rate, trustedProxies }, clock, log);
  const stopController = new AbortController();
  const backgroundWork = new BackgroundWork(log);
  const isReady = (): boolean => !stopController.signal.aborted && backend.absences.awaited.size === 0;
  const readinessCheck = hasProbe ? isReady : undefined;
  const site: Site = new Site(web, {
    backend,
    admission,
    checksCredentials: authorize !== undefined,
    clock,
    limits,
    apiAuth: auth,
    requests,
    handlers,
    origins,
    setting: corsFlag,
    hosts,
    log,
    runQueued,
    trustedProxies,
    stopping: stopController.signal,
    isReady: readinessCheck,
    waitUntil: (work) => backgroundWork.add(work),
    process: () => mesh.use(routeProcess),
  });
  await backend.open();
  return {
    get routes(): Routes {
      return backend.routes;
    },
    catalog: backend.catalog,
    get paths(): readonly string[] {
      return site.paths;
    },
    respond: (request, peer, connection) => site.fetch(request, peer, connection),
    isReady: () => site.declares(READINESS_PATH) ? undefined : isReady(),
    fetch: (request, { peer = { address: "" } } = {}) => site.fetch(request, peer),
    answer: (request, peer) => site.answer(request, { peer, isReady: readinessCheck }),
    upgrade: (request, peer) => refuseUpgrade(request) ?? site.upgrade(request, peer),
    async drain(signal) {
      stopController.abort();
      streams.stop(signal);
      // Wait for the queue first, because the dispatcher does not know the requests that are still queued before the
      // middleware.
      if (runQueued !== undefined) await untilAborted(queue!.caughtUp(), signal).catch(() => {});
      await site.dispatcher.drain(signal);
      await backgroundWork.ended(signal);
    },
    [Symbol.asyncDispose]() {
      queue?.close();
      return backend[Symbol.asyncDispose]();
    },
  };
}
