/**
 * Loads the packages that muon can use but does not depend on.
 *
 * @module
 */

import { messageOf, valueText } from "../model/errors.ts";
import { unknownName } from "../util/suggest.ts";
import { importApart } from "./async_context.ts";
import { installCommand } from "./installer.ts";
import { trackPackageLoad } from "./package_loads.ts";
import { StartError } from "./start_error.ts";

/** The packages that {@link loadPackage} loads. Each is an optional peer dependency. */
export const PACKAGE_NAMES = [
  "@deno/kv",
  "@google-cloud/pubsub",
  "@modelcontextprotocol/server",
  "@msgpack/msgpack",
  "@nats-io/jetstream",
  "@nats-io/kv",
  "@nats-io/nats-core",
  "@nats-io/transport-node",
  "@opentelemetry/api",
  "@platformatic/kafka",
  "amqplib",
  "bson",
  "cassandra-driver",
  "croner",
  "ioredis",
  "jose",
  "mysql2",
  "node-zookeeper-client",
  "nsqjs",
  "postgres",
  "smol-toml",
  "yaml",
] as const;

/** The name of an optional package. */
export type PackageName = typeof PACKAGE_NAMES[number];

/** Modules by the name of their package: `{ ioredis }`, after `import * as ioredis from "ioredis"`. */
export type Packages = { readonly [name in PackageName]?: object };

/** Imports a package by its name. */
export type ImportPackage = (name: string) => Promise<unknown>;

/** A package that is needed is not installed, or cannot be loaded. */
export class PackageError extends StartError {}

/**
 * The modules that the program has passed in. They are global, because an imported package also serves the whole
 * process.
 */
const providedModules = new Map<string, object>();

/**
 * Makes {@link loadPackage} return these modules.
 *
 * @throws {TypeError} If muon does not use a package of that name, or a value is not a module.
 */
export function providePackages(packages: Packages = {}): void {
  const unknownNameProblem = unknownName(packages, { names: PACKAGE_NAMES, of: 'the option "packages"' });
  if (unknownNameProblem !== undefined) throw new TypeError(`Unknown package ${unknownNameProblem}`);
  for (const [name, module] of Object.entries<unknown>(packages)) {
    if (module === undefined) continue;
    if (Object(module) !== module) {
      throw new TypeError(
        `packages["${name}"] must be the module of import * as … from "${name}": current value is ` +
          valueText(module),
      );
    }
    // Treat a function as the module's default export, because ioredis and postgres are usually imported that way.
    providedModules.set(
      name,
      typeof module === "function" ? Object.create(module, { default: { value: module } }) : module,
    );
  }
}

/**
 * Returns a package that the program has passed in, or imports it.
 *
 * Write `load` as in the example. A bundler includes the package because its name is a literal, and can build without
 * the package because of the `try`. Turbopack does not accept `.catch()` instead. Put the import in the file that needs
 * the package, so that other bundles never see it: a bundle for the edge would fail on `ioredis`.
 *
 * @param how `neededBy`: the feature that needs the package, with which the error message begins.
 * @throws {PackageError} If the package cannot be loaded. The error says how to install it.
 *
 * @example
 * ```ts
 * const { Redis } = await loadPackage("ioredis", {
 *   neededBy: "Redis",
 *   load: async () => {
 *     try {
 *       return await import("ioredis");
 *     } catch (error) {
 *       rethrow(error);
 *     }
 *   },
 * });
 * ```
 */
export async function loadPackage<T>(
  name: PackageName,
  { neededBy, load }: {
    readonly neededBy: string;
    readonly load: ImportPackage;
  },
): Promise<T> {
  try {
    const module = await trackPackageLoad(
      Promise.resolve(providedModules.get(name) ?? importApart(() => load(name))),
    );
    if (isPlaceholder(module)) throw new Error(`The bundler has not found the package "${name}"`);
    return module as T;
  } catch (cause) {
    const [reason = ""] = messageOf(cause).split("\n", 1);
    const isAbsent = /\b(?:package|module|import) ['"]([^'"]+)/i.exec(reason)?.[1] === name;
    throw new PackageError(
      `${neededBy} needs the package ${name}${isAbsent ? "" : `, which cannot be loaded (${reason})`}. ` +
        `Run: ${installCommand([name])} (for a binary or a bundle, then build it again)`,
      { cause },
    );
  }
}

/** Whether a module is the empty placeholder that Next.js with webpack substitutes for a missing optional package. */
function isPlaceholder(module: unknown): boolean {
  const { default: main, ...named } = Object(module);
  return main?.constructor === Object && Object.keys({ ...main, ...named }).length === 0;
}

/**
 * Rethrows an error. A `try` whose `catch` calls this function marks an `import()` as optional for bundlers: see
 * {@link loadPackage}.
 */
export function rethrow(error: unknown): never {
  throw error;
}

/** The global key under which `@opentelemetry/api` stores what a program has registered. */
const OTEL_GLOBAL_KEY = Symbol.for("opentelemetry.js.api.1");

/** Whether the program has registered a tracer with OpenTelemetry. */
export function hasTelemetry(): boolean {
  // deno-lint-ignore muon/globals -- the only place where it can be seen without importing the package
  const { [OTEL_GLOBAL_KEY]: registered } = globalThis as {
    readonly [OTEL_GLOBAL_KEY]?: { readonly trace?: unknown };
  };
  return registered?.trace !== undefined;
}
