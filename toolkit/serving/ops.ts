/**
 * Monitoring for the servers of a command: `/healthz`, and if they are enabled, `/metrics`, `/stats` and OpenTelemetry
 * spans.
 *
 * @module
 */

import type { Mesh } from "../../mod.ts";
import { registeredTelemetry } from "../../runtime/tracing/recorder.ts";
import type { Host, Peer, Protocol, RequestHead } from "../../runtime/base/http/host.ts";
import { METRICS_CONTENT_TYPE } from "../../runtime/base/util/metrics_text.ts";
import { withOptionErrors } from "../../runtime/config/settings.ts";
import { isLoopback, parseAddress } from "../../runtime/base/system/host_port.ts";
import { StartError } from "../../runtime/base/system/start_error.ts";
import type { CommandLine } from "../process/command_line.ts";
import { type RouteNamer, withRequestObserver } from "../../web/routing/request_observer.ts";
import { requestSpans } from "./request_spans.ts";
import { RequestStats } from "./request_stats.ts";
import { pathOfUrl, withoutQuery } from "../../runtime/base/http/request_path.ts";

/** Defines the flag `--stats_address`, which every long-running command has. */
export const STATS_ADDRESS_FLAG = {
  stats_address: { type: "string", help: "Separate host:port for /healthz, /metrics and /stats" },
} as const;

/** Defines the monitoring flags of a command that listens on a port. */
export const OPS_FLAGS = {
  enable_stats: { type: "boolean", help: "Serve /metrics and /stats to this machine" },
  ...STATS_ADDRESS_FLAG,
} as const;

/** Options of {@link openOps}. */
export interface OpsOptions {
  /** The mesh that provides the metrics of the command's outgoing calls. */
  readonly mesh: Pick<Mesh, "metrics">;
  /**
   * Finds the user's route for a request. A user's route takes precedence over the monitoring paths.
   * @default {the server has no routes of users}
   */
  readonly routeOf?: RouteNamer;
}

/** The monitoring of a server. Disposing it closes the port of `--stats_address`. */
export interface ServerMonitoring extends AsyncDisposable {
  /**
   * Returns the protocols to mount instead of the server's own: those of the monitoring paths, and the server's
   * protocol with its requests observed.
   */
  wrapProtocol(protocol: Protocol, scheme: "http" | "https"): readonly Protocol[];
}

const STATS_PATHS: readonly string[] = ["/metrics", "/stats"];
/** A request with one of these headers has come through a proxy, even if its connection is local. */
const PROXY_HEADERS: readonly string[] = ["forwarded", "via", "x-forwarded-for", "x-real-ip"];
const NO_STORE = { "cache-control": "no-store" };

/**
 * Starts the monitoring that a command's flags request.
 *
 * @throws {OptionError} If `--stats_address` is not a valid address.
 * @throws {StartError} If the command cannot listen on `--stats_address`.
 */
export async function openOps(
  line: Pick<CommandLine, "system" | "log"> & {
    readonly flags: { readonly enable_stats?: boolean; readonly stats_address?: string | undefined };
  },
  { mesh, routeOf = () => undefined }: OpsOptions,
): Promise<ServerMonitoring> {
  const { flags: { enable_stats: enabled = false, stats_address: address }, system, log } = line;
  const telemetry = await registeredTelemetry({ log });
  const requestStats = new RequestStats(system.clock);
  const respond = async (request: Request): Promise<Response> => {
    const path = withoutQuery(pathOfUrl(request.url));
    const response = path === "/metrics"
      ? new Response(requestStats.metrics() + await mesh.metrics(), {
        headers: { ...NO_STORE, "content-type": METRICS_CONTENT_TYPE },
      })
      : Response.json(path === "/stats" ? requestStats : { status: "ok" }, { headers: NO_STORE });
    return request.method === "HEAD" ? new Response(null, response) : response;
  };
  const isReadOf = (paths: readonly string[], { method, path }: RequestHead): boolean =>
    (method === "GET" || method === "HEAD") && paths.includes(withoutQuery(path));
  const hasNoUserRoute = ({ path }: RequestHead): boolean => routeOf("GET", withoutQuery(path)) === undefined;

  const host = address === undefined ? undefined : await listenOnStatsAddress(line, address);
  host?.mount({
    name: "ops",
    matches: (head) => isReadOf(["/healthz", ...STATS_PATHS], head),
    fetch: respond,
  });
  const healthProtocol: Protocol = {
    name: "ops",
    matches: (head) => isReadOf(["/healthz"], head) && hasNoUserRoute(head),
    fetch: respond,
  };
  const localStatsProtocol: Protocol = {
    name: "ops",
    matches: (head) => isReadOf(STATS_PATHS, head) && hasNoUserRoute(head),
    fetch: (request, peer) => isLocal(request, peer) ? respond(request) : new Response(null, { status: 404 }),
  };
  return {
    wrapProtocol(protocol, scheme) {
      if (telemetry !== undefined) {
        protocol = withRequestObserver(protocol, requestSpans(telemetry, scheme), routeOf);
      }
      if (enabled || host !== undefined) {
        protocol = withRequestObserver(protocol, requestStats.count, routeOf);
      }
      return enabled && host === undefined
        ? [healthProtocol, localStatsProtocol, protocol]
        : [healthProtocol, protocol];
    },
    [Symbol.asyncDispose]: async () => await host?.[Symbol.asyncDispose](),
  };
}

async function listenOnStatsAddress({ system }: Pick<CommandLine, "system">, address: string): Promise<Host> {
  const flag = "--stats_address";
  const { hostname, port } = await withOptionErrors(
    () => parseAddress(address, flag),
    `${flag} 127.0.0.1:9090`,
  );
  return await system.platform.serve({ hostname, port }).catch((cause) => {
    if (!(cause instanceof StartError)) throw cause;
    throw new StartError(cause.message.replaceAll("--server_address", flag), { cause });
  });
}

/** Whether a request came from this machine, was addressed to this machine, and did not pass through a proxy. */
function isLocal({ headers, url }: Request, peer: Peer): boolean {
  return [peer.address, headers.get("host") ?? new URL(url).host].map(hostOf).every(isLoopback) &&
    !PROXY_HEADERS.some((name) => headers.has(name));
}

function hostOf(address: string): string {
  return address.replace(/:\d+$/, "").replace(/^\[(.*)\]$/, "$1");
}
