/**
 * The interface of a key-value store like Deno KV, with only the methods that muon uses.
 *
 * @module
 */

/** A key. muon uses only strings as its parts. */
export type DenoKvKey = readonly (string | number | bigint | boolean | Uint8Array)[];

/** An entry of the store. */
export interface DenoKvEntry {
  /** The key. */
  readonly key: DenoKvKey;
  /** The value. muon writes a `Uint8Array`; other programs may write anything. */
  readonly value: unknown;
  /** Changes with every write of the key. */
  readonly versionstamp: string | null;
}

/**
 * A store, as returned by `Deno.openKv` or by `openKv` of the npm package `@deno/kv`. Any object with these methods
 * works.
 * Source: {@link https://docs.deno.com/api/deno/~/Deno.Kv | Deno.Kv}.
 */
export interface DenoKvStore {
  /** Reads an entry. If there is none, its `versionstamp` is `null`. */
  get(key: DenoKvKey): Promise<DenoKvEntry>;
  /** Writes a value. The store may delete it after `expireIn` ms. */
  set(key: DenoKvKey, value: Uint8Array, options?: { readonly expireIn?: number }): Promise<unknown>;
  /** Deletes a value; does nothing if there is none. */
  delete(key: DenoKvKey): Promise<void>;
  /** Returns all entries whose key begins with `prefix`, in the order of the keys. */
  list(selector: { readonly prefix: DenoKvKey }): AsyncIterable<DenoKvEntry>;
  /** Begins a transaction. The store `deno` needs it, the registry does not. */
  atomic?(): DenoKvAtomic;
  /** Closes the store. */
  close(): void;
}

/** A store that also has the reads with which the store `deno` saves requests. Deno's own and `@deno/kv` have them. */
export interface FullDenoKv extends DenoKvStore {
  /** Reads up to ten entries as they are at one moment. */
  getMany(keys: readonly DenoKvKey[]): Promise<DenoKvEntry[]>;
  /** Returns the entries with a prefix, or the entries from `start` to just before `end`. */
  list(
    selector: { readonly prefix: DenoKvKey } | Readonly<Record<"start" | "end", DenoKvKey>>,
    options?: Readonly<Record<"limit" | "batchSize", number>>,
  ): AsyncIterable<DenoKvEntry>;
}

/** Whether a store is a {@link FullDenoKv}. A program's own platform may open one that is not. */
export function isFullDenoKv(kv: DenoKvStore): kv is FullDenoKv {
  return "getMany" in kv;
}

/** Whether an address is that of a server. */
export function isRemoteKv(address: string = ""): boolean {
  return /^https?:\/\//.test(address);
}

/** A transaction of the store. */
export interface DenoKvAtomic {
  /** Adds a condition. */
  check(entry: Pick<DenoKvEntry, "key" | "versionstamp">): DenoKvAtomic;
  /** Adds a write. */
  set(key: DenoKvKey, value: Uint8Array): DenoKvAtomic;
  /** Adds a deletion. */
  delete(key: DenoKvKey): DenoKvAtomic;
  /** Performs it. `ok` is false if a condition does not hold. */
  commit(): Promise<{ readonly ok: boolean }>;
}

/** A transaction whose writes may expire, as in Deno's own store and `@deno/kv`. A program's own client may ignore that. */
export interface ExpiringDenoKvAtomic extends DenoKvAtomic {
  /** Adds a write. The store may delete the value after `expireIn` ms. */
  set(key: DenoKvKey, value: Uint8Array, options?: { readonly expireIn?: number }): DenoKvAtomic;
}
