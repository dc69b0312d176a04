/**
 * Deno KV through npm `@deno/kv`, for runtimes without their own: on Node, Bun and Deno.
 *
 * @module
 */

// deno-lint-ignore-file no-process-global -- importKv needs the global.

import { messageOf, MuonError } from "../../runtime/base/model/errors.ts";
import { type DenoKvStore, isRemoteKv } from "../../runtime/base/system/kv_store.ts";
import { loadPackage, rethrow } from "../../runtime/base/system/packages.ts";
import { type KvFetcher, kvFetcher } from "./kv_fetcher.ts";
import { realPathOf } from "./paths.ts";

// Not a static import: in a bundled program, that would load the module at startup, needed or not.
const { deserialize, serialize } = process.getBuiltinModule("node:v8");

/** The part of `@deno/kv` that muon uses. */
export interface KvPackage {
  /** Opens a store. */
  openKv(path: string, options: {
    encodeV8(value: unknown): Uint8Array;
    decodeV8(value: Uint8Array): unknown;
    readonly fetcher?: KvFetcher["fetch"];
  }): Promise<DenoKvStore>;
}

/**
 * Opens a KV file or a remote KV with npm `@deno/kv`.
 *
 * A damaged file can abort the process, but muon must not look at the file first. The program or another thread may have it
 * open, and closing any descriptor of a file drops all locks of the process on it
 * ({@link https://www.sqlite.org/howtocorrupt.html#_posix_advisory_locks_canceled_by_a_separate_thread_doing_close_ | SQLite, how to corrupt}, §2.2).
 *
 * @param address Path of the file, or URL of a remote KV, whose token is in `DENO_KV_ACCESS_TOKEN`.
 * @param load Loads the package.
 * @throws {MuonError} `failed_precondition`, if the package is not installed (the message says how to install it).
 *
 * @example
 * ```ts
 * const kv = await openNpmKv("/var/lib/app/registry.db");
 * ```
 */
export async function openNpmKv(
  address: string | undefined,
  load: () => Promise<KvPackage> = importKv,
): Promise<DenoKvStore> {
  if (address === undefined) {
    throw new TypeError(
      "Only Deno with --unstable-kv has a default database: name a file or a URL, as in deno:./kv.db",
    );
  }
  const { openKv } = await loadKvPackage(load);
  // Bun has its own serialisation format, which the package accepts only if it is passed in. muon stores only bytes.
  const codec = { encodeV8: serialize, decodeV8: (value: Uint8Array): unknown => deserialize(value) };
  if (!isRemoteKv(address)) return await openKv(realPathOf(address), codec);
  const fetcher = kvFetcher(address);
  const kv = await openKv(address, { ...codec, fetcher: fetcher.fetch }).catch((error) => {
    fetcher.close();
    throw error;
  });
  const close = (): void => {
    kv.close();
    fetcher.close();
  };
  return new Proxy(kv, { get: (_, name): unknown => name === "close" ? close : Reflect.get(kv, name) });
}

/**
 * Loads npm `@deno/kv`.
 *
 * @throws {MuonError} `failed_precondition`, if that fails. The message has the cure for this runtime.
 */
export async function loadKvPackage(load: () => Promise<KvPackage> = importKv): Promise<KvPackage> {
  try {
    return await loadPackage<KvPackage>("@deno/kv", { neededBy: "Deno KV", load });
  } catch (cause) {
    const detail = process.versions.deno === undefined
      ? `${messageOf(cause)}. A bundle also needs node_modules beside it`
      : 'Run Deno with --unstable-kv, or add "kv" to "unstable" in deno.json: Deno KV needs that flag';
    throw new MuonError("failed_precondition", detail, { id: "muon.registry", cause });
  }
}

/**
 * Only a Bun binary can contain the package's native addon; other bundlers fail on it. `bun build --compile` knows
 * `process.versions.bun`, and so is the only one that sees a literal name here.
 */
async function importKv(): Promise<KvPackage> {
  try {
    return await import(
      /* webpackIgnore: true */ /* @vite-ignore */ (process.versions.bun || process.version) && "@deno/kv"
    );
  } catch (error) {
    rethrow(error);
  }
}
