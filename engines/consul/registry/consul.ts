/**
 * The `consul` registry, in Go Micro's format. Services that other programs have registered are found, too.
 *
 * @module
 */

import type { ServiceRecord } from "../../../runtime/model/record/record.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import {
  createFollowedRegistry,
  type FollowedBackend,
  type Follower,
  type RecordWriter,
} from "../../../runtime/registry/followed.ts";
import { FOREIGN_OPTIONS } from "../../../runtime/registry/foreign.ts";
import type { Registry } from "../../../runtime/registry/registry.ts";
import { Skipped } from "../../../runtime/registry/skipped.ts";
import { type Logger, SILENT } from "../../../runtime/system/log.ts";
import type { DialTlsOptions, System } from "../../../runtime/system/platform.ts";
import { warnOfNames } from "../../../runtime/util/unknown_options.ts";
import { ConsulClient } from "../client/consul.ts";
import { ConsulWatches } from "../client/watches.ts";
import { Agents } from "./agents.ts";
import { type ConsulEntry, ConsulFormat, isServing } from "./format.ts";

/** Reads at once. All processes of a host share the connections that an agent allows. */
const CONNECTIONS = 2;
/** The index of one of these moves with each change of any service. The filter leaves the body empty. */
const ANY_CHANGE = ["catalog/services?", `health/state/any?filter=${encodeURIComponent('Node == ""')}`];

/** Options of {@link createConsulRegistry}. */
export interface ConsulRegistryOptions {
  /**
   * The agents: `host:port`, or `https://host:port` for TLS; several with commas between them. The options after `?` are
   * `dc`, `connections`, `protocol`, `secure` and `servername`.
   *
   * @default {CONSUL_HTTP_ADDR, or "127.0.0.1:8500"}
   */
  readonly address?: string | undefined;
  /** The names of its services begin with `muon-NAMESPACE_`. @default {none} */
  readonly namespace?: string | undefined;
  /** Certificates, unless Consul's variables name others. @default {the system's authorities} */
  readonly tls?: DialTlsOptions | undefined;
  /** Clock, variables and files. */
  readonly system: Pick<System, "clock" | "platform">;
  /**
   * Whether this process runs until it is stopped. If so, Consul reports changes over connections that stay open, and
   * would keep any other process from ending. If not, the registry reads once a second.
   *
   * @default {() => true}
   */
  readonly stays?: () => boolean;
  /** Logs invalid records, and when Consul cannot be reached. @default {SILENT} */
  readonly log?: Logger;
}

/**
 * Creates a registry in Consul. Each node has a check with a time to live, which its process passes.
 *
 * @throws {TypeError} If the address is invalid.
 * @throws {StartError} If a file that a variable names cannot be read.
 *
 * @example
 * ```ts
 * const registry = await createConsulRegistry({ address: "127.0.0.1:8500", system });
 * ```
 */
export async function createConsulRegistry(options: ConsulRegistryOptions): Promise<Registry> {
  warnOfNames(options, {
    names: ["address", "namespace", "tls", "system", "stays", "log"],
    of: "createConsulRegistry",
    takesMore: true,
  });
  const { address, namespace, tls, system, stays, log } = options;
  const client = await ConsulClient.open({
    address,
    tls,
    system,
    options: FOREIGN_OPTIONS,
    connections: CONNECTIONS,
  });
  return createFollowedRegistry(new ConsulBackend(client, options), {
    namespace,
    clock: system.clock,
    stays,
    maxFollowed: Infinity,
    log,
  });
}

class ConsulBackend implements FollowedBackend {
  readonly name = "consul";
  readonly address: string;
  readonly weighted = true;
  readonly writer: RecordWriter | string;
  readonly #client: ConsulClient;
  readonly #format: ConsulFormat;
  readonly #watches: ConsulWatches;
  readonly #skipped: Skipped;
  /** All services, and the indexes at which they were read. */
  #all: { readonly indexes: string; readonly records: readonly ServiceRecord[] } | undefined;

  constructor(client: ConsulClient, { namespace, system, log = SILENT }: ConsulRegistryOptions) {
    this.address = client.servers;
    this.#client = client;
    this.#format = new ConsulFormat(namespace, client.options);
    this.#watches = new ConsulWatches(client, { anyChange: ANY_CHANGE, clock: system.clock });
    this.#skipped = new Skipped(this.name, log);
    this.writer = client.options.has("dc")
      ? "an agent registers nodes only in its own datacenter, so leave out ?dc= for that"
      : new Agents({ client, format: this.#format, entries: (service) => this.#entries(service), log });
  }

  async read(service: string | undefined, signal: AbortSignal): Promise<readonly ServiceRecord[]> {
    if (service === undefined) return await this.#readAll(signal);
    return await this.#recordsOf(await this.#entries(service, signal));
  }

  /** If an index falls, Consul has lost its state. */
  async follow(service: string | undefined, { signal, report }: Follower): Promise<void> {
    let before = 0;
    if (service === undefined) {
      for await (const index of this.#watches.anyChange(signal)) {
        report(await this.#readAll(signal), { anew: index < before });
        before = index;
      }
      return;
    }
    const path = this.#pathOf(service);
    if (path === undefined) return report([]);
    for await (const { body, index } of this.#watches.results<ConsulEntry[]>(path, signal)) {
      report(await this.#recordsOf(body ?? []), { anew: index < before });
      before = index;
    }
  }

  async #readAll(signal: AbortSignal): Promise<readonly ServiceRecord[]> {
    const responses = await Promise.all(ANY_CHANGE.map((path) => this.#client.get<object>(path, { signal })));
    const catalog = responses[0]!.body;
    if (catalog === undefined) throw this.#client.error("refused", "it has no catalog. Is it Consul?");
    const indexes = JSON.stringify(responses);
    if (this.#all?.indexes === indexes) return this.#all.records;
    const services = Object.keys(catalog).flatMap((name): string | [] => this.#format.nameInMuon(name) ?? []);
    const entries = await Promise.all(services.map((service) => this.#entries(service, signal)));
    const records = await this.#recordsOf(entries.flat());
    this.#all = { indexes, records };
    return records;
  }

  async #entries(service: string, signal?: AbortSignal): Promise<readonly ConsulEntry[]> {
    const path = this.#pathOf(service);
    if (path === undefined) return [];
    const { body } = await this.#client.get<ConsulEntry[]>(path, { signal });
    if (!Array.isArray(body)) throw this.#client.error("refused", "it lists no nodes. Is it Consul?");
    return body;
  }

  #pathOf(service: string): string | undefined {
    const name = this.#format.nameInConsul(service);
    return name && `health/service/${name}?`;
  }

  /** Of the copies of a node at several agents, the newest comes last, and so replaces the others. */
  async #recordsOf(entries: readonly ConsulEntry[]): Promise<ServiceRecord[]> {
    const records: ServiceRecord[] = [];
    const changedAt = ({ Service }: ConsulEntry): number => Service.ModifyIndex ?? 0;
    for (const entry of entries.filter(isServing).sort((a, b) => changedAt(a) - changedAt(b))) {
      try {
        records.push(await this.#format.decode(entry));
      } catch (error) {
        this.#skipped.note(`service ${entry.Service.ID} at the agent ${entry.Node.Node}`, error);
      }
    }
    return records;
  }
}

/** The plugin for `--registry consul`. The address may be a list of agents. */
export default definePlugin({
  kind: "registry",
  name: "consul",
  namespaces: true,
  create: ({ address, namespace, system, log, tls, advertised }) =>
    createConsulRegistry({
      address,
      namespace,
      system,
      log,
      tls,
      stays: () => advertised.address() !== undefined,
    }),
}) as Plugin<"registry", Record<never, never>>;
