/**
 * Options for services and meshes that run in memory.
 *
 * @module
 */

import type { MeshOptions } from "../runtime/config/options.ts";
import { valueText } from "../runtime/base/model/errors.ts";
import { checkNames } from "../runtime/base/model/policy.ts";
import type { Clock } from "../runtime/base/system/clock.ts";
import { uuid } from "../runtime/base/system/entropy.ts";
import type { Platform, System } from "../runtime/base/system/platform.ts";
import { sharedBy } from "../runtime/base/util/shared.ts";

/** Options of {@link inMemory}. */
export interface InMemoryOptions {
  /**
   * Whether the services and meshes that get these options are isolated: they find, and share data with, only each
   * other.
   *
   * @default {false: all in-memory services and meshes of this process that have the same clock find each other}
   */
  readonly isolated?: boolean;
}

/**
 * Returns options that make a service or a mesh run in memory: its registry, transport and broker, and the stores of
 * its resources. No flag, environment variable or config file changes that, and the user's own store, events, registry
 * and key file cannot be reached. A server or a file is used only if an option that comes after these options names it.
 * The broker stores events, so `durable`, `from` and `read` work.
 *
 * @throws {TypeError} If an option is unknown, or has the wrong type.
 *
 * @example
 * ```ts
 * const memory = inMemory({ isolated: true });
 * const service = createService({ ...memory, stopTimeout: 100 }).handle(Greeter);
 * const mesh = await connect(memory);
 * ```
 */
export function inMemory(options: InMemoryOptions = {}): Pick<
  MeshOptions,
  "registry" | "transport" | "broker" | "environment" | "settings" | "sandbox"
> {
  checkNames(options, { names: ["isolated"], of: "inMemory" });
  const isIsolated = options?.isolated ?? false;
  if (typeof isIsolated !== "boolean") {
    throw new TypeError(
      `Option "isolated" of inMemory must be a boolean: current value is ${valueText(isIsolated)}`,
    );
  }
  return {
    registry: "memory",
    transport: "memory",
    broker: "memory",
    environment: false,
    settings: { kv: "memory:", db: "memory:" },
    sandbox: isIsolated ? isolatedSandbox() : sharedSandbox,
  };
}

function sharedSandbox(system: System): System {
  return { ...withOwnDirectory(system, sharedSandbox), storesEvents: true };
}

/**
 * Returns a sandbox that isolates a test by giving it a copy of the clock. The copy shows the original's time, but has
 * its own in-memory state, because that state is keyed by the clock object.
 */
function isolatedSandbox(): (system: System) => System {
  const clocks = new Map<Clock, Clock>();
  return (system) => {
    const clock = clocks.get(system.clock) ?? withReplacedProperties(system.clock, {});
    clocks.set(system.clock, clock);
    return { ...withOwnDirectory(system, clocks), clock, storesEvents: true };
  };
}

/**
 * Returns a system whose default location for all files is a temporary directory. There is one directory for each owner
 * and user, and the first write creates it.
 */
function withOwnDirectory({ clock, random, entropy, platform }: System, owner: object): System {
  if (platform.runtime === "virtual") return { clock, random, entropy, platform };
  // Look up the directory only when it is needed, because on Deno the lookup needs a permission.
  const getDirectory = (): string =>
    sharedBy(
      owner,
      `directory for ${platform.runtimeDirectory}`,
      () => {
        const path = `${platform.runtimeDirectory}-test-${uuid(entropy)}`;
        platform.removeAtExit?.(path);
        return path;
      },
    );
  const sandboxedPlatform = withReplacedProperties<Platform>(platform, {
    get runtimeDirectory() {
      return getDirectory();
    },
    get stateDirectory() {
      return getDirectory();
    },
    ...platform.openDenoKv && {
      async openDenoKv(address) {
        if (address === undefined) await platform.files?.makeDirectory(getDirectory(), { mode: 0o700 });
        return await platform.openDenoKv!(address ?? `${getDirectory()}/deno.db`);
      },
    },
  });
  return { clock, random, entropy, platform: sandboxedPlatform };
}

/**
 * Returns a view of `base` with some properties replaced. Unlike a spread, it does not evaluate getters, and it keeps
 * the methods of a class.
 */
function withReplacedProperties<T extends object>(base: T, changes: Partial<T>): T {
  return new Proxy(base, {
    get(_, name) {
      const value: unknown = Reflect.get(Object.hasOwn(changes, name) ? changes : base, name);
      return typeof value === "function" ? value.bind(base) : value;
    },
  });
}
