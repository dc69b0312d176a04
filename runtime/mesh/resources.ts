/**
 * Opens the resources of a mesh or a service, checks them, and closes them.
 *
 * @module
 */

import type { ResourceSettings } from "../config/resource_settings.ts";
import type { Caller, Context } from "../model/context.ts";
import { messageOf, MuonError } from "../model/errors.ts";
import type {
  AnyResource,
  PluginChoice,
  Resource,
  ResourceContext,
  ResourcePluginKind,
} from "../model/resource.ts";
import { IGNORED_CHANGES, isOnlyBound, REPLACES, resourceProblem } from "../model/resource.ts";
import type { PluginLoader } from "../config/plugin_catalog.ts";
import { captureContext, type RunInContext } from "../system/async_context.ts";
import { neverConnected } from "../system/fetch.ts";
import { hideQueryValues } from "../system/error_texts.ts";
import { StartError } from "../system/start_error.ts";
import { isPromise } from "../util/async.ts";
import { createPart, type PartContext } from "./create_plugin.ts";
import { OWN_PARTS, type OwnParts } from "./own_parts.ts";
import { deadlineAfterLoads, until } from "./phases.ts";
import { RunningChecks } from "./running_checks.ts";
import { outsideOfTime } from "../system/clock.ts";

/** How long a start waits for a resource before the service starts without it, in ms. */
const READY_TIMEOUT = 5_000;
/** How long a stop waits for all resources to close, in ms. */
const CLOSE_TIMEOUT = 5_000;

const UNASKED_READY =
  "the ready of a resource is never asked, because uses lists only another resource that has no ready; list this resource, too";

/** Options of {@link Resources}. */
export interface ResourcesOptions {
  /** Settings and plugins. */
  readonly settings: ResourceSettings;
  /** The listed resources, of which some may replace others. The last replacement wins. @default {none} */
  readonly uses?: readonly AnyResource[];
  /** Makes the calls of resources. */
  readonly caller: Caller;
  /** Names the broker. */
  readonly brokerName: ResourceContext["brokerName"];
  /** Returns the address of this node in the registry. @default {it has none} */
  readonly address?: ResourceContext["address"] | undefined;
  /** What muon's own resources see of the mesh. @default {nothing} */
  readonly parts?: OwnParts;
  /** What the plugins of resources are created with. */
  readonly plugins: PartContext;
  /** On the edge, what outlives these resources. It keeps those that are `lasting`. */
  readonly isolate?: ResourceContext["isolate"];
}

/** Implements `use`. */
export class Resources implements AsyncDisposable {
  readonly #options: ResourcesOptions;
  readonly #context: ResourceContext;
  readonly #opened = new Map<AnyResource, unknown>();
  readonly #replacements = new Map<unknown, AnyResource>();
  /** Resources whose `open` has not returned yet, the outermost first. */
  readonly #opening: AnyResource[] = [];
  /** Checks that have not ended yet: a slow resource is not asked again meanwhile. */
  readonly #checking: RunningChecks<AnyResource, void>;
  /** A resource outlives the call that first uses it, so it must not keep that call's async context, such as its trace. */
  readonly #run: RunInContext;
  /** For each resource without `ready` that the start has opened, the resources that it has used. */
  readonly #dependencies = new Map<AnyResource, Set<AnyResource>>();
  #closed = false;
  #isStarting = false;

  constructor(options: ResourcesOptions) {
    this.#options = options;
    for (const listed of options.uses ?? []) {
      if (REPLACES in listed) this.#replacements.set(listed[REPLACES], listed);
    }
    const { settings, caller, plugins: { system, log } } = options;
    // muon's resources ask for `--NAME`, so that they never read a program's own flag of that name.
    const find = (name: string) => {
      if (!name.startsWith("--")) return settings.setting(name);
      return settings.isReplaced?.(name.slice(2)) ? undefined : settings.setting(name.slice(2));
    };
    this.#checking = new RunningChecks(system.clock);
    this.#run = captureContext(system.platform);
    this.#context = {
      setting: (name: string, ...[fallback]: readonly unknown[]) =>
        find(name)?.value ?? (fallback === undefined ? missing(name) : fallback) as never,
      variables: (prefix) => settings.variables?.(prefix) ?? {},
      use: (resource) => this.use(resource),
      caller,
      brokerName: options.brokerName,
      namespace: options.plugins.namespace,
      registry: options.plugins.registry!,
      log,
      system,
      address: () => options.address?.(),
      isolate: options.isolate,
      plugin: (kind, choice) => this.#plugin(kind, choice),
      ...{
        [OWN_PARTS]: {
          ...options.parts,
          isStarting: (): boolean => this.#isStarting,
          isListed: (resource: AnyResource): boolean => options.uses?.includes(resource) === true,
        },
      },
    };
  }

  /** Returns a resource as `open` returned it, or as `bind` makes it for a handler. */
  use<T>(asked: Resource<T>, context?: Context): T {
    const resource = this.actual(asked);
    const isOpen = this.#opened.has(resource) || context !== undefined && isOnlyBound(resource);
    const opened = isOpen ? this.#opened.get(resource) as T : this.#open(resource);
    return context === undefined || resource.bind === undefined ? opened : resource.bind(opened, context);
  }

  /** Returns the replacement of a resource, or else the resource itself. */
  actual<T>(resource: Resource<T>): Resource<T> {
    return this.#replacements.get(resource) ?? resource;
  }

  /**
   * Opens resources before a service listens. One that cannot be reached is logged, and `/readyz` reports it.
   *
   * @throws {StartError} If one cannot be opened, or has a wrong setting.
   * @throws The signal's reason, if it is aborted.
   */
  async start(resources: readonly AnyResource[], signal: AbortSignal): Promise<void> {
    const { system: { clock }, log } = this.#options.plugins;
    this.#isStarting = true;
    await Promise.all(resources.map(async (resource) => {
      using deadline = deadlineAfterLoads(clock, READY_TIMEOUT);
      try {
        await until(AbortSignal.any([signal, deadline.signal]), this.check(resource));
      } catch (error) {
        signal.throwIfAborted();
        const late = deadline.signal.aborted;
        if (!late && isMistake(error)) {
          log.debug("resource failed to open", { resource: resource.name, error });
          // muon's own advice may show the form of a query.
          const reason = error instanceof StartError ? reasonOf(error) : hideQueryValues(reasonOf(error));
          throw new StartError(`The resource "${resource.name}" cannot be used: ${reason}`, {
            cause: error,
          });
        }
        log.warn("a resource is not ready; the service starts without it", {
          resource: resource.name,
          error: late ? `no response within ${READY_TIMEOUT / 1_000} seconds` : error,
        });
      }
    })).finally(() => this.#isStarting = false);
    this.#warnOfUnaskedReady(resources);
  }

  /** Returns readiness checks for `/readyz`, by the names of the resources. Several may have the same name. */
  checks(resources: readonly AnyResource[]): Record<string, () => Promise<void>> {
    const checks: Record<string, () => Promise<void>> = {};
    for (const resource of resources) {
      const other = checks[resource.name];
      checks[resource.name] = async () => {
        await other?.();
        await this.check(resource).catch((cause) => {
          throw new Error(reasonOf(cause), { cause });
        });
      };
    }
    return checks;
  }

  /** The resources that are open. */
  get opened(): readonly AnyResource[] {
    return [...this.#opened.keys()];
  }

  /** The open configs, each with the number of its sources whose last change is ignored. */
  get ignoredChanges(): readonly { readonly config: string; readonly count: number }[] {
    return [...this.#opened].flatMap(([resource, opened]) =>
      Object(resource)[IGNORED_CHANGES]?.(opened) ?? []
    );
  }

  /** Resolves if a resource is open and ready. */
  check(resource: AnyResource): Promise<void> {
    return this.#checking.run(resource, () => this.#ready(this.actual(resource)));
  }

  /** Closes all resources, the last one first. Waits for 5 seconds at most, and logs what fails. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    const opened = [...this.#opened].reverse();
    this.#opened.clear();
    if (opened.length === 0) return;
    const { system: { clock }, log } = this.#options.plugins;
    // Without a signal, whose listeners would cost each request on the edge.
    const late = Promise.withResolvers<never>();
    const reason = `it is not closed after ${CLOSE_TIMEOUT / 1_000} seconds`;
    const timer = clock.after(CLOSE_TIMEOUT, () => late.reject(reason), { background: false });
    for (const [resource, value] of opened) {
      try {
        await Promise.race([close(resource, value), late.promise]);
      } catch (error) {
        log.warn("a resource failed to close", { resource: resource.name, error });
      }
    }
    timer.cancel();
  }

  #open<T>(resource: Resource<T>): T {
    const problem = resourceProblem(resource);
    if (problem !== undefined) throw new TypeError(`use: ${problem}`);
    const { name } = resource;
    if (this.#closed) {
      throw new MuonError("failed_precondition", `Cannot use the resource "${name}": it is closed`, {
        id: "muon.resource",
      });
    }
    if (this.#opening.includes(resource)) {
      const names = [...this.#opening, resource].map((one) => one.name).join(" → ");
      throw new TypeError(`Resources cannot use each other: ${names}`);
    }
    const kept = resource.lasting ? this.#options.isolate?.memory : undefined;
    if (kept?.has(resource)) return kept.get(resource) as T;
    this.#opening.push(resource);
    let opened: T;
    try {
      opened = this.#run(() => resource.open(this.#contextFor(resource)));
    } catch (error) {
      throw new OpenError(name, error);
    } finally {
      this.#opening.pop();
    }
    const owner = kept ?? this.#opened;
    owner.set(resource, opened);
    if (isPromise(opened)) {
      // The next use tries again.
      opened.then(undefined, () => owner.get(resource) === opened && owner.delete(resource));
    }
    return opened;
  }

  /** During the start, a resource without `ready` gets a `use` that records its dependencies, also after an `await`. */
  #contextFor(resource: AnyResource): ResourceContext {
    if (!this.#isStarting || resource.ready !== undefined) return this.#context;
    const dependencies = new Set<AnyResource>();
    this.#dependencies.set(resource, dependencies);
    const use: ResourceContext["use"] = (dependency) => {
      const opened = this.use(dependency);
      if (this.#isStarting) dependencies.add(this.actual(dependency));
      return opened;
    };
    return { ...this.#context, use };
  }

  /** `/readyz` checks only the listed resources. So a listed ORM without `ready` hides the `ready` of its pool. */
  #warnOfUnaskedReady(resources: readonly AnyResource[]): void {
    const listed = resources.map((resource) => this.actual(resource));
    const seen = new Set(listed);
    const visit = (resource: AnyResource, root: AnyResource): void => {
      for (const dependency of this.#dependencies.get(resource) ?? []) {
        if (seen.has(dependency)) continue;
        seen.add(dependency);
        if (dependency.ready === undefined) visit(dependency, root);
        else if (!("isBuiltIn" in dependency)) {
          this.#options.plugins.log.warn(UNASKED_READY, { resource: dependency.name, usedBy: root.name });
        }
      }
    };
    for (const resource of listed) visit(resource, resource);
  }

  async #ready(resource: AnyResource): Promise<void> {
    if (isOnlyBound(resource)) return;
    const opened = await this.use(resource);
    await resource.ready?.(opened);
  }

  async #plugin<T>(kind: ResourcePluginKind, { url, builtIn, methods, namespace }: PluginChoice): Promise<T> {
    const { settings, plugins } = this.#options;
    const tables = builtIn as Readonly<Record<string, PluginLoader>>;
    const { part, closing } = await createPart(
      await outsideOfTime(plugins.system.clock, settings.plugin({ kind, url, builtIn: tables })),
      {
        ...plugins,
        namespace: (namespace ?? plugins.namespace) || undefined,
        caller: this.#options.caller,
        resources: this.#context,
        methods,
      },
    );
    if (this.#closed) {
      await closing[Symbol.asyncDispose]();
      throw new MuonError("canceled", `The ${kind} is not needed any more`, { id: "muon.resource" });
    }
    return part as T;
  }
}

/** Thrown when `open` of a resource throws: it is a wrong setting, or a mistake in the program. */
class OpenError extends MuonError {
  constructor(name: string, cause: unknown) {
    super(
      cause instanceof MuonError ? cause.status : "internal",
      `The resource "${name}" cannot be opened: ${reasonOf(cause)}`,
      { id: "muon.resource", cause },
    );
  }
}

async function close(resource: AnyResource, value: unknown): Promise<void> {
  let opened: unknown;
  try {
    opened = await value;
  } catch {
    return; // It was never open.
  }
  if (resource.close !== undefined) {
    await resource.close(opened);
    return;
  }
  const { [Symbol.asyncDispose]: later, [Symbol.dispose]: now } = Object(opened) as Partial<
    AsyncDisposable & Disposable
  >;
  if (typeof later === "function") await later.call(opened);
  else if (typeof now === "function") now.call(opened);
}

function missing(name: string): never {
  const variable = `MUON_${name.toUpperCase().replaceAll("-", "_")}`;
  throw new TypeError(
    `the setting "${name}" is missing. Set the variable ${variable}, or write --setting ${name}=VALUE`,
  );
}

/** Whether an error shows a wrong setting or a mistake in the program, so that waiting would not help. */
function isMistake(error: unknown): boolean {
  if (isAway(error)) return false;
  return error instanceof OpenError || error instanceof TypeError || error instanceof RangeError ||
    error instanceof SyntaxError ||
    error instanceof ReferenceError || error instanceof StartError || error instanceof MuonError;
}

function isAway(error: unknown): boolean {
  return neverConnected(error) ||
    (error instanceof MuonError && (error.status === "unavailable" || error.status === "deadline_exceeded"));
}

/** Returns the message of an error, without the parts that the caller adds itself. */
export function reasonOf(error: unknown): string {
  if (error instanceof OpenError) return reasonOf(error.cause);
  // Node tries all addresses of a host, and collects the errors in one without a message.
  if (error instanceof AggregateError && error.message === "") return reasonOf(error.errors[0]);
  return error instanceof MuonError ? error.detail : messageOf(error);
}
