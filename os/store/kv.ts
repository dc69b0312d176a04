/**
 * The interface of key-value stores: bytes under keys, shared by all processes that use the store.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { ChangeQuery, ChangeReport } from "./internal/change_reads.ts";
import type { KvChange, KvDumped, KvEntry, KvOptions } from "./internal/entries.ts";
import type { LiveStore } from "./internal/live_store.ts";
import type { RecentWrites, RecentWritesQuery } from "./internal/written_since.ts";

export type { KvChange, KvDumped, KvEntry, KvOptions };

/**
 * One step of {@link Kv.commit}. With a `value` it writes, and with `null` it deletes. Without `value`, it only checks
 * `revision`, and a `ttl` extends the entry's life.
 */
export interface KvStep {
  /** The key of the entry. */
  readonly key: string;
  /** The new value, or `null` to delete the entry. @default {the entry stays as it is} */
  readonly value?: Uint8Array | null;
  /** The revision that the entry must have. With 0, the entry must not exist. @default {any} */
  readonly revision?: number;
  /**
   * The time after which the entry expires, in ms. Without `value`, it must equal the `ttl` with which the entry was
   * written.
   *
   * @default {never; without `value`, as before}
   */
  readonly ttl?: number;
  /**
   * With a `value`: if the entry already exists, its expiry time stays unchanged, and `ttl` applies only to a new
   * entry. Only for stores with {@link KvAbilities.keepTtl}.
   *
   * @default {false}
   */
  readonly keepTtl?: boolean;
}

/** Options of {@link Kv.migrate}. */
export interface KvMigrateOptions extends KvOptions {
  /** Only reports the formats, and changes nothing. @default {false} */
  readonly dryRun?: boolean | undefined;
  /** Called with a short, human-readable description of each step before it begins. @default {no progress is reported} */
  readonly progress?: ((step: string) => void) | undefined;
}

/** The format of a store before and after {@link Kv.migrate}. They are equal if there was nothing to do. */
export interface KvMigration {
  /** The format that the store had before. */
  readonly from: number;
  /** The newest format. */
  readonly to: number;
}

/**
 * What a store can do. Locks, jobs, accounts, settings, routes and outboxes refuse a store that differs from the default in
 * `list`, `watch`, `conditional`, `evicts`, `revisions` or `keyOrder`.
 */
export interface KvAbilities {
  /** Maximum number of steps in a commit. With 1, a write cannot have a lease or an event. */
  readonly steps: number;
  /** Whether entries survive a restart of the store. */
  readonly durable: boolean;
  /** The shortest time to live, in ms. A shorter `ttl` is extended to this value. */
  readonly minTtl: number;
  /** Maximum size of a value, in bytes. */
  readonly maxValue: number;
  /** Whether a step can have `keepTtl`. @default {false} */
  readonly keepTtl?: boolean;
  /** Whether {@link Kv.list} works. If not, iterating over its result rejects with `unimplemented`. @default {true} */
  readonly list?: boolean;
  /** Whether {@link Kv.watch} works. If not, iterating over its result rejects with `unimplemented`. @default {true} */
  readonly watch?: boolean;
  /** Whether a step can have `revision`. If not, a commit with such a step rejects with `unimplemented`. @default {true} */
  readonly conditional?: boolean;
  /**
   * Whether the store is a cache, which may drop an entry at any time, and may reuse revisions after a restart.
   * @default {false}
   */
  readonly evicts?: boolean;
  /**
   * The scope in which revisions grow. With `store`, they grow across all keys. With `key`, they grow only from one
   * write of a key to its next. @default {"store"}
   */
  readonly revisions?: "store" | "key";
  /**
   * Whether `list`, and a query without `order`, return entries in the order of their keys. If not, they use another
   * stable order, and `after` continues in that order, even after a key that has been deleted.
   *
   * @default {true}
   */
  readonly keyOrder?: boolean;
  /**
   * Whether {@link Kv.list} supports `before` and `limit`, and reads only the entries that it returns. Workflows need
   * this.
   *
   * @default {false}
   */
  readonly ranges?: boolean;
  /**
   * Whether the store itself publishes the events that a writer has left in its outbox, so that no process needs to
   * poll for them. @default {false}
   */
  readonly relays?: boolean;
  /**
   * Whether {@link Kv.dump} returns the entries of a single moment. If not, a backup reads all entries twice, and fails
   * if they have changed. @default {false}
   */
  readonly snapshots?: boolean;
}

/** Options of {@link Kv.list}. */
export interface KvListOptions extends KvOptions {
  /** Returns only the keys after this key. @default {all} */
  readonly after?: string | undefined;
  /** Returns only the keys before this key. Only for stores with {@link KvAbilities.ranges}. @default {all} */
  readonly before?: string | undefined;
  /**
   * The maximum number of entries to return, at least 1. Only for stores with {@link KvAbilities.ranges}.
   * @default {all}
   */
  readonly limit?: number | undefined;
}

/** Options of {@link Kv.watch}. */
export interface KvWatchOptions extends KvOptions {
  /** Whether the caller needs only the key that equals the prefix. A store may then omit longer keys. @default {false} */
  readonly exact?: boolean | undefined;
}

/** The options of {@link KvListOptions} that select the entries. */
export type KvRange = Pick<KvListOptions, "after" | "before" | "limit">;

/**
 * A key-value store. If it cannot be reached, its methods reject with `unavailable`, at the latest when the signal is
 * aborted.
 */
export interface Kv extends AsyncDisposable {
  /** Name of the implementation. */
  readonly name: string;
  /** The abilities of the store. */
  readonly can: KvAbilities;
  /** Returns an entry, or `undefined` if there is none or it has expired. */
  get(key: string, options?: KvOptions): Promise<KvEntry | undefined>;
  /**
   * Applies all steps atomically, or none of them.
   *
   * @returns The revision of the written entries (any number if there are none), or `undefined` if an entry does not
   *   have the revision that a step requires.
   */
  commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined>;
  /**
   * Returns the entries whose keys begin with a prefix, in the order of their UTF-8 bytes. With `after`, it begins
   * after that key.
   */
  list(prefix: string, options?: KvListOptions): AsyncIterable<KvEntry>;
  /**
   * Reports the entries whose keys begin with a prefix, and then their changes, until the signal is aborted. If a key
   * changes several times quickly, it may report only the last change. If a key is created and deleted again, it may
   * report nothing.
   */
  watch(prefix: string, options?: KvWatchOptions): AsyncIterable<KvChange>;
  /**
   * Returns all entries with their remaining time to live, in any order, for `muon store backup` and `copy`.
   *
   * @default {the commands use `list` instead, but only when forced, because the expiry times are lost}
   */
  dump?(options?: KvOptions): AsyncIterable<KvDumped>;
  /**
   * Whether the store's file, tables or indexes exist. It must create nothing, so that `muon store` leaves nothing
   * behind if it is given a wrong store name.
   *
   * @default {reading creates nothing}
   */
  isCreated?(options?: KvOptions): Promise<boolean>;
  /**
   * Converts the stored data to the newest format, for `muon store migrate`. A store may also do that by itself when it
   * is opened. Running processes must keep working. It must be safe to run again, also after an interruption.
   *
   * @default {the store has only one format}
   */
  migrate?(options?: KvMigrateOptions): Promise<KvMigration>;
  /**
   * The readiness check of a store that evicts, used at the start and for `/readyz`. Resolves if the store can serve
   * requests, even if some keys are unavailable.
   *
   * @default {a key is read}
   */
  ready?(): Promise<void>;
  /** The newest format that the store can read, as a value of the marker `muon.kv/!format`. @default {1} */
  readonly format?: number;
  /**
   * Returns the entries that any process has written since a position, without reading the other entries.
   *
   * @default {workflows keep no index of their runs}
   */
  writtenSince?(query: RecentWritesQuery, options?: KvOptions): Promise<RecentWrites>;
  /**
   * Calls `announced` after writes to a bucket, and whenever a notification may have been missed, until the signal is
   * aborted. Unlike a watch, this reads no entries. Call it again with the same callback before each long wait, because
   * the store may have lost its connection.
   *
   * @returns Whether notifications are currently arriving. Never rejects.
   * @default {the bucket is polled}
   */
  followAnnouncements?(bucket: string, announced: () => void, signal: AbortSignal): Promise<boolean>;
  /**
   * Returns the changes under several prefixes with one call, without waiting for new ones. It is for stores in which
   * each call is billed. The result is `undefined` if a store that this one wraps lacks the method.
   *
   * @default {each prefix is listed}
   */
  readChanges?(queries: readonly ChangeQuery[], options?: KvOptions): Promise<ChangeReport | undefined>;
  /**
   * Returns the store's origin: a random number that disappears if its tables are emptied. With `create`, it adds a
   * missing origin if this database account may write.
   *
   * @default {a loss of all entries goes unnoticed}
   */
  readOrigin?(options: { readonly create: boolean }): Promise<number | undefined>;
  /** Backs up and restores the store while it is in use. @default {services must be stopped for a restore} */
  readonly live?: LiveStore;
  /** @internal Whether the process is meant for several hosts, so that errors do not recommend SQLite. @default {false} */
  isMultiHost?: boolean;
}

/** The methods that a store from a plugin of the kind `kv` must have. */
export const KV_METHODS: readonly string[] = ["get", "commit", "list", "watch"];

/** The longest time to live, in ms: 100 years. */
export const MAX_TTL = 3_155_760_000_000;

/** The highest code point. Appended to a prefix, it gives an upper bound for the keys with that prefix, in UTF-8 order. */
export const MAX_CODE_POINT = "\u{10ffff}";

/**
 * Returns the next revision of a store. Revisions follow the wall clock in µs, so that a store that has lost its data
 * does not reuse old revisions.
 */
export function nextRevision(last: number, wall: number): number {
  return Math.max(last + 1, Math.floor(wall * 1_000));
}

/** Returns an entry with {@link KvEntry.isExpiring} if the second argument is true. */
export function markExpiring(entry: KvEntry, isExpiring: boolean | undefined): KvEntry {
  return isExpiring ? { ...entry, isExpiring } : entry;
}

/** Whether an operation's signal is aborted. */
export function isAborted(options: KvOptions): boolean {
  return options.aborted ?? options.signal?.aborted ?? false;
}

/** Throws the abort reason of an operation's signal if the signal is aborted. */
export function throwIfAborted(options: KvOptions | undefined): void {
  if (options?.aborted !== false) options?.signal?.throwIfAborted();
}

/** Whether an error means that a store cannot be reached at the moment, so that a retry may succeed. */
export function isUnavailable(error: unknown): boolean {
  return error instanceof MuonError &&
    (error.status === "unavailable" || error.status === "deadline_exceeded");
}

/** Returns the bucket of a key or a prefix: the text before its first `/`, or `""` if it has none. */
export function bucketOf(key: string): string {
  return key.slice(0, Math.max(0, key.indexOf("/")));
}

/**
 * Compares keys by their UTF-8 bytes. JavaScript's own comparison uses UTF-16, which orders emoji before some other
 * characters.
 */
export function byUtf8(a: string, b: string): number {
  if (a === b) return 0;
  let index = 0;
  while (a.charCodeAt(index) === b.charCodeAt(index)) index++;
  const [unitA, unitB] = [a.charCodeAt(index), b.charCodeAt(index)];
  if (Number.isNaN(unitA) || Number.isNaN(unitB)) return a.length - b.length;
  const isSurrogate = (unit: number) => unit >= 0xd800 && unit <= 0xdfff;
  return isSurrogate(unitA) === isSurrogate(unitB) ? unitA - unitB : isSurrogate(unitA) ? 1 : -1;
}

/** The error message for a store that needs a process and is opened on the edge. It says what to choose instead. */
export const NO_STORE_ON_EDGE_MESSAGE: string =
  "the edge has no files, and workerd keeps no connections. Set MUON_KV and MUON_DB to muon for the stores of muon os, " +
  'or leave them unset and use the entry "@muon/muon/cloudflare" or "@muon/muon/deno"';
