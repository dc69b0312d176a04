/**
 * A cache for any registry. One watch serves all lookups, also while the registry is unreachable.
 *
 * @module
 */

import { messageOf, MuonError } from "../base/model/errors.ts";
import { untilAborted } from "../base/util/async.ts";
import { type Logger, SILENT } from "../base/log/log.ts";
import type { System } from "../base/system/platform.ts";
import { RecordWatch } from "../base/model/record/record_watch.ts";
import type { ServiceRecord } from "../base/model/record/record.ts";
import { checkOptionNames } from "../base/util/unknown_options.ts";
import { RecordHub } from "./internal/hub.ts";
import type { ExpiredRecords, Registry, RegistryEvent, WatchOptions } from "./registry.ts";

/** Options of {@link createCachedRegistry}. */
export interface CachedRegistryOptions {
  /** The registry to cache. The cache does not dispose it. */
  readonly registry: Registry;
  /** Clock and random numbers. */
  readonly system: Pick<System, "clock" | "random">;
  /** Logs when the registry becomes unreachable, and when it is back. @default {no log} */
  readonly log?: Logger;
}

/** A registry that reads from memory. */
export interface CachedRegistry extends Registry {
  /** How long the cached registry has been unreachable, in ms, which is the age of the records; 0: it is reachable. */
  readonly away: number;
}

/**
 * Creates a cache for a registry. The first lookup starts one watch of all services, which serves all later lookups and
 * watches. While the registry is unreachable, the cache returns the last known records and tries to watch again, with
 * backoff and jitter. A service that is missing when the registry is reachable again stays for 30 s, so that its nodes can register
 * again. Lookups before the first response wait for the registry, and fail if it is unreachable.
 *
 * Registrations go to the registry itself. A process that only calls services needs no cache: its selector already
 * caches the services that it calls.
 *
 * @example
 * ```ts
 * await using cache = createCachedRegistry({ registry, system });
 * await cache.getService("greeter"); // asks the registry
 * await cache.getService("users"); // does not
 * ```
 */
export function createCachedRegistry(options: CachedRegistryOptions): CachedRegistry {
  checkOptionNames(options, {
    names: ["registry", "system", "log"],
    of: "createCachedRegistry",
    takesMore: true,
  });
  return new Cache(options);
}

class Cache implements CachedRegistry {
  readonly name: string;
  readonly namespace: string | undefined;
  readonly #options: CachedRegistryOptions;
  readonly #hub = new RecordHub();
  #watch: RecordWatch | undefined;
  /** Resolves with the registry's first response; `undefined`: there is no watch yet, or it failed. */
  #first: Promise<void> | undefined;
  #closed = false;

  constructor(options: CachedRegistryOptions) {
    this.name = options.registry.name;
    this.namespace = options.registry.namespace;
    this.#options = options;
  }

  get address(): string | undefined {
    return this.#options.registry.address;
  }

  get identities(): readonly string[] | undefined {
    return this.#options.registry.identities;
  }

  get readOnly(): boolean | undefined {
    return this.#options.registry.readOnly;
  }

  get weighted(): boolean | undefined {
    return this.#options.registry.weighted;
  }

  get away(): number {
    return this.#watch?.away ?? 0;
  }

  get waitsForMissing(): boolean {
    return this.#options.registry.waitsForMissing === true;
  }

  whyMissing(service: string): string | undefined {
    return this.#options.registry.whyMissing?.(service);
  }

  unreadable(service?: string): string | undefined {
    return this.#options.registry.unreadable?.(service);
  }

  expired(service: string): ExpiredRecords | undefined {
    return this.#options.registry.expired?.(service);
  }

  async register(service: ServiceRecord, options: { readonly ttl: number }): Promise<void> {
    this.#open("register");
    await this.#options.registry.register(service, options);
  }

  async renew(service: ServiceRecord, options: { readonly ttl: number }): Promise<boolean> {
    this.#open("renew");
    return await this.#options.registry.renew?.(service, options) ?? false;
  }

  async deregister(service: ServiceRecord): Promise<void> {
    this.#open("deregister");
    await this.#options.registry.deregister(service);
  }

  async getService(
    name: string,
    options: { readonly signal?: AbortSignal | undefined } = {},
  ): Promise<ServiceRecord[]> {
    await this.#ready("getService", options.signal);
    return this.#hub.get(name);
  }

  async listServices(
    options: { readonly signal?: AbortSignal | undefined } = {},
  ): Promise<{ readonly name: string; readonly version: string }[]> {
    await this.#ready("listServices", options.signal);
    return this.#hub.list();
  }

  watch(options: WatchOptions = {}): AsyncIterable<RegistryEvent> {
    return this.#hub.watch(options, () => this.#begin());
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    this.#hub.close();
    await this.#watch?.[Symbol.asyncDispose]();
  }

  async #ready(doing: string, signal: AbortSignal | undefined): Promise<void> {
    this.#open(doing);
    signal?.throwIfAborted();
    const begun = this.#begin();
    await untilAborted(begun, signal);
  }

  /** Starts the watch, unless there is one; resolves when the records are known. */
  #begin(): Promise<void> {
    if (this.#first !== undefined) return this.#first;
    const { registry, system: { clock, random }, log = SILENT } = this.#options;
    this.#watch = new RecordWatch({
      registry,
      clock,
      random,
      log,
      changed: (name, records) => this.#changed(name, records),
    });
    return this.#first = this.#watch.first.catch((why) => {
      // The next lookup tries again.
      this.#first = undefined;
      throw this.#lost(why);
    });
  }

  #changed(name: string, records: readonly ServiceRecord[]): void {
    const versions = new Set(records.map(({ version }) => version));
    for (const { version } of this.#hub.get(name)) {
      if (!versions.has(version)) this.#hub.set(name, version, undefined);
    }
    for (const record of records) this.#hub.set(name, record.version, record);
  }

  #open(doing: string): void {
    if (this.#closed) throw closed(this.name, doing);
  }

  #lost(why: unknown): MuonError {
    if (this.#closed) return closed(this.name, "a question");
    if (why instanceof MuonError) return why;
    const message = why === undefined ? "its watch ended" : messageOf(why);
    return new MuonError("unavailable", `The ${this.name} registry is away: ${message}`, {
      id: "muon.registry",
      cause: why,
    });
  }
}

function closed(name: string, doing: string): MuonError {
  return new MuonError(
    "failed_precondition",
    `The cache of the ${name} registry is closed: ${doing} cannot be done`,
    {
      id: "muon.registry",
    },
  );
}
