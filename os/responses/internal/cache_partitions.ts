/**
 * Cache partitions. A partition holds the cached responses of one method, in memory or in a store.
 *
 * Each response belongs to the generation in which its load began, and an invalidation ends the generation. So a load that
 * races an invalidation cannot bring back an old value, even in a store without conditional writes.
 *
 * @module
 */

import type { Context } from "../../../runtime/base/model/context.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import type { Kv, KvOptions } from "../../store/kv.ts";
import type { Store, StoreCall } from "../../kv/stores.ts";
import { decodeStoredValue, encodeStoredValue } from "./response.ts";

/** The name of the store bucket that holds cached responses. */
export const CACHE_BUCKET = "muon.cache";

/** The longest time that a call waits for the store before it continues without the cache, in ms. */
export const CACHE_STORE_TIMEOUT = 1_000;
/** Memory that an entry needs besides its response, in bytes. */
const ENTRY_OVERHEAD_BYTES = 256;

/** The result of looking up a key in a cache partition. */
export interface CacheLookupResult {
  /** The partition's current generation, which changes with each invalidation. */
  readonly generation: string;
  /** The encoded response, if one is cached that has neither expired nor been invalidated. */
  readonly response?: Uint8Array | undefined;
}

/** The parts of a call or an event that a store operation needs. */
type StoreCallInfo = Pick<StoreCall, "remaining" | "service" | "span">;

/** A cache partition, which holds the cached responses of one method. */
export interface CachePartition {
  /** Looks up a response. */
  get(key: string, context: Context): CacheLookupResult | Promise<CacheLookupResult>;
  /** Caches a response, unless it is too large. */
  set(
    key: string,
    loaded: CacheLookupResult & { readonly response: Uint8Array },
    context: Context,
  ): void | Promise<void>;
  /** Invalidates all responses by ending the current generation. */
  clear(call: StoreCallInfo): void | Promise<void>;
}

/** The limits of a cache partition: the lifetime of a response in ms (`ttl`), and the size limit (`maxBytes`). */
export type CachePartitionLimits = Readonly<Record<"ttl" | "maxBytes", number>>;

/**
 * A cache partition in memory. It evicts the least recently used responses when their total size exceeds the limit. It
 * holds only data.
 */
export class MemoryCachePartition implements CachePartition {
  readonly #clock: Clock;
  readonly #limits: CachePartitionLimits;
  /** The cached responses, least recently used first. */
  readonly #entries = new Map<string, { readonly response: Uint8Array; readonly expires: number }>();
  #usedBytes = 0;
  #generation = 0;

  constructor(clock: Clock, limits: CachePartitionLimits) {
    this.#clock = clock;
    this.#limits = limits;
  }

  get(key: string): CacheLookupResult {
    const generation = String(this.#generation);
    const entry = this.#entries.get(key);
    if (entry === undefined || entry.expires <= this.#clock.now()) return { generation };
    this.#entries.delete(key);
    this.#entries.set(key, entry);
    return { generation, response: entry.response };
  }

  set(key: string, { generation, response }: CacheLookupResult & { readonly response: Uint8Array }): void {
    const { ttl, maxBytes } = this.#limits;
    if (generation !== String(this.#generation) || response.length + ENTRY_OVERHEAD_BYTES > maxBytes) return;
    const now = this.#clock.now();
    this.#delete(key);
    this.#entries.set(key, { response, expires: now + ttl });
    this.#usedBytes += response.length + ENTRY_OVERHEAD_BYTES;
    for (const [oldestKey, { expires }] of this.#entries) {
      if (this.#usedBytes <= maxBytes && expires > now) break;
      this.#delete(oldestKey);
    }
  }

  clear(): void {
    this.#generation++;
    this.#entries.clear();
    this.#usedBytes = 0;
  }

  #delete(key: string): void {
    const entry = this.#entries.get(key);
    if (this.#entries.delete(key)) this.#usedBytes -= entry!.response.length + ENTRY_OVERHEAD_BYTES;
  }
}

/** The store entry of a cached response. It has its own `expires`, because some stores retain entries beyond their ttl. */
type StoredCacheEntry = CacheLookupResult & { readonly expires: number };

/**
 * A cache partition in a store. It needs only `get` and unconditional writes, and tolerates the loss of any entry.
 * `contributing/stored_formats.md` describes the entries.
 */
export class StoreCachePartition implements CachePartition {
  readonly store: Store;
  readonly #system: System;
  readonly #options: CachePartitionLimits & { readonly method: string };

  constructor(store: Store, system: System, options: CachePartitionLimits & { readonly method: string }) {
    this.store = store;
    this.#system = system;
    this.#options = options;
  }

  get(key: string, context: Context): Promise<CacheLookupResult> {
    const partitionKey = this.#partitionKeyOf(context);
    return this.store.use(
      async (kv, options) => {
        const [generationEntry, entry] = await Promise.all([
          kv.get(partitionKey),
          kv.get(`${partitionKey}/${key}`),
        ]);
        if (generationEntry === undefined) return await this.#beginGeneration(partitionKey, kv, options);
        const { generation } = decodeStoredValue<CacheLookupResult>(generationEntry.value);
        const storedEntry = entry && decodeStoredValue<StoredCacheEntry>(entry.value);
        return storedEntry?.generation === generation && storedEntry.expires > this.#system.clock.wall()
          ? storedEntry
          : { generation };
      },
      withCacheStoreTimeout(context),
      `get ${CACHE_BUCKET}`,
    );
  }

  async set(
    key: string,
    loaded: CacheLookupResult & { readonly response: Uint8Array },
    context: Context,
  ): Promise<void> {
    const { ttl, maxBytes } = this.#options;
    const value = encodeStoredValue(
      { ...loaded, expires: this.#system.clock.wall() + ttl } satisfies StoredCacheEntry,
    );
    if (value.length > Math.min(maxBytes, (await this.store.open()).can.maxValue)) return;
    const step = { key: `${this.#partitionKeyOf(context)}/${key}`, value, ttl };
    await this.store.use(
      (kv, options) => kv.commit([step], options),
      withCacheStoreTimeout(context),
      `set ${CACHE_BUCKET}`,
    );
  }

  async clear(call: StoreCallInfo): Promise<void> {
    const step = { key: this.#partitionKeyOf(call), value: null };
    await this.store.use((kv, options) => kv.commit([step], options), call, `delete ${CACHE_BUCKET}`);
  }

  /** Begins a generation. Concurrent calls end up with the same generation, so that they share a load. */
  async #beginGeneration(key: string, kv: Kv, options: KvOptions): Promise<CacheLookupResult> {
    const value = encodeStoredValue({ generation: uuid(this.#system.entropy) } satisfies CacheLookupResult);
    await kv.commit([kv.can.conditional === false ? { key, value } : { key, value, revision: 0 }], options);
    return decodeStoredValue<CacheLookupResult>((await kv.get(key, options))?.value ?? value);
  }

  #partitionKeyOf({ service }: StoreCallInfo): string {
    return `${CACHE_BUCKET}/${service}/${this.#options.method}`;
  }
}

/**
 * Returns the call with a shorter timeout for a store operation, so that at least half of the call's time is left for
 * the handler.
 */
export function withCacheStoreTimeout(call: StoreCall): StoreCallInfo {
  return {
    service: call.service,
    span: call.span,
    remaining: () => Math.min(CACHE_STORE_TIMEOUT, call.remaining() / 2),
  };
}
