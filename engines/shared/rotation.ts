/**
 * Passwords, tokens and certificates in files that other programs replace while the process runs.
 *
 * @module
 */

import type { Clock } from "../../runtime/base/system/clock.ts";
import type { DialTlsOptions } from "../../runtime/base/system/platform.ts";
import type { Environment } from "../../runtime/base/system/secret_files.ts";

/** How long the contents of files are used before the files are read again, in ms. */
const RELOAD_INTERVAL = 1_000;

const TLS_FILE_KEYS = ["ca", "cert", "key"] as const;

/** A value that is read from files, and can be reloaded when the files are replaced. */
export interface RotatingValue<T> {
  /** The last usable value. */
  readonly current: T;
  /** Reads the files again, and returns the current value. Never rejects. */
  readonly reload: () => Promise<T>;
}

/**
 * Reads a value, and returns an object that can reload it. If a reload fails or its result is not usable, the last
 * value is kept, because a file may be missing, empty or half written while it is being replaced.
 *
 * @param isUsable Decides whether the result of a reload is accepted. @default {it is not empty}
 * @throws The error of the first read.
 */
export async function loadRotating<T>(
  read: () => Promise<T>,
  isUsable: (nextValue: T, last: T) => boolean = Boolean,
): Promise<RotatingValue<T>> {
  let currentValue = await read();
  let pendingRead: Promise<T> | undefined;
  const readAgain = async (): Promise<T> => {
    const nextValue = await read();
    return currentValue = isUsable(nextValue, currentValue) ? nextValue : currentValue;
  };
  return {
    get current() {
      return currentValue;
    },
    reload: () =>
      pendingRead ??= readAgain().catch(() => currentValue).finally(() => pendingRead = undefined),
  };
}

/** Options of {@link rotatingCertificates}. */
export interface RotatingCertificatesOptions {
  /** Checks that a key belongs to its certificate. */
  readonly platform: Environment | undefined;
  /**
   * Supplies `ca`, `cert` or `key` if no file is given for it. This object may itself be updated in place.
   * @default {none}
   */
  readonly fallback?: DialTlsOptions | undefined;
}

/**
 * Reads certificates, and returns an object that can reload them. `current` is always the same object, and its
 * properties are updated in place: do not copy them, except for use in one connection. A reload is accepted only if all
 * files are complete and match each other.
 *
 * @param read Returns the text of the file for `ca`, `cert` or `key`, or `undefined` if no file is given for it.
 * @throws The error of the first read.
 */
export async function rotatingCertificates(
  read: (part: keyof DialTlsOptions) => Promise<string | undefined>,
  { platform, fallback }: RotatingCertificatesOptions,
): Promise<RotatingValue<DialTlsOptions>> {
  const files = await loadRotating(async (): Promise<DialTlsOptions> => {
    // Read the files one after the other, so that the error always names the same file if several are missing.
    return { ca: await read("ca"), cert: await read("cert"), key: await read("key") };
  }, (next, last) => canReplace(next, { last, platform }));
  const current = withCertificates({}, (part) => files.current[part] ?? fallback?.[part]);
  return { current, reload: () => files.reload().then(() => current) };
}

/**
 * Adds `ca`, `cert` and `key` to the TLS options of a library, as getters. A library keeps its options and copies them
 * for each connection, so each new connection gets the latest certificates.
 */
export function withCertificates<T extends object>(
  options: T,
  get: (part: keyof DialTlsOptions) => string | undefined,
): T & DialTlsOptions {
  for (const part of TLS_FILE_KEYS) {
    Object.defineProperty(options, part, {
      enumerable: true,
      get: () => get(part),
    });
  }
  return options;
}

/**
 * Returns a function to call before each request, for clients that do not report when they open a connection. The
 * function reloads at most once a second, and returns a promise only while a reload is in progress.
 */
export function throttleReload(
  reload: () => Promise<unknown>,
  clock: Clock,
): () => Promise<unknown> | undefined {
  let readAt = clock.now();
  let pendingRead: Promise<unknown> | undefined;
  return () => {
    if (pendingRead === undefined && clock.now() - readAt >= RELOAD_INTERVAL) {
      readAt = clock.now();
      pendingRead = reload().finally(() => pendingRead = undefined);
    }
    return pendingRead;
  };
}

/** Returns a `fetch` that reloads the files before a request, at most once a second. */
export function reloadingFetch(
  fetch: typeof globalThis.fetch,
  { files, clock }: { readonly files: RotatingValue<unknown>; readonly clock: Clock },
): typeof globalThis.fetch {
  const reload = throttleReload(files.reload, clock);
  return (input, init) => reload()?.then(() => fetch(input, init)) ?? fetch(input, init);
}

function canReplace(
  next: DialTlsOptions,
  { last, platform }: { readonly last: DialTlsOptions; readonly platform: Environment | undefined },
): boolean {
  const changedFileKeys = TLS_FILE_KEYS.filter((part) => next[part] !== last[part]);
  if (changedFileKeys.length === 0 || !changedFileKeys.every((part) => isCompletePem(next[part]))) {
    return false;
  }
  // Pass 0 as the current time: a certificate's dates never cause a fatal fault, so the time does not matter.
  const faultsOf = (tls: DialTlsOptions): string[] =>
    platform?.tlsFaults?.(tls, 0).filter(({ fatal }) => fatal).map(({ why }) => why) ?? [];
  // Tolerate the faults that the previous files also had: a library may accept what muon's own check refuses, such as a
  // key with a passphrase.
  const toleratedFaults = faultsOf(last);
  return faultsOf(next).every((fault) => toleratedFaults.includes(fault));
}

function isCompletePem(pem = ""): boolean {
  const beginMarkerCount = pem.match(/-----BEGIN /g)?.length;
  return beginMarkerCount !== undefined && beginMarkerCount === pem.match(/-----END [^-]+-----/g)?.length;
}
