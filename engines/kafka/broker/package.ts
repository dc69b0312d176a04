/**
 * Loads the package `@platformatic/kafka`.
 *
 * @module
 */

import type * as Main from "@platformatic/kafka";
import type * as Codecs from "@platformatic/kafka/apis";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import {
  type ImportPackage,
  loadPackage,
  PackageError,
  rethrow,
} from "../../../runtime/base/system/packages.ts";

/** The main entry of the package `@platformatic/kafka`, with the codecs of its entry `apis`. */
export type KafkaPackage = Omit<typeof Main, keyof typeof Codecs> & typeof Codecs;

/** A dependency that the package loads with `createRequire`, which no bundler follows. */
const CACHE_MODULE = "mnemonist/lru-cache.js";

/** The error message for a bundle that lacks {@link CACHE_MODULE}, or the file `native.wasm` of another dependency. */
const INCOMPLETE_BUNDLE_MESSAGE =
  "Kafka's client lacks a file in this binary or bundle. For a Bun binary, add " +
  '"paths": { "@platformatic/wasm-utils": ["./node_modules/@platformatic/wasm-utils/dist/bundled.js"] } to the ' +
  "compilerOptions of tsconfig.json, and build it again. For a bundle, see docs/guides/single_file.md";

/**
 * Loads the package `@platformatic/kafka`.
 *
 * @throws {PackageError} If the package is not installed, is too old, or was bundled without one of its files.
 */
export async function loadKafka(): Promise<KafkaPackage> {
  provideCacheInBinary();
  const main = await loadEntry(async () => {
    try {
      return await import("@platformatic/kafka");
    } catch (error) {
      rethrow(error);
    }
  });
  // The codecs of the main entry are deprecated. They are loaded with `require`, which fails in a binary, and which
  // under tsx makes a second copy of the package's classes. Hide the import from webpack, because Next.js warns
  // of a missing optional package unless its main entry is imported.
  const codecs = await loadEntry(async () => {
    try {
      return await import(/* webpackIgnore: true */ "@platformatic/kafka/apis");
    } catch (error) {
      rethrow(error);
    }
  });
  return { ...main, ...codecs };
}

function loadEntry(load: ImportPackage): Promise<KafkaPackage> {
  return loadPackage<KafkaPackage>("@platformatic/kafka", { neededBy: "Kafka", load }).catch(
    (error: PackageError) => {
      const { cause } = error;
      const isIncomplete = ["native.wasm", CACHE_MODULE].some((file) => messageOf(cause).includes(file));
      throw isIncomplete ? new PackageError(INCOMPLETE_BUNDLE_MESSAGE, { cause }) : error;
    },
  );
}

/** The part of Bun's API that declares a virtual module. */
interface BunWithPlugins {
  readonly isStandaloneExecutable?: boolean;
  plugin(plugin: {
    readonly name: string;
    setup(builder: { module(name: string, load: () => { loader: "object"; exports: object }): void }): void;
  }): void;
}

/** A cache that keeps nothing. The package caches only the hashes of text keys, and muon's keys are bytes. */
class EmptyCache {
  get(): undefined {}
  set(): void {}
}

/** Declares {@link CACHE_MODULE} in a Bun binary, which cannot contain it, so that the package can be loaded there. */
function provideCacheInBinary(): void {
  // deno-lint-ignore muon/globals -- only this package needs Bun's plugins, so no adapter offers them
  const { Bun: bun } = globalThis as { readonly Bun?: BunWithPlugins };
  if (!bun?.isStandaloneExecutable) return;
  const exports = { __esModule: true, default: EmptyCache };
  bun.plugin({
    name: "muon-kafka",
    setup: (builder) => builder.module(CACHE_MODULE, () => ({ loader: "object", exports })),
  });
}
