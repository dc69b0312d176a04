/**
 * The `dns` registry. It only reads: the nodes of a service are its SRV records, or its A or AAAA records with one port.
 *
 * @module
 */

import { hostAndPort } from "../../engine/address.ts";
import { EngineError } from "../../engine/errors.ts";
import { messageOf, MuonError } from "../../model/errors.ts";
import type { ServiceRecord } from "../../model/record.ts";
import { definePlugin } from "../../plugin/plugin.ts";
import type { Dns } from "../../system/dns.ts";
import type { Logger } from "../../system/log.ts";
import type { Platform, System } from "../../system/platform.ts";
import { StartError } from "../../system/start_error.ts";
import { looseText } from "../../util/bytes.ts";
import { createFollowedRegistry, type FollowedBackend } from "../followed.ts";
import { foreignRecord } from "../foreign.ts";
import type { Registry } from "../registry.ts";
import { type DnsAddress, parseDnsAddress } from "./address.ts";
import { candidatesOf, parseResolvConf, type Search } from "./search.ts";

/** The share of a host with the weight 0 beside others, which RFC 2782 wants to be very small. */
const LEAST_WEIGHT = 0.01;
/** Hosts whose addresses are asked for at once. Servers drop the questions of a larger burst. */
const WIDTH = 16;

/** Options of {@link createDnsRegistry}. */
export interface DnsRegistryOptions {
  /**
   * `_muon._tcp.{service}.example` for SRV records, or `{service}.example:8080` for A and AAAA records. `{dashed}` is the
   * service with `-` for each dot. The options after `?` are `services`, `server`, `search`, `interval`, `protocol` and
   * `secure`.
   */
  readonly address: string;
  /** It fills `{namespace}` in the address. @default {none} */
  readonly namespace?: string | undefined;
  /** Clock, DNS client and files. */
  readonly system: Pick<System, "clock" | "platform">;
  /** Logs when DNS cannot be asked. @default {no log} */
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
  const { namespace, system: { clock, platform }, log } = options;
  const address = parseDnsAddress(options.address, namespace);
  if (platform.dns === undefined) {
    throw new StartError("The dns registry needs a DNS client: this runtime has none");
  }
  const backend = new DnsBackend(address, {
    dns: await platform.dns(address.servers),
    search: await searchOf(address, platform),
  });
  return createFollowedRegistry(backend, { namespace, clock, log, poll: address.interval });
}

/** The machine's search domains belong to the machine's servers. */
async function searchOf({ servers, options }: DnsAddress, { files }: Platform): Promise<Search> {
  const domains = options.get("search")?.split(",");
  if (domains !== undefined || servers.length > 0) return { domains: domains ?? [], dots: 1 };
  const bytes = await files?.read("/etc/resolv.conf");
  return parseResolvConf(bytes === undefined ? "" : looseText(bytes));
}

interface Host {
  readonly ip: string;
  readonly port: number;
  readonly weight?: number;
}

class DnsBackend implements FollowedBackend {
  readonly name = "dns";
  readonly address: string;
  readonly weighted: boolean;
  readonly writer = "add and remove nodes at the DNS server";
  readonly #address: DnsAddress;
  readonly #dns: Dns;
  readonly #search: Search;
  readonly #options: ReadonlyMap<string, string>;

  constructor(address: DnsAddress, { dns, search }: { readonly dns: Dns; readonly search: Search }) {
    this.address = address.pattern;
    this.weighted = address.port === undefined;
    this.#address = address;
    this.#dns = dns;
    this.#search = search;
    this.#options = new Map([["protocol", "muon"], ...address.options]);
  }

  async read(service: string | undefined): Promise<readonly ServiceRecord[]> {
    if (service !== undefined) return await this.#recordsOf(service);
    const { services } = this.#address;
    if (services !== undefined) {
      return (await Promise.all(services.map((one) => this.#recordsOf(one)))).flat();
    }
    throw new MuonError(
      "unimplemented",
      "The dns registry cannot list services: name them in its address, as in ?services=orders,users",
      { id: "muon.registry" },
    );
  }

  close(): void {
    this.#dns.cancel();
  }

  async #recordsOf(service: string): Promise<ServiceRecord[]> {
    const name = this.#address.nameOf(service);
    if (name === undefined) return [];
    // As in `_grpc._tcp.{service}`.
    const hints = [/^_(\w+)\./.exec(this.#address.pattern)?.[1]];
    return (await this.#hostsOf(name)).map(({ ip, port, weight }) => {
      const address = hostAndPort({ host: ip, port });
      const metadata: Record<string, string> = weight === undefined ? {} : { weight: String(weight) };
      return foreignRecord({ service, id: address, address, metadata, hints }, this.#options);
    });
  }

  /** Returns the hosts of the first complete name that has any. Without them, a failure for any name is thrown. */
  async #hostsOf(name: string): Promise<readonly Host[]> {
    const { port, servers } = this.#address;
    let failure: EngineError | undefined;
    for (const candidate of candidatesOf(name, this.#search)) {
      try {
        const hosts = port === undefined
          ? await this.#targetsOf(candidate)
          : (await this.#addressesOf(candidate)).map((ip) => ({ ip, port }));
        if (hosts.length > 0) return hosts;
      } catch (cause) {
        const reason = `no answer for ${candidate}: ${Object(cause).code ?? messageOf(cause)}`;
        failure ??= new EngineError("unreachable", reason, {
          engine: "DNS",
          servers: servers.join(", ") || "the servers of this machine",
          cause,
        });
        // A server refuses the names that are not its own. After any other failure, a later name may be another service.
        if (Object(cause).code !== "EREFUSED") break;
      }
    }
    if (failure !== undefined) throw failure;
    return [];
  }

  /** Returns the hosts of the lowest priority that has any. */
  async #targetsOf(name: string): Promise<readonly Host[]> {
    // The host "." says that there is no such service.
    const records = (await this.#dns.services(name)).filter(({ name, port }) => /\w/.test(name) && port > 0);
    const byPriority = Map.groupBy(
      records.toSorted((a, b) => a.priority - b.priority),
      (one) => one.priority,
    );
    for (const targets of byPriority.values()) {
      const hosts: Host[] = [];
      for (let at = 0; at < targets.length; at += WIDTH) {
        await Promise.all(
          targets.slice(at, at + WIDTH).map(async ({ name, port, weight }) => {
            const ips = await this.#addressesOf(name.replace(/\.$/, ""));
            hosts.push(...ips.map((ip) => ({ ip, port, weight: (weight || LEAST_WEIGHT) / ips.length })));
          }),
        );
      }
      if (hosts.length > 0) return hosts;
    }
    return [];
  }

  /** A host with both kinds of address is one node, not two. */
  async #addressesOf(name: string): Promise<readonly string[]> {
    const ips = await this.#dns.addresses(name, 4);
    return ips.length > 0 ? ips : await this.#dns.addresses(name, 6);
  }
}

/** The plugin for `--registry dns:NAME`. */
export default definePlugin({
  kind: "registry",
  name: "dns",
  namespaces: true,
  create: ({ address = "", namespace, system, log }) =>
    createDnsRegistry({ address, namespace, system, log }),
});
