/**
 * The `memory` registry: for one process, and for tests that simulate several.
 *
 * @module
 */

import { type Clock, MAX_DELAY, type Timer } from "../../base/system/clock.ts";
import { MuonError } from "../../base/model/errors.ts";
import { type Logger, SILENT } from "../../base/log/log.ts";
import type { System } from "../../base/system/platform.ts";
import { hasSameHead, mergeRecords, sameNode } from "../../base/model/record/record_set.ts";
import type { Node, ServiceRecord } from "../../base/model/record/record.ts";
import { checkOptionNames } from "../../base/util/unknown_options.ts";
import { RecordHub } from "../internal/hub.ts";
import { checkDeregistration, checkRegistration, SHARED_ID } from "../internal/registration.ts";
import type { Registry, RegistryEvent, WatchOptions } from "../registry.ts";
import { definePlugin, type Plugin } from "../../plugin/plugin.ts";
import { sharedBy } from "../../base/util/shared.ts";
import { nameIn, type SeesNamespaces } from "../../base/system/namespace.ts";

interface Entry {
  /** The record with this node alone. */
  readonly record: ServiceRecord;
  expires: number;
}

/** The nodes of a service in one version. */
interface Group {
  readonly nodes: Map<string, Entry>;
  /** Whether all nodes have the same metadata of the service, and share one list of endpoints. */
  alike: boolean;
}

/**
 * What one or more memory registries hold. Registries that share one see each other's records, as processes that
 * share a backend do.
 *
 * @example
 * ```ts
 * const store = new MemoryRegistryStore(system.clock);
 * const here = createMemoryRegistry({ system, store });
 * const there = createMemoryRegistry({ system, store });
 * ```
 */
export class MemoryRegistryStore {
  readonly #clock: Clock;
  readonly #groups = new Map<string, Group>();
  readonly #hub = new RecordHub();
  #open = 0;
  #timer: Timer | undefined;
  #due = Infinity;

  /**
   * A store without records.
   *
   * @param clock Tells when nodes expire.
   */
  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Opens the store for a registry, until the result is disposed. While no registry is open, no timer runs. */
  attach(): Disposable {
    this.#open++;
    this.#sweep();
    this.#schedule();
    return {
      [Symbol.dispose]: () => {
        this.#open--;
        this.#schedule();
      },
    };
  }

  /** The records that are alive, and the watches on them. */
  get hub(): RecordHub {
    return this.#hub;
  }

  /** Adds or replaces the record's nodes for `ttl` ms. */
  put(record: ServiceRecord, ttl: number): void {
    const key = keyOf(record);
    let group = this.#groups.get(key);
    if (group === undefined) this.#groups.set(key, group = { nodes: new Map(), alike: true });
    const [known] = group.nodes.values();
    const alike = group.alike && (known === undefined || hasSameHead(known.record, record));
    // All nodes alike share one list of endpoints, and one that comes or goes changes nothing but itself.
    const head = alike && known !== undefined ? known.record : record;
    const expires = this.#clock.now() + ttl;
    for (const node of record.nodes) {
      const before = group.nodes.get(node.id)?.record.nodes[0];
      group.nodes.set(node.id, { record: { ...head, nodes: [node] }, expires });
      if (!alike || known === undefined || before !== undefined && sameNode(before, node)) continue;
      const type = before === undefined ? "create" : "update";
      this.#hub.apply({ type, service: { ...head, nodes: [node] } });
    }
    if (!alike || known === undefined) this.#merge(record);
    if (expires < this.#due) this.#schedule();
  }

  /** Keeps the record's nodes alive for `ttl` ms; `false` if they are not registered as they are. */
  renew(record: ServiceRecord, ttl: number): boolean {
    const group = this.#groups.get(keyOf(record));
    const now = this.#clock.now();
    const entries: Entry[] = [];
    for (const node of record.nodes) {
      const entry = group?.nodes.get(node.id);
      if (entry === undefined || entry.expires <= now || !sameNode(entry.record.nodes[0]!, node)) {
        return false;
      }
      entries.push(entry);
    }
    for (const entry of entries) entry.expires = now + ttl;
    if (now + ttl < this.#due) this.#schedule();
    return true;
  }

  /** Whether a node is registered at another address. */
  isAnothers(record: ServiceRecord, { id, address }: Node): boolean {
    const known = this.#groups.get(keyOf(record))?.nodes.get(id)?.record.nodes[0];
    return known !== undefined && address !== "" && known.address !== address;
  }

  /** Removes the record's nodes, except those that are now registered at another address. */
  remove(record: ServiceRecord): void {
    this.#delete(record, record.nodes.filter((node) => !this.isAnothers(record, node)));
  }

  #delete(record: Pick<ServiceRecord, "name" | "version">, nodes: readonly Node[]): void {
    const key = keyOf(record);
    const group = this.#groups.get(key);
    if (group === undefined) return;
    const gone: Entry[] = [];
    for (const { id } of nodes) {
      const entry = group.nodes.get(id);
      if (entry === undefined) continue;
      gone.push(entry);
      group.nodes.delete(id);
    }
    if (gone.length === 0) return;
    if (group.nodes.size === 0) this.#groups.delete(key);
    if (group.alike) {
      const nodes = gone.map(({ record }) => record.nodes[0]!);
      this.#hub.apply({ type: "delete", service: { ...gone[0]!.record, nodes } });
    } else this.#merge(record);
  }

  /** Merges all nodes of a service in one version, which may list different endpoints. */
  #merge({ name, version }: Pick<ServiceRecord, "name" | "version">): void {
    const group = this.#groups.get(keyOf({ name, version }));
    const records = [...group?.nodes.values() ?? []].map(({ record }) => record);
    const [merged] = mergeRecords(records);
    if (group !== undefined) group.alike = records.every((record) => hasSameHead(record, records[0]!));
    this.#hub.set(name, version, merged);
  }

  #sweep(): void {
    const now = this.#clock.now();
    for (const { nodes } of [...this.#groups.values()]) {
      const expired = [...nodes.values()].filter(({ expires }) => expires <= now).map(({ record }) => record);
      if (expired.length > 0) this.#delete(expired[0]!, expired.map(({ nodes }) => nodes[0]!));
    }
  }

  #schedule(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#due = Infinity;
    if (this.#open === 0) return;
    for (const { nodes } of this.#groups.values()) {
      for (const { expires } of nodes.values()) this.#due = Math.min(this.#due, expires);
    }
    if (this.#due === Infinity) return;
    const delay = Math.min(MAX_DELAY, Math.max(0, this.#due - this.#clock.now()));
    this.#timer = this.#clock.after(delay, () => {
      this.#sweep();
      this.#schedule();
    });
  }
}

/** Options of {@link createMemoryRegistry}. */
export interface MemoryRegistryOptions {
  /** Time. */
  readonly system: Pick<System, "clock">;
  /** Its records, to share them with other registries. @default {a store of its own} */
  readonly store?: MemoryRegistryStore;
  /** Logs when two services use one node id. @default {no log} */
  readonly log?: Logger;
}

/**
 * Creates a registry in this process. Disposing it ends its watches. Its nodes stay in the store until they expire, as
 * those of a process that died.
 *
 * @example
 * ```ts
 * await using registry = createMemoryRegistry({ system });
 * await registry.register(record, { ttl: 60_000 });
 * await registry.getService("greeter");
 * ```
 */
export function createMemoryRegistry(options: MemoryRegistryOptions): Registry {
  checkOptionNames(options, {
    names: ["system", "store", "log"],
    of: "createMemoryRegistry",
    takesMore: true,
  });
  const { system, store = new MemoryRegistryStore(system.clock), log = SILENT } = options;
  return new MemoryRegistry(store, log);
}

class MemoryRegistry implements Registry {
  readonly name = "memory";
  readonly #store: MemoryRegistryStore;
  readonly #attachment: Disposable;
  readonly #ending = new AbortController();
  readonly #log: Logger;
  /** Addresses of the nodes that were registered here; empty once another service was seen to have the id. */
  readonly #mine = new Map<string, string>();

  constructor(store: MemoryRegistryStore, log: Logger) {
    this.#store = store;
    this.#log = log;
    this.#attachment = store.attach();
  }

  async register(service: ServiceRecord, { ttl }: { readonly ttl: number }): Promise<void> {
    this.#open("register");
    await undefined;
    const record = checkRegistration(service, ttl);
    for (const node of record.nodes) {
      const key = nodeKeyOf(record, node);
      const mine = this.#mine.get(key);
      if (mine === undefined) this.#mine.set(key, node.address);
      else if (mine === node.address && this.#store.isAnothers(record, node)) {
        this.#mine.set(key, "");
        this.#log.warn(SHARED_ID, { service: record.name, id: node.id });
      }
    }
    this.#store.put(record, ttl);
  }

  async renew(service: ServiceRecord, { ttl }: { readonly ttl: number }): Promise<boolean> {
    this.#open("renew");
    await undefined;
    return this.#store.renew(checkRegistration(service, ttl), ttl);
  }

  async deregister(service: ServiceRecord): Promise<void> {
    this.#open("deregister");
    await undefined;
    const record = checkDeregistration(service);
    for (const node of record.nodes) this.#mine.delete(nodeKeyOf(record, node));
    this.#store.remove(record);
  }

  async getService(
    name: string,
    options: { readonly signal?: AbortSignal | undefined } = {},
  ): Promise<ServiceRecord[]> {
    this.#open("getService");
    options.signal?.throwIfAborted();
    await undefined;
    return this.#store.hub.get(name);
  }

  async listServices(
    options: { readonly signal?: AbortSignal | undefined } = {},
  ): Promise<{ readonly name: string; readonly version: string }[]> {
    this.#open("listServices");
    options.signal?.throwIfAborted();
    await undefined;
    return this.#store.hub.list();
  }

  watch(options: WatchOptions = {}): AsyncIterable<RegistryEvent> {
    return {
      [Symbol.asyncIterator]: () => {
        this.#open("watch");
        const ending = this.#ending.signal;
        const signal = options.signal === undefined ? ending : AbortSignal.any([options.signal, ending]);
        return this.#store.hub.watch({ ...options, signal })[Symbol.asyncIterator]();
      },
    };
  }

  [Symbol.asyncDispose](): Promise<void> {
    if (!this.#ending.signal.aborted) this.#attachment[Symbol.dispose]();
    this.#ending.abort();
    return Promise.resolve();
  }

  #open(doing: string): void {
    if (!this.#ending.signal.aborted) return;
    throw new MuonError("failed_precondition", `The memory registry is closed: ${doing} cannot be done`, {
      id: "muon.registry",
    });
  }
}

function keyOf({ name, version }: Pick<ServiceRecord, "name" | "version">): string {
  return JSON.stringify([name, version]);
}

function nodeKeyOf({ name, version }: ServiceRecord, { id }: Node): string {
  return JSON.stringify([name, version, id]);
}

/** `--registry memory`. All services of a process share one store. */
export default /* @__PURE__ */ definePlugin({
  kind: "registry",
  name: "memory",
  namespaces: true,
  create({ system, log, namespace }) {
    const store = sharedBy(
      system.clock,
      nameIn(namespace, "store"),
      () => new MemoryRegistryStore(system.clock),
    );
    const stores = sharedBy(system.clock, "stores of all namespaces", () => new Set<MemoryRegistryStore>())
      .add(store);
    const sees: SeesNamespaces = {
      hasOtherNamespaces: () =>
        Promise.resolve([...stores].some((other) => other !== store && other.hub.list().length > 0)),
    };
    return Object.assign(createMemoryRegistry({ system, log, store }), sees);
  },
}) as Plugin<"registry", Record<never, never>>;
