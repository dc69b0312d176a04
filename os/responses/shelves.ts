/**
 * Cache partitions. A partition holds the cached responses of one method, in memory or in a store.
 *
 * Each response belongs to the generation in which its load began, and an invalidation ends the generation. So a load that
 * races an invalidation cannot bring back an old value, even in a store without conditional writes.
 *
 * @module
 */

import type { Context } from "../../runtime/model/context.ts";
import type { Clock } from "../../runtime/system/clock.ts";
import { uuid } from "../../runtime/system/entropy.ts";
import type { System } from "../../runtime/system/platform.ts";
import type { Kv, KvOptions } from "../store/kv.ts";
import type { Store, StoreCall } from "../kv/stores.ts";
import { decode, encode } from "./response.ts";

/** The name of the store bucket that holds cached responses. */
export const BUCKET = "muon.cache";

/** The longest time that a call waits for the store before it continues without the cache, in ms. */
export const STORE_WAIT = 1_000;
/** Memory that an entry needs besides its response, in bytes. */
const ENTRY_OVERHEAD_BYTES = 256;

/** The result of looking up a key in a cache partition. */
export interface Found {
  /** The partition's current generation, which changes with each invalidation. */
  readonly generation: string;
  /** The encoded response, if one is cached that has neither expired nor been invalidated. */
  readonly response?: Uint8Array | undefined;
}

/** The parts of a call or an event that a store operation needs. */
type StoreCallInfo = Pick<StoreCall, "remaining" | "service" | "span">;

/** A cache partition, which holds the cached responses of one method. */
export interface Shelf {
  /** Looks up a response. */
  get(key: string, context: Context): Found | Promise<Found>;
  /** Caches a response, unless it is too large. */
  set(key: string, loaded: Found & { readonly response: Uint8Array }, context: Context): void | Promise<void>;
  /** Invalidates all responses by ending the current generation. */
  clear(call: StoreCallInfo): void | Promise<void>;
}

/** The limits of a cache partition: the lifetime of a response in ms (`ttl`), and the size limit (`maxBytes`). */
export type ShelfLimits = Readonly<Record<"ttl" | "maxBytes", number>>;

/**
 * A cache partition in memory. It evicts the least recently used responses when their total size exceeds the limit. It
 * holds only data.
 */
export class MemoryShelf implements Shelf {
  readonly #clock: Clock;
  readonly #limits: ShelfLimits;
  /** The cached responses, least recently used first. */
  readonly #entries = new Map<string, { readonly response: Uint8Array; readonly expires: number }>();
  #usedBytes = 0;
  #generation = 0;

  constructor(clock: Clock, limits: ShelfLimits) {
    this.#clock = clock;
    this.#limits = limits;
  }

  get(key: string): Found {
    const generation = String(this.#generation);
    const entry = this.#entries.get(key);
    if (entry === undefined || entry.expires <= this.#clock.now()) return { generation };
    this.#entries.delete(key);
    this.#entries.set(key, entry);
    return { generation, response: entry.response };
  }

  set(key: string, { generation, response }: Found & { readonly response: Uint8Array }): void {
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
type StoredCacheEntry = Found & { readonly expires: number };

/**
 * A cache partition in a store. It needs only `get` and unconditional writes, and tolerates the loss of any entry.
 * `contributing/stored_formats.md` describes the entries.
 */
export class StoreShelf implements Shelf {
  readonly store: Store;
  readonly #system: System;
  readonly #options: ShelfLimits & { readonly method: string };

  constructor(store: Store, system: System, options: ShelfLimits & { readonly method: string }) {
    this.store = store;
    this.#system = system;
    this.#options = options;
  }

  get(key: string, context: Context): Promise<Found> {
    const partitionKey = this.#partitionKeyOf(context);
    return this.store.use(
      async (kv, options) => {
        const [generationEntry, entry] = await Promise.all([
          kv.get(partitionKey),
          kv.get(`${partitionKey}/${key}`),
        ]);
        if (generationEntry === undefined) return await this.#beginGeneration(partitionKey, kv, options);
        const { generation } = decode<Found>(generationEntry.value);
        const stored = entry && decode<StoredCacheEntry>(entry.value);
        return stored?.generation === generation && stored.expires > this.#system.clock.wall()
          ? stored
          : { generation };
      },
      impatient(context),
      `get ${BUCKET}`,
    );
  }

  async set(key: string, loaded: Found & { readonly response: Uint8Array }, context: Context): Promise<void> {
    const { ttl, maxBytes } = this.#options;
    const value = encode({ ...loaded, expires: this.#system.clock.wall() + ttl } satisfies StoredCacheEntry);
    if (value.length > Math.min(maxBytes, (await this.store.open()).can.maxValue)) return;
    const step = { key: `${this.#partitionKeyOf(context)}/${key}`, value, ttl };
    await this.store.use((kv, options) => kv.commit([step], options), impatient(context), `set ${BUCKET}`);
  }

  async clear(call: StoreCallInfo): Promise<void> {
    const step = { key: this.#partitionKeyOf(call), value: null };
    await this.store.use((kv, options) => kv.commit([step], options), call, `delete ${BUCKET}`);
  }

  /** Begins a generation. Concurrent calls end up with the same generation, so that they share a load. */
  async #beginGeneration(key: string, kv: Kv, options: KvOptions): Promise<Found> {
    const value = encode({ generation: uuid(this.#system.entropy) } satisfies Found);
    await kv.commit([kv.can.conditional === false ? { key, value } : { key, value, revision: 0 }], options);
    return decode<Found>((await kv.get(key, options))?.value ?? value);
  }

  #partitionKeyOf({ service }: StoreCallInfo): string {
    return `${BUCKET}/${service}/${this.#options.method}`;
  }
}

/**
 * Returns the call with a shorter timeout for a store operation, so that at least half of the call's time is left for
 * the handler.
 */
export function impatient(call: StoreCall): StoreCallInfo {
  return {
    service: call.service,
    span: call.span,
    remaining: () => Math.min(STORE_WAIT, call.remaining() / 2),
  };
}
