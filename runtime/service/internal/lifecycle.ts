/**
 * Starts and stops a service.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { isForLackOfPermission, rethrowWithPermissionAdvice } from "../../base/system/deno_permissions.ts";
import { formatFor } from "../../base/log/log.ts";
import { atTopLevel, importApart } from "../../base/system/async_context.ts";
import type { Platform, System } from "../../base/system/platform.ts";
import { bannerOf } from "./banner.ts";
import { type Assembler, type Components, inSandbox } from "../../mesh/components.ts";
import { runStartHooks, runStopHooks } from "../hooks.ts";
import { warnAboutInputs } from "./input_warnings.ts";
import { type ServiceDeclarations, type StartOptions, startOptions } from "./start_options.ts";
import { readSettings, type Settings } from "../../config/settings.ts";
import { NOTHING_SERVED, servesNothing } from "../../server/served.ts";
import { SERVICE_DEFAULTS, type ServiceOptions } from "../../config/options.ts";
import { ServiceRuntime } from "./service_runtime.ts";
import { closeAll, type Deadline, deadlineIn, Phases, until } from "../../base/system/phases.ts";
import { PluginCatalog } from "../../config/plugin_catalog.ts";
import { waitForServices } from "./wait_for.ts";
import type { Service } from "../service.ts";
import { checkProjectNamespace } from "../project_namespace.ts";
import { listUnreadLater } from "./variable_reports.ts";
import { problemsOf, problemText, StartProblems } from "../../base/system/start_problems.ts";
import type { CheckRequest } from "../check_request.ts";

const loadOfflineCheck = () => import("./offline_check.ts");

/** State of a service. It only moves forward. */
export type State = "idle" | "starting" | "running" | "stopping" | "stopped";

/** Options of {@link Lifecycle}. */
export interface LifecycleOptions {
  /** Creates the registry, the broker and the other components. */
  readonly assembler: Assembler;
  /** What the program has declared. The program may add declarations until the service starts. */
  readonly declared: ServiceDeclarations;
  /** The service object that is passed to hooks. */
  readonly service: Service;
  /** Settings that a command has already read from flags and variables. @default {the start reads them} */
  readonly settings?: Settings | undefined;
}

/** Starts a service once, and stops it once. */
export class Lifecycle {
  readonly #options: LifecycleOptions;
  readonly #startAbortController = new AbortController();
  readonly #whenEnded = Promise.withResolvers<void>();
  #state: State = "idle";
  #runtime: ServiceRuntime | undefined;
  /** The options with the settings of flags and variables applied. */
  #effectiveOptions: ServiceOptions = {};
  #startPromise: Promise<void> | undefined;
  /** Set while the `afterStart` hooks run. The service is registered by then, and can be stopped. */
  #afterStartPromise: Promise<void> | undefined;
  #stopPromise: Promise<void> | undefined;
  #unreadVariablesReport: Disposable | undefined;

  constructor(options: LifecycleOptions) {
    this.#options = options;
    this.#whenEnded.promise.catch(() => {}); // Prevent an unhandled rejection: `stop` and `run` throw the same error.
  }

  /** State of the service. */
  get state(): State {
    return this.#state;
  }

  /**
   * The runtime parts of the service, or `undefined` until a start has created them. They remain available after a
   * stop.
   */
  get parts(): ServiceRuntime | undefined {
    return this.#runtime;
  }

  /** Whether the service can make calls. */
  get isOpen(): boolean {
    return this.#runtime !== undefined && this.#state !== "stopped";
  }

  /** Whether a stop has canceled the start. */
  get isHalted(): boolean {
    return this.#startAbortController.signal.aborted;
  }

  /** Resolves when the service has stopped. Rejects with the errors of the stop. */
  get ended(): Promise<void> {
    return this.#whenEnded.promise;
  }

  /** Returns the plugins that the service may use. */
  catalog(platform: Platform): PluginCatalog {
    const { assembler: { builtIn }, declared: { options } } = this.#options;
    return new PluginCatalog({ platform, builtIn, options, own: options.flags ?? {} });
  }

  /** Returns the error for a start whose settings cannot be read. It also names the problems that need no settings. */
  async withProblemsOfCode(error: unknown, system: System): Promise<unknown> {
    if (isForLackOfPermission(error)) return error;
    const { declared } = this.#options;
    const problems = new StartProblems([...declared.refusals ?? [], error]);
    (await importApart(loadOfflineCheck, system.clock)).checkCode(declared, { system, problems });
    return problems.toError();
  }

  /** Returns the texts of the problems that `muon check` reports. */
  async checkForCommand(request: CheckRequest, system: System): Promise<readonly string[]> {
    const { assembler, declared } = this.#options;
    const problems = new StartProblems(declared.refusals);
    const catalog = this.catalog(system.platform);
    await (await loadOfflineCheck()).checkForCommand(declared, request, {
      assembler,
      catalog,
      system,
      problems,
    });
    return problems.isEmpty ? [] : problemsOf(problems.toError()).map(problemText);
  }

  /**
   * Starts the service.
   *
   * @param commandLineSettings The settings that `run` has read, including the command line. If they are `undefined`,
   *   this method reads the settings, without the command line.
   * @throws {MuonError} `failed_precondition` if the service was started before.
   */
  start(commandLineSettings?: Settings): Promise<void> {
    if (this.#state !== "idle") {
      throw new MuonError("failed_precondition", `The service is ${this.#state}; a service is started once`, {
        id: "muon.service",
      });
    }
    this.#state = "starting";
    return this.#startPromise = this.#start(commandLineSettings).catch((error) => {
      if (this.#state === "starting") this.#state = "stopped";
      rethrowWithPermissionAdvice(error);
    });
  }

  /** Stops the service. Further calls return the same promise. */
  stop(): Promise<void> {
    return this.#stopPromise ??= this.#stop().then(
      () => this.#whenEnded.resolve(),
      (error) => {
        this.#whenEnded.reject(error);
        throw error;
      },
    );
  }

  async #start(commandLineSettings: Settings | undefined): Promise<void> {
    const { assembler, declared: { options } } = this.#options;
    const system = inSandbox(options.system ?? await assembler.system(), options);
    await atTopLevel(system.platform, () => this.#startOn(system, commandLineSettings));
  }

  async #startOn(system: System, commandLineSettings: Settings | undefined): Promise<void> {
    const { declared, service } = this.#options;
    const settings = commandLineSettings ?? this.#options.settings ?? await readSettings(system.platform, {
      args: false,
      scope: "service",
      catalog: this.catalog(system.platform),
      code: declared.options,
    }).catch(async (error) => {
      throw await this.withProblemsOfCode(error, system);
    });
    const problems = new StartProblems(declared.refusals);
    const start = startOptions(declared, { system, settings, problems });
    const { runtimeOptions: { options, handled }, warnings } = start;
    const cancelSignal = this.#startAbortController.signal;
    const runtime = await this.#createRuntime(start, { system, settings, problems });
    this.#runtime = runtime;
    this.#effectiveOptions = options;
    const { log } = runtime.components;
    for (const note of settings.notes) log.info(note);
    for (const warning of warnings) log.warn(warning);
    const declaredImplementations = new Set(declared.handled.map(({ implementation }) => implementation));
    for (const { definition, implementation } of handled) {
      warnAboutInputs(definition, log);
      // Warn of an empty service only if the program has passed a class for it. A service without a class may have only
      // routes.
      if (!declaredImplementations.has(implementation) || !servesNothing(definition)) continue;
      log.warn(NOTHING_SERVED, { service: definition.name });
    }
    const phases = new Phases({ clock: system.clock, log });
    try {
      const { mesh, components: { log } } = runtime;
      if (problems.isEmpty) {
        await waitForServices(options, { mesh, clock: system.clock, log, signal: cancelSignal });
      }
      await runtime.open(cancelSignal, { settings, problems });
      cancelSignal.throwIfAborted();
      problems.throwAny();
      await phases.do(
        "beforeStart",
        () => until(cancelSignal, runStartHooks("beforeStart", { service, options, signal: cancelSignal })),
      );
      await runtime.start(cancelSignal);
      cancelSignal.throwIfAborted();
    } catch (error) {
      for (const cleanupError of await runtime.close()) {
        log.warn("failed while closing", { error: cleanupError });
      }
      throw error;
    }
    this.#unreadVariablesReport = listUnreadLater(settings, { log, clock: system.clock });
    this.#state = "running";
    try {
      // Start the hooks in a microtask, so that `#afterStartPromise` is already set if a hook stops the service.
      const afterStartPromise = this.#afterStartPromise = Promise.resolve().then(() =>
        runStartHooks("afterStart", { service, options, signal: cancelSignal })
      );
      await phases.do("afterStart", () => until(cancelSignal, afterStartPromise));
      cancelSignal.throwIfAborted();
      this.#afterStartPromise = undefined;
    } catch (error) {
      if (cancelSignal.aborted) throw error; // Leave `#afterStartPromise` set, because `#stop` waits for the hooks.
      this.#afterStartPromise = undefined;
      await this.stop().catch((cleanupError) => log.warn("failed while stopping", { error: cleanupError }));
      throw error;
    }
    // Run the failing readiness checks again at once: a check may depend on something that `afterStart` has opened.
    if (options.afterStart !== undefined && runtime.readiness.failing !== undefined) {
      void runtime.readiness.check();
    }
    const hasBanner = commandLineSettings !== undefined &&
      formatFor(system.platform, options.logFormat) === "text";
    phases.done("started", {
      services: [...new Set(handled.map(({ definition: { name, version } }) => `${name} ${version}`))],
      address: runtime.address,
      ...(options.namespace === undefined ? {} : { namespace: options.namespace }),
      ...(runtime.publicAddress === undefined ? {} : { public: runtime.publicAddress }),
      ...(runtime.publicAddress === undefined || hasBanner ? {} : { paths: runtime.publicPaths }),
    });
    // The banner is only for people. With JSON logs it is left out, because the log line above has the same
    // information.
    if (hasBanner) system.platform.writeError(bannerOf(runtime, options));
  }

  /** Creates the parts of the service. If that is not possible, throws all problems that can be found without them. */
  async #createRuntime(
    start: StartOptions,
    context: { readonly system: System; readonly settings: Settings; readonly problems: StartProblems },
  ): Promise<ServiceRuntime> {
    const { assembler } = this.#options;
    const { system, settings, problems } = context;
    const { runtimeOptions, exposure } = start;
    const { options, origins, tls, handled, onlySite } = runtimeOptions;
    const { signal } = this.#startAbortController;
    let components: Components;
    try {
      // Without its namespace, the process must not reach the servers.
      await checkProjectNamespace(system.platform, { options, settings });
      components = await assembler.assemble(options, {
        system,
        service: handled[0]?.definition.name,
        advertised: {
          address: () => this.#runtime?.address,
          secure: tls !== undefined,
          cors: options.cors ?? [],
        },
        exposure,
        storesEvents: onlySite !== undefined,
        origins,
        signal,
        withScope: options.withScope,
      });
    } catch (error) {
      if (signal.aborted || isForLackOfPermission(error)) throw error;
      problems.add(error);
      const { checkOffline } = await importApart(loadOfflineCheck, system.clock);
      await problems.passes(checkOffline(start, { ...context, assembler }));
      throw problems.toError();
    }
    const runtime = problems.check(() =>
      new ServiceRuntime({
        ...runtimeOptions,
        system,
        optional: assembler.optional,
        components: { ...components, resources: settings.resources },
        health: () => this.#state === "running" ? "ok" : this.#state,
      }, problems)
    );
    if (runtime !== undefined) return runtime;
    for (const cleanupError of await closeAll(components.owned.toReversed())) {
      components.log.warn("failed while closing", { error: cleanupError });
    }
    throw problems.toError();
  }

  async #stop(): Promise<void> {
    if (this.#state === "starting" || this.#afterStartPromise !== undefined) {
      this.#startAbortController.abort(
        new MuonError("canceled", "The service was stopped while it started", { id: "muon.service" }),
      );
      await this.#startPromise?.catch(() => {});
    }
    if (this.#state !== "running") {
      this.#state = "stopped";
      return;
    }
    this.#state = "stopping";
    const runtime = this.#runtime!;
    const options = this.#effectiveOptions;
    const { service } = this.#options;
    const { log, system } = runtime.components;
    this.#unreadVariablesReport?.[Symbol.dispose]();
    runtime.beginStop();
    const stopTimeout = options.stopTimeout ?? SERVICE_DEFAULTS.stopTimeout;
    // Let queued calls start before `beforeStop` runs: the node has already accepted them, and they need what
    // `beforeStop` closes. This wait does not count towards `stopTimeout`.
    await runtime.caughtUp(stopTimeout);
    const phases = new Phases({ clock: system.clock, log });
    const errors: unknown[] = [];
    const runHooks = (hookName: "beforeStop" | "afterStop", deadline: Deadline) =>
      phases.do(hookName, () => runStopHooks(hookName, { service, options, deadline, errors }));

    using deadline = deadlineIn(system.clock, stopTimeout);
    if (this.#afterStartPromise !== undefined) {
      // Let `afterStart` finish opening things before `beforeStop` closes them. `afterStart` gets half of
      // `stopTimeout`.
      using halfDeadline = deadlineIn(system.clock, stopTimeout / 2);
      await until(halfDeadline.signal, this.#afterStartPromise).catch((error) => {
        if (error === halfDeadline.signal.reason) log.warn("stopping while a hook of afterStart is not done");
        else if (error !== this.#startAbortController.signal.reason) errors.push(error);
      });
    }
    await runHooks("beforeStop", deadline);
    errors.push(...await runtime.stop(deadline.signal));
    this.#state = "stopped";
    // `afterStop` has its own timeout, so that slow calls do not keep it from closing a database.
    using afterStopDeadline = deadlineIn(system.clock, stopTimeout);
    await runHooks("afterStop", afterStopDeadline);
    if (deadline.signal.aborted) {
      log.warn("stopped before everything was finished", { after: `${stopTimeout} ms` });
    }
    phases.done("stopped");
    if (errors.length === 1) throw errors[0];
    if (errors.length > 1) {
      throw new AggregateError(errors, "Several things failed while the service stopped");
    }
  }
}
