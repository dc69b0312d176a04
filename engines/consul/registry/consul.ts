/**
 * The `consul` registry, which stores records in Go Micro's format. It also finds services that other programs have
 * registered.
 *
 * @module
 */

import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import {
  createFollowedRegistry,
  type FollowedBackend,
  type Follower,
  FOREIGN_OPTIONS,
  type RecordWriter,
  SkippedRecordLog,
} from "../../../runtime/registry/driver.ts";
import type { Registry } from "../../../runtime/registry/registry.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import type { DialTlsOptions, System } from "../../../runtime/base/system/platform.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";
import { ConsulClient } from "../client/consul.ts";
import { ConsulWatches } from "../client/watches.ts";
import { ConsulAgents } from "./agents.ts";
import { type ConsulEntry, ConsulFormat, isServing } from "./format.ts";

/**
 * The default number of concurrent reads. It is low because all processes of a host share the connections that an agent
 * allows.
 */
const DEFAULT_CONNECTIONS = 2;
/**
 * Queries that detect any change: whenever a service changes, at least one of them gets a new index. The filter matches
 * nothing, which keeps the body empty.
 */
const ANY_CHANGE_QUERIES = [
  "catalog/services?",
  `health/state/any?filter=${encodeURIComponent('Node == ""')}`,
];

/** Options of {@link createConsulRegistry}. */
export interface ConsulRegistryOptions {
  /**
   * The address of the agents: `host:port`, or `https://host:port` for TLS. Separate several agents with commas. The
   * options after `?` are `dc`, `connections`, `protocol`, `secure` and `servername`.
   *
   * @default {CONSUL_HTTP_ADDR, or "127.0.0.1:8500"}
   */
  readonly address?: string | undefined;
  /** The namespace. In Consul, the names of its services begin with `muon-NAMESPACE_`. @default {none} */
  readonly namespace?: string | undefined;
  /**
   * The TLS certificates. Consul's environment variables, such as `CONSUL_CACERT`, override them.
   * @default {the system's authorities}
   */
  readonly tls?: DialTlsOptions | undefined;
  /** Gives access to the clock, the environment variables and the files. */
  readonly system: Pick<System, "clock" | "platform">;
  /**
   * Returns whether this process runs until it is stopped. If so, the registry watches for changes over connections
   * that stay open. If not, the registry polls once a second, because open connections would keep the process from
   * exiting.
   *
   * @default {() => true}
   */
  readonly stays?: () => boolean;
  /** Receives a message when a record is invalid, or when Consul cannot be reached. @default {SILENT} */
  readonly log?: Logger;
}

/**
 * Creates a registry in Consul. Each node has a health check with a time to live, which the node's process renews.
 *
 * @throws {TypeError} If the address is invalid.
 * @throws {StartError} If a file that an environment variable names cannot be read.
 *
 * @example
 * ```ts
 * const registry = await createConsulRegistry({ address: "127.0.0.1:8500", system });
 * ```
 */
export async function createConsulRegistry(options: ConsulRegistryOptions): Promise<Registry> {
  checkOptionNames(options, {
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
    connections: DEFAULT_CONNECTIONS,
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
  readonly #skippedRecords: SkippedRecordLog;
  /** The cached records of all services, and the Consul indexes at which they were read. */
  #cachedCatalog: { readonly indexes: string; readonly records: readonly ServiceRecord[] } | undefined;

  constructor(client: ConsulClient, { namespace, system, log = SILENT }: ConsulRegistryOptions) {
    this.address = client.servers;
    this.#client = client;
    this.#format = new ConsulFormat(namespace, client.options);
    this.#watches = new ConsulWatches(client, { anyChange: ANY_CHANGE_QUERIES, clock: system.clock });
    this.#skippedRecords = new SkippedRecordLog(this.name, log);
    this.writer = client.options.has("dc")
      ? "an agent registers nodes only in its own datacenter, so leave out ?dc= for that"
      : new ConsulAgents({ client, format: this.#format, entries: (service) => this.#entries(service), log });
  }

  async read(service: string | undefined, signal: AbortSignal): Promise<readonly ServiceRecord[]> {
    if (service === undefined) return await this.#readAllRecords(signal);
    return await this.#recordsOf(await this.#entries(service, signal));
  }

  /**
   * Reports the records of a service, or of all services, after each change. An index that decreases means that Consul
   * has lost its state, and is reported with `anew`.
   */
  async follow(service: string | undefined, { signal, report }: Follower): Promise<void> {
    let previousIndex = 0;
    if (service === undefined) {
      for await (const index of this.#watches.anyChange(signal)) {
        report(await this.#readAllRecords(signal), { anew: index < previousIndex });
        previousIndex = index;
      }
      return;
    }
    const path = this.#pathOf(service);
    if (path === undefined) return report([]);
    for await (const { body, index } of this.#watches.results<ConsulEntry[]>(path, signal)) {
      report(await this.#recordsOf(body ?? []), { anew: index < previousIndex });
      previousIndex = index;
    }
  }

  async #readAllRecords(signal: AbortSignal): Promise<readonly ServiceRecord[]> {
    const responses = await Promise.all(
      ANY_CHANGE_QUERIES.map((path) => this.#client.get<object>(path, { signal })),
    );
    const catalog = responses[0]!.body;
    if (catalog === undefined) throw this.#client.error("refused", "it has no catalog. Is it Consul?");
    const serializedResponses = JSON.stringify(responses);
    if (this.#cachedCatalog?.indexes === serializedResponses) return this.#cachedCatalog.records;
    const services = Object.keys(catalog).flatMap((name): string | [] => this.#format.nameInMuon(name) ?? []);
    const entriesPerService = await Promise.all(services.map((service) => this.#entries(service, signal)));
    const records = await this.#recordsOf(entriesPerService.flat());
    this.#cachedCatalog = { indexes: serializedResponses, records };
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
    const consulServiceName = this.#format.nameInConsul(service);
    return consulServiceName && `health/service/${consulServiceName}?`;
  }

  /**
   * Decodes the entries that pass their checks, oldest first. If a node is registered at several agents, its newest
   * copy thus comes last and replaces the others.
   */
  async #recordsOf(entries: readonly ConsulEntry[]): Promise<ServiceRecord[]> {
    const records: ServiceRecord[] = [];
    const modifyIndexOf = ({ Service }: ConsulEntry): number => Service.ModifyIndex ?? 0;
    for (const entry of entries.filter(isServing).sort((a, b) => modifyIndexOf(a) - modifyIndexOf(b))) {
      try {
        records.push(await this.#format.decode(entry));
      } catch (error) {
        this.#skippedRecords.logOnce(`service ${entry.Service.ID} at the agent ${entry.Node.Node}`, error);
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
