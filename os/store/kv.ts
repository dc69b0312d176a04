/**
 * The interface of key-value stores: bytes under keys, shared by all processes that use the store.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";

/** An entry of a store. */
export interface KvEntry {
  /** Its key. */
  readonly key: string;
  /** Its value. */
  readonly value: Uint8Array;
  /**
   * Grows with each write to the store, or as {@link KvAbilities.revisions} says. No revision of a key is used twice, even if
   * it was deleted in between.
   */
  readonly revision: number;
}

/**
 * One step of {@link Kv.commit}. With a `value` it writes, with `null` it deletes. Without `value` it only checks
 * `revision`, and `ttl` extends the entry's life.
 */
export interface KvStep {
  /** Its key. */
  readonly key: string;
  /** The new value; `null`: delete the entry. @default {the entry stays as it is} */
  readonly value?: Uint8Array | null;
  /** The revision that the entry must have; 0: there must be none. @default {any} */
  readonly revision?: number;
  /**
   * Time after which the entry expires, in ms. Without `value`, it must be the same as when the entry was written.
   *
   * @default {never; without `value`, as before}
   */
  readonly ttl?: number;
  /**
   * With a `value`: an entry that exists expires when it would have, and `ttl` applies only to a new one. Only for stores
   * with {@link KvAbilities.keepTtl}.
   *
   * @default {false}
   */
  readonly keepTtl?: boolean;
}

/** An entry of {@link Kv.dump}. */
export interface KvDumped extends KvEntry {
  /** The time that it has left, in ms; `undefined`: it does not expire. */
  readonly ttl?: number | undefined;
}

/** Options of {@link Kv.migrate}. */
export interface KvMigrateOptions extends KvOptions {
  /** Only reports the formats, and changes nothing. @default {false} */
  readonly dryRun?: boolean | undefined;
  /** Told what happens next, in a few words for people. @default {nobody} */
  readonly progress?: ((step: string) => void) | undefined;
}

/** The format of a store before and after {@link Kv.migrate}. They are equal if there was nothing to do. */
export interface KvMigration {
  /** The format that it had. */
  readonly from: number;
  /** The newest format. */
  readonly to: number;
}

/** What a watch reports: all entries at first and after an interruption, and then each change. */
export type KvChange =
  | { readonly type: "sync"; readonly entries: readonly KvEntry[] }
  | { readonly type: "set"; readonly entry: KvEntry }
  | { readonly type: "delete"; readonly key: string };

/**
 * What a store can do. Locks, jobs, accounts, settings, routes and outboxes refuse a store that differs from the default in
 * `list`, `watch`, `conditional`, `evicts`, `revisions` or `keyOrder`.
 */
export interface KvAbilities {
  /** Maximum number of steps in a commit. With 1, a write cannot have a lease or an event. */
  readonly steps: number;
  /** Whether entries survive a restart of the store. */
  readonly durable: boolean;
  /** Shortest time to live, in ms. Shorter ones are extended to it. */
  readonly minTtl: number;
  /** Maximum size of a value, in bytes. */
  readonly maxValue: number;
  /** Whether a step can have `keepTtl`. @default {false} */
  readonly keepTtl?: boolean;
  /** Whether {@link Kv.list} works. If not, reading it rejects with `unimplemented`. @default {true} */
  readonly list?: boolean;
  /** Whether {@link Kv.watch} works. If not, reading it rejects with `unimplemented`. @default {true} */
  readonly watch?: boolean;
  /** Whether a step can have `revision`. If not, its commit rejects with `unimplemented`. @default {true} */
  readonly conditional?: boolean;
  /** Whether it is a cache: it may drop an entry at any time, and use revisions again after a restart. @default {false} */
  readonly evicts?: boolean;
  /** Where revisions grow: over all keys, or only from one write of a key to its next. @default {"store"} */
  readonly revisions?: "store" | "key";
  /**
   * Whether `list`, and a query without `order`, return entries in the order of their keys. If not, they have another
   * order that stays the same, and `after` continues in that, also after a key that is deleted.
   *
   * @default {true}
   */
  readonly keyOrder?: boolean;
  /**
   * Whether {@link Kv.list} follows `before` and `limit`, and reads only the entries that it returns. Workflows need this.
   *
   * @default {false}
   */
  readonly ranges?: boolean;
  /** Whether it publishes the events that a writer has left in its outbox, so that no process looks for them. @default {false} */
  readonly relays?: boolean;
}

/** Options that all operations have. */
export interface KvOptions {
  /** Ends the wait for the store. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Whether the signal is aborted. Reading `signal` may create it, which costs more. A caller that provides `aborted` ends
   * its own wait, so the store need not listen to the signal. It must still send nothing after the abort.
   *
   * @default {ask the signal}
   */
  readonly aborted?: boolean;
  /**
   * Whether this is one of a few reads that repeat in the background. A store whose reads are billed may then miss what
   * other processes have written in the last 2 s.
   *
   * @default {false}
   */
  readonly routine?: boolean | undefined;
  /**
   * Whether this read is a poll that nearly always finds nothing. A store may hold it back for some ms, to send it together
   * with other polls. It misses no write.
   *
   * @default {false}
   */
  readonly poll?: boolean | undefined;
  /** A store may call this while a long transfer goes on, so that the caller keeps waiting. @default {nothing} */
  readonly progressed?: (() => void) | undefined;
}

/** Options of {@link Kv.list}. */
export interface KvListOptions extends KvOptions {
  /** Returns only the keys after this one. @default {all} */
  readonly after?: string | undefined;
  /** Returns only the keys before this key. Only for stores with {@link KvAbilities.ranges}. @default {all} */
  readonly before?: string | undefined;
  /** The most entries to return, from 1. Only for stores with {@link KvAbilities.ranges}. @default {all} */
  readonly limit?: number | undefined;
}

/** Options of {@link Kv.watch}. */
export interface KvWatchOptions extends KvOptions {
  /** Whether the caller needs only the key that equals the prefix. A store may then leave out longer keys. @default {false} */
  readonly exact?: boolean | undefined;
}

/** The part of {@link KvListOptions} that chooses the entries. */
export type KvRange = Pick<KvListOptions, "after" | "before" | "limit">;

/**
 * A key-value store. If it cannot be reached, its methods reject with `unavailable`, at the latest when the signal is
 * aborted.
 */
export interface Kv extends AsyncDisposable {
  /** Name of the implementation. */
  readonly name: string;
  /** What it can do. */
  readonly can: KvAbilities;
  /** Returns an entry, or `undefined` if there is none or it has expired. */
  get(key: string, options?: KvOptions): Promise<KvEntry | undefined>;
  /**
   * Performs all steps or none.
   *
   * @returns The revision of the written entries (any number if there are none), or `undefined` if an entry does not have the revision that a step asks
   * for.
   */
  commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined>;
  /** Returns the entries whose keys begin with a prefix, in the order of their UTF-8, after the key `after`. */
  list(prefix: string, options?: KvListOptions): AsyncIterable<KvEntry>;
  /**
   * Reports the entries whose keys begin with a prefix, and their changes, until the signal is aborted. Of several quick
   * changes of one key, it may report only the last; of a key that is created and deleted again, nothing.
   */
  watch(prefix: string, options?: KvWatchOptions): AsyncIterable<KvChange>;
  /**
   * Returns all entries with the time that they have left, in any order, for `muon store backup` and `copy`. If the
   * engine has snapshots, they are the entries of one moment.
   *
   * @default {the commands use `list`, and only if they are forced to lose the expiries}
   */
  dump?(options?: KvOptions): AsyncIterable<KvDumped>;
  /**
   * Whether the store's file, tables or indexes exist. It creates nothing, so that `muon store` leaves nothing behind if a
   * store is named wrongly.
   *
   * @default {reading creates nothing}
   */
  isCreated?(options?: KvOptions): Promise<boolean>;
  /**
   * Converts the stored data to the newest format, for `muon store migrate`. Nothing else may change the format of a
   * store that exists. Running processes of this release must go on, and older ones must fail without damage. It must be
   * safe to run it again, also after it was interrupted.
   *
   * @default {the store has only one format}
   */
  migrate?(options?: KvMigrateOptions): Promise<KvMigration>;
  /**
   * For a store that evicts: resolves if it can serve, at the start and for `/readyz`, although some keys may be unavailable.
   *
   * @default {a key is read}
   */
  ready?(): Promise<void>;
  /** The newest value of the marker `muon.kv/!format` that it reads. @default {1} */
  readonly format?: number;
}

/** The methods that a plugin of the kind `kv` must create. */
export const KV_METHODS: readonly string[] = ["get", "commit", "list", "watch"];

/** The longest time to live, in ms: 100 years. */
export const MAX_TTL = 3_155_760_000_000;

/** Follows every prefix in the order of UTF-8. */
export const LAST = "\u{10ffff}";

/**
 * Returns the next revision of a store: it grows with the wall clock, in µs. So a store that lost its data does not use
 * old revisions again.
 */
export function nextRevision(last: number, wall: number): number {
  return Math.max(last + 1, Math.floor(wall * 1_000));
}

/** Whether an operation's signal is aborted. */
export function isAborted(options: KvOptions): boolean {
  return options.aborted ?? options.signal?.aborted ?? false;
}

/** Throws the reason of an operation's signal, if that is aborted. */
export function throwIfAborted(options: KvOptions | undefined): void {
  if (options?.aborted !== false) options?.signal?.throwIfAborted();
}

/** Whether an error means that a store cannot be reached at the moment, so that a retry may succeed. */
export function isUnavailable(error: unknown): boolean {
  return error instanceof MuonError &&
    (error.status === "unavailable" || error.status === "deadline_exceeded");
}

/** Returns the bucket of a key or a prefix: what is before its first `/`, or `""` if it has none. */
export function bucketOf(key: string): string {
  return key.slice(0, Math.max(0, key.indexOf("/")));
}

/** Compares keys as their UTF-8 does. JavaScript compares UTF-16, which orders emoji before some other characters. */
export function byUtf8(a: string, b: string): number {
  if (a === b) return 0;
  let at = 0;
  while (a.charCodeAt(at) === b.charCodeAt(at)) at++;
  const [one, other] = [a.charCodeAt(at), b.charCodeAt(at)];
  if (Number.isNaN(one) || Number.isNaN(other)) return a.length - b.length;
  const isHigh = (unit: number) => unit >= 0xd800 && unit <= 0xdfff;
  return isHigh(one) === isHigh(other) ? one - other : isHigh(one) ? 1 : -1;
}

/** Why the edge cannot open a store that needs a process, and what to choose instead. */
export const NO_STORE_HERE: string =
  "the edge has no files, and workerd keeps no connections. Set MUON_KV and MUON_DB to muon for the stores of muon os, " +
  'or leave them unset and use the entry "@muon/muon/cloudflare" or "@muon/muon/deno"';
