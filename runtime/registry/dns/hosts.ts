/**
 * Finds the hosts behind a name. A search domain or an SRV target that fails hides no other.
 *
 * @module
 */

import { EngineError } from "../../engine_support/errors.ts";
import { messageOf } from "../../model/errors.ts";
import type { Dns, SrvRecord } from "../../system/dns.ts";
import type { Skipped } from "../skipped.ts";
import type { DnsAddress } from "./address.ts";
import { candidatesOf, type Search } from "./search.ts";

/** The share of a host with the weight 0 beside others, which RFC 2782 wants to be very small. */
const LEAST_WEIGHT = 0.01;
/** Hosts whose addresses are asked for at once. Servers drop the questions of a larger burst. */
const WIDTH = 16;
/** How many names are remembered. With a wildcard record, any name has hosts. */
const REMEMBERED = 10_000;

/** One address of a service. */
export interface Host {
  /** Its IP address. */
  readonly ip: string;
  /** Its port. */
  readonly port: number;
  /** The share of calls that its SRV record gives it. */
  readonly weight?: number;
  /** The name in its SRV record. */
  readonly target?: string;
}

/** The result of a lookup. */
export interface Resolved {
  /** The name with the search domain in which it was found. */
  readonly completeName: string;
  /** Its hosts. */
  readonly hosts: readonly Host[];
}

/** Options of {@link HostFinder}. */
export interface HostFinderOptions extends Pick<DnsAddress, "port" | "servers"> {
  /** Asks the servers. */
  readonly dns: Dns;
  /** Completes names. */
  readonly search: Search;
  /** Logs the targets that cannot be resolved. */
  readonly skipped: Skipped;
}

/** Looks up names, and remembers the last result of each. */
export class HostFinder {
  readonly #options: HostFinderOptions;
  readonly #known = new Map<string, Resolved>();

  constructor(options: HostFinderOptions) {
    this.#options = options;
  }

  /**
   * Returns the hosts of the first complete name that has any.
   *
   * @throws {EngineError} If a failure leaves open whether the name has hosts.
   */
  async find(name: string, signal: AbortSignal): Promise<Resolved> {
    const known = this.#known.get(name);
    let failure: EngineError | undefined;
    for (const completeName of candidatesOf(name, this.#options.search)) {
      signal.throwIfAborted();
      try {
        const hosts = await this.#hostsOf(completeName, { known: known?.hosts ?? [], signal });
        if (hosts.length > 0) return this.#remember(name, { completeName, hosts });
      } catch (cause) {
        // The service is known to be in this domain. In a later domain, its name may be that of another service.
        if (completeName === known?.completeName) throw this.#error(completeName, cause);
        failure ??= this.#error(completeName, cause);
      }
    }
    if (known !== undefined) return this.#remember(name, { ...known, hosts: [] });
    if (failure !== undefined) throw failure;
    return { completeName: name, hosts: [] };
  }

  #remember(name: string, resolved: Resolved): Resolved {
    if (this.#known.size === REMEMBERED) this.#known.clear();
    this.#known.set(name, resolved);
    return resolved;
  }

  /** Of SRV records, returns the hosts of the lowest priority that has any. A target that fails keeps its known hosts. */
  async #hostsOf(
    name: string,
    { known, signal }: { readonly known: readonly Host[]; readonly signal: AbortSignal },
  ): Promise<readonly Host[]> {
    const { dns, port, skipped } = this.#options;
    if (port !== undefined) return (await this.#addressesOf(name)).map((ip) => ({ ip, port }));
    let failure: unknown;
    const resolve = async ({ name: target, port, weight }: SrvRecord): Promise<readonly Host[]> => {
      try {
        const ips = await this.#addressesOf(target.replace(/\.$/, ""));
        return ips.map((ip) => ({ ip, port, target, weight: (weight || LEAST_WEIGHT) / ips.length }));
      } catch (error) {
        signal.throwIfAborted();
        failure ??= error;
        skipped.note(`target ${target} of ${name}`, error);
        return known.filter((host) => host.target === target && host.port === port);
      }
    };
    // The host "." says that there is no such service.
    const records = (await dns.services(name)).filter(({ name, port }) => /\w/.test(name) && port > 0);
    records.sort((a, b) => a.priority - b.priority);
    for (const targets of Map.groupBy(records, ({ priority }) => priority).values()) {
      const hosts: Host[] = [];
      for (let at = 0; at < targets.length; at += WIDTH) {
        hosts.push(...(await Promise.all(targets.slice(at, at + WIDTH).map(resolve))).flat());
      }
      if (hosts.length > 0) return hosts;
    }
    if (failure !== undefined) throw failure;
    return [];
  }

  /** A host with both kinds of address is one node, not two. */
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
