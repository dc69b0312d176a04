/**
 * The `etcd` registry, in Go Micro's format: `/micro/registry/SERVICE/NODE` holds the service with that one node, as
 * JSON. muon's and Go Micro's services find each other there.
 *
 * @module
 */

import { messageOf } from "../../../runtime/model/errors.ts";
import {
  type Node,
  parseRecord,
  sameRecord,
  type ServiceRecord,
} from "../../../runtime/model/record/record.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import { fetchOf } from "../../../runtime/system/fetch.ts";
import { type Logger, SILENT } from "../../../runtime/system/log.ts";
import { looseText, utf8 } from "../../../runtime/util/bytes.ts";
import { warnOfNames } from "../../../runtime/util/unknown_options.ts";
import { ETCD_FLAGS, EtcdClient, type EtcdOptions, type EtcdPair } from "../client/etcd.ts";
import { createPolledRegistry, type PolledBackend } from "../../../runtime/registry/polled.ts";
import type { Registry } from "../../../runtime/registry/registry.ts";

/** Keys that are read at once. etcd allows 128 operations in a transaction by default. */
const WIDTH = 100;
/** Largest record, in bytes. etcd takes requests of 1.5 MiB, in which values are base64. */
const MAX_RECORD = 1_000_000;
/** Time between two reads while etcd reports changes, in ms: in case that it does not. */
const POLL = 30_000;
/** Time between two reads while it cannot report them, and between two attempts to connect, in ms. */
const RETRY = 1_000;
/** How long a watch stays without a change, in ms. Then it moves to a new connection, in case its member has gone silent. */
const QUIET = 8_000;

/** Options of {@link createEtcdRegistry}. */
export interface EtcdRegistryOptions extends EtcdOptions {
  /** Its keys are below `/muon/NAMESPACE/registry/`. @default {none} */
  readonly namespace?: string | undefined;
  /**
   * Whether this process runs until it is stopped. If so, etcd reports changes over a connection that stays open, and
   * would keep any other process from ending. If not, the registry reads once a second.
   *
   * @default {() => true}
   */
  readonly stays?: () => boolean;
  /** Logs invalid records, and when etcd cannot be reached. @default {SILENT} */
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
  warnOfNames(options, {
    names: ["namespace", "stays", "log", "address", "username", "password", "fetch", "clock"],
    of: "createEtcdRegistry",
    takesMore: true,
  });
  const { namespace, clock, log = SILENT } = options;
  return createPolledRegistry(new EtcdBackend(options), { namespace, clock, log, poll: POLL });
}

/** A node that this process has registered. */
interface Own {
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
  readonly #root: string;
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #stays: () => boolean;
  /** The records that were read, by key. */
  readonly #known = new Map<
    string,
    { readonly revision: string; readonly record: ServiceRecord | undefined }
  >();
  readonly #own = new Map<string, Own>();
  #cluster: string | undefined;
  #following: AbortController | undefined;

  constructor(options: EtcdRegistryOptions) {
    this.#client = new EtcdClient(options);
    this.#root = options.namespace === undefined
      ? "/micro/registry/"
      : `/muon/${options.namespace}/registry/`;
    this.#clock = options.clock;
    this.#log = options.log ?? SILENT;
    this.#stays = options.stays ?? (() => true);
    this.address = this.#client.servers;
  }

  async look(services?: ReadonlySet<string>): Promise<readonly ServiceRecord[]> {
    const ranges = services === undefined ? [this.#root] : [...services].map((name) => this.#prefixOf(name));
    const found: EtcdPair[] = [];
    let cluster = this.#cluster;
    for (let at = 0; at < ranges.length; at += WIDTH) {
      const part = ranges.slice(at, at + WIDTH).map((prefix) => ({ prefix }));
      const read = await this.#client.read(part, { keysOnly: true });
      found.push(...read.pairs);
      cluster = read.cluster;
    }
    this.anew = this.#cluster !== undefined && cluster !== this.#cluster;
    this.#cluster = cluster;
    if (services === undefined) {
      const keys = new Set(found.map(({ key }) => key));
      for (const key of this.#known.keys()) if (!keys.has(key)) this.#known.delete(key);
    }
    const changed = found.filter(({ key, revision }) => this.#known.get(key)?.revision !== revision);
    for (let at = 0; at < changed.length; at += WIDTH) {
      const { pairs } = await this.#client.read(changed.slice(at, at + WIDTH).map(({ key }) => ({ key })));
      for (const pair of pairs) {
        this.#known.set(pair.key, { revision: pair.revision, record: this.#parse(pair) });
      }
    }
    return found.flatMap(({ key }) => {
      const record = this.#known.get(key)?.record;
      // Names that differ only in "/" and "-" share a prefix.
      return record !== undefined && (services?.has(record.name) ?? true) ? [record] : [];
    });
  }

  async put(record: ServiceRecord, ttl: number): Promise<void> {
    for (const node of record.nodes) {
      const own = { ...record, nodes: [node] };
      const value = utf8(JSON.stringify(own));
      if (value.length > MAX_RECORD) {
        throw new RangeError(
          `Record of service "${record.name}" must fit into ${MAX_RECORD} bytes: it has ${value.length}; split the service`,
        );
      }
      const key = await this.#keyFor(record, node);
      const before = this.#own.get(key);
      const isAlive = before?.ttl === ttl && await this.#client.keepAlive(before.lease);
      const lease = isAlive ? before.lease : await this.#client.grant(ttl);
      const revision = await this.#client.put(key, value, lease);
      this.#own.set(key, { record: own, lease, revision, ttl });
    }
  }

  async renew(record: ServiceRecord, ttl: number): Promise<boolean> {
    for (const node of record.nodes) {
      const key = [this.#keyOf(record, node), this.#secondKeyOf(record, node)].find((key) => {
        const own = this.#own.get(key);
        return own?.ttl === ttl && sameRecord(own.record, { ...record, nodes: [node] });
      });
      if (key === undefined) return false;
      const { lease, revision } = this.#own.get(key)!;
      const { pairs: [pair] } = await this.#client.read([{ key }], { keysOnly: true });
      // A member that was silent may since have written an earlier record.
      if (pair?.lease !== lease || pair.revision !== revision || !await this.#client.keepAlive(lease)) {
        return false;
      }
    }
    return true;
  }

  async remove(record: ServiceRecord): Promise<void> {
    for (const node of record.nodes) {
      const keys = [this.#keyOf(record, node), this.#secondKeyOf(record, node)];
      for (const pair of (await this.#client.read(keys.map((key) => ({ key })))).pairs) {
        const { version, nodes: [found] } = this.#parse(pair) ?? { version: undefined, nodes: [] };
        const isSame = version === record.version && found?.id === node.id &&
          (node.address === "" || found.address === node.address);
        if (isSame) await this.#client.remove(pair);
        const lease = this.#own.get(pair.key)?.lease;
        if (!isSame || lease === undefined) continue;
        this.#own.delete(pair.key);
        // It would expire by itself.
        await this.#client.revoke(lease).catch(() => {});
      }
    }
  }

  watched(changed: () => void): void {
    const { signal } = this.#following = new AbortController();
    void this.#follow(changed, signal);
  }

  unwatched(): void {
    this.#following?.abort();
  }

  async #follow(changed: () => void, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (this.#stays() && await this.#watchUntilQuiet(changed, signal)) continue;
      await sleep(this.#clock, RETRY, { signal, background: true }).catch(() => {});
      if (!signal.aborted) changed();
    }
  }

  /** Returns `false` if the watch has failed. */
  async #watchUntilQuiet(changed: () => void, signal: AbortSignal): Promise<boolean> {
    const quiet = new AbortController();
    const stop = () => quiet.abort();
    let timer = this.#clock.after(QUIET, stop);
    signal.addEventListener("abort", stop);
    try {
      // The first response says that the watch has begun: something may have changed before.
      for await (const _ of this.#client.watch(this.#root, quiet.signal)) {
        timer.cancel();
        timer = this.#clock.after(QUIET, stop);
        changed();
      }
    } catch {
      // Reads fail, too, and log that.
    }
    timer.cancel();
    signal.removeEventListener("abort", stop);
    return quiet.signal.aborted;
  }

  /**
   * Returns the key for a node. Go Micro's keys have no version. If the same node already serves another version of the
   * service, the key gets one.
   */
  async #keyFor(record: ServiceRecord, node: Node): Promise<string> {
    const key = this.#keyOf(record, node);
    const { pairs: [pair] } = await this.#client.read([{ key }]);
    const there = pair === undefined ? undefined : this.#parse(pair);
    return there === undefined || (there.name === record.name && there.version === record.version)
      ? key
      : this.#secondKeyOf(record, node);
  }

  #parse({ key, value }: EtcdPair): ServiceRecord | undefined {
    try {
      return parseRecord(JSON.parse(looseText(value)));
    } catch (error) {
      this.#log.warn("record skipped", { registry: this.name, key, reason: messageOf(error) });
      return undefined;
    }
  }

  #prefixOf(service: string): string {
    return `${this.#root}${service.replaceAll("/", "-")}/`;
  }

  #keyOf({ name }: ServiceRecord, { id }: Node): string {
    return this.#prefixOf(name) + id.replaceAll("/", "-");
  }

  #secondKeyOf(record: ServiceRecord, node: Node): string {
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
