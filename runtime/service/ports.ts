/**
 * The ports and addresses on which a service listens.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import { keepContextForImports } from "../system/async_context.ts";
import type { StoppingHost } from "../system/hand_over.ts";
import type { Host, Protocol } from "../system/host.ts";
import { declareRoutes, routesOf } from "../model/http_route.ts";
import { connectionTimesOf } from "../system/connection_times.ts";
import { LIMITS, limitsOf } from "../model/policy.ts";
import { SiteStats } from "../model/site_stats.ts";
import type { CallHandler, Listener, ServedProtocol } from "../transport/transport.ts";
import { advertisedAddress } from "../config/address.ts";
import { isLoopback } from "../system/host_port.ts";
import { notFoundLogger } from "../server/not_found.ts";
import { createOps, type OpsOptions } from "../server/ops.ts";
import { drainAll, until } from "../mesh/phases.ts";
import type { MeshCore } from "../mesh/mesh_core.ts";
import { routeProcess } from "../mesh/own_parts.ts";
import type { FetchDoor } from "./fetch_door.ts";
import { servePublic } from "./public_port.ts";
import { readinessProtocol } from "../rest/readiness_probe.ts";
import type { DeclaredRoutes } from "../rest/service_routes.ts";
import { createRoutes, routesFirst, routesOr, type RoutesProtocol } from "./routes.ts";
import type { ServiceDefinition } from "../model/definition.ts";
import {
  type LocalDoor,
  type LocalDoorOptions,
  OPEN_DOOR,
  type SiteDoor,
  type SiteDoorOptions,
} from "../rest/web.ts";
import { withSharedTimers } from "../util/timer_wheel.ts";
import type { RuntimeHost } from "../system/native_server.ts";
import { StartError } from "../system/start_error.ts";
import { scoped } from "../system/scopes.ts";

import { RequestRecorder } from "../tracing/requests.ts";
import type { ServiceRuntimeOptions } from "./start_options.ts";

const PUBLISHED_PORT =
  "Deno gives DENO_SERVE_ADDRESS to the first server, and muon's first server is the service's own port, where anybody " +
  'can call every method; start with denoDeploy of "@muon/muon/deno", which serves only the site';

/** Options of {@link Ports}. */
export interface PortsOptions {
  /** Where to listen, and what to serve there. */
  readonly how: Omit<ServiceRuntimeOptions, "health">;
  /** Handles the calls. */
  readonly accept: CallHandler;
  /** Returns the options of `/healthz`, `/readyz` and `/metrics`. */
  readonly ops: () => OpsOptions;
  /** Returns whether the node is ready, by the last result of its checks. */
  readonly isReady: () => boolean;
  /** Takes the work that a request leaves behind. */
  readonly mesh: Pick<MeshCore, "waitUntil" | "use">;
  /** Aborted when the service stops. */
  readonly stopping: AbortSignal;
  /** Called for everything that was opened. The caller closes it, also after a failed start. */
  readonly own: (part: AsyncDisposable) => void;
}

/** Listens for calls, events and HTTP requests. */
export class Ports {
  /** The routes of `service.app`, for the dashboard. */
  appRoutes: readonly string[] = [];
  /** Serves the requests of `fetchHandler`. */
  fetchDoor: FetchDoor | undefined;
  /** Counts the responses of the site and of `service.app`; `undefined` if the service has neither. */
  siteStats: SiteStats | undefined;
  readonly #options: PortsOptions;
  readonly #listeners: Listener[] = [];
  readonly #protocols: ServedProtocol[] = [];
  /** Call the methods for the public port and for `fetchHandler`. */
  readonly #doors: ServedProtocol[] = [];
  #web: LocalDoor | undefined;
  #publicPaths: readonly string[] = [];
  readonly #started = Promise.withResolvers<void>();
  #host: Host | undefined;
  #public: StoppingHost | undefined;
  #address: string | undefined;

  constructor(options: PortsOptions) {
    this.#options = options;
  }

  /** Address that other processes call, `host:port`; `undefined` until the service listens. */
  get address(): string | undefined {
    return this.#address;
  }

  /** Address for the node's record. */
  get recordAddress(): string {
    // With the transport "memory", the port serves only the broker and routes. Calls use the transport's own address.
    const own = this.#protocols.length === 0 && this.#host !== undefined
      ? this.#listeners[0]?.address
      : undefined;
    const { system: { platform }, components: { log } } = this.#options.how;
    return own === undefined ? this.#address! : advertisedAddress(own, { platform, log });
  }

  /** Address of the port that serves only the user's routes. */
  get publicAddress(): string | undefined {
    return this.#public?.addresses[0];
  }

  /** What that port serves, as `GET /orders/:id`. */
  get publicPaths(): readonly string[] {
    return this.#publicPaths;
  }

  /** URL of that port for gateways, for the node's record; `undefined` if it is not open. */
  get publicUrl(): string | undefined {
    const listens = this.publicAddress;
    if (listens === undefined) return undefined;
    const { open, system: { platform }, components: { log } } = this.#options.how;
    const scheme = open?.tls === undefined ? "http" : "https";
    return `${scheme}://${advertisedAddress(listens, { platform, log })}`;
  }

  /** Names of the protocols that the service speaks. */
  get protocols(): readonly string[] {
    const { transports } = this.#options.how.components;
    return (this.#protocols.length > 0 ? this.#protocols : transports).map(({ name }) => name);
  }

  /** The hosts that listen on a port. */
  get hosts(): readonly Host[] {
    return [this.#host, this.#public].filter((host) => host !== undefined);
  }

  /**
   * Listens, on a port for all protocols and at the addresses of transports that have their own.
   *
   * @throws {MuonError} `failed_precondition` if no transport can be listened on.
   */
  async listen(signal: AbortSignal): Promise<void> {
    const { accept, own, ops, stopping } = this.#options;
    const { system, components, options, listen, open, tls, routes, onlySite } = this.#options.how;
    const { platform } = system;
    const { transports, broker: { protocol: brokerProtocol }, log } = components;
    if (options.web !== undefined || routes.length > 0) this.siteStats = new SiteStats(system.clock);
    const switchedOff: Protocol[] = [];
    for (const transport of transports) {
      const protocol = transport.protocol?.(accept);
      if (protocol?.name === "grpc" && !servesGrpc(this.#options.how)) {
        switchedOff.push(withoutStreams(protocol));
      } else if (protocol !== undefined) this.#protocols.push(protocol);
      else if (transport.listen !== undefined) {
        const listener = await until(signal, transport.listen(accept), dispose);
        own(listener);
        this.#listeners.push(listener);
      }
    }
    // The broker comes first: it matches requests by their path alone, while transports also look at the headers.
    // gRPC comes before Connect, which has the same paths.
    const http2 = this.#protocols.filter(needsHttp2);
    const mounted = [
      brokerProtocol ?? [],
      switchedOff,
      http2,
      this.#protocols.filter((one) => !needsHttp2(one)),
    ].flat();
    let app: RoutesProtocol | undefined;
    if (onlySite !== undefined) {
      if (mounted.length > 0 || routes.length > 0) {
        throw new StartError(
          "The site is the only listener, so the broker http and service.app have no port: " +
            "choose another broker, and move routes to the app of web",
        );
      }
    } else if (mounted.length > 0 || routes.length > 0 || open !== undefined) {
      if (options.ops !== false) mounted.push(createOps(ops()));
      const declared = open === undefined ? undefined : await this.#declaredRoutes(isLoopback(open.hostname));
      app = routes.length === 0 ? undefined : await createRoutes(routes, {
        log,
        stopping,
        before: [mounted, declared ?? []].flat(),
        uncovered: routesOf(this.#services),
        stats: this.siteStats,
        inScope: this.#options.how.components.inScope?.here,
      });
      this.appRoutes = app?.paths ?? [];
      if (app !== undefined) mounted.push(app);
      if (open !== undefined) {
        await this.listenPublic(signal, this.#publicProtocols(declared, app, { hasProbe: true }));
      }
      const serve = platform.serve({
        ...listen,
        started: this.#started.promise,
        http2: http2.length > 0,
        limits: limitsOf(options.limits),
        connectionTimes: connectionTimesOf(options),
        maxMessage: Math.max(LIMITS.maxMessage, ...mounted.map((protocol) => protocol.maxMessage ?? 0)),
        report: (message, error) => log.error(message, { error }),
        onUnserved: notFoundLogger(log),
        ...(tls === undefined ? {} : { tls }),
      });
      this.#host = await until(signal, serve, dispose);
      own(this.#host);
      if ((this.#host as RuntimeHost).hasServeAddress) log.warn(PUBLISHED_PORT);
      for (const protocol of mounted.flatMap((one) => routesFirst(one, app))) this.#host.mount(protocol);
    }
    if (this.#options.how.hasFetchHandler) this.fetchDoor = await this.#openFetchDoor(app);
    const listens = this.#host?.addresses[0] ?? this.#listeners[0]?.address;
    this.#address = options.advertise ??
      (listens === undefined ? undefined : advertisedAddress(listens, { platform, log }));
    if (this.#address === undefined) {
      throw new MuonError("failed_precondition", "No transport of this service can be listened on", {
        id: "muon.service",
      });
    }
  }

  /** Opens the public port. {@link Ports.listen} does that, unless the site is the only listener. */
  async listenPublic(
    signal: AbortSignal,
    routes: readonly Protocol[] = this.#publicProtocols(undefined, undefined),
  ): Promise<void> {
    const { own, how: { open, options, system: { platform }, components: { log } } } = this.#options;
    this.#public = await until(signal, servePublic(open!, { platform, log, routes, options }), dispose);
    own(this.#public);
  }

  get #services(): readonly ServiceDefinition[] {
    return this.#options.how.handled.map(({ definition }) => definition);
  }

  get #doorOptions(): LocalDoorOptions {
    const { accept, how } = this.#options;
    const { system, components: { log, recorder } } = how;
    const { cors = [], limits, reconnectStreams, interceptors } = how.options;
    const advertised = (): string | undefined => this.#address;
    return {
      clock: system.clock,
      log,
      limits: limitsOf(limits),
      accept,
      origins: cors,
      advertised,
      reconnectStreams,
      interceptors,
      requests: recorder?.payloads && new RequestRecorder(system, (request) => recorder.request(request)),
    };
  }

  async #declaredRoutes(local: boolean): Promise<DeclaredRoutes | undefined> {
    if (this.#options.how.options.web !== undefined || !declareRoutes(this.#services)) return undefined;
    const { serviceRoutes } = await import("../rest/service_routes.ts");
    const declared = serviceRoutes(this.#services, { ...this.#doorOptions, local });
    this.#doors.push(declared);
    return declared;
  }

  async #openFetchDoor(app: RoutesProtocol | undefined): Promise<FetchDoor> {
    const { stopping, how: { system: { platform }, components: { log, inScope } } } = this.#options;
    keepContextForImports(platform);
    const { FetchDoor } = await import("./fetch_door.ts");
    // Only the other server knows who can reach it, and by which names.
    const protocols = this.#web === undefined
      ? this.#publicProtocols(await this.#declaredRoutes(false), app)
      : [];
    return new FetchDoor({ served: this.#web ?? protocols, log, platform, stopping, inScope: inScope?.here });
  }

  #publicProtocols(
    declared: DeclaredRoutes | undefined,
    app: RoutesProtocol | undefined,
    { hasProbe = false } = {},
  ): readonly Protocol[] {
    const { mesh, stopping, how: { onlySite, options: { web }, components: { log, inScope } } } =
      this.#options;
    // Another server has its own `/readyz`, and so has a platform on the edge.
    const isReady = hasProbe && this.#options.how.options.ops !== false ? this.#options.isReady : undefined;
    if (web === undefined) {
      this.#publicPaths = [...routesOf(this.#services), ...app?.paths ?? []];
      const rest = declared === undefined ? [app ?? []].flat() : routesOr(declared.otherMethods, app);
      const probe = isReady === undefined ? [] : routesOr(readinessProtocol(isReady), app).slice(0, 1);
      return [declared ?? [], probe, rest].flat();
    }
    if (app !== undefined) {
      log.warn(
        "with web, only the service's own port serves service.app: move public routes to the app of web",
      );
    }
    const options: SiteDoorOptions = {
      ...this.#doorOptions,
      ...onlySite && { ...onlySite, server: "native" },
      // Each request has a deadline, and each body a timeout.
      clock: withSharedTimers(this.#options.how.system.clock),
      stopping,
      stats: this.siteStats,
      isReady,
      waitUntil: (work) => mesh.waitUntil(work),
      process: () => mesh.use(routeProcess),
    };
    const door: SiteDoor = this.#web = web[OPEN_DOOR](this.#services, options);
    this.#doors.push(door);
    this.#publicPaths = door.paths;
    // A tracer of the server has begun the request's span in the current context.
    const answer = door.hasApp ? { answer: scoped(inScope?.here, door.answer!) } : {};
    return [{
      ...door,
      ...answer,
      fetch: scoped(inScope?.here, door.fetch!),
      upgrade: scoped(inScope, door.upgrade!),
    }];
  }

  /** Call this once clients may know the address. */
  started(): void {
    this.#started.resolve();
    this.#host?.started?.();
  }

  /** Sends the public port's clients to other processes. Call this while the service still accepts calls. */
  async handOverPublic(signal: AbortSignal, isBrief: boolean): Promise<void> {
    await this.#public?.handOver?.(signal, isBrief);
  }

  /** Refuses new calls. Resolves when all others are over, or at the signal. */
  async drainCalls(signal: AbortSignal): Promise<void> {
    // Calls that cross GOAWAY on the network are still served: not every gRPC client retries a refused one.
    const told = until(signal, this.#host?.goAway?.() ?? Promise.resolve()).catch(() => {});
    const protocols = this.#protocols.map((protocol) =>
      needsHttp2(protocol) ? { drain: () => told.then(() => protocol.drain(signal)) } : protocol
    );
    await drainAll([...protocols, ...this.#listeners, ...this.#doors], signal);
  }

  /** Stops accepting connections on the public port. Resolves when the existing ones are closed, or at the signal. */
  async drainPublic(signal: AbortSignal): Promise<void> {
    await Promise.all([this.#public?.drain(signal), this.fetchDoor?.drain(signal)]);
    // The last requests may have begun calls.
    await drainAll(this.#doors, signal);
  }

  /** The same for the service's own port. */
  async drainConnections(signal: AbortSignal): Promise<void> {
    await this.#host?.drain(signal);
  }
}

/** Whether a service serves gRPC. Only on Node does that cost nothing: Deno and Bun need another HTTP server for it. */
export function servesGrpc(
  { options, system, components: { transports }, handled }: PortsOptions["how"],
): boolean {
  const at = transports.findIndex(({ name }) => name === "grpc");
  const wanted = at === 0 || system.platform.runtime === "node" ||
    handled.some(({ definition }) => definition.type !== undefined);
  return at >= 0 && (options.grpc ?? wanted);
}

function needsHttp2(protocol: Protocol): boolean {
  return protocol.stream !== undefined;
}

/** Returns the part of gRPC that tells clients how to switch it on. */
function withoutStreams(protocol: Protocol): Protocol {
  return {
    name: protocol.name,
    matches: (head) => protocol.matches(head),
    fetch: (request, peer) => protocol.fetch!(request, peer),
  };
}

function dispose(part: AsyncDisposable): Promise<void> {
  return Promise.resolve(part[Symbol.asyncDispose]());
}
