/**
 * Creates the parts of a service, starts them in order, and closes them. `stop_order.ts` has the steps of a stop, and
 * `node_report.ts` what the node reports about itself.
 *
 * @module
 */

import { atTopLevel } from "../../base/system/async_context.ts";
import { namedNamespace, realmsOf } from "../../base/model/peer_namespace.ts";
import { uuid } from "../../base/system/entropy.ts";
import type { ModuleLoading } from "../../base/system/platform.ts";
import { MuonError } from "../../base/model/errors.ts";
import { type AnyResource, startChecksOf } from "../../base/model/resource.ts";
import { CallQueue } from "../../server/overload/call_queue.ts";
import { RunningStreams } from "../../server/running_streams.ts";
import { createServer, type Server } from "../../server/server.ts";
import { offerPacking } from "../../transport/muon_v1/packing.ts";
import type { CallHandler } from "../../transport/transport.ts";
import { checkAbilities } from "./abilities.ts";
import { Backlog } from "./backlog.ts";
import { BrokerStart } from "./broker_start.ts";
import type { Components } from "../../mesh/components.ts";
import { checkGuards, guardResourcesOf, prepareInterceptors } from "../../server/guard.ts";
import { type JobStats, runJobs } from "../../mesh/jobs.ts";
import { checkEnvironment, MeshCore, Neighbour, registeredServices } from "../../mesh/mesh_core.ts";
import { type OpsOptions, scrape } from "../../server/ops.ts";
import { SERVICE_DEFAULTS } from "../../config/options.ts";
import { renewTls } from "./tls_renewal.ts";
import { closeAll, type Deadline, deadlineIn, Phases, until } from "../../base/system/phases.ts";
import { debugInfoOf, readinessOf, wasReady } from "./node_report.ts";
import type { ServiceRuntimeOptions } from "./start_options.ts";
import { checkLocalStore } from "../local_store.ts";
import { addressCheck, OwnRecords } from "./own_records.ts";
import type { ServiceParts } from "./service_parts.ts";
import { serviceMetrics } from "./service_metrics.ts";
import type { FetchDoor } from "./fetch_entry_point.ts";
import { Ports } from "./ports.ts";
import { checkRunningOwners } from "./queue_owners.ts";
import { Readiness } from "./readiness.ts";
import { jobWork, type SharedWork, takenByOthers } from "./shared_work.ts";
import { StoredQueues } from "./stored_queues.ts";
import { Subscriptions } from "./subscriptions.ts";
import { finishWork } from "./stop_order.ts";
import type { StartProblems } from "../../base/system/start_problems.ts";
import type { Settings } from "../../config/settings.ts";
import { limitsOf } from "../../base/model/policy.ts";

/** After a failed start, handlers have this long to finish events that have already arrived, in ms. */
const FAILED_START = 1_000;
/** Time after the start at which the code of calls is loaded, in ms. The first requests need not wait for that. */
const LOAD_CLIENTS = 250;

/** The parts of one service: server, mesh, listeners, subscriptions and registration. */
export class ServiceRuntime implements ServiceParts {
  readonly components: Components;
  readonly mesh: MeshCore;
  readonly server: Server;
  readonly readiness: Readiness;
  readonly how: ServiceRuntimeOptions;
  readonly id: string;
  readonly uses: readonly AnyResource[];
  readonly ports: Ports;
  readonly subscriptions: Subscriptions;
  readonly queue: CallQueue | undefined;
  readonly streams: RunningStreams;
  readonly backlog: Backlog;
  readonly own: OwnRecords;
  neighbour: Neighbour | undefined;
  jobs: Promise<void> = Promise.resolve();
  readonly jobStats: JobStats[] = [];
  readonly #closing: AsyncDisposable[] = [];
  readonly #storedQueues: StoredQueues;
  readonly #brokerStart: BrokerStart;
  readonly #metrics: OpsOptions["metrics"];
  readonly #stopping = new AbortController();

  /**
   * Creates the parts. Opens nothing yet.
   *
   * @param problems Gets the mistakes in the services, and what they need that the broker cannot do.
   */
  constructor(how: ServiceRuntimeOptions, problems: StartProblems) {
    this.how = how;
    const { system, components, options, handled } = how;
    const { clock } = system;
    this.components = components;
    const { broker, codecs, log, recorder } = this.components;
    const { origins, options: { plugins = [] } } = how;
    const definitions = handled.map(({ definition }) => definition);
    checkAbilities(definitions, { broker, plugins, origins, process: options, problems });
    problems.check(() => checkGuards(definitions, options));
    this.uses = [
      ...new Set([
        ...definitions.flatMap((
          definition,
        ) => [...definition.uses ?? [], ...guardResourcesOf(definition, options)]),
        ...problems.check(() => prepareInterceptors(definitions, { ...options, log })) ?? [],
        ...options.uses ?? [],
      ]),
    ];
    this.id = options.id ?? uuid(system.entropy);
    this.own = new OwnRecords(how, () => this.readiness.unready);
    this.mesh = new MeshCore(this.components, options, {
      accept: (call) => this.server.accept(call),
      address: () => this.own.records[0]?.nodes[0]?.address,
      services: definitions,
    });
    this.#closing.push(this.mesh);
    this.#storedQueues = new StoredQueues((work) => this.#leftToOthers(work), log);
    this.readiness = new Readiness({
      checks: {
        ...addressCheck(how, () => this.address),
        ...this.mesh.resources.checks(this.uses),
        ...options.checks,
      },
      timeout: options.checkTimeout,
      hidden: options.ops === false,
      seesAllWork: how.routes.length === 0 && options.web === undefined,
      checked: () => {
        this.own.update();
        void this.#storedQueues.update();
      },
      system,
      log,
    });
    // A handler takes no time on a virtual clock.
    this.queue = (options.overloadQueue ?? !clock.virtual) ? new CallQueue(system) : undefined;
    this.streams = new RunningStreams({ clock, log });
    this.server = createServer({
      clock,
      platform: system.platform,
      codecs,
      maxMessage: limitsOf(options.limits).maxMessage,
      bodyTimeout: limitsOf(options.limits).bodyTimeout,
      outgoing: this.mesh,
      log,
      interceptors: options.interceptors ?? [],
      inScope: components.inScope,
      maxConcurrentCalls: options.maxConcurrentCalls,
      queue: this.queue,
      namespace: namedNamespace(components.registry, options.registry),
      realm: realmsOf(components.registry).join(),
      stopping: this.#stopping.signal,
      streams: this.streams,
      entropy: system.entropy,
      recorder,
      debug: debugInfoOf(this),
      loadProtobuf: how.optional.protobuf,
    });
    for (const { definition, implementation } of handled) {
      problems.check(() => this.server.handle(definition, implementation));
    }
    const shared = {
      how,
      stopping: this.#stopping.signal,
      own: (part: AsyncDisposable): void => void this.#closing.push(part),
    };
    const noteAndAccept: CallHandler = (call) => {
      this.readiness.noteWork();
      return this.server.accept(call);
    };
    // Transports also ask the handler about endpoints, and tell it of refused calls.
    Object.assign(noteAndAccept, this.server.accept);
    const accept = this.readiness.hasChecks ? noteAndAccept : this.server.accept;
    offerPacking(accept);
    this.ports = new Ports({
      ...shared,
      accept,
      ops: () => this.#ops,
      isReady: () => wasReady(this),
      mesh: this.mesh,
    });
    this.subscriptions = new Subscriptions({
      ...shared,
      outgoing: this.mesh,
      readiness: this.readiness,
      storedQueues: this.#storedQueues,
      lateDrain: async (late) => {
        using deadline = this.#failedStart();
        await late.drain(deadline.signal);
      },
    });
    this.#brokerStart = new BrokerStart(this);
    this.backlog = new Backlog({ clock, mesh: this.mesh, subscriptions: this.subscriptions });
    this.#metrics = serviceMetrics({
      clock,
      server: this.server,
      mesh: this.mesh,
      subscriptions: this.subscriptions,
      backlog: this.backlog,
      ports: this.ports,
      jobs: this.jobStats,
      dataRisks: components.dataRisks,
    });
  }

  /** Address that other processes call, `host:port`; `undefined` until the service listens. */
  get address(): string | undefined {
    return this.ports.address;
  }

  /** Address of the port that serves only the user's routes. */
  get publicAddress(): string | undefined {
    return this.ports.publicAddress;
  }

  /** What that port serves, as `GET /orders/:id`. */
  get publicPaths(): readonly string[] {
    return this.ports.publicPaths;
  }

  /** Serves the requests of `fetchHandler`; `undefined` without one, and until the service listens. */
  get fetchDoor(): FetchDoor | undefined {
    return this.ports.fetchDoor;
  }

  /** Names of the protocols that the service speaks. */
  get protocols(): readonly string[] {
    return this.ports.protocols;
  }

  /**
   * Opens the broker and the resources that the services list in `uses`, creates the site, and runs all other checks
   * that need no port. `problems` gets what they find.
   */
  async open(
    signal: AbortSignal,
    { settings, problems }: { readonly settings: Settings; readonly problems: StartProblems },
  ): Promise<void> {
    const { handled, options, optional } = this.how;
    const definitions = handled.map(({ definition }) => definition);
    // Leave the data alone if it belongs to another environment.
    if (await problems.passes(this.#checkEnvironment(signal))) {
      const brokerOpening = this.components.isOffline ? undefined : this.#brokerStart.open(signal);
      await Promise.all([problems.passes(brokerOpening), problems.passes(this.#openResources(signal))]);
    }
    // Check the variables only now, because the resources have read their settings by this point.
    problems.check(() => settings.variables.checkSpelling());
    problems.check(() => settings.inCode.check());
    await problems.passes(this.ports.prepareSite());
    if (options.grpc === true) {
      await problems.passes(
        optional.fieldNumbers().then(({ checkFieldNumbers }) => checkFieldNumbers(definitions)),
      );
    }
    // The broker of an external topic connects only after the port has opened. A missing package must fail before.
    const topics = definitions.flatMap(({ subscriptions }) => subscriptions.map(({ topic }) => topic));
    const loading = this.components.broker.externalRoutes?.loadClientsOf(topics);
    if (loading !== undefined) await problems.passes(until(signal, loading));
    signal.throwIfAborted();
    if (problems.isEmpty && !this.components.isOffline) return;
    // The start will not get to its queues and its ports, so look at them now.
    await problems.passes(checkRunningOwners(definitions, this.components, { signal, all: true }));
    if (!this.components.isOffline) await this.ports.probe(problems);
  }

  async #openResources(signal: AbortSignal): Promise<void> {
    // A program's own resource may connect to anything.
    const resources = [...this.uses, ...startChecksOf(this.how.options)]
      .filter((resource) =>
        !this.components.isOffline || "isBuiltIn" in this.mesh.resources.actual(resource)
      );
    if (resources.length === 0) return;
    const names = resources.map(({ name }) => name).join(", ");
    const phases = new Phases({ clock: this.how.system.clock, log: this.components.log });
    await phases.do("opened", () => this.mesh.resources.start(resources, signal), `resources: ${names}`);
    await checkLocalStore({ how: this.how, opened: this.mesh.resources.opened });
  }

  #checkEnvironment(signal: AbortSignal): Promise<void> {
    return checkEnvironment(this.components.resources, () => registeredServices(this.components, signal));
  }

  /**
   * Listens, runs the readiness checks, subscribes and registers.
   *
   * @param signal Cancels the start. After that, or if a step fails, close everything with {@link ServiceRuntime.close}.
   */
  async start(signal: AbortSignal): Promise<void> {
    const phases = new Phases({ clock: this.how.system.clock, log: this.components.log });
    // The first request may call another service of this process, which the registry does not know yet.
    this.components.within?.neighbours.started.add(this.#asNeighbour(this.components.within));
    await phases.do("listening", () => this.ports.listen(signal));
    if (this.readiness.hasChecks) await phases.do("checked", () => this.readiness.start(signal));
    const { broker, registry } = this.components;
    const subscribe = () => this.#brokerStart.subscribe(signal);
    // By default, Kafka makes the first member of a group wait for 3 s.
    await phases.do("subscribed", subscribe, {
      what: `the broker "${broker.name}" to take the subscriptions`,
      after: 8_000,
    });
    const register = () =>
      this.own.register({
        id: this.id,
        ports: this.ports,
        server: this.server,
        opened: this.mesh.resources.opened,
        closing: this.#closing,
      }, signal);
    await phases.do("registered", register, `the registry "${registry.name}" to take the record`);
    // Look again, because a service that starts at the same time had no record before the subscriptions.
    await checkRunningOwners(this.how.handled.map(({ definition }) => definition), this.components, {
      signal,
    });
    // The platform sends a request as soon as the site listens, and an event of that request needs its queues.
    if (this.how.onlySite !== undefined) await this.ports.listenPublic(signal);
    this.ports.started();
    if (this.neighbour !== undefined) this.neighbour.isStarting = false;
    this.#loadClientsSoon();
    this.jobs = runJobs({
      ...this.how,
      mesh: this.mesh,
      stopping: this.#stopping.signal,
      stats: this.jobStats,
      isLeftToOthers: async (service, job) => {
        await this.readiness.refresh();
        return (await this.#leftToOthers([jobWork(service, job)])).size > 0;
      },
    });
    const { system, options: { tls }, origins, readTls } = this.how;
    void broker.externalRoutes?.warnOfLeftEvents({ log: this.components.log, files: system.platform.files });
    if (tls === undefined || readTls === undefined) return;
    const hosts = () => this.ports.hosts;
    this.#closing.push(renewTls({ system, log: this.components.log, origins, tls, read: readTls, hosts }));
  }

  #loadClientsSoon(): void {
    const { system: { clock, platform }, optional } = this.how;
    const { loadDialers } = platform as ModuleLoading;
    if (loadDialers === undefined || this.ports.hosts.length === 0 || this.how.onlySite !== undefined) return;
    let loading: Promise<unknown> | undefined;
    let timer = clock.after(LOAD_CLIENTS, function load(): void {
      const dialers = loadDialers();
      if (dialers === "later") return void (timer = clock.after(LOAD_CLIENTS, load, { routine: true }));
      loading = Promise.allSettled([dialers, optional.clients()]);
    });
    this.#closing.push({
      async [Symbol.asyncDispose](): Promise<void> {
        timer.cancel();
        await loading;
      },
    });
  }

  /** Prepares the stop: from now on, calls between stopping services of this process stay inside the process. */
  beginStop(): void {
    this.#brokerStart.stop();
    this.readiness.stop();
    const { within } = this.components;
    if (within === undefined) return;
    const neighbour = this.neighbour ?? this.#asNeighbour(within);
    within.neighbours.add(neighbour);
    this.mesh.preferNear(neighbour);
  }

  #asNeighbour(within: NonNullable<Components["within"]>): Neighbour {
    const neighbour = this.neighbour = new Neighbour({
      ...within,
      components: this.components,
      accept: this.server.accept,
      records: () => this.own.recordsWithin(this.id, this.server),
      filters: this.how.options.filters ?? [],
      handling: this.subscriptions.handling,
    });
    this.#closing.push(neighbour);
    return neighbour;
  }

  /** Resolves when the calls that now wait for the thread have started. Those whose callers have left get `patience` ms. */
  async caughtUp(patience: number): Promise<void> {
    await this.queue?.caughtUp(patience);
  }

  /** Finishes calls and events until the signal is aborted, then closes everything. Returns the errors. */
  async stop(signal: AbortSignal): Promise<unknown[]> {
    const errors = await finishWork(this, signal);
    return [...errors, ...await this.close()];
  }

  announceStop(): void {
    const reason = new MuonError("unavailable", "The service stops", { id: "muon.service" });
    // A call may stop the service, and the listeners of other calls must not see its async context.
    atTopLevel(this.how.system.platform, () => this.#stopping.abort(reason));
  }

  /** Closes everything immediately. After a failed start, finishes events that have already arrived first. */
  async close(): Promise<unknown[]> {
    this.#brokerStart.stop();
    this.readiness.stop();
    this.announceStop();
    const errors: unknown[] = [];
    this.queue?.close();
    this.server.flushLog();
    if (this.subscriptions.isOpen) {
      using deadline = this.#failedStart();
      await this.subscriptions.drain(deadline.signal).catch((error) => errors.push(error));
    }
    return [...errors, ...await closeAll(this.#closing.splice(0))];
  }

  #failedStart(): Deadline {
    const { system: { clock }, options: { stopTimeout = SERVICE_DEFAULTS.stopTimeout } } = this.how;
    return deadlineIn(clock, Math.min(stopTimeout, FAILED_START));
  }

  async #leftToOthers(work: readonly SharedWork[]): Promise<ReadonlySet<SharedWork>> {
    return this.readiness.failing === undefined ? new Set() : await takenByOthers(work, this);
  }

  /** Returns metrics of calls and events, in Prometheus' text format. */
  metrics(): Promise<string> {
    return scrape(this.#ops);
  }

  get #ops(): OpsOptions {
    const currentChecks = (): OpsOptions["checks"] => readinessOf(this).checks;
    return {
      ...readinessOf(this),
      // The port keeps these options, and the problems of the broker come and go.
      get checks() {
        return currentChecks();
      },
      metrics: this.#metrics,
    };
  }
}
