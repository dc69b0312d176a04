/**
 * The core of a service on the edge. Such a service has no port and no process of its own: the runtime passes each
 * request to it. Only plain data is retained between requests: see `invocation.ts`.
 *
 * @module
 */

import { createCodecs } from "../../runtime/codec/default_codecs.ts";
import type { Context } from "../../runtime/base/model/context.ts";
import { createServer, type Server } from "../../runtime/server/server.ts";
import { limitsOf } from "../../runtime/base/model/policy.ts";
import type { ServiceRecord } from "../../runtime/base/model/record/record.ts";
import type { AnyResource, OwnResource } from "../../runtime/base/model/resource.ts";
import { checkGuards, guardResourcesOf, prepareInterceptors } from "../../runtime/server/guard.ts";
import type { MeshCore } from "../../runtime/mesh/mesh_core.ts";
import { createOps, type OpsOptions, unready } from "../../runtime/server/ops.ts";
import type { Recorder } from "../../runtime/tracing/recorder.ts";
import type { Handled } from "../../runtime/base/model/definition.ts";
import { NOTHING_SERVED, servesNothing } from "../../runtime/server/served.ts";
import { captureContext, importApart } from "../../runtime/base/system/async_context.ts";
import { EDGE_SECRET, EdgeKey } from "../../runtime/base/system/edge_key.ts";
import { uuid } from "../../runtime/base/system/entropy.ts";
import type { Peer, Protocol, RequestHead } from "../../runtime/base/http/host.ts";
import type { System } from "../../runtime/base/system/platform.ts";
import { StartError } from "../../runtime/base/system/start_error.ts";
import { CONTENT_TYPES } from "../../runtime/transport/http/http.ts";
import { HttpServer } from "../../runtime/transport/http_calls.ts";
import { EdgeDispatcher, type EdgeRequest } from "./internal/dispatcher.ts";
import type { WatchedEnvironment } from "./environment.ts";
import type { EdgeEventDependencies, EdgeSubscription } from "./internal/events.ts";
import { edgeLogger, waitForErrorReports } from "./log.ts";
import type { EdgeEnvironment, HostedOptions, HostWarmUp } from "./options.ts";
import { type Loaders, missingPartError } from "./parts.ts";
import { type EdgeAddress, parseAdvertisedAddress } from "./address.ts";
import type { pushProblem } from "./internal/push.ts";
import { EdgeSettings } from "./settings.ts";
import { defaultSiteOf } from "./site.ts";
import type { EdgeSystemClient } from "./internal/system_client.ts";
import { EdgeInvocation, keepMeshOpenInterceptor, outgoingOf, type WaitUntil } from "./invocation.ts";
import { checkWorkflows } from "./internal/workflows.ts";
import type { SiteEntryPointOptions } from "../../runtime/service/web.ts";
import type { Outgoing } from "../../runtime/server/server_call.ts";

/** What a platform's entry module passes to `edge`, besides the options. */
export interface EdgePlatform {
  /** What the platform adds to the warm-up. @default {no resource is used} */
  readonly warmUp?: HostWarmUp | undefined;
}

/** The result of `edge`, as a platform's entry module uses it. */
export interface HasCore {
  /**
   * Returns the core for an environment. The first invocation with that environment starts the core. If `environment`
   * is `undefined`, the runtime's own variables are used.
   *
   * @param context workerd's context of the invocation, or another object with `waitUntil`.
   * @throws {TypeError} On workerd, if there is no context.
   */
  coreOf(environment?: EdgeEnvironment, context?: unknown): Promise<EdgeCore>;
}

/** The options for starting an {@link EdgeCore}. */
export interface EdgeCoreOptions {
  /** The services to serve, each with its definition and its implementation. */
  readonly services: readonly Handled[];
  /** The user's options. */
  readonly options: HostedOptions;
  /** Variables and bindings. */
  readonly environment: WatchedEnvironment;
  /** Creates the clock, random sources and platform, unless the user's options have a `system`. */
  readonly system: () => System;
  /** Functions that import the optional parts of the edge that this bundle includes. */
  readonly loaders: Loaders;
  /** Whether the runtime accepts WebSockets. */
  readonly acceptsSockets: boolean;
  /** Returns the method, path and headers of a request. */
  readonly headOf: (request: Request) => RequestHead;
}

/** Handles the requests, events and jobs of the services in an isolate. */
export class EdgeCore {
  /** Options and variables. */
  readonly settings: EdgeSettings;
  /** The dependencies that handlers share, such as the system, the logger and the codecs. */
  readonly parts: EdgeEventDependencies;
  /** The subscriptions of all services. */
  subscriptions: readonly EdgeSubscription[] = [];
  readonly #coreOptions: EdgeCoreOptions;
  readonly #advertisedAddress: EdgeAddress | undefined;
  readonly #key: EdgeKey | undefined;
  readonly #outgoing: Outgoing;
  readonly #dispatcher: EdgeDispatcher;
  readonly #server: Server;
  readonly #resources: readonly AnyResource[];
  readonly #invocationsByPeer = new WeakMap<Peer, EdgeInvocation>();
  #systemClient: EdgeSystemClient | undefined;
  #longLivedMesh: MeshCore | undefined;

  /**
   * Creates and starts a core.
   *
   * @throws {TypeError | RangeError | UsageError} If an option or a variable is invalid.
   * @throws {StartError | MuonError} If a service needs a feature that the platform or the bundle does not have.
   */
  static async start(coreOptions: EdgeCoreOptions, waitUntil: WaitUntil): Promise<EdgeCore> {
    const { recorder } = coreOptions.loaders;
    const core = new EdgeCore(coreOptions, recorder && (await importApart(recorder)).Recorder);
    // Check the variables last, because the resources in `uses` have read their settings by then.
    await core.#checkAndStartResources(await core.#start(), waitUntil).finally(() =>
      core.settings.checkSpelling()
    );
    return core;
  }

  private constructor(coreOptions: EdgeCoreOptions, RecorderClass: typeof Recorder | undefined) {
    this.#coreOptions = coreOptions;
    const { options } = this.settings = new EdgeSettings(coreOptions.options, coreOptions.environment.view);
    const { advertise, codecs: customCodecs = [], system = coreOptions.system() } = options;
    const { clock, entropy, platform } = system;
    const log = edgeLogger(system, options);
    const codecs = createCodecs(customCodecs, limitsOf(options.limits));
    const recorder = RecorderClass && new RecorderClass(system);
    this.parts = { options, system, log, codecs, recorder };
    this.#advertisedAddress = advertise === undefined ? undefined : parseAdvertisedAddress(advertise);
    const secret = this.settings.setting(EDGE_SECRET)?.value;
    const key = this.#key = secret === undefined ? undefined : new EdgeKey(secret, clock);
    this.#dispatcher = new EdgeDispatcher({
      closed: options.public !== "all",
      isSiteFirst: options.web !== undefined && options.public !== "all",
      key,
      address: this.#advertisedAddress?.address,
      log,
    });
    const invocationOf = ({ peer }: Context): EdgeInvocation => this.#invocationsByPeer.get(peer)!;
    const keepOpen = keepMeshOpenInterceptor(invocationOf);
    const debugOptions = {
      node: options.id ?? this.#advertisedAddress?.address ?? uuid(entropy),
      started: clock.wall(),
      now: () => clock.wall(),
      health: () => "ok",
      failing: () => this.#runInInvocation(() => {}, (invocation) => unready(this.#opsOptions(invocation))),
      deaf: () => this.#systemClient?.registration?.subscriptionProblemsByService ?? {},
      registryAway: () => this.#systemClient?.registry?.away ?? 0,
      interceptors: options.interceptors,
      keepOpen,
    };
    this.#outgoing = outgoingOf(invocationOf);
    const interceptors = [keepOpen, ...options.interceptors ?? []];
    this.#server = createServer({
      clock,
      entropy,
      platform,
      codecs,
      maxMessage: limitsOf(options.limits).maxMessage,
      bodyTimeout: limitsOf(options.limits).bodyTimeout,
      log,
      recorder,
      debug: debugOptions,
      interceptors,
      outgoing: this.#outgoing,
      loadProtobuf: coreOptions.loaders.protobuf ??
        (() => Promise.reject(missingPartError("This call needs protobuf", "withProtobuf"))),
    });
    const definitions = coreOptions.services.map(({ definition }) => definition);
    checkGuards(definitions, options);
    const usedResources = [...options.uses ?? []];
    for (const { definition, implementation } of coreOptions.services) {
      this.#server.handle(definition, implementation);
      if (servesNothing(definition)) log.warn(NOTHING_SERVED, { service: definition.name });
      usedResources.push(...definition.uses ?? [], ...guardResourcesOf(definition, options));
    }
    usedResources.push(...prepareInterceptors(definitions, { ...options, log }));
    this.#resources = [...new Set(usedResources)];
  }

  /** Returns the response to a request. */
  answer(edgeRequest: EdgeRequest): Promise<Response> {
    const registration = this.#systemClient?.registration;
    // Do not start a background registration for this health probe: the probe registers by itself and waits for the
    // result.
    const isProbe = registration?.hasSubscriptions && edgeRequest.head.path === "/healthz";
    if (registration?.isDue && !isProbe) edgeRequest.waitUntil(this.register());
    this.#invocationsByPeer.set(edgeRequest.peer, this.visit(edgeRequest.waitUntil, edgeRequest.environment));
    return this.#dispatcher.answer(edgeRequest);
  }

  /** The services, each with its definition and its implementation. */
  get services(): readonly Handled[] {
    return this.#coreOptions.services;
  }

  /** Registers the services or renews their records, if a registry and the option `advertise` are set. Never rejects. */
  async register(): Promise<void> {
    await this.#systemClient?.registration?.register(this.visit(() => {}));
  }

  /**
   * Runs the jobs that are due. Returns when the next job is due, in ms since the epoch, or `Infinity` if there is
   * none.
   *
   * @param only Runs only the job with this name, written as `service/member`. @default {all}
   */
  async runJobs(waitUntil: WaitUntil, only?: string): Promise<number> {
    if (this.#coreOptions.loaders.jobs === undefined) return Infinity;
    const { runDueJobs } = await importApart(this.#coreOptions.loaders.jobs);
    return await this.#runInInvocation(
      waitUntil,
      (invocation) => runDueJobs(this.#coreOptions.services, { ...this.parts, only }, invocation),
    );
  }

  /**
   * Publishes the due events of the SQL outboxes in `uses`. This is needed because an outbox's relay stops at the end
   * of each request. Never rejects.
   */
  async relayOutboxes(waitUntil: WaitUntil): Promise<void> {
    const relayOutbox = (resource: AnyResource): Promise<void> =>
      this.#runInInvocation(waitUntil, async (invocation) => {
        const { resources } = invocation.mesh;
        await (resources.actual(resource) as OwnResource).relayDue?.(resources.use(resource));
      }).catch((error) => this.parts.log.error("a cron trigger cannot open an outbox", { error }));
    await Promise.all(this.#resources.filter((resource) => "relayDue" in resource).map(relayOutbox));
  }

  /** Creates the state for one invocation by the platform, such as a request or a timer. */
  visit(
    waitUntil: WaitUntil,
    environment: EdgeEnvironment = this.#coreOptions.environment.latest,
  ): EdgeInvocation {
    const isMeshLongLived = this.settings.host?.lasting === true;
    const openMesh = (invocation: EdgeInvocation): MeshCore => this.#requiredSystemClient.mesh(invocation);
    // Open a mesh that outlives requests in the async context captured here. Otherwise the mesh would retain the
    // context values of the first handler that needs it.
    const runInCapturedContext = isMeshLongLived && this.#longLivedMesh === undefined
      ? captureContext(this.parts.system.platform)
      : undefined;
    return new EdgeInvocation({
      environment,
      waitUntil,
      openMesh: isMeshLongLived
        ? (invocation) => this.#longLivedMesh ??= runInCapturedContext!(openMesh, invocation)
        : openMesh,
      close: (mesh, invocation) => {
        const pendingClose = this.#systemClient?.close(isMeshLongLived ? undefined : mesh, invocation);
        if (this.parts.options.onError === undefined) return pendingClose;
        return Promise.resolve(pendingClose).then(() => waitForErrorReports(this.parts.system.clock));
      },
    });
  }

  /** Returns the registry records of the services, for callers that reach them at the given address. */
  recordsAt(address: EdgeAddress): readonly ServiceRecord[] {
    return this.#requiredSystemClient.recordsAt(address);
  }

  get #requiredSystemClient(): EdgeSystemClient {
    if (this.#systemClient !== undefined) return this.#systemClient;
    throw missingPartError("A handler calls, publishes or uses a resource", "withCalls");
  }

  /**
   * Sets up the subscriptions, the protocols and the connection to other services. Returns why the subscriptions cannot
   * receive events, or `undefined` if they can.
   */
  async #start(): Promise<string | undefined> {
    const { settings, parts } = this;
    const needsPush = !settings.host?.delivers;
    let findPushProblem: typeof pushProblem | undefined;
    const { loaders, headOf, services } = this.#coreOptions;
    for (const { definition } of services) checkWorkflows(definition, parts.options, settings.host);
    if (
      services.some(({ definition: { subscriptions, jobs = [] } }) => subscriptions.length + jobs.length > 0)
    ) {
      if (loaders.events === undefined) {
        throw missingPartError("A service has @Subscribe or @Every", "withEvents");
      }
      const { subscriptionsOf, pushProtocol, pushProblem } = await importApart(loaders.events);
      const subscriptions = this.subscriptions = subscriptionsOf(services, parts);
      const invocationOf = (peer: Peer): EdgeInvocation => this.#invocationsByPeer.get(peer)!;
      const register = (): Promise<void> => this.register();
      if (needsPush) {
        this.#dispatcher.mount(
          pushProtocol({ ...parts, subscriptions, invocationOf, register }),
          "proved",
        );
      }
      if (needsPush) findPushProblem = pushProblem;
    }
    const SystemClientClass = loaders.link && (await importApart(loaders.link)).EdgeSystemClient;
    if (
      SystemClientClass === undefined &&
      (this.#advertisedAddress ?? parts.options.plugins ?? this.#resources[0]) !== undefined
    ) {
      throw missingPartError("A service is advertised, or has plugins or resources", "withCalls");
    }
    const protocols = await this.#mountProtocols(SystemClientClass);
    this.#systemClient = await SystemClientClass?.open({
      ...parts,
      settings,
      builtIn: loaders.builtIn!,
      services: this.#server.services.map(({ definition }) => definition),
      node: this.#server.debug.node,
      advertisedAddress: this.#advertisedAddress,
      protocols,
      key: this.#key,
      subscriptions: needsPush ? this.subscriptions : [],
      respondToSelf: (request, { waitUntil, environment }) =>
        this.answer({
          request,
          head: headOf(request),
          peer: { address: "edge" },
          waitUntil,
          environment,
          trusted: true,
        }),
    });
    const problem = findPushProblem?.(this.subscriptions, {
      calls: SystemClientClass !== undefined,
      registry: (this.#systemClient?.registry ?? this.#systemClient?.problem) !== undefined,
      place: this.#advertisedAddress !== undefined,
      key: this.#key !== undefined,
    });
    return problem && problem + (settings.host?.advice ?? "");
  }

  /** Mounts the protocols for calls, the site and the probes. Returns the names of the protocols for calls. */
  async #mountProtocols(SystemClientClass: typeof EdgeSystemClient | undefined): Promise<readonly string[]> {
    const { settings, parts: { system, log, options } } = this;
    const { codecs = [], cors = [], advertise } = options;
    const { accept } = this.#server;
    const getAdvertisedHost = (): string | undefined => advertise && new URL(advertise).host;
    const protocolOptions = {
      clock: system.clock,
      limits: limitsOf(options.limits),
      accept,
      origins: cors,
      advertised: getAdvertisedHost,
      routesByHost: system.platform.routesByHost,
      setting: "MUON_SERVER_CORS (or the option cors)",
    };
    const contentTypes = [...CONTENT_TYPES, ...codecs.map(({ contentType }) => contentType)];
    const advertisedInfo = {
      address: getAdvertisedHost,
      secure: this.#advertisedAddress?.secure ?? false,
      cors,
    };
    const protocols: Protocol[] = [new HttpServer({ ...protocolOptions, contentTypes })];
    for (
      const protocol of await SystemClientClass?.protocols({ settings, system, log }, {
        advertised: advertisedInfo,
        accept,
      }) ??
        []
    ) {
      if (protocol.socket === undefined || this.#coreOptions.acceptsSockets) protocols.push(protocol);
      else {log.warn("this runtime accepts no WebSockets on the edge; callers use HTTP", {
          protocol: protocol.name,
        });}
    }

    const services = this.#coreOptions.services.map(({ definition }) => definition);
    const siteOptions: SiteEntryPointOptions = {
      ...protocolOptions,
      ...options.web !== undefined && { setting: undefined },
      log,
      interceptors: options.interceptors,
      process: () => ({ ...this.parts, services, outgoing: this.#outgoing, hasMeshPerRequest: true }),
    };
    const web = options.web ??
      await defaultSiteOf(services, { platform: system.platform, loaders: this.#coreOptions.loaders });
    const site = this.#dispatcher.site = web?.open(services, siteOptions);
    if (site?.hasApp && options.public === "all") {
      throw new TypeError('With public: "all", calls would bypass the middleware of web');
    }
    log.debug("serves", { paths: site?.paths ?? [], public: options.public ?? "routes" });
    for (const protocol of protocols) this.#dispatcher.mount(protocol, "inner");
    this.#dispatcher.mount(this.#createProbeProtocol("/healthz"), "open");
    this.#dispatcher.mount(this.#createProbeProtocol("/readyz"), "inner");
    return protocols.map(({ name }) => name);
  }

  #createProbeProtocol(probePath: string): Protocol {
    return {
      name: "ops",
      matches: ({ method, path }) =>
        (method === "GET" || method === "HEAD") && path.split("?", 1)[0] === probePath,
      fetch: async (request, peer) => {
        const invocation = this.#invocationsByPeer.get(peer)!;
        // Leave the reason out of the response, because anybody may request this path. The log has the reason.
        if (
          probePath === "/healthz" &&
          await this.#systemClient?.registration?.isSubscribed(invocation) === false
        ) {
          return Response.json({ status: "not subscribed" }, { status: 503 });
        }
        return invocation.keepOpenDuring(() => createOps(this.#opsOptions(invocation)).fetch!(request, peer));
      },
    };
  }

  /**
   * Returns the options of the operations endpoints, such as the probes. They serve no metrics, because each isolate
   * would report its own counts at the same address.
   */
  #opsOptions(invocation: EdgeInvocation): OpsOptions {
    const resourceChecks = this.#resources.length === 0
      ? {}
      : invocation.mesh.resources.checks(this.#resources);
    const checks = { ...resourceChecks, ...this.settings.options.checks };
    return { clock: this.parts.system.clock, debug: this.#server.debug, checks, metrics: () => "" };
  }

  /** Checks that the services can work here, and starts their resources. A problem fails the first request. */
  async #checkAndStartResources(
    subscriptionProblem: string | undefined,
    waitUntil: WaitUntil,
  ): Promise<void> {
    const problems = [this.#systemClient?.problem ?? [], subscriptionProblem ?? []].flat();
    if (problems.length > 0) throw new StartError(problems.join(". "));
    if (this.#resources.length === 0) return;
    await this.#runInInvocation(waitUntil, async (invocation) => {
      await this.#requiredSystemClient.prepare(invocation);
      await invocation.mesh.resources.start(this.#resources, new AbortController().signal);
    });
  }

  #runInInvocation<T>(waitUntil: WaitUntil, work: (invocation: EdgeInvocation) => Promise<T>): Promise<T> {
    const invocation = this.visit(waitUntil);
    return invocation.keepOpenDuring(() => work(invocation));
  }
}
