/**
 * The ports and addresses on which a service listens.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { keepContextForImports } from "../../base/system/async_context.ts";
import type { Host, Protocol } from "../../base/http/host.ts";
import { routesOf } from "../../base/model/http_route.ts";
import { connectionTimesOf } from "../../base/http/connection_times.ts";
import { LIMITS, limitsOf } from "../../base/model/policy.ts";
import { SiteStats } from "../site_stats.ts";
import type { CallHandler, Listener, ServedProtocol } from "../../transport/transport.ts";
import { advertisedAddress } from "../../config/values.ts";
import { notFoundLogger } from "../../server/server.ts";
import { createOps, type OpsOptions } from "../../server/ops.ts";
import { drainAll, until } from "../../base/system/phases.ts";
import type { MeshCore } from "../../mesh/mesh_core.ts";
import { routeProcess } from "../../mesh/process.ts";
import type { FetchDoor } from "./fetch_entry_point.ts";
import { forPrivatePeers } from "./private_port.ts";
import { servePublic } from "./public_port.ts";
import { createRoutes, routesFirst } from "../routes.ts";
import type { ServiceDefinition } from "../../base/model/definition.ts";
import type { SiteEntryPoint, SiteEntryPointOptions } from "../web.ts";
import { withSharedTimers } from "../../base/util/timer_wheel.ts";
import { StartError } from "../../base/system/start_error.ts";
import { StartProblems } from "../../base/system/start_problems.ts";
import { debuggerTimeoutOf, UNDER_DEV } from "../../base/system/under_dev.ts";
import { type HostPort, isLoopback } from "../../base/system/host_port.ts";
import { scoped } from "../../base/system/scopes.ts";

import { RequestRecorder } from "../../tracing/requests.ts";
import type { ServiceRuntimeOptions } from "./start_options.ts";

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
  /** The mesh, whose `waitUntil` tracks work that continues after a request has ended. */
  readonly mesh: Pick<MeshCore, "waitUntil" | "use">;
  /** Aborted when the service stops. */
  readonly stopping: AbortSignal;
  /** Is called with each listener and host that is opened. The caller must close them, even after a failed start. */
  readonly own: (part: AsyncDisposable) => void;
}

/** Listens for calls, events and HTTP requests. */
export class Ports {
  /** The routes of `service.app`, for the dashboard. */
  appRoutes: readonly string[] = [];
  /** Serves the requests of `fetchHandler`. */
  fetchDoor: FetchDoor | undefined;
  /** Counts the responses of the site and of `service.app`. It is `undefined` if the service has neither. */
  siteStats: SiteStats | undefined;
  readonly #options: PortsOptions;
  readonly #listeners: Listener[] = [];
  readonly #protocols: ServedProtocol[] = [];
  /** Turns the requests of the public port and of `fetchHandler` into method calls. */
  #site: SiteEntryPoint | undefined;
  readonly #whenStarted = Promise.withResolvers<void>();
  #host: Host | undefined;
  #publicHost: Host | undefined;
  #address: string | undefined;

  constructor(options: PortsOptions) {
    this.#options = options;
    const { system: { clock }, options: { web }, routes } = options.how;
    if (web !== undefined || routes.length > 0) this.siteStats = new SiteStats(clock);
  }

  /** Address that other processes call, `host:port`; `undefined` until the service listens. */
  get address(): string | undefined {
    return this.#address;
  }

  /** Address for the node's record. */
  get recordAddress(): string {
    // With the transport "memory", the port serves only the broker and routes. Calls use the transport's own address.
    const transportAddress = this.#protocols.length === 0 && this.#host !== undefined
      ? this.#listeners[0]?.address
      : undefined;
    const { system: { platform }, components: { log } } = this.#options.how;
    return transportAddress === undefined
      ? this.#address!
      : advertisedAddress(transportAddress, { platform, log });
  }

  /** Address of the port that serves only the site. */
  get publicAddress(): string | undefined {
    return this.#publicHost?.addresses[0];
  }

  /** The routes that the public port serves, such as `GET /orders/:id`. */
  get publicPaths(): readonly string[] {
    return this.#site?.paths ?? [];
  }

  /**
   * The URL at which gateways reach the public port, for the node's record. It is `undefined` if the public port is not
   * open.
   */
  get publicUrl(): string | undefined {
    const listenAddress = this.publicAddress;
    if (listenAddress === undefined) return undefined;
    const { open, system: { platform }, components: { log } } = this.#options.how;
    const scheme = open?.tls === undefined ? "http" : "https";
    return `${scheme}://${advertisedAddress(listenAddress, { platform, log })}`;
  }

  /** Names of the protocols that the service speaks. */
  get protocols(): readonly string[] {
    const { transports } = this.#options.how.components;
    return (this.#protocols.length > 0 ? this.#protocols : transports).map(({ name }) => name);
  }

  /** The hosts that listen on a port. */
  get hosts(): readonly Host[] {
    return [this.#host, this.#publicHost].filter((host) => host !== undefined);
  }

  /**
   * Creates the site, if this process serves one. Call this method before {@link Ports.listen}.
   *
   * @throws {TypeError | StartError} If the site cannot be served, or its server does not support a setting.
   */
  async prepareSite(): Promise<void> {
    const { isReady, how: { open, hasFetchHandler, onlySite, options, system: { platform } } } =
      this.#options;
    if (options.web === undefined || open === undefined && !hasFetchHandler) return;
    // Leave `/readyz` to the other server, and to the platform if the site is the only listener.
    const servesReadiness = open !== undefined && onlySite === undefined && options.ops !== false;
    const { native } = this.#openSite(servesReadiness ? isReady : undefined);
    if (native === undefined || open === undefined) return;
    (await import("./native_port.ts")).checkNativePort(native, { platform, options, tls: open.tls });
  }

  /**
   * Finds the addresses that cannot be listened on, for a start that fails before it listens. Each port is closed at
   * once, and serves nothing.
   */
  async probe(problems: StartProblems): Promise<void> {
    const { listen, open, tls, onlySite, options, system: { platform }, components: { log } } =
      this.#options.how;
    // `muon dev` stops the running process if a new one reports that its port is in use.
    if (onlySite !== undefined || platform.env(UNDER_DEV)) return;
    // Leave out a port that is refused for having no TLS.
    const isWanted = ({ hostname, port }: HostPort): boolean =>
      port !== 0 && (isLoopback(hostname) || tls !== undefined || options.insecure === true);
    if (open !== undefined && isWanted(open)) {
      const site = { name: "web", matches: () => false, fetch: () => Promise.resolve(Response.error()) };
      await problems.passes(
        servePublic({ ...open, tls: undefined }, { platform, log, site, options }).then(dispose),
      );
    }
    if (isWanted(listen)) await problems.passes(platform.serve(listen).then(dispose));
  }

  /**
   * Starts listening: on one port that all protocols share, and at the addresses of the transports that listen by
   * themselves.
   *
   * @throws {MuonError} `failed_precondition` if no transport can be listened on.
   */
  async listen(signal: AbortSignal): Promise<void> {
    const { accept, own: closeLater, ops, stopping } = this.#options;
    const { system, components, options, listen, open, tls, routes, onlySite } = this.#options.how;
    const { platform } = system;
    const { transports, broker: { protocol: brokerProtocol }, log } = components;
    const disabledProtocols: Protocol[] = [];
    for (const transport of transports) {
      const protocol = transport.protocol?.(accept);
      if (protocol?.name === "grpc" && !servesGrpc(this.#options.how)) {
        disabledProtocols.push(withoutStreams(protocol));
      } else if (protocol !== undefined) this.#protocols.push(protocol);
      else if (transport.listen !== undefined) {
        const listener = await until(signal, transport.listen(accept), dispose);
        closeLater(listener);
        this.#listeners.push(listener);
      }
    }
    // The broker comes first: it matches requests by their path alone, while transports also look at the headers.
    // gRPC comes before Connect, which has the same paths.
    const http2 = this.#protocols.filter(needsHttp2);
    const mountedProtocols = [
      brokerProtocol ?? [],
      disabledProtocols,
      http2,
      this.#protocols.filter((candidate) => !needsHttp2(candidate)),
    ].flat();
    if (onlySite !== undefined) {
      if (mountedProtocols.length > 0 || routes.length > 0) {
        throw new StartError(
          "The site is the only listener, so the broker http and service.app have no port: " +
            "choose another broker, and move routes to the app of web",
        );
      }
    } else if (mountedProtocols.length > 0 || routes.length > 0 || open !== undefined) {
      if (options.ops !== false) mountedProtocols.push(createOps(ops()));
      const appProtocol = routes.length === 0 ? undefined : await createRoutes(routes, {
        log,
        stopping,
        before: mountedProtocols,
        uncovered: routesOf(this.#services),
        pages: { origins: options.cors ?? [], advertised: () => this.#address },
        stats: this.siteStats,
        inScope: this.#options.how.components.inScope?.here,
      });
      this.appRoutes = appProtocol?.paths ?? [];
      if (appProtocol !== undefined) mountedProtocols.push(appProtocol);
      const problems = new StartProblems();
      if (open !== undefined) await problems.passes(this.listenPublic(signal));
      const serve = platform.serve({
        ...listen,
        started: this.#whenStarted.promise,
        http2: http2.length > 0,
        limits: limitsOf(options.limits),
        connectionTimes: connectionTimesOf(options),
        maxMessage: Math.max(
          LIMITS.maxMessage,
          ...mountedProtocols.map((protocol) => protocol.maxMessage ?? 0),
        ),
        report: (message, error) => log.error(message, { error }),
        onUnserved: notFoundLogger(log),
        ...(tls === undefined ? {} : { tls }),
      });
      this.#host = await until(signal, serve, dispose).catch((error) => {
        problems.add(error);
        throw problems.toError();
      });
      closeLater(this.#host);
      problems.throwAny();
      const protocols = mountedProtocols.flatMap((candidate) => routesFirst(candidate, appProtocol));
      for (
        const protocol of forPrivatePeers(protocols, { hostname: listen.hostname, tls, options, system, log })
      ) {
        this.#host.mount(protocol);
      }
    }
    if (this.#options.how.hasFetchHandler) this.fetchDoor = await this.#openFetchDoor();
    const listenAddress = this.#host?.addresses[0] ?? this.#listeners[0]?.address;
    this.#address = options.advertise ??
      (listenAddress === undefined ? undefined : advertisedAddress(listenAddress, { platform, log }));
    if (this.#address === undefined) {
      throw new MuonError("failed_precondition", "No transport of this service can be listened on", {
        id: "muon.service",
      });
    }
  }

  /** Opens the public port. {@link Ports.listen} does that, unless the site is the only listener. */
  async listenPublic(signal: AbortSignal): Promise<void> {
    const { own: closeLater, how } = this.#options;
    const { open, options, system: { platform }, components: { log, inScope } } = how;
    const site = this.#site!;
    // Derive the scope from the current async context, because the server's tracer has started the request's span
    // there.
    const protocol: SiteEntryPoint = {
      ...site,
      ...site.hasApp && { answer: scoped(inScope?.here, site.answer!) },
      fetch: scoped(inScope?.here, site.fetch!),
      upgrade: scoped(inScope, site.upgrade!),
    };
    this.#publicHost = await until(
      signal,
      servePublic(open!, { platform, log, site: protocol, options }),
      dispose,
    );
    closeLater(this.#publicHost);
  }

  get #services(): readonly ServiceDefinition[] {
    return this.#options.how.handled.map(({ definition }) => definition);
  }

  async #openFetchDoor(): Promise<FetchDoor> {
    const { stopping, how: { system: { platform }, components: { log, inScope }, optional } } = this.#options;
    keepContextForImports(platform);
    const [{ FetchDoor }, { unavailable }] = await Promise.all([
      import("./fetch_entry_point.ts"),
      optional.refusal(),
    ]);
    return new FetchDoor({ site: this.#site!, unavailable, log, platform, stopping, inScope: inScope?.here });
  }

  #openSite(isReady: SiteEntryPointOptions["isReady"]): SiteEntryPoint {
    const { accept, mesh, stopping, how: { system, onlySite, open, options, components } } = this.#options;
    const { log, recorder } = components;
    const { web, cors = [], limits, interceptors } = options;
    return this.#site = web!.open(this.#services, {
      // Share timers, because each request has a deadline and each body has a timeout.
      clock: withSharedTimers(system.clock),
      log,
      limits: limitsOf(limits),
      accept,
      origins: cors,
      advertised: () => this.#address,
      interceptors,
      requests: recorder?.payloads && new RequestRecorder(system, (request) => recorder.request(request)),
      ...onlySite && { ...onlySite, server: "native" },
      stopping,
      hasOnlyFetchHandler: open === undefined,
      defaultTimeout: debuggerTimeoutOf(system.platform),
      mayLackServices: this.#options.how.lacksServices,
      stats: this.siteStats,
      isReady,
      waitUntil: (work) => mesh.waitUntil(work),
      process: () => mesh.use(routeProcess),
    });
  }

  /** Reports that the service has started. Call this method as soon as clients may know the address. */
  started(): void {
    this.#whenStarted.resolve();
    this.#host?.started?.();
  }

  /**
   * Makes the clients of the public port move to other processes. Call this method while the service still accepts
   * calls.
   */
  async handOverPublic(signal: AbortSignal, isBrief: boolean): Promise<void> {
    await this.#publicHost?.handOver?.(signal, isBrief);
  }

  /** Refuses new calls. Resolves when all calls in progress have ended, or when the signal is aborted. */
  async drainCalls(signal: AbortSignal): Promise<void> {
    // Drain gRPC only after clients have received GOAWAY, so that calls which were already on their way are still
    // served. Not every gRPC client retries a refused call.
    const goAwaySent = until(signal, this.#host?.goAway?.() ?? Promise.resolve()).catch(() => {});
    const protocols = this.#protocols.map((protocol) =>
      needsHttp2(protocol) ? { drain: () => goAwaySent.then(() => protocol.drain(signal)) } : protocol
    );
    await drainAll([...protocols, ...this.#listeners, ...this.#site ? [this.#site] : []], signal);
  }

  /**
   * Stops accepting connections on the public port. Resolves when the existing connections are closed, or when the
   * signal is aborted.
   */
  async drainPublic(signal: AbortSignal): Promise<void> {
    await Promise.all([this.#publicHost?.drain(signal), this.fetchDoor?.drain(signal)]);
    // Drain the site again, because the last requests may have started calls.
    if (this.#site !== undefined) await drainAll([this.#site], signal);
  }

  /**
   * Stops accepting connections on the service's own port. Resolves when the existing connections are closed, or when
   * the signal is aborted.
   */
  async drainConnections(signal: AbortSignal): Promise<void> {
    await this.#host?.drain(signal);
  }
}

/**
 * Whether a service serves gRPC. It does so by default on Node, where that costs nothing. Deno and Bun need another
 * HTTP server for gRPC, so there it is on by default only if gRPC is the first transport, or a service comes from a
 * `.proto` file.
 */
export function servesGrpc(
  { options, system, components: { transports }, handled }: PortsOptions["how"],
): boolean {
  const grpcIndex = transports.findIndex(({ name }) => name === "grpc");
  const isOnByDefault = grpcIndex === 0 || system.platform.runtime === "node" ||
    handled.some(({ definition }) => definition.type !== undefined);
  return grpcIndex >= 0 && (options.grpc ?? isOnByDefault);
}

function needsHttp2(protocol: Protocol): boolean {
  return protocol.stream !== undefined;
}

/** Returns a gRPC protocol that serves no calls, and only tells clients how to switch gRPC on. */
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
