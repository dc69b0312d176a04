/**
 * Resolves a DNS name to hosts. If the lookup of one search domain or SRV target fails, the others are still used.
 *
 * @module
 */

import { EngineError } from "../../../runtime/base/system/server_errors.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import type { Dns, SrvRecord } from "../../../runtime/base/system/dns.ts";
import type { SkippedRecordLog } from "../../../runtime/registry/driver.ts";
import type { DnsAddress } from "./address.ts";
import { candidateNamesOf, type DnsSearchConfig } from "./search.ts";

/**
 * The weight that replaces an SRV weight of 0. RFC 2782 says that such a host should have a very small chance of being
 * selected among other hosts.
 */
const MIN_WEIGHT = 0.01;
/** How many SRV targets are resolved at the same time. DNS servers drop the queries of a larger burst. */
const MAX_CONCURRENT_LOOKUPS = 16;
/** Maximum number of cached names. The limit is needed because with a wildcard record, every name resolves. */
const MAX_CACHED_NAMES = 10_000;

/** One address of a service. */
export interface Host {
  /** The IP address. */
  readonly ip: string;
  /** The port. */
  readonly port: number;
  /** The relative share of calls, from the host's SRV record. */
  readonly weight?: number;
  /** The target name in the host's SRV record. */
  readonly target?: string;
}

/** The result of a lookup. */
export interface ResolvedName {
  /** The name, including the search domain in which it was found. */
  readonly completeName: string;
  /** The hosts that the name resolves to. */
  readonly hosts: readonly Host[];
}

/** Options of {@link HostFinder}. */
export interface HostFinderOptions extends Pick<DnsAddress, "port" | "servers"> {
  /** Queries the DNS servers. */
  readonly dns: Dns;
  /** The search domains that are appended to names. */
  readonly search: DnsSearchConfig;
  /** Logs the targets that cannot be resolved. */
  readonly skipped: SkippedRecordLog;
}

/** Looks up names, and remembers the last result of each. */
export class HostFinder {
  readonly #options: HostFinderOptions;
  readonly #lastResults = new Map<string, ResolvedName>();

  constructor(options: HostFinderOptions) {
    this.#options = options;
  }

  /**
   * Tries the name with each search domain, and returns the hosts of the first complete name that has any.
   *
   * @throws {EngineError} If a lookup fails, so that it is unknown whether the name has hosts.
   */
  async find(name: string, signal: AbortSignal): Promise<ResolvedName> {
    const previousResult = this.#lastResults.get(name);
    let failure: EngineError | undefined;
    for (const completeName of candidateNamesOf(name, this.#options.search)) {
      signal.throwIfAborted();
      try {
        const hosts = await this.#hostsOf(completeName, { known: previousResult?.hosts ?? [], signal });
        if (hosts.length > 0) return this.#cacheResult(name, { completeName, hosts });
      } catch (cause) {
        // Do not try later search domains if the lookup fails in the domain where the service was found before. In a
        // later domain, the name may belong to another service.
        if (completeName === previousResult?.completeName) throw this.#error(completeName, cause);
        failure ??= this.#error(completeName, cause);
      }
    }
    if (previousResult !== undefined) return this.#cacheResult(name, { ...previousResult, hosts: [] });
    if (failure !== undefined) throw failure;
    return { completeName: name, hosts: [] };
  }

  #cacheResult(name: string, resolved: ResolvedName): ResolvedName {
    if (this.#lastResults.size === MAX_CACHED_NAMES) this.#lastResults.clear();
    this.#lastResults.set(name, resolved);
    return resolved;
  }

  /**
   * Resolves one complete name. For SRV records, returns the hosts of the lowest priority value that has any. A target
   * whose lookup fails keeps its previous hosts.
   */
  async #hostsOf(
    name: string,
    { known: previousHosts, signal }: { readonly known: readonly Host[]; readonly signal: AbortSignal },
  ): Promise<readonly Host[]> {
    const { dns, port, skipped } = this.#options;
    if (port !== undefined) return (await this.#addressesOf(name)).map((ip) => ({ ip, port }));
    let failure: unknown;
    const resolveSrvRecord = async ({ name: target, port, weight }: SrvRecord): Promise<readonly Host[]> => {
      try {
        const ips = await this.#addressesOf(target.replace(/\.$/, ""));
        return ips.map((ip) => ({ ip, port, target, weight: (weight || MIN_WEIGHT) / ips.length }));
      } catch (error) {
        signal.throwIfAborted();
        failure ??= error;
        skipped.logOnce(`target ${target} of ${name}`, error);
        return previousHosts.filter((host) => host.target === target && host.port === port);
      }
    };
    // Skip the target ".", which means that the service does not exist.
    const records = (await dns.services(name)).filter(({ name, port }) => /\w/.test(name) && port > 0);
    records.sort((a, b) => a.priority - b.priority);
    for (const targets of Map.groupBy(records, ({ priority }) => priority).values()) {
      const hosts: Host[] = [];
      for (let batchStart = 0; batchStart < targets.length; batchStart += MAX_CONCURRENT_LOOKUPS) {
        hosts.push(
          ...(await Promise.all(
            targets.slice(batchStart, batchStart + MAX_CONCURRENT_LOOKUPS).map(resolveSrvRecord),
          )).flat(),
        );
      }
      if (hosts.length > 0) return hosts;
    }
    if (failure !== undefined) throw failure;
    return [];
  }

  /**
   * Returns the IPv4 addresses of a name, or the IPv6 addresses if it has none. This way, a host with both kinds of
   * address becomes one node instead of two.
   */
  async #addressesOf(name: string): Promise<readonly string[]> {
    const { dns } = this.#options;
    const ips = await dns.addresses(name, 4);
    return ips.length > 0 ? ips : await dns.addresses(name, 6);
  }

  #error(name: string, cause: unknown): EngineError {
    return new EngineError(
      "unreachable",
      `no answer for ${name}: ${Object(cause).code ?? messageOf(cause)}`,
      {
        engine: "DNS",
        servers: this.#options.servers.join(", ") || "the servers of this machine",
        cause,
      },
    );
  }
}
