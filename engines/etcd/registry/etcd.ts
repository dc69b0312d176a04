/**
 * The `etcd` registry, in Go Micro's format: `/micro/registry/SERVICE/NODE` holds the service with that one node, as
 * JSON. muon's and Go Micro's services find each other there.
 *
 * @module
 */

import { messageOf } from "../../../runtime/base/model/errors.ts";
import {
  type Node,
  parseRecord,
  sameRecord,
  type ServiceRecord,
} from "../../../runtime/base/model/record/record.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import { fetchOf } from "../../../runtime/base/http/fetch.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import { looseText, utf8 } from "../../../runtime/base/util/bytes.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";
import { ETCD_FLAGS, EtcdClient, type EtcdOptions, type EtcdPair } from "../client/etcd.ts";
import { createPolledRegistry, type PolledBackend } from "../../../runtime/registry/driver.ts";
import type { Registry } from "../../../runtime/registry/registry.ts";

/** The number of keys or ranges that one request reads. By default, etcd allows 128 operations in a transaction. */
const READ_BATCH_SIZE = 100;
/**
 * The maximum size of a record, in bytes. etcd accepts requests of up to 1.5 MiB, in which values are encoded in
 * base64.
 */
const MAX_RECORD_BYTES = 1_000_000;
/** The time between two reads while a watch is active, in ms. These reads catch changes that the watch fails to report. */
const POLL_INTERVAL = 30_000;
/** The time between two reads while no watch is active, and between two attempts to start a watch, in ms. */
const RETRY_DELAY = 1_000;
/**
 * How long a watch may go without a change, in ms. After that, it is restarted on a new connection, in case its cluster
 * member has stopped responding.
 */
const WATCH_IDLE_TIMEOUT = 8_000;

/** Options of {@link createEtcdRegistry}. */
export interface EtcdRegistryOptions extends EtcdOptions {
  /** The namespace. Its keys are below `/muon/NAMESPACE/registry/`. @default {none} */
  readonly namespace?: string | undefined;
  /**
   * Returns whether this process runs until it is stopped. If so, the registry watches for changes over a connection
   * that stays open. If not, the registry polls once a second, because an open connection would keep the process from
   * exiting.
   *
   * @default {() => true}
   */
  readonly stays?: () => boolean;
  /** Receives a message when a record is invalid, or when etcd cannot be reached. @default {SILENT} */
  readonly log?: Logger;
}

/**
 * Creates a registry in etcd. Each node has a lease, which its process renews.
 *
 * @throws {TypeError} If the address is invalid.
 *
 * @example
 * ```ts
 * const registry = createEtcdRegistry({ address: "10.0.0.2:2379", fetch, clock });
 * ```
 */
export function createEtcdRegistry(options: EtcdRegistryOptions): Registry {
  checkOptionNames(options, {
    names: ["namespace", "stays", "log", "address", "username", "password", "fetch", "clock"],
    of: "createEtcdRegistry",
    takesMore: true,
  });
  const { namespace, clock, log = SILENT } = options;
  return createPolledRegistry(new EtcdBackend(options), { namespace, clock, log, poll: POLL_INTERVAL });
}

/** A node that this process has registered. */
interface RegisteredNode {
  readonly record: ServiceRecord;
  readonly lease: string;
  readonly revision: string;
  readonly ttl: number;
}

class EtcdBackend implements PolledBackend {
  readonly name = "etcd";
  readonly address: string;
  anew = false;
  readonly #client: EtcdClient;
  readonly #rootPrefix: string;
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #keepsProcessAlive: () => boolean;
  /** A cache of the records that were read, by key. */
  readonly #cachedRecords = new Map<
    string,
    { readonly revision: string; readonly record: ServiceRecord | undefined }
  >();
  readonly #registeredNodes = new Map<string, RegisteredNode>();
  #clusterId: string | undefined;
  #watchController: AbortController | undefined;

  constructor(options: EtcdRegistryOptions) {
    this.#client = new EtcdClient(options);
    this.#rootPrefix = options.namespace === undefined
      ? "/micro/registry/"
      : `/muon/${options.namespace}/registry/`;
    this.#clock = options.clock;
    this.#log = options.log ?? SILENT;
    this.#keepsProcessAlive = options.stays ?? (() => true);
    this.address = this.#client.servers;
  }

  async look(services?: ReadonlySet<string>): Promise<readonly ServiceRecord[]> {
    const prefixes = services === undefined
      ? [this.#rootPrefix]
      : [...services].map((name) => this.#prefixOf(name));
    const foundPairs: EtcdPair[] = [];
    let clusterId = this.#clusterId;
    for (let offset = 0; offset < prefixes.length; offset += READ_BATCH_SIZE) {
      const prefixRanges = prefixes.slice(offset, offset + READ_BATCH_SIZE).map((prefix) => ({ prefix }));
      const readResult = await this.#client.read(prefixRanges, { keysOnly: true });
      foundPairs.push(...readResult.pairs);
      clusterId = readResult.cluster;
    }
    this.anew = this.#clusterId !== undefined && clusterId !== this.#clusterId;
    this.#clusterId = clusterId;
    if (services === undefined) {
      const keys = new Set(foundPairs.map(({ key }) => key));
      for (const key of this.#cachedRecords.keys()) if (!keys.has(key)) this.#cachedRecords.delete(key);
    }
    const changedPairs = foundPairs.filter(({ key, revision }) =>
      this.#cachedRecords.get(key)?.revision !== revision
    );
    for (let offset = 0; offset < changedPairs.length; offset += READ_BATCH_SIZE) {
      const { pairs } = await this.#client.read(
        changedPairs.slice(offset, offset + READ_BATCH_SIZE).map(({ key }) => ({ key })),
      );
      for (const pair of pairs) {
        this.#cachedRecords.set(pair.key, { revision: pair.revision, record: this.#parseRecord(pair) });
      }
    }
    return foundPairs.flatMap(({ key }) => {
      const record = this.#cachedRecords.get(key)?.record;
      // Compare the name too, because service names that differ only in "/" and "-" share a key prefix.
      return record !== undefined && (services?.has(record.name) ?? true) ? [record] : [];
    });
  }

  async put(record: ServiceRecord, ttl: number): Promise<void> {
    for (const node of record.nodes) {
      const nodeRecord = { ...record, nodes: [node] };
      const recordBytes = utf8(JSON.stringify(nodeRecord));
      if (recordBytes.length > MAX_RECORD_BYTES) {
        throw new RangeError(
          `Record of service "${record.name}" must fit into ${MAX_RECORD_BYTES} bytes: it has ${recordBytes.length}; split the service`,
        );
      }
      const key = await this.#chooseKey(record, node);
      const previousRegistration = this.#registeredNodes.get(key);
      const canReuseLease = previousRegistration?.ttl === ttl &&
        await this.#client.keepAlive(previousRegistration.lease);
      const lease = canReuseLease ? previousRegistration.lease : await this.#client.grant(ttl);
      const revision = await this.#client.put(key, recordBytes, lease);
      this.#registeredNodes.set(key, { record: nodeRecord, lease, revision, ttl });
    }
  }

  async renew(record: ServiceRecord, ttl: number): Promise<boolean> {
    for (const node of record.nodes) {
      const key = [this.#keyOf(record, node), this.#versionedKeyOf(record, node)].find((key) => {
        const registeredNode = this.#registeredNodes.get(key);
        return registeredNode?.ttl === ttl && sameRecord(registeredNode.record, { ...record, nodes: [node] });
      });
      if (key === undefined) return false;
      const { lease, revision } = this.#registeredNodes.get(key)!;
      const { pairs: [pair] } = await this.#client.read([{ key }], { keysOnly: true });
      // Compare the revision too: a cluster member that did not respond to an earlier write may have applied that
      // outdated record since.
      if (pair?.lease !== lease || pair.revision !== revision || !await this.#client.keepAlive(lease)) {
        return false;
      }
    }
    return true;
  }

  async remove(record: ServiceRecord): Promise<void> {
    for (const node of record.nodes) {
      const keys = [this.#keyOf(record, node), this.#versionedKeyOf(record, node)];
      for (const pair of (await this.#client.read(keys.map((key) => ({ key })))).pairs) {
        const { version, nodes: [found] } = this.#parseRecord(pair) ?? { version: undefined, nodes: [] };
        const isSame = version === record.version && found?.id === node.id &&
          (node.address === "" || found.address === node.address);
        if (isSame) await this.#client.remove(pair);
        const lease = this.#registeredNodes.get(pair.key)?.lease;
        if (!isSame || lease === undefined) continue;
        this.#registeredNodes.delete(pair.key);
        // Ignore a failure, because the lease expires by itself.
        await this.#client.revoke(lease).catch(() => {});
      }
    }
  }

  watched(onChange: () => void): void {
    const { signal } = this.#watchController = new AbortController();
    void this.#followChanges(onChange, signal);
  }

  unwatched(): void {
    this.#watchController?.abort();
  }

  async #followChanges(onChange: () => void, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (this.#keepsProcessAlive() && await this.#watchUntilIdle(onChange, signal)) continue;
      await sleep(this.#clock, RETRY_DELAY, { signal, background: true }).catch(() => {});
      if (!signal.aborted) onChange();
    }
  }

  /**
   * Watches until no change has arrived for {@link WATCH_IDLE_TIMEOUT}, or until `signal` aborts. Returns `false` if
   * the watch has failed.
   */
  async #watchUntilIdle(onChange: () => void, signal: AbortSignal): Promise<boolean> {
    const idleController = new AbortController();
    const stop = () => idleController.abort();
    let timer = this.#clock.after(WATCH_IDLE_TIMEOUT, stop);
    signal.addEventListener("abort", stop);
    try {
      // Report a change even for the first response, which only confirms the watch: something may have changed before
      // the watch began.
      for await (const _ of this.#client.watch(this.#rootPrefix, idleController.signal)) {
        timer.cancel();
        timer = this.#clock.after(WATCH_IDLE_TIMEOUT, stop);
        onChange();
      }
    } catch {
      // Do not log here: the registry's reads fail too, and they log the error.
    }
    timer.cancel();
    signal.removeEventListener("abort", stop);
    return idleController.signal.aborted;
  }

  /**
   * Returns the key under which to register a node. Go Micro's keys contain no version. If the same node already serves
   * another version of the service, the version is appended to the key.
   */
  async #chooseKey(record: ServiceRecord, node: Node): Promise<string> {
    const key = this.#keyOf(record, node);
    const { pairs: [pair] } = await this.#client.read([{ key }]);
    const storedRecord = pair === undefined ? undefined : this.#parseRecord(pair);
    return storedRecord === undefined ||
        (storedRecord.name === record.name && storedRecord.version === record.version)
      ? key
      : this.#versionedKeyOf(record, node);
  }

  #parseRecord({ key, value }: EtcdPair): ServiceRecord | undefined {
    try {
      return parseRecord(JSON.parse(looseText(value)));
    } catch (error) {
      this.#log.warn("record skipped", { registry: this.name, key, reason: messageOf(error) });
      return undefined;
    }
  }

  #prefixOf(service: string): string {
    return `${this.#rootPrefix}${service.replaceAll("/", "-")}/`;
  }

  #keyOf({ name }: ServiceRecord, { id }: Node): string {
    return this.#prefixOf(name) + id.replaceAll("/", "-");
  }

  #versionedKeyOf(record: ServiceRecord, node: Node): string {
    return `${this.#keyOf(record, node)}@${encodeURIComponent(`${record.name} ${record.version}`)}`;
  }
}

/** The plugin for `--registry etcd`. The address may be a list of servers. */
export default definePlugin({
  kind: "registry",
  name: "etcd",
  namespaces: true,
  flags: ETCD_FLAGS,
  create: ({ address, namespace, options, system: { clock, platform }, log, tls, advertised }) =>
    createEtcdRegistry({
      address,
      namespace,
      username: options.etcd_username,
      password: options.etcd_password,
      fetch: fetchOf(platform, tls),
      clock,
      log,
      stays: () => advertised.address() !== undefined,
    }),
}) as Plugin<"registry", typeof ETCD_FLAGS>;

// Declaration files need these names for inferred types.
export type { EtcdOptions } from "../client/etcd.ts";
