/**
 * Renews certificates while the service runs.
 *
 * @module
 */

import type { Host } from "../../base/http/host.ts";
import type { Logger } from "../../base/log/log.ts";
import type { System } from "../../base/system/platform.ts";
import type { ServiceOptions, ServiceTls } from "../../config/options.ts";
import type { Origins } from "../../config/settings.ts";
import { checkTls, listenTls } from "../tls.ts";

/** How often keys and certificates are read again, in ms. */
export const RENEWAL = 60_000;

/** Options of {@link renewTls}. */
export interface RenewalOptions {
  /** The clock, and the platform that validates certificates. */
  readonly system: Pick<System, "clock" | "platform">;
  /** The logger. */
  readonly log: Logger;
  /** Says which flags name the files. */
  readonly origins: Origins;
  /**
   * The keys and certificates in use. Renewed values are written into this same object, because clients read it for
   * each connection.
   */
  readonly tls: ServiceTls;
  /** Reads keys and certificates. */
  readonly read: () => ServiceTls | Promise<ServiceTls>;
  /** Returns the hosts that listen with these keys and certificates. */
  readonly hosts?: () => readonly Host[];
}

/**
 * Returns the function that reads renewed keys and certificates, from the files that flags name or from the option
 * `renewTls`. Returns `undefined` if there is neither.
 *
 * @throws {TypeError} If `renewTls` is set without `tls`, which provides the initial keys and certificates.
 */
export function tlsReader(
  readTls: (() => Promise<ServiceTls>) | undefined,
  { tls, renewTls }: Pick<ServiceOptions, "tls" | "renewTls">,
): (() => ServiceTls | Promise<ServiceTls>) | undefined {
  if (renewTls !== undefined && tls === undefined) {
    throw new TypeError(
      `Option "renewTls" needs "tls" beside it, with the keys and certificates to begin with`,
    );
  }
  return readTls ?? renewTls;
}

/**
 * Reads the keys and certificates again each minute, and uses them for new connections if they have changed. If they
 * cannot be read or used, for example because the new key is not written yet, logs a warning and keeps using the old
 * keys and certificates.
 */
export function renewTls(options: RenewalOptions): AsyncDisposable {
  const { system, log, origins, tls, read, hosts = () => [] } = options;
  const fields = ["cert", "key", "ca", "clientCa"] as const;
  let isDisposed = false;
  const reload = async () => {
    const renewedTls = await read();
    if (
      isDisposed ||
      fields.every((field) => renewedTls[field] === undefined || renewedTls[field] === tls[field])
    ) {
      return;
    }
    const mergedTls = { ...tls, ...renewedTls };
    for (const warning of checkTls(system, { tls: mergedTls, origins })) log.warn(warning);
    const listenerTls = listenTls(mergedTls, { origins });
    if (listenerTls !== undefined) { for (const host of hosts()) host.renew?.(listenerTls); }
    Object.assign(tls, renewedTls);
    log.info("the certificates are renewed");
  };
  const scheduleReload = () =>
    system.clock.after(RENEWAL, () => {
      reload().catch((error) => log.warn("cannot renew the certificates; the old ones stay", { error }))
        .finally(() => {
          if (!isDisposed) timer = scheduleReload();
        });
    });
  let timer = scheduleReload();
  return {
    [Symbol.asyncDispose]: () => {
      isDisposed = true;
      timer.cancel();
      return Promise.resolve();
    },
  };
}
