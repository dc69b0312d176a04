/**
 * Creates the implementation of a plugin, and checks it, because plugins may be third-party code.
 *
 * @module
 */

import { messageOf, MuonError } from "../model/errors.ts";
import type { Timer } from "../system/clock.ts";
import type { Logger } from "../system/log.ts";
import type { System } from "../system/platform.ts";
import { PackageError } from "../system/packages.ts";
import { StartError } from "../system/start_error.ts";
import { METHODS } from "../config/check_options.ts";
import type {
  Advertised,
  ConfiguredPlugin,
  PluginContext,
  PluginKind,
  PluginKinds,
} from "../plugin/plugin.ts";
import { isPromise } from "../util/async.ts";
import { type Deadline, deadlineAfterLoads, deadlineIn, until } from "./phases.ts";

/** How long a plugin may take to create its implementation, in ms. */
const CREATE_TIMEOUT = 30_000;
/** How long to wait before a warning says that the plugin is still starting, in ms. */
const CREATE_SILENCE = 3_000;
/** How long a plugin's implementation may take to close, in ms. */
const CLOSE_TIMEOUT = 5_000;

/** Properties that an implementation of each kind must have, in addition to its methods. */
const MEMBERS: Readonly<Record<PluginKind, readonly string[]>> = {
  registry: ["name"],
  broker: ["name", "can"],
  transport: ["name"],
  selector: ["name"],
  codec: ["contentType"],
  kv: ["name", "can"],
  db: ["name", "can"],
  auth: [],
};

/** The kinds that hold what a namespace separates. */
const SEPARATED: readonly PluginKind[] = ["registry", "broker", "kv", "db"];

/** For a process that only makes calls. */
const UNREACHABLE: Advertised = { address: () => undefined, secure: false, cors: [] };

/** What plugins are created with, in addition to their own options. `signal` ends the wait for them. */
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
    >
  >
  & {
    readonly signal?: AbortSignal | undefined;
    /** Methods that the implementation must have. @default {those of its kind} */
    readonly methods?: readonly string[];
  };

/** What a plugin created, and how to close it. */
export interface Created<K extends PluginKind> {
  /** The implementation. */
  readonly part: PluginKinds[K];
  /** Closes it. Waits for 5 seconds at most. */
  readonly closing: AsyncDisposable;
}

/**
 * Creates a plugin's implementation.
 *
 * @param configured The plugin and its options.
 * @param using What plugins are created with. `signal` ends the wait.
 * @throws {StartError} If the plugin throws, takes longer than 30 seconds, or cannot keep the namespace apart.
 * @throws {TypeError} That names the members that the implementation lacks.
 */
export async function createPart<K extends PluginKind>(
  { plugin, settings }: ConfiguredPlugin<K>,
  using: PartContext,
): Promise<Created<K>> {
  const { signal, methods = METHODS[plugin.kind], ...given } = using;
  const { log, system: { clock } } = given;
  const what = `The ${plugin.kind} plugin "${plugin.name}"`;
  if (given.namespace !== undefined && plugin.namespaces !== true && SEPARATED.includes(plugin.kind)) {
    throw new StartError(
      `${what} does not keep namespaces apart, and the namespace is "${given.namespace}": choose another, or leave ` +
        "out the namespace. A plugin that does says namespaces: true",
    );
  }
  const { address, ...options } = settings;
  const context = {
    registry: undefined,
    caller: undefined,
    advertised: UNREACHABLE,
    codecs: [],
    chosen: true,
    ...given,
    address,
    options,
  } as PluginContext;
  const close = (part: unknown) => closerOf(part, { what, using })[Symbol.asyncDispose]();
  let deadline: Deadline | undefined;
  let silence: Timer | undefined;
  let part: PluginKinds[K];
  try {
    signal?.throwIfAborted();
    const creating = plugin.create(context as never);
    // On the edge, each request creates its parts, and most of them need no timers.
    if (!isPromise(creating)) part = creating as PluginKinds[K];
    else {
      deadline = deadlineAfterLoads(clock, CREATE_TIMEOUT);
      silence = clock.after(
        CREATE_SILENCE,
        () => log.warn(`still waiting for ${what.replace("The", "the")} to start`),
      );
      const ended = signal === undefined ? deadline.signal : AbortSignal.any([signal, deadline.signal]);
      part = await until(ended, Promise.resolve(creating), close) as PluginKinds[K];
    }
  } catch (cause) {
    if (signal?.aborted) throw signal.reason;
    if (deadline?.signal.aborted) {
      throw new StartError(`${what} did not start within ${CREATE_TIMEOUT / 1_000} seconds`);
    }
    log.debug("plugin failed to start", { plugin: plugin.name, error: cause });
    // Deno KV's error begins with its cure.
    if (cause instanceof MuonError && cause.cause instanceof PackageError && plugin.kind === "registry") {
      throw cause;
    }
    throw new StartError(`${what} failed to start: ${messageOf(cause)}`, { cause });
  } finally {
    deadline?.[Symbol.dispose]();
    silence?.cancel();
  }
  const missing = missingOf(plugin.kind, part, methods);
  if (missing.length > 0) {
    await close(part);
    throw new TypeError(`${what} created an object without ${missing.join(", ")}`);
  }
  if (given.namespace !== undefined && (plugin.kind === "registry" || plugin.kind === "broker")) {
    // For messages, and so that it can be passed to another service in code.
    Reflect.set(part, "namespace", given.namespace);
  }
  return { part, closing: closerOf(part, { what, using }) };
}

/**
 * Checks a registry or broker that was passed in code. It exists already, so it cannot be told the namespace.
 *
 * @throws {StartError} If a namespace is set, and the object does not say that it is in it.
 */
export function checkNamespaceOf(
  part: { readonly name: string; readonly namespace?: string | undefined },
  namespace: string | undefined,
): void {
  if (namespace === undefined || part.namespace === namespace) return;
  throw new StartError(
    `The object "${part.name}" that is passed in code is not in the namespace "${namespace}": pass a name or a ` +
      "plugin, or an object that keeps to that namespace and has it as its property namespace",
  );
}

function missingOf(kind: PluginKind, part: unknown, methods: readonly string[]): readonly string[] {
  const has = Object(part) as Readonly<Record<string | symbol, unknown>>;
  const missing = [
    ...MEMBERS[kind].filter((name) => has[name] === undefined),
    ...methods.filter((name) => typeof has[name] !== "function"),
  ];
  const closes = kind === "registry" || kind === "broker";
  if (closes && typeof has[Symbol.asyncDispose] !== "function") missing.push("[Symbol.asyncDispose]");
  return missing;
}

function closerOf(
  part: unknown,
  { what, using }: {
    readonly what: string;
    readonly using: { readonly system: System; readonly log: Logger };
  },
): AsyncDisposable {
  return {
    async [Symbol.asyncDispose]() {
      using deadline = deadlineIn(using.system.clock, CLOSE_TIMEOUT);
      const closing = Promise.resolve().then(() =>
        (part as Partial<AsyncDisposable> | undefined)?.[Symbol.asyncDispose]?.()
      );
      try {
        await until(deadline.signal, closing);
      } catch (error) {
        const failed = deadline.signal.aborted
          ? new MuonError("deadline_exceeded", `it took longer than ${CLOSE_TIMEOUT / 1_000} seconds`)
          : error;
        using.log.warn(`${what} failed to close`, { error: failed });
      }
    },
  };
}
