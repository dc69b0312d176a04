/**
 * The public port, which serves only the site.
 *
 * @module
 */

import { connectionTimesOf } from "../../base/http/connection_times.ts";
import { errorReason } from "../../base/model/errors.ts";
import { limitsOf } from "../../base/model/policy.ts";
import type { Host, TlsOptions } from "../../base/http/host.ts";
import type { Logger } from "../../base/log/log.ts";
import type { SiteHostOptions } from "../../base/http/native_server.ts";
import type { Platform } from "../../base/system/platform.ts";
import type { SiteProtocol } from "../../base/http/protocol_router.ts";
import { StartError } from "../../base/system/start_error.ts";
import type { StartProblems } from "../../base/system/start_problems.ts";
import { type HostPort, isLoopback, parseAddress } from "../../base/system/host_port.ts";
import type { ServiceOptions } from "../../config/options.ts";
import type { Origins } from "../../config/settings.ts";
import { notFoundLogger } from "../../server/server.ts";
import { hostsProblemOf, missingWebMessage } from "../web.ts";
import { checkExposure } from "../tls.ts";

/** Where and how the public port listens. */
export interface PublicPort extends HostPort {
  /** The key and the certificate, or `undefined` for plain HTTP. */
  readonly tls: TlsOptions | undefined;
  /** Whether other processes may listen on the port, too. */
  readonly reusePort?: boolean;
}

/**
 * Returns where the public port listens, or `undefined` if it is not in use. The port has TLS if the service has TLS.
 * With `insecure` it uses plain HTTP, for a load balancer that terminates TLS. It never asks for client certificates,
 * which are only for callers of the service's own port.
 *
 * `problems` gets an error if there is no site, and if other machines can reach a port without TLS or host names.
 *
 * @throws {TypeError} If the address is invalid.
 */
export function publicPort(
  options: ServiceOptions,
  { tls, hasAppRoutes, routesByHost, origins, problems }: {
    readonly tls: TlsOptions | undefined;
    /** Whether the service has routes of `service.app`. */
    readonly hasAppRoutes: boolean;
    /** Whether the platform lets only the site's own host names reach the port. */
    readonly routesByHost: boolean;
    readonly origins: Origins;
    readonly problems: StartProblems;
  },
): PublicPort | undefined {
  const { publicAddress, insecure, web } = options;
  if (publicAddress === undefined) return undefined;
  const name = origins.nameOf("publicAddress");
  const address = parseAddress(publicAddress, name);
  if (web === undefined) {
    const hint = hasAppRoutes ? ". Move the public routes of service.app to the option app of defineWeb" : "";
    problems.add(origins.wrong(["publicAddress"], missingWebMessage(name) + hint));
  }
  const publicTls = tls === undefined || insecure === true ? undefined : withoutClientCa(tls);
  problems.check(() =>
    checkExposure(address.hostname, { tls: publicTls, options, origins, setting: "publicAddress" })
  );
  const hostsProblem = web === undefined || isLoopback(address.hostname) || routesByHost
    ? undefined
    : hostsProblemOf(web, `${name} ${publicAddress}`);
  if (hostsProblem !== undefined) problems.add(origins.wrong(["publicAddress"], hostsProblem));
  return { ...address, tls: publicTls, ...options.publicReusePort && { reusePort: true } };
}

/**
 * Listens on the public port.
 *
 * @throws {StartError} If listening fails.
 */
export async function servePublic(
  { tls, ...address }: PublicPort,
  { platform, log, site, options }: {
    readonly options: ServiceOptions;
    readonly platform: Platform;
    readonly log: Logger;
    readonly site: SiteProtocol;
  },
): Promise<Host> {
  const limits = limitsOf(options.limits);
  const nativeSite = site.native;
  try {
    const hostOptions: SiteHostOptions = {
      ...address,
      native: nativeSite,
      keepsContext: options.withScope !== undefined,
      exposed: true,
      upgrades: true,
      maxMessage: limits.maxMessage,
      limits,
      connectionTimes: connectionTimesOf(options),
      report: (message, error) => log.error(message, { error }),
      onUnserved: notFoundLogger(log),
      ...(tls === undefined ? {} : { tls }),
    };
    const host = await platform.serve(hostOptions);
    if (nativeSite !== undefined && tls?.renewable && host.renew === undefined) {
      log.warn('with server: "native", the public port needs a restart to use a renewed certificate');
    }
    host.mount(site);
    return host;
  } catch (error) {
    if (!(error instanceof StartError)) throw error;
    const sharingHint =
      errorReason(error) === "address_in_use" && !address.reusePort && nativeSite === undefined
        ? "; if processes should share the port, as the workers of node:cluster, start each with --public_reuse_port"
        : "";
    throw new StartError(error.message.replaceAll("--server_address", "--public_address") + sharingHint, {
      cause: error,
    });
  }
}

function withoutClientCa({ clientCa: _, ...tls }: TlsOptions): TlsOptions {
  return tls;
}
