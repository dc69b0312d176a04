/**
 * The interface of stores that can search. A table is the entries `TABLE/KEY`, whose values are JSON objects.
 *
 * @module
 */

import type { Kv, KvAbilities, KvEntry, KvOptions } from "./kv.ts";

/**
 * The value of a field, as stores compare it. The sort order is `null`, then numbers, then strings in the order of
 * their UTF-8 bytes. `false` and `true` count as 0 and 1. A missing field, an object and an array count as `null`.
 */
export type DbValue = null | number | string;

/** Gets the number of rows that a store has read for a page, so that muon can warn of a slow query. */
export type OnRowsRead = (rows: number) => void;

/** A condition that a field has one of the given values, or is in a range. A range includes both ends. */
export type DbCondition =
  | { readonly field: string; readonly in: readonly DbValue[] }
  | { readonly field: string; readonly from: number | string; readonly to?: number | string | undefined };

/** A condition that a list field contains an item. Items are compared as {@link DbValue} describes. */
export interface DbItem {
  /** Name of the field. */
  readonly field: string;
  /** The item that the list must contain. */
  readonly item: number | string;
}

/** A field of a table. */
export interface DbField {
  /** Name of the table. */
  readonly table: string;
  /** Name of the field. */
  readonly field: string;
}

/**
 * A filter that selects entries of a table. Field names have only ASCII letters, digits and `_`. The table's name may
 * also have `.` and `-`.
 */
export interface DbFilter {
  /** Name of the table. */
  readonly table: string;
  /** Conditions, which must all hold. */
  readonly where: readonly DbCondition[];
  /**
   * The items that an entry's lists must all contain. Only for stores that list `has` in {@link Db.queryOptions}.
   * @default {none}
   */
  readonly has?: readonly DbItem[] | undefined;
}

/** A request for one page of entries. */
export interface DbQuery extends DbFilter {
  /** Sorts by this field and then by key, both in the same direction. @default {ascending by key} */
  readonly order?: { readonly field: string; readonly descending: boolean } | undefined;
  /** The last entry of the previous page: its full key, and its value in the field of `order`. */
  readonly after?: { readonly key: string; readonly value: DbValue } | undefined;
  /**
   * The number of entries to skip, counted from `after`. Only for stores that list `offset` in {@link Db.queryOptions}.
   * @default {0}
   */
  readonly offset?: number | undefined;
  /** Maximum number of entries. */
  readonly limit: number;
  /** The store may end the page early, once the values total this many bytes. @default {the page must not end early} */
  readonly bytes?: number | undefined;
}

/** The abilities of a searchable store. It rejects queries that need other abilities with `unimplemented`. */
export interface DbAbilities extends KvAbilities {
  /** Whether a query can have `order`. @default {true} */
  readonly order?: boolean;
  /** Whether the ends of a range can be strings. @default {true} */
  readonly textRanges?: boolean;
  /** Whether a query can use fields without an index. If not, queries wait for {@link Db.index}. @default {true} */
  readonly unindexed?: boolean;
}

/** A key-value store that can search. */
export interface Db extends Kv {
  /** The abilities of the store. */
  readonly can: DbAbilities;
  /**
   * The optional parts of a query that the store supports. With `has`, {@link Db.index} is also called for lists, as in
   * `tags[]`. This is not in `can`, because a store that wraps another may copy `can` without passing these parts on.
   *
   * @default {none}
   */
  readonly queryOptions?: readonly ("has" | "offset")[] | undefined;
  /** Whether {@link Db.index} also takes several fields, as in `customer,at`. @default {each field gets its own index} */
  readonly hasCompoundIndexes?: true;
  /**
   * Returns the first `limit` entries that match. A shorter page means that there are no more entries, unless its
   * values reach `bytes`.
   */
  find(
    query: DbQuery,
    options?: KvOptions,
    /** @internal A store need not call it, and may report too few rows. */
    onRowsRead?: OnRowsRead,
  ): Promise<readonly KvEntry[]>;
  /** Returns the number of entries that match. */
  count(filter: DbFilter, options?: KvOptions): Promise<number>;
  /**
   * Creates the index of a field, unless it exists. The index also covers existing rows. Each readiness check calls
   * this method.
   */
  index(table: string, field: string): Promise<void>;
  /**
   * Makes a field unique for all processes, unless it already is. A commit then rejects with `already_exists`, and
   * changes nothing, if one of its steps gives a row the same value as another row that has not expired. Any number of
   * rows may have `null`.
   *
   * @throws {MuonError} `failed_precondition`, if existing rows share a value. The message has their keys.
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
