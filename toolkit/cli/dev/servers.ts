/**
 * What `muon dev` serves beside the services: the page of `muon web`, and the gateway of `muon api`.
 *
 * @module
 */

import { resolve } from "node:path";
import { errorReason } from "../../../runtime/model/errors.ts";
import type { RecordedRequest } from "../../../runtime/model/span.ts";
import { isLoopback, parseAddress } from "../../../runtime/system/host_port.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { serveGuarded } from "../../serving/guarded_server.ts";
import { Monitor } from "../../dashboard/monitor.ts";
import { KeptRequests } from "../../dashboard/requests.ts";
import { webServer } from "../../dashboard/server.ts";
import type { API_FLAGS } from "../api/flags.ts";
import { type ApiLine, serveApi } from "../api/serve.ts";
import { type COMMON_FLAGS, listOf } from "../command.ts";
import { SiteProcess, type SiteProcessOptions } from "./site_process.ts";

/** The servers of `muon dev`. Disposing them closes their ports. */
export interface DevServers extends AsyncDisposable {
  /** Address of the page. */
  readonly web: string;
  /** Address of the gateway. */
  readonly api: string;
  /** The gateway, if `--api_web` is set. The caller starts it. */
  readonly site: SiteProcess | undefined;
  /** What the gateway serves; `undefined`: every method. */
  readonly paths: readonly string[] | undefined;
}

/** Options of {@link startDevServers}. */
export interface DevServersOptions extends Pick<SiteProcessOptions, "write" | "report" | "runtimes"> {
  /** Address of the page. */
  readonly web: string;
  /** Tells the user about a setting that is ignored. */
  readonly note: (text: string) => void;
}

/** Whether no flag says what the gateway serves, so that it serves every method. */
function servesEveryMethod({ api_web: site, expose }: ApiLine["flags"]): boolean {
  return site === undefined && expose === undefined;
}

/** Starts the servers. */
export async function startDevServers(
  line: CommandLine<typeof COMMON_FLAGS & typeof API_FLAGS>,
  options: DevServersOptions,
): Promise<DevServers> {
  const opened: AsyncDisposable[] = [];
  const open = <T extends AsyncDisposable>(part: T): T => {
    opened.unshift(part);
    return part;
  };
  const close = async () => {
    for (const part of opened.splice(0)) await part[Symbol.asyncDispose]();
  };
  const requests = new KeptRequests();
  const record = (request: RecordedRequest): void => requests.add(request);
  // The page starts after the gateway, whose flags say how the shared mesh is opened.
  const servePage = async (): Promise<string> => {
    const page = webServer({ line, monitor: open(new Monitor(line, requests)) });
    const { url } = open(
      await serveAt(
        options.web,
        (address) => serveGuarded(line, { name: "web", address, authFlag: null, fetch: page }),
      ),
    );
    return url;
  };
  try {
    const isForAll = servesEveryMethod(line.flags);
    const flags = isForAll ? forEveryMethod(line.flags, options.note) : line.flags;
    if (flags.api_web === undefined) {
      const { url: api, gateway } = open(
        await serveAt(
          flags.api_address,
          (address) =>
            serveApi(line, { flags: { ...flags, api_address: address }, isPrivate: isForAll, record }),
        ),
      );
      return {
        web: await servePage(),
        api,
        site: undefined,
        paths: isForAll ? undefined : gateway.paths,
        [Symbol.asyncDispose]: close,
      };
    }
    // The port opens when the site has started, but its number is shown before.
    const address = await serveAt(flags.api_address, async (wanted) => {
      await using host = await line.system.platform.serve(parseAddress(wanted));
      return host.addresses[0]!;
    });
    const how = {
      ...options,
      record,
      flags: { ...flags, api_address: address },
      env: line.variables,
      runtimeArgs: line.afterDashes,
    };
    const site = open(new SiteProcess(resolve(flags.api_web), how));
    return {
      web: await servePage(),
      api: `http://${address}`,
      site,
      get paths(): readonly string[] {
        return site.paths;
      },
      [Symbol.asyncDispose]: close,
    };
  } catch (error) {
    await close();
    throw error;
  }
}

/** Flags may have the hosts and pages of production, which must not reach private methods. */
function forEveryMethod(flags: ApiLine["flags"], note: (text: string) => void): ApiLine["flags"] {
  const onLoopback = (flag: "api_host" | "api_cors"): string =>
    listOf(flags[flag]).filter((entry) => {
      const hostname = flag === "api_host"
        ? entry
        : URL.parse(entry)?.hostname.replace(/^\[(.*)\]$/, "$1") ?? "";
      const isLocal = isLoopback(hostname) || hostname.endsWith(".localhost");
      if (!isLocal) {
        note(`dev serves every method, so it ignores --${flag} ${entry}; add --api_web or --expose`);
      }
      return isLocal;
    }).join();
  return {
    ...flags,
    expose: "*",
    api_details: true,
    api_host: onLoopback("api_host"),
    api_cors: onLoopback("api_cors"),
  };
}

/** Listens on a port, or on a free one if another program has it: a second `muon dev`, perhaps. */
async function serveAt<T>(address: string, serve: (address: string) => Promise<T>): Promise<T> {
  try {
    return await serve(address);
  } catch (error) {
    if (errorReason(error) !== "address_in_use") throw error;
    return await serve("127.0.0.1:0");
  }
}
