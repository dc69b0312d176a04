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

/**
 * The packages that {@link loadPackage} loads, each with its range in the `peerDependencies` of package.json. A test
 * keeps the two equal.
 */
export const PACKAGE_RANGES = {
  "@deno/kv": "^0.14.0",
  "@google-cloud/pubsub": "^5.0.0 || ^6.0.0",
  "@modelcontextprotocol/server": "^2.6.0",
  "@msgpack/msgpack": "^3.1.0",
  "@nats-io/jetstream": "^3.2.0",
  "@nats-io/kv": "^3.2.0",
  "@nats-io/nats-core": "^3.2.0",
  "@nats-io/transport-node": "^3.2.0",
  "@opentelemetry/api": "^1.9.0",
  "@platformatic/kafka": "^2.20.0",
  "amqplib": "^2.3.0",
  "bson": "^7.0.0 || ^8.0.0",
  "cassandra-driver": "^4.8.0",
  "croner": "^11.0.0",
  "ioredis": "^6.0.0",
  "jose": "^6.0.0",
  "mysql2": "^3.11.0",
  "node-zookeeper-client": "^1.1.3",
  "nsqjs": "^0.13.0",
  "postgres": "^3.4.0 || ^4.0.0",
  "smol-toml": "^1.4.0",
  "yaml": "^2.5.0",
} as const;

/** The name of an optional package. */
export type PackageName = keyof typeof PACKAGE_RANGES;

/** The names of the optional packages. */
export const PACKAGE_NAMES = Object.keys(PACKAGE_RANGES) as readonly PackageName[];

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

/** Returns the version of a package that muon would import, or `undefined` if that version is not known. */
export type FindVersion = (name: PackageName) => Promise<string | undefined>;

let findVersion: FindVersion | undefined;

/** Makes {@link loadPackage} refuse a version below its range. An adapter that can read manifests calls this function. */
export function checkVersionsWith(find: FindVersion): void {
  findVersion = find;
}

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
 * @throws {PackageError} If the package cannot be loaded, or is too old. The error says how to install it.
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
  const importChecked = async (): Promise<unknown> => {
    // Check before the import, which an older version may fail with an error that names no cure.
    refuseOlder(name, { neededBy, version: await findVersion?.(name) });
    return await load(name);
  };
  try {
    const module = await trackPackageLoad(
      Promise.resolve(providedModules.get(name) ?? importApart(importChecked)),
    );
    if (isPlaceholder(module)) throw new Error(`The bundler has not found the package "${name}"`);
    return module as T;
  } catch (cause) {
    if (cause instanceof PackageError) throw cause;
    const [reason = ""] = messageOf(cause).split("\n", 1);
    const missingName = /\b(?:package|module|import) ['"]([^'"]+)/i.exec(reason)?.[1];
    const isAbsent = `${missingName}/`.startsWith(`${name}/`);
    throw new PackageError(
      `${neededBy} needs the package ${name}${isAbsent ? "" : `, which cannot be loaded (${reason})`}. ` +
        `Run: ${installCommand([name])} (for a binary or a bundle, then build it again)`,
      { cause },
    );
  }
}

/** Throws if a version is below the package's range. npm enforces peer ranges, but Bun, Deno and pnpm do not. */
function refuseOlder(
  name: PackageName,
  { neededBy, version }: { readonly neededBy: string; readonly version: string | undefined },
): void {
  const floors = PACKAGE_RANGES[name].replaceAll("^", "").split(" || ");
  if (version === undefined || !isOlder(version, floors[0]!)) return;
  // Below 1.0, the minor version is the one that breaks programs.
  const [newestMajor] = /^(?:0\.)?\d+/.exec(floors.at(-1)!)!;
  throw new PackageError(
    `${neededBy} needs ${name} ${floors[0]} or later, but ${version} is installed. ` +
      `Run: ${installCommand([`${name}@${newestMajor}`])} (for a binary or a bundle, then build it again)`,
  );
}

/** Whether a version comes before another. A prerelease counts as its release. */
function isOlder(version: string, other: string): boolean {
  const numbers = version.split(".");
  const differences = other.split(".").map((number, at) => parseInt(numbers[at]!) - parseInt(number));
  return (differences.find((difference) => difference !== 0) ?? 0) < 0;
}

/** Whether a module is the empty placeholder that Next.js with webpack substitutes for a missing optional package. */
function isPlaceholder(module: unknown): boolean {
  // Read only the names of the exports, because a getter may print a warning, as `Promise` of ioredis does.
  const { default: main } = Object(module);
  return main?.constructor === Object && Object.keys(main).length === 0 &&
    Object.keys(Object(module)).every((name) => name === "default");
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
