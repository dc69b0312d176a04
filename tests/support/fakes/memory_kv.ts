/**
 * A key-value store in memory that takes its times from a clock, for tests.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { DenoKvEntry, DenoKvKey, DenoKvStore } from "../../../runtime/base/system/kv_store.ts";

interface Item extends DenoKvEntry {
  readonly expires: number;
}

/** {@link DenoKvStore} in memory. Tests put foreign values in, make operations fail, or never end. */
export class MemoryKv implements DenoKvStore {
  readonly #clock: Clock;
  readonly #items = new Map<string, Item>();
  #stamp = 0;
  /** What every operation throws. */
  broken: Error | undefined;
  /** What the next operations throw, one each. */
  readonly failures: Error[] = [];
  /** Whether operations never end. */
  silent = false;
  /** Whether it was closed. */
  closed = false;
  /** How often each operation was asked for. */
  readonly counts: { get?: number; set?: number; delete?: number; list?: number } = {};

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  async get(key: DenoKvKey): Promise<DenoKvEntry> {
    await this.#enter("get");
    const item = this.#items.get(JSON.stringify(key));
    return item !== undefined && item.expires > this.#clock.wall()
      ? item
      : { key, value: null, versionstamp: null };
  }

  async set(key: DenoKvKey, value: Uint8Array, options: { readonly expireIn?: number } = {}): Promise<void> {
    await this.#enter("set");
    if (options.expireIn !== undefined && !Number.isInteger(options.expireIn)) {
      throw new TypeError(`expireIn is no integer: ${options.expireIn}`);
    }
    const expires = this.#clock.wall() + (options.expireIn ?? Infinity);
    this.#items.set(JSON.stringify(key), { key, value: value.slice(), versionstamp: this.#next(), expires });
  }

  async delete(key: DenoKvKey): Promise<void> {
    await this.#enter("delete");
    this.#items.delete(JSON.stringify(key));
  }

  async *list({ prefix }: { readonly prefix: DenoKvKey }): AsyncGenerator<DenoKvEntry> {
    await this.#enter("list");
    yield* this.entries().filter(({ key }) =>
      key.length > prefix.length && prefix.every((part, i) => part === key[i])
    );
  }

  close(): void {
    this.closed = true;
  }

  /** Writes anything, at once, as another program would. */
  put(key: DenoKvKey, value: unknown, versionstamp: string | null = this.#next()): void {
    this.#items.set(JSON.stringify(key), { key, value, versionstamp, expires: Infinity });
  }

  /** All that it holds. */
  entries(): DenoKvEntry[] {
    return [...this.#items.values()].filter(({ expires }) => expires > this.#clock.wall());
  }

  #next(): string {
    return String(++this.#stamp).padStart(20, "0");
  }

  async #enter(operation: keyof MemoryKv["counts"]): Promise<void> {
    this.counts[operation] = (this.counts[operation] ?? 0) + 1;
    await undefined;
    if (this.silent) await new Promise(() => {});
    const error = this.failures.shift() ?? this.broken;
    if (error !== undefined) throw error;
  }
}
