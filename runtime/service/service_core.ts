/**
 * What `createService` returns: collects what to serve, runs the program, and passes on calls.
 *
 * @module
 */

import type { Broker, DeadLetters } from "../broker/broker.ts";
import type { Queue } from "../mesh/queue.ts";
import type {
  CallOptions,
  Client,
  ClientOptions,
  PublishOptions,
  Receipt,
  UntypedCall,
} from "../base/model/call.ts";
import { callDefaults, type ClientMethod, createProxy } from "../client/client.ts";
import { PendingCall } from "../client/pending_call.ts";
import type { ReadOptions, StoredEvent } from "../base/model/event.ts";
import type { Context, Topic } from "../base/model/context.ts";
import { type Handled, type ServiceDefinition, serviceNameOf } from "../base/model/definition.ts";
import { MuonError } from "../base/model/errors.ts";
import { checkMergeable, mergeDefinitions } from "../base/model/merge_definitions.ts";
import { importApart } from "../base/system/async_context.ts";
import { type Logger, loggerFor } from "../base/log/log.ts";
import { redactCredentials } from "../base/log/redact.ts";
import type { ModuleLoading, System } from "../base/system/platform.ts";
import type { Registry } from "../registry/registry.ts";
import type { Resource } from "../base/model/resource.ts";
import type { StandardSchemaV1 } from "../base/schema/schema.ts";
import { providePackages } from "../base/system/packages.ts";
import { StartError } from "../base/system/start_error.ts";
import { StartProblems } from "../base/system/start_problems.ts";
import { CHECK_REQUEST } from "../base/system/under_dev.ts";
import { withoutNull } from "../base/util/without_null.ts";
import { checkOptions, UsageError } from "../config/values.ts";
import { type Assembler, inSandbox } from "../mesh/components.ts";
import type { CheckRequest } from "./check_request.ts";
import { openMesh } from "./connect.ts";
import { handledOf, subscribedOf } from "./internal/declarations.ts";
import type { HotRun } from "./hot_runs.ts";
import { checkGuards, withShortcuts } from "../server/guard.ts";
import { Lifecycle } from "./internal/lifecycle.ts";
import type { OnlySite } from "./internal/start_options.ts";
import { StopSignals } from "./internal/stop_signals.ts";
import {
  asksForDescription,
  asksForHelp,
  asksForProto,
  checkOwn,
  findFlag,
  Origins,
  readSettings,
  SERVICE_OPTIONS,
  type Settings,
  withSettings,
} from "../config/settings.ts";
import { flagAsked, formatAsked, giveUp } from "./internal/startup_failure.ts";
import { servedBy, type Subscribed } from "../server/served.ts";
import { unobservedErrors } from "../mesh/mesh_core.ts";
import type { ServiceOptions } from "../config/options.ts";
import { ServiceRuntime } from "./internal/service_runtime.ts";
import { isConfigured } from "../plugin/plugin.ts";
import type { Routes } from "./routes.ts";
import { checkWaiting } from "./internal/wait_for.ts";
import type { FetchHandler, FetchOptions, Service, SubscribeToOptions } from "./service.ts";
import { checkWeb } from "./web.ts";

export type { ServiceParts } from "./internal/service_parts.ts";

/** Implements {@link Service}. */
export class ServiceCore implements Service {
  readonly #assembler: Assembler;
  readonly #options: ServiceOptions;
  readonly #handled: Handled[] = [];
  readonly #subscribed: Subscribed[] = [];
  readonly #routes: Routes[] = [];
  readonly #refusals: unknown[] = [];
  readonly #life: Lifecycle;
  #hasFetchHandler = false;
  #onlySite: OnlySite | undefined;
  #hotRun: HotRun | undefined;

  /** @param settings Flags and variables that a command has read already. */
  constructor(assembler: Assembler, given: ServiceOptions, settings?: Settings) {
    const options = withoutNull(given);
    checkOptions(options, { of: "createService", names: SERVICE_OPTIONS });
    checkWaiting(options);
    checkWeb(options.web);
    providePackages(options.packages);
    checkOwn(options.flags ?? {});
    this.#assembler = assembler;
    this.#options = options;
    this.#life = new Lifecycle({
      assembler,
      declared: {
        options,
        handled: this.#handled,
        subscribed: this.#subscribed,
        routes: this.#routes,
        refusals: this.#refusals,
        hasFetchHandler: () => this.#hasFetchHandler,
        onlySite: () => this.#onlySite,
      },
      service: this,
      settings,
    });
  }

  /** Implements `fetchHandler`. It is no member, which the fakes and subtypes of programs would lack. */
  static fetchHandlerOf(service: Service): FetchHandler {
    if (!(service instanceof ServiceCore)) {
      throw new TypeError("fetchHandler takes the result of createService");
    }
    service.#mustBeIdle("fetchHandler");
    service.#hasFetchHandler = true;
    const life = service.#life;
    const fetch = async (request: Request, options?: FetchOptions): Promise<Response> =>
      await life.parts?.fetchDoor?.fetch(request, options) ??
        (await importApart(service.#assembler.optional.refusal)).unavailable(
          request,
          service.#notOpen().detail,
        );
    const idle = async (): Promise<void> => await life.parts?.mesh.waited(new AbortController().signal);
    return Object.assign(fetch, { idle });
  }

  /** Adds classes or instances, as `handle` does. What is wrong with them fails the start, with its other problems. */
  static handleAll(service: ServiceCore, targets: readonly object[]): void {
    for (const target of targets) {
      try {
        service.handle(target);
      } catch (error) {
        service.#refusals.push(error);
      }
    }
  }

  /** Makes the site the only listener of a service that has not started, on the runtime's own server. */
  static serveOnlySite(service: ServiceCore, how: OnlySite): void {
    service.#onlySite = how;
  }

  /** Returns the parts of a running service. */
  static partsOf(service: ServiceCore): ServiceRuntime {
    return service.#parts();
  }

  handle(target: object, implementation?: object): this {
    this.#mustBeIdle("handle");
    const handled = handledOf(target, { implementation, scan: this.#assembler.scan });
    if (implementation !== undefined) {
      this.#assembler.checkUnusedDecorators?.(handled.definition, implementation);
    }
    checkMergeable(handled.definition, this.#handled.map(({ definition }) => definition));
    this.#handled.push(withShortcuts(handled, { edge: false }));
    return this;
  }

  subscribe(
    topic: string | Topic,
    handler: (event: never, context: Context) => unknown,
    options: SubscribeToOptions = {},
  ): this {
    this.#mustBeIdle("subscribe");
    this.#subscribed.push(subscribedOf(topic, handler, options));
    return this;
  }

  app(routes: Routes): this {
    this.#mustBeIdle("app");
    if (typeof routes !== "function" && typeof routes?.fetch !== "function") {
      throw new TypeError(
        `app takes a function that adds routes, or an application with "fetch": current value is ${
          String(routes)
        }`,
      );
    }
    this.#routes.push(routes);
    return this;
  }

  get registry(): Registry {
    const given = this.#options.registry;
    if (this.#life.parts === undefined && typeof given === "object" && !isConfigured(given)) return given;
    return this.#parts().components.registry;
  }

  /** The broker in use, from the start on. */
  get broker(): Broker {
    return this.#parts().components.broker;
  }

  get address(): string | undefined {
    return this.#life.state === "stopped" ? undefined : this.#life.parts?.address;
  }

  get publicAddress(): string | undefined {
    return this.#life.state === "stopped" ? undefined : this.#life.parts?.publicAddress;
  }

  metrics(): Promise<string> {
    return this.#parts().metrics();
  }

  get deadLetters(): DeadLetters {
    // Not #parts(): dead letters can still be read after the service has stopped.
    return (this.#life.parts ?? this.#parts()).mesh.deadLetters;
  }

  queue(topic: string | Pick<Topic, "name">, name: string): Queue {
    return this.#parts().mesh.queue(topic, name);
  }

  client<T>(service: string | ServiceDefinition<T>, options?: ClientOptions): Client<T> {
    if (this.#life.isOpen) return this.#life.parts!.mesh.client(service, options);
    serviceNameOf(service);
    callDefaults(options);
    // The mesh is created at the start. Calls made before that fail.
    return createProxy<T>(service, (member) => {
      let method: ClientMethod | undefined;
      return (input, own) => {
        if (method === undefined) {
          if (!this.#life.isOpen) return this.#failedCall();
          const client = this.#life.parts!.mesh.client(service, options);
          method = (client as Readonly<Record<string, ClientMethod>>)[member]!;
        }
        return method(input, own);
      };
    });
  }

  call<T = unknown>(
    service: string,
    endpoint: string,
    input?: unknown,
    options?: CallOptions,
  ): UntypedCall<T> {
    if (!this.#life.isOpen) return this.#failedCall();
    return this.#life.parts!.mesh.call<T>(service, endpoint, input, options);
  }

  async publish<S extends StandardSchemaV1>(
    topic: Topic<S> | string,
    event: unknown,
    options?: PublishOptions,
  ): Promise<Receipt> {
    return await this.#parts().mesh.publish(topic, event, options);
  }

  async cancelEvent(topic: string | Pick<Topic, "name">, id: string): Promise<boolean> {
    return await this.#parts().mesh.cancelEvent(topic, id);
  }

  read<S extends StandardSchemaV1>(
    topic: Topic<S> | string,
    options?: ReadOptions,
  ): AsyncIterable<StoredEvent<never>> {
    return this.#parts().mesh.read(topic, options);
  }

  use<T>(resource: Resource<T>): T {
    return this.#parts().mesh.use(resource);
  }

  start(): Promise<void> {
    return this.#life.start();
  }

  stop(): Promise<void> {
    return this.#life.stop();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async run(): Promise<void> {
    // The code after a replaced run could end the process, so such a run never settles.
    await this.#run().finally(() => this.#hotRun?.isReplaced && new Promise(() => {}));
  }

  async #run(): Promise<void> {
    const system = inSandbox(this.#options.system ?? await this.#assembler.system(), this.#options);
    const { platform } = system;
    const { flags: own = {} } = this.#options;
    const catalog = this.#life.catalog(platform);
    const checkText = asksForDescription(platform.args) ? platform.env(CHECK_REQUEST) : undefined;
    const checkRequest: CheckRequest | undefined = checkText ? JSON.parse(checkText) : undefined;
    if (checkRequest?.replayMarker !== undefined) {
      const { replayForCheck } = await import("./internal/check_replays.ts");
      await replayForCheck(this.#handled, { marker: checkRequest.replayMarker, platform });
      return platform.exit(0);
    }
    const problems = checkRequest ? await this.#life.checkForCommand(checkRequest, system) : [];
    if (problems.length > 0) {
      platform.write(`${JSON.stringify({ problems: problems.map((text) => redactCredentials(text)) })}\n`);
      return platform.exit(1);
    }
    // These use the classes without a start, or before it.
    const usesClassesEarly = this.#options.action !== undefined ||
      [asksForHelp, asksForDescription, asksForProto].some((asks) => asks(platform.args));
    if (usesClassesEarly) new StartProblems(this.#refusals).throwAny();
    if (asksForHelp(platform.args)) {
      await catalog.load((kind) => findFlag(platform.args, kind)?.value);
      const { helpText } = await import("../config/help.ts");
      const options = { ...this.#assembler.builtIn.defaults, ...this.#options };
      platform.write(helpText({ own, catalog, options }));
      return platform.exit(0);
    }
    if (asksForDescription(platform.args)) {
      const { describeService } = await import("../server/debug.ts");
      // A service without a class may get its name from a flag, and flags are not read here.
      const isNamed = this.#handled.length > 0 || this.#options.name !== undefined;
      const served = !isNamed ? [] : servedBy(
        { handled: this.#handled, subscribed: this.#subscribed },
        { ...this.#options, named: undefined, origins: new Origins() },
      );
      checkGuards(served.map(({ definition }) => definition), this.#options);
      const services = mergeDefinitions(served.map(({ definition }) => definition))
        .map((definition) => describeService(definition, { interceptors: this.#options.interceptors }));
      platform.write(`${JSON.stringify(services)}\n`);
      return platform.exit(0);
    }
    if (asksForProto(platform.args)) {
      const { protoSources } = await this.#assembler.optional.protoFiles();
      platform.write(`${JSON.stringify(protoSources(this.#handled.map(({ definition }) => definition)))}\n`);
      return platform.exit(0);
    }
    const { logFormat } = this.#options;
    let settings: Settings;
    try {
      const words = this.#options.action !== undefined;
      const code = this.#options;
      settings = await readSettings(platform, { args: true, scope: "service", own, words, catalog, code });
    } catch (error) {
      const { logFile, overrideFlags, environment } = this.#options;
      const isOurs = !Object.hasOwn(own, "log_file") && !catalog.flags.has("log_file") &&
        !String(overrideFlags).includes("log_file") && environment !== false;
      const file = (isOurs ? flagAsked(platform, "log_file") : undefined) ?? logFile;
      return giveUp(await this.#life.withProblemsOfCode(error, system), {
        system,
        format: formatAsked(platform) ?? logFormat,
        file,
      });
    }
    const format = settings.options.logFormat ?? logFormat;
    const file = settings.options.logFile ?? this.#options.logFile;
    try {
      if (await this.#act(system, settings) === false) return;
    } catch (error) {
      // Any other error comes from the action itself.
      if (error instanceof UsageError || error instanceof StartError) {
        return giveUp(error, { system, format, file });
      }
      throw error;
    }

    using signals = new StopSignals({
      system,
      stop: () => void this.stop().catch(() => {}), // `run` throws the error below.
      calls: () => this.#life.parts?.server.inflight ?? 0,
    });
    // A run that cannot start must not replace one that works.
    if ((platform as ModuleLoading).reloadsInPlace) {
      new StartProblems(this.#refusals).throwAny();
      const { log, logLevel: level } = withSettings(this.#options, settings);
      await this.#replaceEarlierRuns(system, { signals, log: loggerFor(system, { log, level, format }) });
      if (this.#life.state === "stopped") return;
    }
    try {
      await this.#life.start(settings);
    } catch (error) {
      if (!this.#life.isHalted) return giveUp(error, { system, format, file });
    }
    try {
      await this.#life.ended;
    } finally {
      signals.leave(() =>
        this.#life.parts?.components.log.warn("something keeps the process alive; it is ended")
      );
    }
  }

  async #replaceEarlierRuns(
    system: System,
    { signals, log }: { readonly signals: StopSignals; readonly log: Logger },
  ): Promise<void> {
    const services = this.#handled.length > 0
      ? this.#handled.map(({ definition }) => definition.name)
      : [this.#options.name];
    const stop = (): Promise<void> =>
      this.stop().catch((error) => this.#life.parts?.components.log.warn("failed while stopping", { error }));
    this.#hotRun = { evaluation: ServiceCore, services, stop, isInterrupted: () => signals.hasArrived };
    const { replaceEarlierRuns, warnOfHeldChanges } = await import("./hot_runs.ts");
    warnOfHeldChanges(system, log);
    await replaceEarlierRuns(system, this.#hotRun);
  }

  async #act(system: System, settings: Settings): Promise<unknown> {
    const options = withSettings(this.#options, settings);
    return await options.action?.(settings.own, {
      service: this,
      args: settings.words,
      connect: () => openMesh(this.#assembler, { system, options, settings }),
    });
  }

  #parts(): ServiceRuntime {
    if (!this.#life.isOpen) throw this.#notOpen();
    return this.#life.parts!;
  }

  #notOpen(): MuonError {
    const why = this.#life.state === "stopped"
      ? "The service is stopped"
      : "The service is not started: await start() first";
    return new MuonError("failed_precondition", why, { id: "muon.service", notProcessed: true });
  }

  /** Returns a call that fails because the service is not running. */
  #failedCall<T>(): UntypedCall<T> {
    const call = new PendingCall<T>(async (_call, error) => {
      const system = this.#options.system ?? await this.#assembler.system();
      const { log, logLevel: level, logFormat: format } = this.#options;
      system.platform.endOfTurn(() => {
        if (call.observed) return;
        unobservedErrors(this.#options, loggerFor(system, { log, level, format }))(error);
      });
    });
    call.fail(this.#notOpen());
    return call;
  }

  #mustBeIdle(what: string): void {
    if (this.#life.state !== "idle") {
      throw new MuonError(
        "failed_precondition",
        `Call ${what} before the service is started; it is ${this.#life.state}`,
        { id: "muon.service" },
      );
    }
  }
}
