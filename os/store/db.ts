/**
 * The interface of stores that can search. A table is the entries `TABLE/KEY`, whose values are JSON objects.
 *
 * @module
 */

import type { Kv, KvAbilities, KvEntry, KvOptions } from "./kv.ts";

/**
 * The value of a field, as stores compare it: `null`, then numbers, then texts in the order of their UTF-8. `false` and
 * `true` count as 0 and 1. A missing field, an object and an array count as `null`.
 */
export type DbValue = null | number | string;

/** A field has one of some values, or is in a range. Both ends are included. */
export type DbCondition =
  | { readonly field: string; readonly in: readonly DbValue[] }
  | { readonly field: string; readonly from: number | string; readonly to?: number | string | undefined };

/** A field is a list that has an item. Items are compared as {@link DbValue} describes. */
export interface DbItem {
  /** Name of the field. */
  readonly field: string;
  /** The item. */
  readonly item: number | string;
}

/** A field of a table. */
export interface DbField {
  /** Name of the table. */
  readonly table: string;
  /** Name of the field. */
  readonly field: string;
}

/** Some entries of a table. Names have only ASCII letters, digits and `_`; that of the table also `.` and `-`. */
export interface DbFilter {
  /** Name of the table. */
  readonly table: string;
  /** Conditions, which must all hold. */
  readonly where: readonly DbCondition[];
  /** Items that the entries must all have. Only for stores that name it in {@link Db.queryOptions}. @default {none} */
  readonly has?: readonly DbItem[] | undefined;
}

/** A request for one page of entries. */
export interface DbQuery extends DbFilter {
  /** Sorts by this field and then by key, both in the same direction. @default {ascending by key} */
  readonly order?: { readonly field: string; readonly descending: boolean } | undefined;
  /** The last entry of the previous page: its whole key, and its value of the field in `order`. */
  readonly after?: { readonly key: string; readonly value: DbValue } | undefined;
  /** Number of entries to skip, after `after`. Only for stores that name it in {@link Db.queryOptions}. @default {0} */
  readonly offset?: number | undefined;
  /** Maximum number of entries. */
  readonly limit: number;
  /** The store may end the page with the entry with which the values reach this many bytes. @default {it may not} */
  readonly bytes?: number | undefined;
}

/** What a store that can search can do. It rejects other queries with `unimplemented`. */
export interface DbAbilities extends KvAbilities {
  /** Whether a query can have `order`. @default {true} */
  readonly order?: boolean;
  /** Whether the ends of a range can be texts. @default {true} */
  readonly textRanges?: boolean;
  /** Whether a query can name fields without an index. If not, queries wait for {@link Db.index}. @default {true} */
  readonly unindexed?: boolean;
}

/** A key-value store that can search. */
export interface Db extends Kv {
  /** What it can do. */
  readonly can: DbAbilities;
  /**
   * The optional parts of a query that it follows. With `has`, {@link Db.index} also gets lists, as `tags[]`. This is not
   * in `can`, which a store that wraps another may copy without passing these parts on.
   *
   * @default {none}
   */
  readonly queryOptions?: readonly ("has" | "offset")[] | undefined;
  /** Returns the first `limit` entries that match. Fewer mean that there are no more, unless they reach `bytes`. */
  find(query: DbQuery, options?: KvOptions): Promise<readonly KvEntry[]>;
  /** Returns the number of entries that match. */
  count(filter: DbFilter, options?: KvOptions): Promise<number>;
  /** Creates the index of a field, unless it exists. It covers the rows that exist. Each readiness check calls it. */
  index(table: string, field: string): Promise<void>;
  /**
   * Makes a field unique for all processes, unless it is. A commit then rejects with `already_exists`, and changes nothing,
   * if one of its steps gives a row the value of another row that is alive. `null` is no value.
   *
   * @throws {MuonError} `failed_precondition`, with their keys, if rows share a value.
   * @default {tables with unique fields refuse the store}
   */
  addUnique?(unique: DbField): Promise<void>;
  /** Returns the unique fields of all tables, for backups. @default {a backup has only the rows} */
  listUnique?(): Promise<readonly DbField[]>;
  /** Allows duplicates in a field again. Returns whether it was unique. @default {`muon store` cannot do that} */
  dropUnique?(unique: DbField): Promise<boolean>;
}

/** The methods that a `Db` has in addition to those of a `Kv`. */
export const DB_METHODS = ["find", "count", "index"] as const;
