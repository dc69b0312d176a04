/**
 * A service on the edge. It has no port and no process of its own: the runtime passes each request to it. Only plain data
 * is kept between requests: see `visit.ts`.
 *
 * @module
 */

import { createCodecs } from "../codec/default_codecs.ts";
import type { Context } from "../model/context.ts";
import type { HasEdition } from "../model/edition.ts";
import { openRowsOf, warnOfMistakes } from "../server/edition_rows.ts";
import { ORIGINAL_PEER, setDestination, type WatchedPeer } from "../server/shortcuts.ts";
import { declareRoutes, routesOf } from "../model/http_route.ts";
import { limitsOf } from "../model/policy.ts";
import type { ServiceRecord } from "../model/record/record.ts";
import { type AnyResource, RELAY_DUE } from "../model/resource.ts";
import { createServerWith, type Server } from "../server/server.ts";
import { checkGuards } from "../server/guards.ts";
import { prepareInterceptors } from "../server/interceptor_needs.ts";
import type { MeshCore } from "../mesh/mesh_core.ts";
import { createOps, type OpsOptions, unready } from "../server/ops.ts";
import type { Recorder } from "../tracing/recorder.ts";
import { type Handled, NOTHING_SERVED, servesNothing } from "../server/served.ts";
import { captureContext, importApart } from "../system/async_context.ts";
import { EDGE_SECRET, EdgeKey } from "../system/edge_key.ts";
import { uuid } from "../system/entropy.ts";
import type { Peer, Protocol, RequestHead } from "../system/host.ts";
import type { System } from "../system/platform.ts";
import { StartError } from "../system/start_error.ts";
import { CONTENT_TYPES } from "../transport/http/http.ts";
import { HttpServer } from "../transport/http/server.ts";
import { Door, type EdgeRequest } from "./door.ts";
import type { WatchedEnvironment } from "./environment.ts";
import type { EdgeSubscription, EventParts } from "./events.ts";
import { edgeLogger, untilReported } from "./log.ts";
import { type EdgeEnvironment, type HostedOptions, publicOf } from "./options.ts";
import { lacksPart, type Loaders } from "./parts.ts";
import { advertisedPlace, type Place } from "./place.ts";
import type { pushProblem } from "./push.ts";
import { EdgeSettings } from "./settings.ts";
import type { SystemLink } from "./system_link.ts";
import { holding, outgoingOf, Visit, type WaitUntil } from "./visit.ts";
import { checkWorkflows } from "./workflows.ts";
import { OPEN_DOOR, type SiteDoorOptions } from "../rest/web.ts";
import type { Outgoing } from "../server/server_call.ts";

/** The key under which the result of `edge` gives the entry of a platform its {@link EdgeCore}. */
export const CORE: unique symbol = Symbol.for("muon.edge.core");

/** The result of `edge`, as the entry of a platform sees it. */
export interface HasCore {
  /** Returns the core for an environment, which its first invocation starts. Without one, it has the runtime's variables. */
  [CORE](environment: EdgeEnvironment | undefined, waitUntil: WaitUntil): Promise<EdgeCore>;
}

/** What an {@link EdgeCore} is made of. */
export interface EdgeCoreOptions {
  /** The services. */
  readonly services: readonly Handled[];
  /** The user's options. */
  readonly options: HostedOptions;
  /** Variables and bindings. */
  readonly environment: WatchedEnvironment;
  /** Creates the system, if the options have none. */
  readonly system: () => System;
  /** The code of the parts that it has. */
  readonly loaders: Loaders;
  /** Whether the runtime accepts WebSockets. */
  readonly acceptsSockets: boolean;
  /** Returns the head of a request. */
  readonly headOf: (request: Request) => RequestHead;
}

/** Handles the requests, events and jobs of the services in an isolate. */
export class EdgeCore {
  /** Options and variables. */
  readonly settings: EdgeSettings;
  /** The system, the log and the codecs. */
  readonly parts: EventParts;
  /** The subscriptions of all services. */
  subscriptions: readonly EdgeSubscription[] = [];
  readonly #how: EdgeCoreOptions;
  readonly #place: Place | undefined;
  readonly #key: EdgeKey | undefined;
  readonly #outgoing: Outgoing;
  readonly #door: Door;
  /** Whether strangers may call only the routes of at least one service. */
  readonly #isGuarded: boolean;
  readonly #server: Server;
  readonly #uses: readonly AnyResource[];
  readonly #visits = new WeakMap<Peer, Visit>();
  #link: SystemLink | undefined;
  #lasting: MeshCore | undefined;

  /**
   * Creates and starts a core.
   *
   * @throws {TypeError | RangeError | UsageError} If an option or a variable is invalid.
   * @throws {StartError | MuonError} If a service needs what the platform or the bundle lacks.
   */
  static async start(how: EdgeCoreOptions, waitUntil: WaitUntil): Promise<EdgeCore> {
    const { recorder } = how.loaders;
    const core = new EdgeCore(how, recorder && (await importApart(recorder)).Recorder);
    await core.#check(await core.#start(), waitUntil);
    return core;
  }

  private constructor(how: EdgeCoreOptions, Spans: typeof Recorder | undefined) {
    this.#how = how;
    const { options } = this.settings = new EdgeSettings(how.options, how.environment.view);
    const { advertise, codecs: own = [], system = how.system() } = options;
    const { clock, entropy, platform } = system;
    const log = edgeLogger(system, options);
    const codecs = createCodecs(own, limitsOf(options.limits));
    const recorder = Spans && new Spans(system);
    this.parts = { options, system, log, codecs, recorder };
    this.#place = advertise === undefined ? undefined : advertisedPlace(advertise);
    const secret = this.settings.setting(EDGE_SECRET)?.value;
    const key = this.#key = secret === undefined ? undefined : new EdgeKey(secret, clock);
    const isClosed = (service: HasEdition): boolean => publicOf(service, options) === "routes";
    const partlyClosed = this.#isGuarded = options.public === "routes" ||
      how.services.some(({ definition }) => isClosed(definition));
    const closed = partlyClosed && how.services.every(({ definition }) => isClosed(definition));
    this.#door = new Door({ closed, partlyClosed, key, address: this.#place?.address, log });
    const visitOf = ({ peer }: Context): Visit =>
      this.#visits.get((peer as WatchedPeer)[ORIGINAL_PEER] ?? peer)!;
    const debug = {
      node: options.id ?? this.#place?.address ?? uuid(entropy),
      started: clock.wall(),
      now: () => clock.wall(),
      health: () => "ok",
      failing: () => this.#inVisit(() => {}, (visit) => unready(this.#ops(visit))),
      deaf: () => this.#link?.registration?.deaf ?? {},
      registryAway: () => this.#link?.registry?.away ?? 0,
      interceptors: options.interceptors,
      editionRows: (service: string) =>
        openRowsOf(service, how.services, { ...options, editionRows: options.public ? [] : ["closedEdge"] }),
    };
    this.#outgoing = outgoingOf(visitOf);
    const interceptors = [holding(visitOf), ...options.interceptors ?? []];
    this.#server = createServerWith(
      {
        clock,
        entropy,
        platform,
        codecs,
        log,
        recorder,
        debug,
        interceptors,
        outgoing: this.#outgoing,
        refusalOf: ({ peer }, service) => isClosed(service) ? this.#door.refusalOf(peer) : undefined,
      },
      how.loaders.protobuf ?? (() => Promise.reject(lacksPart("This call needs protobuf", "withProtobuf"))),
    );
    const uses = [...options.uses ?? []];
    for (const { definition, implementation } of how.services) {
      this.#server.handle(definition, implementation);
      if (servesNothing(definition)) log.warn(NOTHING_SERVED, { service: definition.name });
      warnOfMistakes(definition, log);
      uses.push(
        ...definition.uses ?? [],
        ...checkGuards(definition, { ...options, log }),
        ...prepareInterceptors(definition, { ...options, log }),
      );
    }
    this.#uses = [...new Set(uses)];
  }

  /** Returns the response to a request. */
  answer(asked: EdgeRequest): Promise<Response> {
    const registration = this.#link?.registration;
    // That probe registers by itself, and waits for it.
    const isProbe = registration?.subscribes && asked.head.path === "/healthz";
    if (registration?.isDue && !isProbe) asked.waitUntil(this.register());
    this.#visits.set(asked.peer, this.visit(asked.waitUntil, asked.environment));
    setDestination(asked.peer, { url: asked.request.url, host: asked.head.header("host") });
    return this.#door.answer(asked);
  }

  /** Registers the services, or renews their records, if there are a registry and `advertise`. It never rejects. */
  async register(): Promise<void> {
    await this.#link?.registration?.register(this.visit(() => {}));
  }

  /**
   * Runs the jobs that are due. Returns when the next is, in ms since the epoch; `Infinity`: never.
   *
   * @param only `service/member` of one job. @default {all}
   */
  async runJobs(waitUntil: WaitUntil, only?: string): Promise<number> {
    if (this.#how.loaders.jobs === undefined) return Infinity;
    const { runDueJobs } = await importApart(this.#how.loaders.jobs);
    return await this.#inVisit(
      waitUntil,
      (visit) => runDueJobs(this.#how.services, { ...this.parts, only }, visit),
    );
  }

  /** Publishes what is due in the SQL outboxes of `uses`, whose relays end with each request. It never rejects. */
  async relayOutboxes(waitUntil: WaitUntil): Promise<void> {
    const relay = (listed: AnyResource): Promise<void> =>
      this.#inVisit(waitUntil, async (visit) => {
        const { resources } = visit.mesh;
        await Reflect.get(resources.actual(listed), RELAY_DUE)?.(resources.use(listed));
      }).catch((error) => this.parts.log.error("a cron trigger cannot open an outbox", { error }));
    await Promise.all(this.#uses.filter((listed) => RELAY_DUE in listed).map(relay));
  }

  /** Begins an invocation by the platform. */
  visit(waitUntil: WaitUntil, environment: EdgeEnvironment = this.#how.environment.latest): Visit {
    const lasts = this.settings.host?.lasting === true;
    const open = (visit: Visit): MeshCore => this.#linked.mesh(visit);
    // A mesh that lasts must not keep the values of the handler that needs it first.
    const run = lasts && this.#lasting === undefined ? captureContext(this.parts.system.platform) : undefined;
    return new Visit({
      environment,
      waitUntil,
      open: lasts ? (visit) => this.#lasting ??= run!(open, visit) : open,
      close: (mesh, visit) => {
        const closing = this.#link?.close(lasts ? undefined : mesh, visit);
        if (this.parts.options.onError === undefined) return closing;
        return Promise.resolve(closing).then(() => untilReported(this.parts.system.clock));
      },
    });
  }

  /** Returns the records of the services, as callers that reach them at a place need them. */
  recordsAt(place: Place): readonly ServiceRecord[] {
    return this.#linked.recordsAt(place);
  }

  get #linked(): SystemLink {
    if (this.#link !== undefined) return this.#link;
    throw lacksPart("A handler calls, publishes or uses a resource", "withCalls");
  }

  /** Returns why its subscriptions get no events, if they do not. */
  async #start(): Promise<string | undefined> {
    const { settings, parts } = this;
    const pushed = !settings.host?.delivers;
    let problemOf: typeof pushProblem | undefined;
    const { loaders, headOf, services } = this.#how;
    for (const { definition } of services) checkWorkflows(definition, parts.options, settings.host);
    if (
      services.some(({ definition: { subscriptions, jobs = [] } }) => subscriptions.length + jobs.length > 0)
    ) {
      if (loaders.events === undefined) throw lacksPart("A service has @Subscribe or @Every", "withEvents");
      const { subscriptionsOf, pushProtocol, pushProblem } = await importApart(loaders.events);
      const subscriptions = this.subscriptions = subscriptionsOf(services, parts);
      const visitOf = (peer: Peer): Visit => this.#visits.get(peer)!;
      const register = (): Promise<void> => this.register();
      if (pushed) this.#door.mount(pushProtocol({ ...parts, subscriptions, visitOf, register }), "proved");
      if (pushed) problemOf = pushProblem;
    }
    const Link = loaders.link && (await importApart(loaders.link)).SystemLink;
    if (Link === undefined && (this.#place ?? parts.options.plugins ?? this.#uses[0]) !== undefined) {
      throw lacksPart("A service is advertised, or has plugins or resources", "withCalls");
    }
    const protocols = await this.#mount(Link);
    this.#link = await Link?.open({
      ...parts,
      settings,
      builtIn: loaders.builtIn!,
      services: this.#server.services.map(({ definition }) => definition),
      node: this.#server.debug.node,
      place: this.#place,
      protocols,
      key: this.#key,
      subscriptions: pushed ? this.subscriptions : [],
      answer: (request, { waitUntil, environment }) =>
        this.answer({
          request,
          head: headOf(request),
          peer: { address: "edge" },
          waitUntil,
          environment,
          trusted: true,
        }),
    });
    const problem = problemOf?.(this.subscriptions, {
      calls: Link !== undefined,
      registry: (this.#link?.registry ?? this.#link?.problem) !== undefined,
      place: this.#place !== undefined,
      key: this.#key !== undefined,
    });
    return problem && problem + (settings.host?.advice ?? "");
  }

  /** Returns the names of the protocols for calls. */
  async #mount(Link: typeof SystemLink | undefined): Promise<readonly string[]> {
    const { settings, parts: { system, log, options } } = this;
    const { codecs = [], cors = options.origins ?? [], advertise } = options;
    const { accept } = this.#server;
    const advertised = (): string | undefined => advertise && new URL(advertise).host;
    const how = {
      clock: system.clock,
      limits: limitsOf(options.limits),
      accept,
      origins: cors,
      advertised,
      routesByHost: system.platform.routesByHost,
      setting: "MUON_SERVER_CORS (or the option cors)",
      reconnectStreams: options.reconnectStreams,
    };
    const contentTypes = [...CONTENT_TYPES, ...codecs.map(({ contentType }) => contentType)];
    const reached = { address: advertised, secure: this.#place?.secure ?? false, cors };
    const protocols: Protocol[] = [new HttpServer({ ...how, contentTypes })];
    for (
      const protocol of await Link?.protocols({ settings, system, log }, { advertised: reached, accept }) ??
        []
    ) {
      if (protocol.socket === undefined || this.#how.acceptsSockets) protocols.push(protocol);
      else {log.warn("this runtime accepts no WebSockets on the edge; callers use HTTP", {
          protocol: protocol.name,
        });}
    }

    const services = this.#how.services.map(({ definition }) => definition);
    const load = this.#how.loaders.routes ??
      (() => Promise.reject(lacksPart("A method has an http route", "withRoutes")));
    const ofSite: SiteDoorOptions = {
      ...how,
      log,
      interceptors: options.interceptors,
      process: () => ({ ...this.parts, services, outgoing: this.#outgoing, hasMeshPerRequest: true }),
    };
    const web = this.#door.web = options.web?.[OPEN_DOOR](services, ofSite);
    log.debug("serves", {
      paths: web?.paths ?? routesOf(services),
      public: this.#isGuarded ? "routes" : "all",
    });
    const routes = web === undefined && declareRoutes(services)
      ? (await importApart(load)).serviceRoutes(services, { ...how, log, local: false })
      : undefined;
    for (const protocol of protocols) this.#door.mount(protocol, "inner", routes);
    if (routes !== undefined) this.#door.mount(routes, "open");
    this.#door.mount(this.#probe("/healthz"), "open");
    this.#door.mount(this.#probe("/readyz"), "inner");
    if (routes !== undefined) this.#door.mount(routes.otherMethods, "open");
    return protocols.map(({ name }) => name);
  }

  #probe(at: string): Protocol {
    return {
      name: "ops",
      matches: ({ method, path }) => (method === "GET" || method === "HEAD") && path.split("?", 1)[0] === at,
      fetch: async (request, peer) => {
        const visit = this.#visits.get(peer)!;
        // Strangers may ask, so only the log has the reason.
        if (at === "/healthz" && await this.#link?.registration?.listens(visit) === false) {
          return Response.json({ status: "not subscribed" }, { status: 503 });
        }
        return visit.during(() => createOps(this.#ops(visit)).fetch!(request, peer));
      },
    };
  }

  /** Without metrics: each isolate would report its own counts at the same address. */
  #ops(visit: Visit): OpsOptions {
    const resources = this.#uses.length === 0 ? {} : visit.mesh.resources.checks(this.#uses);
    const checks = { ...resources, ...this.settings.options.checks };
    return { clock: this.parts.system.clock, debug: this.#server.debug, checks, metrics: () => "" };
  }

  /**
   * Fails the first request if a service cannot work here. A program without the option `public`, an edition and a platform
   * may serve its other methods, so it only logs that.
   */
  async #check(deaf: string | undefined, waitUntil: WaitUntil): Promise<void> {
    const { options, host } = this.settings;
    const problems = [this.#link?.problem ?? [], deaf ?? []].flat();
    if (host === undefined && options.public === undefined && !this.#isGuarded) {
      for (const problem of problems) this.parts.log.error("a part of this service cannot work", { problem });
      return;
    }
    if (problems.length > 0) throw new StartError(problems.join(". "));
    if (this.#uses.length === 0) return;
    await this.#inVisit(waitUntil, async (visit) => {
      await this.#linked.prepare(visit);
      await visit.mesh.resources.start(this.#uses, new AbortController().signal);
    });
  }

  #inVisit<T>(waitUntil: WaitUntil, work: (visit: Visit) => Promise<T>): Promise<T> {
    const visit = this.visit(waitUntil);
    return visit.during(() => work(visit));
  }
}
