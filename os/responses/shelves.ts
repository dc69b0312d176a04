/**
 * Where a cache keeps the responses of one method: in memory, or in a store.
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

/** Name of the bucket. */
export const BUCKET = "muon.cache";

/** Longest wait for a store before a call goes on without it, in ms. */
export const STORE_WAIT = 1_000;
/** Memory that an entry needs besides its response, in bytes. */
const OVERHEAD = 256;

/** What a shelf has under a key. */
export interface Found {
  /** The current generation. */
  readonly generation: string;
  /** The response, if there is a current one. */
  readonly response?: Uint8Array | undefined;
}

/** A call or an event that waits for a store. */
type Waiting = Pick<StoreCall, "remaining" | "service" | "span">;

/** The responses of one method. */
export interface Shelf {
  /** Looks for a response. */
  get(key: string, context: Context): Found | Promise<Found>;
  /** Keeps a response, unless it is too large. */
  set(key: string, loaded: Found & { readonly response: Uint8Array }, context: Context): void | Promise<void>;
  /** Ends the generation. */
  clear(call: Waiting): void | Promise<void>;
}

/** `ttl` in ms, and `maxBytes`. */
export type ShelfLimits = Readonly<Record<"ttl" | "maxBytes", number>>;

/** Drops the least recently used responses if all together are too large. It holds only data. */
export class MemoryShelf implements Shelf {
  readonly #clock: Clock;
  readonly #limits: ShelfLimits;
  /** In the order of their last use. */
  readonly #entries = new Map<string, { readonly response: Uint8Array; readonly expires: number }>();
  #bytes = 0;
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
    if (generation !== String(this.#generation) || response.length + OVERHEAD > maxBytes) return;
    const now = this.#clock.now();
    this.#delete(key);
    this.#entries.set(key, { response, expires: now + ttl });
    this.#bytes += response.length + OVERHEAD;
    for (const [oldest, { expires }] of this.#entries) {
      if (this.#bytes <= maxBytes && expires > now) break;
      this.#delete(oldest);
    }
  }

  clear(): void {
    this.#generation++;
    this.#entries.clear();
    this.#bytes = 0;
  }

  #delete(key: string): void {
    const entry = this.#entries.get(key);
    if (this.#entries.delete(key)) this.#bytes -= entry!.response.length + OVERHEAD;
  }
}

/** The entry of a response. It has `expires`, as some stores keep entries longer than their ttl. */
type Stored = Found & { readonly expires: number };

/** Needs only `get` and plain writes, and any entry may vanish. `contributing/stored_formats.md` describes them. */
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
    const own = this.#keyOf(context);
    return this.store.use(
      async (kv, options) => {
        const [current, entry] = await Promise.all([kv.get(own), kv.get(`${own}/${key}`)]);
        if (current === undefined) return await this.#begin(own, kv, options);
        const { generation } = decode<Found>(current.value);
        const stored = entry && decode<Stored>(entry.value);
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
    const value = encode({ ...loaded, expires: this.#system.clock.wall() + ttl } satisfies Stored);
    if (value.length > Math.min(maxBytes, (await this.store.open()).can.maxValue)) return;
    const step = { key: `${this.#keyOf(context)}/${key}`, value, ttl };
    await this.store.use((kv, options) => kv.commit([step], options), impatient(context), `set ${BUCKET}`);
  }

  async clear(call: Waiting): Promise<void> {
    const step = { key: this.#keyOf(call), value: null };
    await this.store.use((kv, options) => kv.commit([step], options), call, `delete ${BUCKET}`);
  }

  /** Begins a generation. Concurrent calls end up with the same one, so that they share a load. */
  async #begin(key: string, kv: Kv, options: KvOptions): Promise<Found> {
    const value = encode({ generation: uuid(this.#system.entropy) } satisfies Found);
    await kv.commit([kv.can.conditional === false ? { key, value } : { key, value, revision: 0 }], options);
    return decode<Found>((await kv.get(key, options))?.value ?? value);
  }

  #keyOf({ service }: Waiting): string {
    return `${BUCKET}/${service}/${this.#options.method}`;
  }
}

/** Leaves the handler at least half of the call's time. */
export function impatient(call: StoreCall): Waiting {
  return {
    service: call.service,
    span: call.span,
    remaining: () => Math.min(STORE_WAIT, call.remaining() / 2),
  };
}
