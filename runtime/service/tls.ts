/**
 * Decides whether a service listens with TLS, and whether it may listen without.
 *
 * @module
 */

import { MuonError } from "../base/model/errors.ts";
import type { TlsOptions } from "../base/http/host.ts";
import type { System, TlsFault } from "../base/system/platform.ts";
import { StartError } from "../base/system/start_error.ts";
import { isLoopback } from "../base/system/host_port.ts";
import type { ServiceOptions, ServiceTls } from "../config/options.ts";
import { Origins, type Setting } from "../config/settings.ts";

/**
 * Returns the key and certificate to listen with.
 *
 * @param tls The available keys and certificates.
 * @param how `enabled` is the value of `--enable_tls`; without it, TLS is used if there are a certificate and a key.
 * `origins` says which flag or variable set an option.
 * @returns `undefined`: listen without TLS.
 * @throws {TypeError} If a certificate or key is missing. The message says which flag sets it.
 */
export function listenTls(
  tls: ServiceTls | undefined,
  how: { readonly enabled?: boolean | undefined; readonly origins?: Origins } = {},
): TlsOptions | undefined {
  const { enabled, origins = new Origins() } = how;
  if (enabled === false) return undefined;
  const { cert, key, clientCa } = tls ?? {};
  if (cert !== undefined && key !== undefined) {
    return { cert, key, ...(clientCa === undefined ? {} : { clientCa }) };
  }
  if (cert !== undefined || key !== undefined) {
    throw origins.wrong(
      ["tlsCertFile", "tlsKeyFile"],
      `A certificate and its key belong together: the ${
        cert === undefined ? "certificate" : "key"
      } is missing; give both with --tls_cert_file and --tls_key_file (or the option tls)`,
    );
  }
  const asked = enabled === true ? "tlsEnabled" : clientCa === undefined ? undefined : "tlsClientCaFile";
  if (asked === undefined) return undefined;
  throw origins.wrong(
    [asked],
    `${
      origins.nameOf(asked)
    } needs a certificate and its key: give --tls_cert_file and --tls_key_file (or the option tls)`,
  );
}

const SETTINGS: Readonly<Record<TlsFault["part"], Setting>> = {
  cert: "tlsCertFile",
  key: "tlsKeyFile",
  ca: "tlsCaFile",
  clientCa: "tlsClientCaFile",
};

/**
 * Checks keys and certificates before they are used. Some runtimes accept invalid ones, and then nobody can connect.
 *
 * @param system Its platform does the checks.
 * @param how `tls` has the keys and certificates; `origins` says which flag or variable set them.
 * @returns Warnings for the log about problems that are not fatal, such as a certificate that has expired.
 * @throws {StartError} If a problem is fatal. The message names the flag and file, or the option, and the problem.
 */
export function checkTls(
  { clock, platform }: Pick<System, "clock" | "platform">,
  { tls, origins }: { readonly tls: ServiceTls | undefined; readonly origins: Origins },
): readonly string[] {
  if (tls === undefined) return [];
  const faults = platform.tlsFaults?.(tls, clock.wall()) ?? [];
  return faults.map(({ part, why, other, fatal }) => {
    const behind = other === undefined ? "" : ` ${origins.nameOf(SETTINGS[other])}`;
    const text = `TLS: ${origins.nameOf(SETTINGS[part])} ${why}${behind}`;
    if (fatal) throw new StartError(text);
    return text;
  });
}

/**
 * Checks that a service which other machines can reach has TLS, or the option `insecure`.
 *
 * @throws {MuonError} `failed_precondition` if the address was set in code. The message says what to set.
 * @throws {UsageError} The same, if a flag or a variable set the address.
 */
export function checkExposure(
  hostname: string,
  { tls, options, origins = new Origins(), setting = "address" }: {
    readonly tls: TlsOptions | undefined;
    readonly options: ServiceOptions;
    readonly origins?: Origins;
    /** The option that has the address. @default {"address"} */
    readonly setting?: "address" | "publicAddress";
  },
): void {
  if (isLoopback(hostname) || tls !== undefined || options.insecure === true) return;
  const risk = setting === "address"
    ? "where everyone on that network could read and make calls"
    : "where everyone on that network could read requests";
  const balancer = setting === "address" ? "" : ", as behind a load balancer that ends TLS";
  const message =
    `Will not listen on ${options[setting]} (${origins.nameOf(setting)}) without TLS, ${risk}: ` +
    `give --tls_cert_file and --tls_key_file (or the option tls), or say --insecure${balancer}`;
  if (origins.has(setting)) throw origins.wrong([setting], message);
  throw new MuonError("failed_precondition", message, { id: "muon.service" });
}
