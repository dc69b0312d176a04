/**
 * Caches the service records that an isolate has looked up. Nothing can watch a registry between requests, so each
 * request gets a view of this cache, and refreshes the cache for later requests.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import type { Registry, RegistryEvent, WatchOptions } from "../../../runtime/registry/registry.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import type { EdgeOsClient } from "./os_client.ts";
import type { WaitUntil } from "../invocation.ts";

/** How long cached records are used without reading the registry again, in ms. */
export const LOOKUP_REFRESH_INTERVAL = 5_000;
/**
 * How long cached records are used without a new read after a call to the service has failed, in ms. This is shorter,
 * because the node may no longer be ready.
 */
const REFRESH_INTERVAL_AFTER_FAILURE = 1_000;
/**
 * The age up to which cached records are still used while they are read again in the background, in ms. Older records
 * are used only if the registry is unreachable.
 */
export const MAX_LOOKUP_AGE = 60_000;
/**
 * How long a request with outdated records waits for a read that another request has started, in ms from the start of
 * that read.
 */
const SHARED_READ_TIMEOUT = 1_000;
/** The maximum number of services whose records are cached. */
const MAX_CACHED_SERVICES = 1_000;

/** Options of {@link LookupCache}. */
export interface LookupCacheOptions {
  /** The registry, or `undefined` if there is none. */
  readonly registry: Registry | undefined;
  /** Why the chosen registry could not be created. */
  readonly problem: string | undefined;
  /**
   * Returns the records of a service that this module serves itself, and that is called without the network. Returns an
   * empty list for any other name.
   */
  readonly own: (name: string) => ServiceRecord[];
  /** Finds the services of `muon os` that are called at the registry's URL instead of their registered addresses. */
  readonly os: Pick<EdgeOsClient, "find">;
  /** The clock. */
  readonly clock: Clock;
  /** The logger. */
  readonly log: Logger;
}

interface CacheEntry {
  readonly records: ServiceRecord[];
  /** When the records were read, by the monotonic clock. */
  readonly readAt: number;
  /** When the latest read of the registry was started. */
  readStartedAt: number;
  /** Whether a call to the service has failed since the latest read was started. */
  hasFailed?: boolean;
  /** The result of the latest read, or the cached records if that read has failed. */
  latestRead?: Promise<ServiceRecord[]>;
}

/** Caches the records of services. */
export class LookupCache {
  readonly #options: LookupCacheOptions;
  readonly #cache = new Map<string, CacheEntry>();

  constructor(options: LookupCacheOptions) {
    this.#options = options;
  }

  /** Returns a registry for one request. Its watches poll the cache, while `getService` queries the real registry. */
  view(waitUntil: WaitUntil): Registry {
    const { registry: realRegistry } = this.#options;
    return {
      name: realRegistry?.name ?? "none",
      namespace: realRegistry?.namespace,
      address: realRegistry?.address,
      readOnly: realRegistry?.readOnly,
      weighted: realRegistry?.weighted,
      register: async (record, options) => await this.#requireRegistry(record.name).register(record, options),
      deregister: async (record) => await this.#requireRegistry(record.name).deregister(record),
      getService: async (name, { signal } = {}) =>
        this.#localRecordsOf(name) ?? await untilAborted(this.#readRecords(name, waitUntil), signal),
      listServices: async (options) => await realRegistry?.listServices(options) ?? [],
      watch: (options = {}) =>
        options.service === undefined
          ? this.#requireRegistry("*").watch(options)
          : this.#watch(options, waitUntil),
      [Symbol.asyncDispose]: () => Promise.resolve(),
    };
  }

  /** Returns the records of a service, from the cache if the cached records are recent enough. */
  async find(name: string, waitUntil: WaitUntil): Promise<ServiceRecord[]> {
    const localRecords = this.#localRecordsOf(name);
    if (localRecords !== undefined) return localRecords;
    const { clock, log } = this.#options;
    const cacheEntry = this.#cache.get(name);
    if (cacheEntry === undefined || cacheEntry.records.length === 0) {
      return await this.#readRecords(name, waitUntil);
    }
    const now = clock.now();
    const isUsable = now - cacheEntry.readAt < MAX_LOOKUP_AGE;
    const refreshInterval = cacheEntry.hasFailed ? REFRESH_INTERVAL_AFTER_FAILURE : LOOKUP_REFRESH_INTERVAL;
    if (now - cacheEntry.readStartedAt < refreshInterval) {
      return isUsable ? cacheEntry.records : await this.#awaitSharedRead(cacheEntry);
    }
    cacheEntry.readStartedAt = now;
    cacheEntry.hasFailed = false;
    cacheEntry.latestRead = this.#readRecords(name, waitUntil).catch((error) => {
      log.warn("registry is unreachable; known nodes are kept", { service: name, error });
      return cacheEntry.records;
    });
    return isUsable ? cacheEntry.records : await cacheEntry.latestRead;
  }

  /** Records that a call to a service has failed, so that the service's records are read again sooner. */
  callFailed(name: string): void {
    const cacheEntry = this.#cache.get(name);
    if (cacheEntry !== undefined) cacheEntry.hasFailed = true;
  }

  /**
   * Waits briefly for the read that another request has started, and falls back to the cached records. With a long
   * wait, an unresponsive registry would stall every request.
   */
  async #awaitSharedRead(
    { records, readStartedAt, latestRead }: CacheEntry,
  ): Promise<ServiceRecord[]> {
    const { clock } = this.#options;
    const remainingMs = readStartedAt + SHARED_READ_TIMEOUT - clock.now();
    if (remainingMs <= 0) return records;
    const fallbackResolvers = Promise.withResolvers<ServiceRecord[]>();
    const timer = clock.after(remainingMs, () => fallbackResolvers.resolve(records));
    return await Promise.race([latestRead!, fallbackResolvers.promise]).finally(() => timer.cancel());
  }

  async *#watch(
    { service, signal }: WatchOptions,
    waitUntil: WaitUntil,
  ): AsyncGenerator<RegistryEvent, void> {
    for (let lastYielded; !signal?.aborted;) {
      const services = await this.find(service!, waitUntil);
      if (services !== lastYielded) yield { type: "sync", services: lastYielded = services };
      await sleep(this.#options.clock, LOOKUP_REFRESH_INTERVAL, { signal, background: true }).catch(() => {});
    }
  }

  /**
   * Reads the records of a service and caches them. The request is kept alive until the read has ended, because the
   * registry client may share the read with other requests.
   */
  #readRecords(name: string, waitUntil: WaitUntil): Promise<ServiceRecord[]> {
    const registry = this.#requireRegistry(name);
    const pendingLookup = this.#options.os.find(name).then((found) => found ?? registry.getService(name));
    const pendingRead = pendingLookup.then((records) => {
      const readAt = this.#options.clock.now();
      if (this.#cache.size >= MAX_CACHED_SERVICES) this.#cache.clear();
      this.#cache.set(name, { records, readAt, readStartedAt: readAt });
      return records;
    });
    waitUntil(pendingRead.catch(() => {}));
    return pendingRead;
  }

  #localRecordsOf(name: string): ServiceRecord[] | undefined {
    const localRecords = this.#options.own(name);
    return localRecords.length > 0 ? localRecords : undefined;
  }

  #requireRegistry(service: string): Registry {
    const { registry, problem } = this.#options;
    if (registry !== undefined) return registry;
    const reason = problem ??
      'edge was given no registry. Give it MUON_REGISTRY or the option "registry", or the call the option "address"';
    throw new MuonError("failed_precondition", reason, {
      id: "muon.selector",
      where: { service },
      notProcessed: true,
    });
  }
}
