/**
 * The read-only `dns` registry. The nodes of a service are its SRV records, or its A or AAAA records with one fixed
 * port.
 *
 * @module
 */

import { hostAndPort } from "../../../runtime/base/system/server_address.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import type { Dns } from "../../../runtime/base/system/dns.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import type { Platform, System } from "../../../runtime/base/system/platform.ts";
import { StartError } from "../../../runtime/base/system/start_error.ts";
import { looseText } from "../../../runtime/base/util/bytes.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";
import {
  createFollowedRegistry,
  type FollowedBackend,
  foreignRecord,
  SkippedRecordLog,
} from "../../../runtime/registry/driver.ts";
import type { Registry } from "../../../runtime/registry/registry.ts";
import { type DnsAddress, parseDnsAddress } from "./address.ts";
import { HostFinder } from "./hosts.ts";
import { type DnsSearchConfig, parseResolvConf } from "./search.ts";

/** Options of {@link createDnsRegistry}. */
export interface DnsRegistryOptions {
  /**
   * `_muon._tcp.{service}.example` for SRV records, or `{service}.example:8080` for A and AAAA records. `{dashed}` is the
   * service with `-` for each dot. The options after `?` are `services`, `server`, `search`, `interval`, `protocol`,
   * `secure` and `servername`.
   */
  readonly address: string;
  /** The value for `{namespace}` in the address. @default {none} */
  readonly namespace?: string | undefined;
  /** Clock, DNS client and files. */
  readonly system: Pick<System, "clock" | "platform">;
  /** Logs failed DNS queries. @default {no log} */
  readonly log?: Logger;
}

/**
 * Creates a read-only registry over DNS.
 *
 * @throws {TypeError} If the address is invalid.
 * @throws {StartError} If the runtime has no DNS client.
 *
 * @example
 * ```ts
 * const registry = await createDnsRegistry({ address: "{service}:8080", system });
 * ```
 */
export async function createDnsRegistry(options: DnsRegistryOptions): Promise<Registry> {
  checkOptionNames(options, {
    names: ["address", "namespace", "system", "log"],
    of: "createDnsRegistry",
    takesMore: true,
  });
  const { namespace, system: { clock, platform }, log = SILENT } = options;
  const address = parseDnsAddress(options.address, namespace);
  if (platform.dns === undefined) {
    throw new StartError("The dns registry needs a DNS client: this runtime has none");
  }
  const warnedServers = new Set<string>();
  const dns = await platform.dns(address.servers, {
    onUnconfirmed(server, error) {
      if (warnedServers.has(server)) return;
      warnedServers.add(server);
      log.warn("the DNS server does not answer over TCP, and its answers over UDP may lack nodes", {
        server,
        error,
      });
    },
  });
  const backend = new DnsBackend(address, { dns, search: await searchDomainsOf(address, platform), log });
  return createFollowedRegistry(backend, { namespace, clock, log, poll: address.interval });
}

/**
 * Returns the search domains. The machine's own search domains are used only together with the machine's own DNS
 * servers.
 */
async function searchDomainsOf(
  { servers, options }: DnsAddress,
  { files }: Platform,
): Promise<DnsSearchConfig> {
  const domains = options.get("search")?.split(",");
  if (domains !== undefined || servers.length > 0) return { domains: domains ?? [], dots: 1 };
  const bytes = await files?.read("/etc/resolv.conf");
  return parseResolvConf(bytes === undefined ? "" : looseText(bytes));
}

class DnsBackend implements FollowedBackend {
  readonly name = "dns";
  readonly address: string;
  readonly weighted: boolean;
  readonly writer = "add and remove nodes at the DNS server";
  readonly #address: DnsAddress;
  readonly #dns: Dns;
  readonly #hostFinder: HostFinder;
  readonly #skippedRecordLog: SkippedRecordLog;
  /** The last records of each service that the address lists. */
  readonly #lastRecordsByService = new Map<string, readonly ServiceRecord[]>();
  readonly #options: ReadonlyMap<string, string>;

  constructor(
    address: DnsAddress,
    { dns, search, log }: { readonly dns: Dns; readonly search: DnsSearchConfig; readonly log: Logger },
  ) {
    this.address = address.pattern;
    this.weighted = address.port === undefined;
    this.#address = address;
    this.#dns = dns;
    this.#skippedRecordLog = new SkippedRecordLog(this.name, log);
    this.#hostFinder = new HostFinder({ ...address, dns, search, skipped: this.#skippedRecordLog });
    this.#options = new Map([["protocol", "muon"], ...address.options]);
  }

  async read(service: string | undefined, signal: AbortSignal): Promise<readonly ServiceRecord[]> {
    if (service !== undefined) return await this.#recordsOf(service, signal);
    const { services } = this.#address;
    if (services !== undefined) return await this.#readAll(services, signal);
    throw new MuonError(
      "unimplemented",
      "The dns registry cannot list services: name them in its address, as in ?services=orders,users",
      { id: "muon.registry" },
    );
  }

  close(): void {
    this.#dns.cancel();
  }

  /**
   * Looks up all listed services. A service whose lookup fails keeps its last records. The read fails only if all
   * lookups fail.
   */
  async #readAll(services: readonly string[], signal: AbortSignal): Promise<readonly ServiceRecord[]> {
    const failures: { readonly service: string; readonly error: unknown }[] = [];
    await Promise.all(services.map(async (service) => {
      try {
        this.#lastRecordsByService.set(service, await this.#recordsOf(service, signal));
      } catch (error) {
        failures.push({ service, error });
      }
    }));
    signal.throwIfAborted();
    if (failures.length > 0 && failures.length === services.length) throw failures[0]!.error;
    for (const { service, error } of failures) this.#skippedRecordLog.logOnce(`service ${service}`, error);
    return [...this.#lastRecordsByService.values()].flat();
  }

  async #recordsOf(service: string, signal: AbortSignal): Promise<ServiceRecord[]> {
    const name = this.#address.nameOf(service);
    if (name === undefined) return [];
    // Take the protocol hint from the first label of the name, as in `_grpc._tcp.{service}`.
    const protocolHints = [/^_(\w+)\./.exec(this.#address.pattern)?.[1]];
    const { completeName, hosts } = await this.#hostFinder.find(name, signal);
    return hosts.map(({ ip, port, weight, target }) => {
      const address = hostAndPort({ host: ip, port });
      const metadata: Record<string, string> = weight === undefined ? {} : { weight: String(weight) };
      const serverNames = serverNamesOf([name, completeName], target);
      return foreignRecord(
        { service, id: address, address, metadata, hints: protocolHints, serverNames },
        this.#options,
      );
    });
  }
}

/**
 * Returns the names that a host's certificate may have: the names that were looked up, without prefixes such as
 * `_muon._tcp`. The SRV target is included only if it is a subdomain of the complete name, because a forged DNS
 * response could name any target. Source: RFC 6125 §6.2.1.
 */
function serverNamesOf(
  lookedUp: readonly [written: string, complete: string],
  target: string | undefined,
): string[] {
  const names = lookedUp.map((name) => name.replace(/^(_[\w-]+\.)+|\.$/g, ""));
  const isSubdomain = target !== undefined && /^[\w.-]+$/.test(target) && target.endsWith(`.${names[1]}`);
  return [...new Set(isSubdomain ? [...names, target] : names)];
}

/** The plugin for `--registry dns:NAME`. */
export default definePlugin({
  kind: "registry",
  name: "dns",
  namespaces: true,
  create: ({ address = "", namespace, system, log }) =>
    createDnsRegistry({ address, namespace, system, log }),
}) as Plugin<"registry", Record<never, never>>;
