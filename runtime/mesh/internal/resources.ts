/**
 * Opens the resources of a mesh or a service, checks them, and closes them.
 *
 * @module
 */

import type { Timer } from "../../base/system/clock.ts";
import type { PluginByUrl, ResourceSettings } from "../../config/values.ts";
import type { Caller, Context } from "../../base/model/context.ts";
import { messageOf, MuonError } from "../../base/model/errors.ts";
import {
  type AnyResource,
  circleError,
  isOnlyBound,
  type OwnResource,
  type PluginChoice,
  type Resource,
  type ResourceContext,
  type ResourcePluginKind,
  resourceProblem,
} from "../../base/model/resource.ts";
import { captureContext, type RunInContext } from "../../base/system/async_context.ts";
import { neverConnected } from "../../base/http/fetch.ts";
import { hideQueryValues } from "../../base/log/error_texts.ts";
import { isServerDown } from "../../base/system/server_errors.ts";
import { StartError } from "../../base/system/start_error.ts";
import { problemsOf, StartProblems } from "../../base/system/start_problems.ts";
import { isPromise } from "../../base/util/async.ts";
import { instantiatePlugin, type PartContext } from "../create_plugin.ts";
import type { Process } from "../process.ts";
import { deadlineAfterLoads, until } from "../../base/system/phases.ts";
import { RunningChecks } from "./running_checks.ts";
import { outsideOfTime } from "../../base/system/clock.ts";
import { getOrCreate } from "../../base/util/maps.ts";

/** How long a start waits for a resource before the service starts without it, in ms. */
const READY_TIMEOUT = 5_000;
/** How long a shutdown waits for all resources to close, in ms. */
const CLOSE_TIMEOUT = 5_000;

/** Options of {@link Resources}. */
export interface ResourcesOptions {
  /** Provides the settings and plugins that resources request. */
  readonly settings: ResourceSettings;
  /**
   * The resources that are listed in `uses`. Some of them may replace other resources, and the last replacement wins.
   * @default {none}
   */
  readonly uses?: readonly AnyResource[];
  /** Makes the calls that resources send to services. */
  readonly caller: Caller;
  /** Returns the normalized name of the process's broker. */
  readonly brokerName: ResourceContext["brokerName"];
  /** Returns the address of this node in the registry. @default {the node has no address} */
  readonly address?: ResourceContext["address"] | undefined;
  /** The internals of the mesh that muon's built-in resources can access. @default {nothing} */
  readonly process?: Process;
  /** The dependencies with which the plugins of resources are created. */
  readonly plugins: PartContext;
  /** On the edge, the isolate, which outlives the resources of one request. It stores the resources that are `lasting`. */
  readonly isolate?: ResourceContext["isolate"];
}

/** Opens each resource at its first use and caches it. This implements `use` for a mesh or a service. */
export class Resources {
  readonly #options: ResourcesOptions;
  readonly #context: ResourceContext;
  readonly #instancesByResource = new Map<AnyResource, unknown>();
  readonly #replacements = new Map<unknown, AnyResource>();
  /** The resources whose `open` has not ended yet, each with the resources that it has asked for. */
  readonly #waitsByOpeningResource = new Map<AnyResource, Set<AnyResource>>();
  /** The readiness checks that are still running. A slow resource is not checked again while its check runs. */
  readonly #runningChecks: RunningChecks<AnyResource, void>;
  /**
   * Runs `open` in the mesh's async context. A resource outlives the call that first uses it, so it must not retain
   * that call's async context, such as its trace.
   */
  readonly #runInMeshContext: RunInContext;
  /** For each resource, the other resources that it has used. */
  readonly #dependenciesByResource = new Map<AnyResource, Set<AnyResource>>();
  #isClosed = false;
  #isStarting = false;

  constructor(options: ResourcesOptions) {
    this.#options = options;
    for (const listedResource of options.uses ?? []) {
      const { replaces }: OwnResource = listedResource;
      if (replaces !== undefined) this.#replacements.set(replaces, listedResource);
    }
    const { settings, caller, plugins: { system, log } } = options;
    // muon's built-in resources request a setting as `--NAME`. That form is ignored if the program has its own flag
    // with that name, so that they never read the program's flag.
    const findSetting = (name: string) => {
      if (!name.startsWith("--")) return settings.setting(name);
      return settings.isReplaced?.(name.slice(2)) ? undefined : settings.setting(name.slice(2));
    };
    this.#runningChecks = new RunningChecks(system.clock);
    this.#runInMeshContext = captureContext(system.platform);
    this.#context = {
      setting: (name: string, ...[fallback]: readonly unknown[]) =>
        findSetting(name)?.value ?? (fallback === undefined ? throwMissingSetting(name) : fallback) as never,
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
      plugin: (kind, choice) => this.#createPlugin(kind, choice),
      process: {
        ...options.process,
        isStarting: (): boolean => this.#isStarting,
        isListed: (resource: AnyResource): boolean => options.uses?.includes(resource) === true,
      },
    };
  }

  /**
   * Returns the value that the resource's `open` returned. With a handler's `context`, returns what the resource's
   * `bind` makes of that value.
   */
  use<T>(requested: Resource<T>, context?: Context): T {
    const resource = this.actual(requested);
    const isOpen = this.#instancesByResource.has(resource) || context !== undefined && isOnlyBound(resource);
    const instance = isOpen ? this.#instancesByResource.get(resource) as T : this.#open(resource);
    return context === undefined || resource.bind === undefined ? instance : resource.bind(instance, context);
  }

  /** Returns the replacement of a resource, or else the resource itself. */
  actual<T>(resource: Resource<T>): Resource<T> {
    return this.#replacements.get(resource) ?? resource;
  }

  /**
   * Opens resources before a service listens. A resource that is unreachable does not fail the start: it is logged, and
   * `/readyz` reports it.
   *
   * @throws {StartError} If resources cannot be opened, or have wrong settings. It names them all.
   * @throws The signal's reason, if it is aborted.
   */
  async start(resources: readonly AnyResource[], signal: AbortSignal): Promise<void> {
    const { system: { clock }, log } = this.#options.plugins;
    this.#isStarting = true;
    const unready: { resource: string; error: unknown }[] = [];
    const failuresByResource = await Promise.all(resources.map(async (resource) => {
      using deadline = deadlineAfterLoads(clock, READY_TIMEOUT);
      try {
        await until(AbortSignal.any([signal, deadline.signal]), this.check(resource));
      } catch (error) {
        signal.throwIfAborted();
        const hasTimedOut = deadline.signal.aborted;
        if (!hasTimedOut && isConfigOrProgramError(error)) {
          log.debug("resource failed to open", { resource: resource.name, error });
          return problemsOf(error).map((cause) => ({ name: resource.name, cause }));
        }
        unready.push({
          resource: resource.name,
          error: hasTimedOut ? `no response within ${READY_TIMEOUT / 1_000} seconds` : error,
        });
      }
      return [];
    })).finally(() => this.#isStarting = false);
    new StartProblems(errorsOf(failuresByResource.flat())).throwAny();
    // Warn only now: a start that fails closes the other resources, and their errors would hide its reason.
    for (const fields of unready) log.warn("a resource is not ready; the service starts without it", fields);
  }

  /**
   * Returns the readiness checks for `/readyz`, by resource name. Resources with the same name share one combined
   * check.
   */
  checks(resources: readonly AnyResource[]): Record<string, () => Promise<void>> {
    const checksByName: Record<string, () => Promise<void>> = {};
    for (const resource of resources) {
      const previousCheck = checksByName[resource.name];
      checksByName[resource.name] = async () => {
        await previousCheck?.();
        await this.check(resource).catch((cause) => {
          throw new Error(reasonOf(cause), { cause });
        });
      };
    }
    return checksByName;
  }

  /**
   * Opens the buckets, tables and outboxes that are listed in `uses`. A service has done
   * so at its start, but a request on the edge has not.
   */
  openHoldersOfTimers(): void {
    for (const resource of this.#options.uses ?? []) {
      if ("isBuiltIn" in resource && "holdsTimers" in resource) this.use(resource);
    }
  }

  /** The resources that are open. */
  get opened(): readonly AnyResource[] {
    return [...this.#instancesByResource.keys()];
  }

  /** The open configurations, each with the number of its sources whose last change was ignored. */
  get ignoredChanges(): readonly { readonly config: string; readonly count: number }[] {
    return [...this.#instancesByResource].map(([resource, opened]) =>
      (resource as OwnResource).ignoredChanges?.(opened)
    ).filter((changes) => changes !== undefined);
  }

  /** Resolves if a resource is open and ready, and the resources that it has opened are ready, too. */
  async check(requested: AnyResource): Promise<void> {
    const checkOne = (resource: AnyResource): Promise<void> =>
      this.#runningChecks.run(resource, () => this.#checkReady(resource));
    const resource = this.actual(requested);
    await checkOne(resource);
    await Promise.all(this.#checkedDependenciesOf(resource).map(checkOne));
  }

  /**
   * Closes all resources in the reverse order of opening. Waits for 5 seconds at most, and logs failures.
   *
   * @param unblock Is called when that time is up. If it returns `true`, it has ended something that a `close` may be
   *   waiting for, and the resources get their time once more.
   */
  async close(unblock: () => boolean): Promise<void> {
    this.#isClosed = true;
    const openedEntries = [...this.#instancesByResource].reverse();
    this.#instancesByResource.clear();
    if (openedEntries.length === 0) return;
    const { system: { clock }, log } = this.#options.plugins;
    // Use a plain promise for the timeout instead of an abort signal, whose listeners would slow down each request on
    // the edge.
    const timeout = Promise.withResolvers<never>();
    const reason = `it is not closed after ${CLOSE_TIMEOUT / 1_000} seconds`;
    const afterTimeout = (work: () => void): Timer => clock.after(CLOSE_TIMEOUT, work, { background: false });
    let timer = afterTimeout(() => {
      if (unblock()) timer = afterTimeout(() => timeout.reject(reason));
      else timeout.reject(reason);
    });
    for (const [resource, value] of openedEntries) {
      try {
        await Promise.race([close(resource, value), timeout.promise]);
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
    if (this.#isClosed) {
      throw new MuonError("failed_precondition", `Cannot use the resource "${name}": it is closed`, {
        id: "muon.resource",
      });
    }
    const isolateMemory = resource.lasting ? this.#options.isolate?.memory : undefined;
    if (isolateMemory?.has(resource)) return isolateMemory.get(resource) as T;
    // An `open` that has returned has its instance, so this one is still on the stack.
    if (this.#waitsByOpeningResource.has(resource)) {
      const onStack = [...this.#waitsByOpeningResource.keys()].filter((each) =>
        !this.#instancesByResource.has(each)
      );
      throw circleError([...onStack.slice(onStack.indexOf(resource)), resource].map(({ name }) => name));
    }
    this.#waitsByOpeningResource.set(resource, new Set());
    const endOpening = (): boolean => this.#waitsByOpeningResource.delete(resource);
    let instance: T;
    try {
      instance = this.#runInMeshContext(() => resource.open(this.#contextFor(resource)));
    } catch (error) {
      endOpening();
      throw new OpenError(name, error);
    }
    const instanceCache = isolateMemory ?? this.#instancesByResource;
    instanceCache.set(resource, instance);
    if (!isPromise(instance)) endOpening();
    else {
      instance.then(endOpening, () => {
        endOpening();
        // Forget a resource that failed to open, so that its next use tries again.
        if (instanceCache.get(resource) === instance) instanceCache.delete(resource);
      });
    }
    return instance;
  }

  /** Returns the context for opening a resource. Its `use` records the dependencies, also when it is called later. */
  #contextFor(resource: AnyResource): ResourceContext {
    const use: ResourceContext["use"] = (requested) => {
      const dependency = this.actual(requested);
      const waits = this.#waitsByOpeningResource.get(resource);
      const chain = waits && this.#chainOfWaits(dependency, resource);
      if (chain !== undefined) throw circleError([...chain, dependency].map(({ name }) => name));
      waits?.add(dependency);
      const instance = this.use(requested);
      getOrCreate(this.#dependenciesByResource, resource, () => new Set()).add(dependency);
      return instance;
    };
    return { ...this.#context, use };
  }

  /** Returns the resources through which the `open` of `first` waits for `last`, with these two; `undefined` if it does not. */
  #chainOfWaits(first: AnyResource, last: AnyResource): readonly AnyResource[] | undefined {
    if (first === last) return [last];
    for (const next of this.#waitsByOpeningResource.get(first) ?? []) {
      const rest = this.#chainOfWaits(next, last);
      if (rest !== undefined) return [first, ...rest];
    }
    return undefined;
  }

  /** Returns the resources with a `ready` that a resource has opened, at any depth. */
  #checkedDependenciesOf(root: AnyResource): readonly AnyResource[] {
    const found = new Set([root]);
    const visit = (resource: AnyResource, isBelowBuiltIn: boolean): void => {
      for (const dependency of this.#dependenciesByResource.get(resource) ?? []) {
        const isBuiltIn = "isBuiltIn" in dependency;
        // A built-in resource knows which of the others it needs. A cache, for example, works without its store.
        if (found.has(dependency) || isBuiltIn && isBelowBuiltIn) continue;
        found.add(dependency);
        visit(dependency, isBuiltIn || isBelowBuiltIn);
      }
    };
    visit(root, "isBuiltIn" in root);
    return [...found].filter((resource) => resource !== root && resource.ready !== undefined);
  }

  async #checkReady(resource: AnyResource): Promise<void> {
    if (isOnlyBound(resource)) return;
    const instance = await this.use(resource);
    await resource.ready?.(instance);
  }

  async #createPlugin<T>(
    kind: ResourcePluginKind,
    { methods, namespace, isCache, ...choice }: PluginChoice,
  ): Promise<T> {
    const { settings, plugins } = this.#options;
    const { part, closing } = await instantiatePlugin(
      await outsideOfTime(plugins.system.clock, settings.plugin({ ...choice, kind } as PluginByUrl)),
      {
        ...plugins,
        namespace: (namespace ?? plugins.namespace) || undefined,
        acceptDataLoss: isCache || plugins.acceptDataLoss,
        caller: this.#options.caller,
        resources: this.#context,
        methods,
      },
    );
    if (this.#isClosed) {
      await closing[Symbol.asyncDispose]();
      throw new MuonError("canceled", `The ${kind} is not needed any more`, { id: "muon.resource" });
    }
    return part as T;
  }
}

/** Thrown when a resource's `open` throws. The cause is a wrong setting, or a mistake in the program. */
class OpenError extends MuonError {
  constructor(name: string, cause: unknown) {
    super(
      cause instanceof MuonError ? cause.status : "internal",
      `The resource "${name}" cannot be opened: ${reasonOf(cause)}`,
      { id: "muon.resource", cause },
    );
  }
}

/** Returns one error for each reason, which names all resources that have failed for it. */
function errorsOf(failures: readonly { readonly name: string; readonly cause: unknown }[]): StartError[] {
  // Hide the values of URL queries, except in muon's own errors, whose advice may show an example of a query.
  const failuresByReason = Map.groupBy(
    failures,
    ({ cause }) => cause instanceof StartError ? reasonOf(cause) : hideQueryValues(reasonOf(cause)),
  );
  return [...failuresByReason].map(([reason, alike]) => {
    const names = [...new Set(alike.map(({ name }) => `"${name}"`))];
    const subject = `The resource${names.length === 1 ? "" : "s"} ${names.join(", ")}`;
    return new StartError(`${subject} cannot be used: ${reason}`, { cause: alike[0]!.cause });
  });
}

async function close(resource: AnyResource, value: unknown): Promise<void> {
  let instance: unknown;
  try {
    instance = await value;
  } catch {
    return; // The resource never opened, so there is nothing to close.
  }
  if (resource.close !== undefined) {
    await resource.close(instance);
    return;
  }
  const { [Symbol.asyncDispose]: asyncDispose, [Symbol.dispose]: syncDispose } = Object(instance) as Partial<
    AsyncDisposable & Disposable
  >;
  if (typeof asyncDispose === "function") await asyncDispose.call(instance);
  else if (typeof syncDispose === "function") syncDispose.call(instance);
}

function throwMissingSetting(name: string): never {
  const variableName = `MUON_${name.toUpperCase().replaceAll("-", "_")}`;
  throw new TypeError(
    `the setting "${name}" is missing. Set the variable ${variableName}, or write --setting ${name}=VALUE`,
  );
}

/** Whether an error shows a wrong setting or a mistake in the program, so that waiting would not help. */
function isConfigOrProgramError(error: unknown): boolean {
  if (neverConnected(error) || isServerDown(error)) return false;
  return error instanceof OpenError || error instanceof TypeError || error instanceof RangeError ||
    error instanceof SyntaxError ||
    error instanceof ReferenceError || error instanceof StartError || error instanceof MuonError;
}

/** Returns the message of an error, without the prefixes that the caller adds itself, such as the resource's name. */
export function reasonOf(error: unknown): string {
  if (error instanceof OpenError) return reasonOf(error.cause);
  // Node tries all addresses of a host, and collects the errors in an `AggregateError` that has no message.
  if (error instanceof AggregateError && error.message === "") return reasonOf(error.errors[0]);
  return error instanceof MuonError ? error.detail : messageOf(error);
}
