/**
 * Checks the settings of a public port for a site with `server: "native"`. Other services do not load this file.
 *
 * @module
 */

import type { ServiceOptions } from "../../config/options.ts";
import type { TlsOptions } from "../../base/http/host.ts";
import { checkNativeServer, type NativeOptions } from "../../base/http/native_server.ts";
import type { Platform } from "../../base/system/platform.ts";

/** @throws {StartError} If a setting is supported only by muon's own server, and not by the runtime's native server. */
export function checkNativePort(
  native: NativeOptions,
  { platform, options, tls }: {
    readonly platform: Platform;
    readonly options: ServiceOptions;
    readonly tls: TlsOptions | undefined;
  },
): void {
  const muonOnlySettings = {
    "publicReusePort (--public_reuse_port)": options.publicReusePort,
    "maxConnectionAge (--max_connection_age)": options.maxConnectionAge !== undefined,
    "certificates that are renewed (renewTls, without --insecure)": tls?.renewable &&
      options.renewTls !== undefined,
  };
  checkNativeServer(native, { runtime: platform.runtime, limits: options.limits, others: muonOnlySettings });
}
