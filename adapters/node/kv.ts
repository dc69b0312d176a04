/**
 * Deno KV through npm `@deno/kv`, for runtimes without their own: on Node, Bun and Deno.
 *
 * @module
 */

// deno-lint-ignore-file no-process-global -- importKv needs the global.

import { resolve } from "node:path";
import { messageOf, MuonError } from "../../runtime/model/errors.ts";
import type { DenoKvAtomic, DenoKvStore, FullDenoKv } from "../../runtime/system/kv_store.ts";
import { loadPackage, rethrow } from "../../runtime/system/packages.ts";
import { checkDatabase } from "./kv_check.ts";

// Not a static import: in a bundled program, that would load the module at startup, needed or not.
const { realpathSync } = process.getBuiltinModule("node:fs");
const { deserialize, serialize } = process.getBuiltinModule("node:v8");

/** The part of `@deno/kv` that muon uses. */
export interface KvPackage {
  /** Opens a store. */
  openKv(path: string, options: {
    encodeV8(value: unknown): Uint8Array;
    decodeV8(value: Uint8Array): unknown;
  }): Promise<DenoKvStore>;
}

/**
 * Opens a KV file or a remote KV with npm `@deno/kv`.
 *
 * @param address Path of the file, or URL of a remote KV, whose token is in `DENO_KV_ACCESS_TOKEN`.
 * @param load Loads the package.
 * @throws {MuonError} `failed_precondition`, if the package is not installed (the message says how to install it) or
 * the file is damaged.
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
  let openKv: KvPackage["openKv"];
  try {
    ({ openKv } = await loadPackage<KvPackage>("@deno/kv", { neededBy: "Deno KV", version: "0.14.0", load }));
  } catch (cause) {
    throw new MuonError(
      "failed_precondition",
      `${
        messageOf(cause)
      }; a bundle also needs node_modules beside it. Deno with --unstable-kv needs no package`,
      { id: "muon.registry", cause },
    );
  }
  // Bun has its own serialisation format, which the package accepts only if it is passed in. muon stores only bytes.
  return await openChecked(
    address,
    () => openKv(address, { encodeV8: serialize, decodeV8: (value) => deserialize(value) }),
  );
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

/** Number of open handles per file in this process. */
const inUse = new Map<string, number>();

/**
 * Opens a store after a look at its file: denokv aborts the whole process over a damaged one.
 *
 * A file that this process has open is not looked at again: closing a second handle would drop the locks of the first
 * ({@link https://www.sqlite.org/howtocorrupt.html#_posix_advisory_locks_canceled_by_a_separate_thread_doing_close_ | SQLite, how to corrupt}, §2.2).
 *
 * @param address Path of the file, or URL of a remote KV.
 * @param open Opens it.
 */
export async function openChecked(address: string, open: () => Promise<DenoKvStore>): Promise<DenoKvStore> {
  if (/^https?:\/\//.test(address) || address === ":memory:") return await open();
  const path = realPath(address);
  if (!inUse.has(path)) await checkDatabase(path, () => !inUse.has(path));
  inUse.set(path, (inUse.get(path) ?? 0) + 1);
  const release = () => {
    const left = inUse.get(path)! - 1;
    if (left === 0) inUse.delete(path);
    else inUse.set(path, left);
  };
  try {
    return new CountedKv(await open() as FullDenoKv, release);
  } catch (error) {
    release();
    throw error;
  }
}

class CountedKv implements FullDenoKv {
  readonly #kv: FullDenoKv;
  readonly #release: () => void;
  #open = true;

  constructor(kv: FullDenoKv, release: () => void) {
    this.#kv = kv;
    this.#release = release;
  }

  get(...args: Parameters<DenoKvStore["get"]>): ReturnType<DenoKvStore["get"]> {
    return this.#kv.get(...args);
  }

  getMany(...args: Parameters<FullDenoKv["getMany"]>): ReturnType<FullDenoKv["getMany"]> {
    return this.#kv.getMany(...args);
  }

  set(...args: Parameters<DenoKvStore["set"]>): ReturnType<DenoKvStore["set"]> {
    return this.#kv.set(...args);
  }

  delete(...args: Parameters<DenoKvStore["delete"]>): ReturnType<DenoKvStore["delete"]> {
    return this.#kv.delete(...args);
  }

  list(...args: Parameters<FullDenoKv["list"]>): ReturnType<FullDenoKv["list"]> {
    return this.#kv.list(...args);
  }

  atomic(): DenoKvAtomic {
    return this.#kv.atomic!();
  }

  close(): void {
    if (!this.#open) return;
    this.#open = false;
    this.#kv.close();
    this.#release();
  }
}

function realPath(address: string): string {
  try {
    return realpathSync(address);
  } catch {
    return resolve(address); // It does not exist yet.
  }
}
