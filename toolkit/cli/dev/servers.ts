/**
 * The servers that `muon dev` runs in addition to the services: the dashboard of `muon web`, and the gateway of `muon
 * api`.
 *
 * @module
 */

import { resolve } from "node:path";
import { errorReason } from "../../../runtime/base/model/errors.ts";
import type { RecordedRequest } from "../../../runtime/base/model/span.ts";
import { isLoopback, parseAddress } from "../../../runtime/base/system/host_port.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { serveGuarded } from "../../serving/guarded_server.ts";
import { MeshMonitor } from "../../dashboard/monitor.ts";
import { RequestStore } from "../../dashboard/requests.ts";
import { createDashboardHandler } from "../../dashboard/server.ts";
import type { API_FLAGS } from "../api/flags.ts";
import { type ApiCommandLine, serveApi } from "../api/serve.ts";
import { type COMMON_FLAGS, listOf } from "../command.ts";
import { SiteProcess, type SiteProcessOptions } from "./site_process.ts";

/** The servers of `muon dev`. Disposing them closes their ports. */
export interface DevServers extends AsyncDisposable {
  /** The URL of the dashboard. */
  readonly web: string;
  /** The URL of the gateway. */
  readonly api: string;
  /** The gateway's separate process, if `--api_web` is set. The caller must start it. */
  readonly siteProcess: SiteProcess | undefined;
  /** The routes that the gateway serves, or `undefined` if it serves every method. */
  readonly servedRoutes: readonly string[] | undefined;
}

/** Options of {@link startDevServers}. */
export interface DevServersOptions
  extends Pick<SiteProcessOptions, "writeSiteOutput" | "report" | "runtimes"> {
  /** The address on which the dashboard listens. */
  readonly web: string;
  /** The token that the dashboard asks for. */
  readonly webToken: string | undefined;
  /** Warns the user about a setting that is ignored. */
  readonly warn: (warningText: string) => void;
}

/** Returns whether the gateway serves every method, which it does if neither `--api_web` nor `--expose` is set. */
function servesEveryMethod({ api_web: sitePath, expose: exposePatterns }: ApiCommandLine["flags"]): boolean {
  return sitePath === undefined && exposePatterns === undefined;
}

/** Starts the servers. */
export async function startDevServers(
  commandLine: CommandLine<typeof COMMON_FLAGS & typeof API_FLAGS>,
  options: DevServersOptions,
): Promise<DevServers> {
  const openedResources: AsyncDisposable[] = [];
  const trackResource = <T extends AsyncDisposable>(resource: T): T => {
    openedResources.unshift(resource);
    return resource;
  };
  const closeAllResources = async () => {
    for (const resource of openedResources.splice(0)) await resource[Symbol.asyncDispose]();
  };
  const requestStore = new RequestStore();
  const recordRequest = (request: RecordedRequest): void => requestStore.add(request);
  // Call this only after the gateway has started, because the gateway's flags decide how the shared mesh is opened.
  const serveDashboard = async (): Promise<string> => {
    const monitor = trackResource(new MeshMonitor(commandLine, requestStore));
    monitor.recordAlways();
    const dashboardHandler = createDashboardHandler({ line: commandLine, monitor });
    const { url } = trackResource(
      await serveWithPortFallback(
        options.web,
        (address) =>
          serveGuarded(commandLine, {
            name: "web",
            address,
            token: options.webToken,
            authFlag: null,
            isDashboard: true,
            fetch: dashboardHandler,
          }),
      ),
    );
    return url;
  };
  try {
    const isServingAllMethods = servesEveryMethod(commandLine.flags);
    const flags = isServingAllMethods
      ? flagsForServingAllMethods(commandLine.flags, options.warn)
      : commandLine.flags;
    if (flags.api_web === undefined) {
      const { url: apiUrl, gateway } = trackResource(
        await serveWithPortFallback(
          flags.api_address,
          (address) =>
            serveApi(commandLine, {
              flags: { ...flags, api_address: address },
              isPrivate: isServingAllMethods,
              recordRequest,
            }),
        ),
      );
      return {
        web: await serveDashboard(),
        api: apiUrl,
        siteProcess: undefined,
        servedRoutes: isServingAllMethods ? undefined : gateway.paths,
        [Symbol.asyncDispose]: closeAllResources,
      };
    }
    // Find a usable address now, by listening briefly. The port is opened only when the site has started, but its
    // number is printed before that.
    const address = await serveWithPortFallback(flags.api_address, async (candidateAddress) => {
      await using probeServer = await commandLine.system.platform.serve(parseAddress(candidateAddress));
      return probeServer.addresses[0]!;
    });
    const siteOptions = {
      ...options,
      recordRequest,
      flags: { ...flags, api_address: address },
      env: commandLine.variables,
      runtimeArgs: commandLine.afterDashes,
    };
    const siteProcess = trackResource(new SiteProcess(resolve(flags.api_web), siteOptions));
    return {
      web: await serveDashboard(),
      api: `http://${address}`,
      siteProcess,
      get servedRoutes(): readonly string[] {
        return siteProcess.servedRoutes;
      },
      [Symbol.asyncDispose]: closeAllResources,
    };
  } catch (error) {
    await closeAllResources();
    throw error;
  }
}

/**
 * Returns the flags for a gateway that serves every method. It drops hosts and CORS origins that are not local: they
 * may be production settings, which must not give access to private methods.
 */
function flagsForServingAllMethods(
  flags: ApiCommandLine["flags"],
  warn: (warningText: string) => void,
): ApiCommandLine["flags"] {
  const localFlagValueOf = (flag: "api_host" | "api_cors"): string =>
    listOf(flags[flag]).filter((hostOrOrigin) => {
      const hostname = flag === "api_host"
        ? hostOrOrigin
        : URL.parse(hostOrOrigin)?.hostname.replace(/^\[(.*)\]$/, "$1") ?? "";
      const isLocal = isLoopback(hostname) || hostname.endsWith(".localhost");
      if (!isLocal) {
        warn(`dev serves every method, so it ignores --${flag} ${hostOrOrigin}; add --api_web or --expose`);
      }
      return isLocal;
    }).join();
  return {
    ...flags,
    expose: "*",
    api_details: true,
    api_host: localFlagValueOf("api_host"),
    api_cors: localFlagValueOf("api_cors"),
  };
}

/** Listens on an address, or on a free port if another program, such as a second `muon dev`, already uses that address. */
async function serveWithPortFallback<T>(address: string, serve: (address: string) => Promise<T>): Promise<T> {
  try {
    return await serve(address);
  } catch (error) {
    if (errorReason(error) !== "address_in_use") throw error;
    return await serve("127.0.0.1:0");
  }
}
