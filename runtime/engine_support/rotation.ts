/**
 * Passwords, tokens and certificates in files that other programs replace while the process runs.
 *
 * @module
 */

import type { Clock } from "../system/clock.ts";
import type { DialTlsOptions } from "../system/platform.ts";
import type { Environment } from "./files.ts";

/** How long requests use what was read from files before those are read again, in ms. */
const FRESH = 1_000;

const PARTS = ["ca", "cert", "key"] as const;

/** A value that is read from files. */
export interface Rotating<T> {
  /** The last usable value. */
  readonly current: T;
  /** Reads the files again, and returns the current value. Never rejects. */
  readonly reload: () => Promise<T>;
}

/**
 * Reads a value for the first time. While a file is replaced, it may be missing, empty or half written. So if a later read
 * fails, or its result is not usable, the last value stays.
 *
 * @param isUsable Judges the result of a later read. @default {it is not empty}
 * @throws The error of the first read.
 */
export async function rotating<T>(
  read: () => Promise<T>,
  isUsable: (next: T, last: T) => boolean = Boolean,
): Promise<Rotating<T>> {
  let current = await read();
  let reading: Promise<T> | undefined;
  const readAgain = async (): Promise<T> => {
    const next = await read();
    return current = isUsable(next, current) ? next : current;
  };
  return {
    get current() {
      return current;
    },
    reload: () => reading ??= readAgain().catch(() => current).finally(() => reading = undefined),
  };
}

/** Options of {@link rotatingCertificates}. */
export interface RotatingCertificatesOptions {
  /** Checks that a key belongs to its certificate. */
  readonly platform: Environment | undefined;
  /** Has the parts for which there is no file, and may itself be renewed in place. @default {none} */
  readonly fallback?: DialTlsOptions | undefined;
}

/**
 * Reads certificates for the first time. `current` is always the same object, whose members are renewed in place: do not
 * copy them, except for one connection. A later read counts only if all its files are complete and fit together.
 *
 * @param read Returns the text of the file of a part, or `undefined` if the part has no file.
 * @throws The error of the first read.
 */
export async function rotatingCertificates(
  read: (part: keyof DialTlsOptions) => Promise<string | undefined>,
  { platform, fallback }: RotatingCertificatesOptions,
): Promise<Rotating<DialTlsOptions>> {
  const files = await rotating(async (): Promise<DialTlsOptions> => {
    // One after the other: if several files are missing, the error always names the same one.
    return { ca: await read("ca"), cert: await read("cert"), key: await read("key") };
  }, (next, last) => canReplace(next, { last, platform }));
  const current = withCertificates({}, (part) => files.current[part] ?? fallback?.[part]);
  return { current, reload: () => files.reload().then(() => current) };
}

/**
 * Adds `ca`, `cert` and `key` to the TLS options of a library, as getters. A library keeps its options and copies them for
 * each connection, which thus gets renewed certificates.
 */
export function withCertificates<T extends object>(
  options: T,
  get: (part: keyof DialTlsOptions) => string | undefined,
): T & DialTlsOptions {
  for (const part of PARTS) Object.defineProperty(options, part, { enumerable: true, get: () => get(part) });
  return options;
}

/**
 * For clients that do not tell when they open a connection: returns a function to call before each request. It reloads at
 * most once a second, and returns a promise only while that goes on.
 */
export function throttled(reload: () => Promise<unknown>, clock: Clock): () => Promise<unknown> | undefined {
  let readAt = clock.now();
  let reading: Promise<unknown> | undefined;
  return () => {
    if (reading === undefined && clock.now() - readAt >= FRESH) {
      readAt = clock.now();
      reading = reload().finally(() => reading = undefined);
    }
    return reading;
  };
}

/** Returns a `fetch` that first reads the files again, at most once a second. */
export function reloadingFetch(
  fetch: typeof globalThis.fetch,
  { files, clock }: { readonly files: Rotating<unknown>; readonly clock: Clock },
): typeof globalThis.fetch {
  const reload = throttled(files.reload, clock);
  return (input, init) => reload()?.then(() => fetch(input, init)) ?? fetch(input, init);
}

function canReplace(
  next: DialTlsOptions,
  { last, platform }: { readonly last: DialTlsOptions; readonly platform: Environment | undefined },
): boolean {
  const changed = PARTS.filter((part) => next[part] !== last[part]);
  if (changed.length === 0 || !changed.every((part) => isCompletePem(next[part]))) return false;
  // Dates are never fatal, so the time does not matter.
  const faultsOf = (tls: DialTlsOptions): string[] =>
    platform?.tlsFaults?.(tls, 0).filter(({ fatal }) => fatal).map(({ why }) => why) ?? [];
  // A library may take what muon's own check refuses, such as a key with a passphrase.
  const tolerated = faultsOf(last);
  return faultsOf(next).every((fault) => tolerated.includes(fault));
}

function isCompletePem(pem = ""): boolean {
  const begun = pem.match(/-----BEGIN /g)?.length;
  return begun !== undefined && begun === pem.match(/-----END [^-]+-----/g)?.length;
}
