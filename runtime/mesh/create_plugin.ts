/**
 * Creates the implementation of a plugin, and validates it, because plugins may be third-party code.
 *
 * @module
 */

import { messageOf, MuonError } from "../base/model/errors.ts";
import type { Timer } from "../base/system/clock.ts";
import type { Logger } from "../base/log/log.ts";
import type { System } from "../base/system/platform.ts";
import { acceptsDataLoss } from "../base/system/data_risks.ts";
import { PackageError } from "../base/system/packages.ts";
import { StartError } from "../base/system/start_error.ts";
import { METHODS } from "../config/values.ts";
import type {
  Advertised,
  ConfiguredPlugin,
  PluginContext,
  PluginKind,
  PluginKinds,
} from "../plugin/plugin.ts";
import { isPromise } from "../base/util/async.ts";
import { type Deadline, deadlineAfterLoads, deadlineIn, until } from "../base/system/phases.ts";

/** How long a plugin may take to create its implementation, in ms. */
const CREATE_TIMEOUT = 30_000;
/** How long to wait before a warning says that the plugin is still starting, in ms. */
const SLOW_START_WARNING_DELAY = 3_000;
/** How long a plugin's implementation may take to close, in ms. */
const CLOSE_TIMEOUT = 5_000;

/** Properties that an implementation of each kind must have, in addition to its methods. */
const REQUIRED_PROPERTIES: Readonly<Record<PluginKind, readonly string[]>> = {
  registry: ["name"],
  broker: ["name", "can"],
  transport: ["name"],
  selector: ["name"],
  codec: ["contentType"],
  kv: ["name", "can"],
  db: ["name", "can"],
  auth: [],
};

/** The kinds of plugin whose data must be separated by namespace. */
const NAMESPACED_KINDS: readonly PluginKind[] = ["registry", "broker", "kv", "db"];

/** The `advertised` value for a process that only makes calls, and so has no address at which it can be reached. */
const NOT_ADVERTISED: Advertised = { address: () => undefined, secure: false, cors: [] };

/**
 * The dependencies that plugins are created with, in addition to their own options. `signal` aborts the wait for a
 * plugin.
 */
export type PartContext =
  & Pick<PluginContext, "system" | "log" | "tls" | "limits">
  & Partial<
    Pick<
      PluginContext,
      | "registry"
      | "advertised"
      | "codecs"
      | "chosen"
      | "caller"
      | "namespace"
      | "resources"
      | "service"
      | "connectionTimes"
      | "dataRisks"
      | "external"
      | "opensLater"
    >
  >
  & {
    readonly signal?: AbortSignal | undefined;
    /** The option `acceptDataLoss` of the process. @default {false} */
    readonly acceptDataLoss?: boolean | readonly string[] | undefined;
    /** The methods that the implementation must have. @default {the methods that its kind of plugin requires} */
    readonly methods?: readonly string[];
  };

/** What a plugin created, and how to close it. */
export interface CreatedPlugin<K extends PluginKind> {
  /** The implementation. */
  readonly part: PluginKinds[K];
  /** Closes the implementation when it is disposed. Waits for 5 seconds at most. */
  readonly closing: AsyncDisposable;
}

/**
 * Creates a plugin's implementation.
 *
 * @param configured The plugin and its options.
 * @param partContext The dependencies that the plugin is created with. Its `signal` aborts the wait.
 * @throws {StartError} If the plugin throws, takes longer than 30 seconds, or does not support namespaces although a
 *   namespace is set.
 * @throws {TypeError} If the implementation lacks required members. The message names them.
 */
export async function instantiatePlugin<K extends PluginKind>(
  { plugin, settings }: ConfiguredPlugin<K>,
  partContext: PartContext,
): Promise<CreatedPlugin<K>> {
  const { signal, methods = METHODS[plugin.kind], ...dependencies } = partContext;
  const { log, system: { clock } } = dependencies;
  const pluginLabel = `The ${plugin.kind} plugin "${plugin.name}"`;
  if (
    dependencies.namespace !== undefined && plugin.namespaces !== true &&
    NAMESPACED_KINDS.includes(plugin.kind)
  ) {
    throw new StartError(
      `${pluginLabel} does not keep namespaces apart, and the namespace is "${dependencies.namespace}": choose another, or leave ` +
        "out the namespace. A plugin that does says namespaces: true",
    );
  }
  const { address, ...options } = settings;
  const context = {
    registry: undefined,
    caller: undefined,
    advertised: NOT_ADVERTISED,
    codecs: [],
    chosen: true,
    ...dependencies,
    acceptDataLoss: acceptsDataLoss(dependencies.acceptDataLoss, plugin),
    address,
    options,
  } as PluginContext;
  const close = (implementation: unknown) =>
    closerOf(implementation, { what: pluginLabel, using: partContext })[Symbol.asyncDispose]();
  let deadline: Deadline | undefined;
  let warningTimer: Timer | undefined;
  let implementation: PluginKinds[K];
  try {
    signal?.throwIfAborted();
    const creationResult = plugin.create(context as never);
    // Start no timers if the plugin is created synchronously, as most plugins are. That matters on the edge, where each
    // request creates its components.
    if (!isPromise(creationResult)) implementation = creationResult as PluginKinds[K];
    else {
      deadline = deadlineAfterLoads(clock, CREATE_TIMEOUT);
      warningTimer = clock.after(
        SLOW_START_WARNING_DELAY,
        () => log.warn(`still waiting for ${pluginLabel.replace("The", "the")} to start`),
      );
      const abortSignal = signal === undefined ? deadline.signal : AbortSignal.any([signal, deadline.signal]);
      implementation = await until(abortSignal, Promise.resolve(creationResult), close) as PluginKinds[K];
    }
  } catch (cause) {
    if (signal?.aborted) throw signal.reason;
    if (deadline?.signal.aborted) {
      throw new StartError(`${pluginLabel} did not start within ${CREATE_TIMEOUT / 1_000} seconds`);
    }
    log.debug("plugin failed to start", { plugin: plugin.name, error: cause });
    // Rethrow this error of the Deno KV registry without a prefix, because its message already begins with the fix.
    if (cause instanceof MuonError && cause.cause instanceof PackageError && plugin.kind === "registry") {
      throw cause;
    }
    throw new StartError(`${pluginLabel} failed to start: ${messageOf(cause)}`, { cause });
  } finally {
    deadline?.[Symbol.dispose]();
    warningTimer?.cancel();
  }
  const missingMembers = missingMembersOf(plugin.kind, implementation, methods);
  if (missingMembers.length > 0) {
    await close(implementation);
    throw new TypeError(`${pluginLabel} created an object without ${missingMembers.join(", ")}`);
  }
  if (dependencies.namespace !== undefined && (plugin.kind === "registry" || plugin.kind === "broker")) {
    // Record the namespace on the object. Error messages use it, and it allows the object to be passed to another
    // service in code.
    Reflect.set(implementation, "namespace", dependencies.namespace);
  }
  return {
    part: implementation,
    closing: closerOf(implementation, { what: pluginLabel, using: partContext }),
  };
}

/**
 * Checks that a registry or broker that was passed in code is in the right namespace. The object already exists, so
 * muon cannot configure its namespace.
 *
 * @throws {StartError} If a namespace is set, and the object's property `namespace` has a different value.
 */
export function checkNamespaceOf(
  implementation: { readonly name: string; readonly namespace?: string | undefined },
  namespace: string | undefined,
): void {
  if (namespace === undefined || implementation.namespace === namespace) return;
  throw new StartError(
    `The object "${implementation.name}" that is passed in code is not in the namespace "${namespace}": pass a name or a ` +
      "plugin, or an object that keeps to that namespace and has it as its property namespace",
  );
}

function missingMembersOf(
  kind: PluginKind,
  implementation: unknown,
  methods: readonly string[],
): readonly string[] {
  const implementationObject = Object(implementation) as Readonly<Record<string | symbol, unknown>>;
  const missingMembers = [
    ...REQUIRED_PROPERTIES[kind].filter((name) => implementationObject[name] === undefined),
    ...methods.filter((name) => typeof implementationObject[name] !== "function"),
  ];
  const mustBeDisposable = kind === "registry" || kind === "broker";
  if (mustBeDisposable && typeof implementationObject[Symbol.asyncDispose] !== "function") {
    missingMembers.push("[Symbol.asyncDispose]");
  }
  return missingMembers;
}

function closerOf(
  implementation: unknown,
  { what: pluginLabel, using: partContext }: {
    readonly what: string;
    readonly using: { readonly system: System; readonly log: Logger };
  },
): AsyncDisposable {
  return {
    async [Symbol.asyncDispose]() {
      using deadline = deadlineIn(partContext.system.clock, CLOSE_TIMEOUT);
      const pendingClose = Promise.resolve().then(() =>
        (implementation as Partial<AsyncDisposable> | undefined)?.[Symbol.asyncDispose]?.()
      );
      try {
        await until(deadline.signal, pendingClose);
      } catch (error) {
        const closeError = deadline.signal.aborted
          ? new MuonError("deadline_exceeded", `it took longer than ${CLOSE_TIMEOUT / 1_000} seconds`)
          : error;
        partContext.log.warn(`${pluginLabel} failed to close`, { error: closeError });
      }
    },
  };
}
