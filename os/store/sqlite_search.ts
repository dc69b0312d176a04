/**
 * Searches the entries of the store `sqlite`.
 *
 * SQLite has no statistics here, so it cannot tell which index suits a query. Instead, a search reads along all useful
 * indexes in turn, a slice at a time, until one of them has the result. That costs a small multiple of the best choice,
 * and no statement blocks the event loop for long.
 *
 * @module
 */

import type { SqlRunner, SqlStatement, SqlValue } from "../../runtime/system/database.ts";
import { readPage, type SelectPage } from "./drivers/sqlite/pages.ts";
import { ALIVE } from "./drivers/sqlite/table.ts";
import { byUtf8, type KvEntry } from "./kv.ts";
import type { DbCondition, DbFilter, DbItem, DbQuery, DbValue } from "./db.ts";
import { compare } from "./memory_search.ts";
import { bytesIn } from "./ranges.ts";
import { columnsOf, headStartOf, inTable, isList, searchSql } from "./sql_search.ts";
import { amongSql, DIALECT, findIndex, type Index } from "./sqlite_index.ts";

/** Number of rows in a slice: at least, and at most. It doubles with each slice of a path. */
const SLICE = { least: 32, most: 2_048 } as const;
/** What a slice costs besides its rows, in rows. */
const OVERHEAD = 16;
/** What an entry of an index costs if its row is not read, in rows. */
const INDEX_ONLY = 1 / 4;
/** Number of rows that one search skips for an `offset`. Their positions are in memory. */
const SKIPPED = 8_192;

/** A query without `offset`. With `positionsOnly`, its rows have empty values. */
type SearchQuery = DbFilter & Partial<Omit<DbQuery, "offset">> & { readonly positionsOnly?: boolean };

/** A field's value in SQL, where `null` is minus infinity. */
type Value = string | number;
type Row = KvEntry & { readonly sorted: Value };

/** Entries that follow each other in an index. SQLite can seek to the start of each of these forms. */
type Range =
  /** Those with one value, after a key. Without a value: those of the table. */
  | { readonly is: Value | undefined; readonly after?: string | undefined }
  /** Those with one of several values, each after a key. */
  | { readonly among: readonly DbValue[]; readonly after?: string | undefined }
  /** Those between two values, in the direction of reading. */
  | { readonly first: Value | undefined; readonly last: Value | undefined; readonly withoutFirst?: boolean };

/** One way to find all rows that may match. */
interface Path {
  /** `undefined`: the index of the keys. */
  readonly index: Index | undefined;
  /** The condition that all its rows meet. */
  readonly meets?: DbCondition | DbItem | undefined;
  /** Whether it has the rows in the order of the query, so that it can stop at the limit. */
  readonly ordered: boolean;
  /** What is left to read, last first. */
  readonly ranges: Range[];
  size: number;
  cost: number;
  rows: Row[];
  count: number;
}

/** Searches one file. `now` is in ms since the epoch. A search yields after each few milliseconds of work. */
export class SqliteSearch {
  readonly #database: SqlRunner;

  constructor(database: SqlRunner) {
    this.#database = database;
  }

  /** Returns a page of entries. */
  *find({ offset = 0, after, ...query }: DbQuery, now: number): Generator<void, readonly KvEntry[]> {
    for (let left = offset; left > 0; left -= SKIPPED) {
      const limit = Math.min(left, SKIPPED);
      const skipping: SearchQuery = { ...query, after, limit, bytes: undefined, positionsOnly: true };
      const last = (yield* new Search(this.#database, skipping, now).run()).rows[limit - 1];
      if (last === undefined) return [];
      after = { key: last.key, value: last.sorted };
      yield;
    }
    const { rows } = yield* new Search(this.#database, { ...query, after }, now).run();
    return rows.map(({ key, value, revision }) => ({ key, value, revision }));
  }

  /** Counts entries. */
  *count({ table, where, has }: DbFilter, now: number): Generator<void, number> {
    return (yield* new Search(this.#database, { table, where, has }, now).run()).count;
  }
}

/** One query. Without a `limit`, it counts. */
class Search {
  readonly #database: SqlRunner;
  readonly #query: SearchQuery;
  readonly #now: number;
  /** Whether the result is in the order of keys. */
  readonly #byKey: boolean;
  readonly #statements = new Map<string, SqlStatement>();

  constructor(database: SqlRunner, query: SearchQuery, now: number) {
    this.#database = database;
    this.#query = query;
    this.#now = now;
    this.#byKey = query.order === undefined && query.limit !== undefined;
  }

  /** Returns the path that has finished first. */
  *run(): Generator<void, Path> {
    const { limit = Infinity, bytes = Infinity } = this.#query;
    const paths = this.#paths();
    for (let unpaused = 0;;) {
      const done = paths.find(({ ranges, ordered, rows }) =>
        ranges.length === 0 || ordered && (rows.length >= limit || bytesIn(rows) >= bytes)
      );
      if (done !== undefined) return done;
      if (unpaused >= SLICE.most) {
        unpaused = 0;
        yield;
      }
      const path = paths.reduce((a, b) => b.cost < a.cost ? b : a);
      const cost = OVERHEAD + this.#slice(path);
      path.cost += path.ordered || !this.#byKey ? cost : cost * INDEX_ONLY;
      unpaused += cost;
    }
  }

  #paths(): Path[] {
    const { table, where, has = [], order, after, limit } = this.#query;
    const path = (of: Pick<Path, "index" | "meets" | "ordered" | "ranges">): Path => {
      const size = of.ordered ? Math.min(SLICE.most, Math.max(SLICE.least, limit!)) : SLICE.least;
      // If most rows match, an ordered path fills the page before the others begin.
      const cost = of.ordered ? 0 : 2 * (limit ?? 0);
      return { ...of, ranges: of.ranges.toReversed(), size, cost, rows: [], count: 0 };
    };
    const byKey = this.#byKey;
    const paths: Path[] = [];
    const sorting = order && findIndex(this.#database, table, order.field);
    if (order !== undefined && sorting !== undefined) {
      const meets = where.find(({ field }) => field === order.field);
      const ranges = rangesOf(meets, order.descending).flatMap((range) =>
        after === undefined
          ? range
          : rest(range, { key: after.key, value: after.value ?? -Infinity }, order.descending)
      );
      paths.push(path({ index: sorting, meets, ordered: true, ranges }));
    }
    for (const meets of [...where, ...has].filter((condition) => condition !== paths[0]?.meets)) {
      const index = findIndex(this.#database, table, "item" in meets ? `${meets.field}[]` : meets.field);
      if (index === undefined) continue;
      const ranges = rangesOf(meets, false).map((range) =>
        byKey && !("first" in range) ? { ...range, after: after?.key } : range
      );
      const ordered = byKey && ranges.length === 1 && "is" in ranges[0]!;
      paths.push(path({ index, meets, ordered, ranges }));
    }
    const [only, other] = paths.filter(({ meets }) => meets !== undefined);
    if (only?.meets !== undefined && other === undefined && "in" in only.meets && isList(only.meets)) {
      only.cost = -headStartOf(only.meets, this.#query);
    }
    if (paths.length === 0 || byKey && !paths.some(({ ordered }) => ordered)) {
      const ranges = [{ is: undefined, after: byKey ? after?.key : undefined }];
      paths.unshift(path({ index: undefined, ordered: byKey, ranges }));
    }
    return paths;
  }

  /** Reads the next slice of a path. Returns the number of its rows. */
  #slice(path: Path): number {
    const { table, where, has, order, limit, bytes, positionsOnly } = this.#query;
    const { index, size } = path;
    const descending = path.ordered && order?.descending === true;
    const range = path.ranges.pop()!;
    const { sql, values } = rangeSql(range, { table, index, descending });
    const alone = `FROM ${index?.from ?? "kv"} WHERE ${sql}`;
    const read = Number(
      this.#all(`SELECT count(*) AS n FROM (SELECT 1 ${alone} LIMIT ?)`, [...values, size])[0]!.n,
    );
    if (read === 0) return 0;
    if (read === size) {
      const columns = `${index?.field ?? "NULL"} AS last, key`;
      const [row] = this.#all(`SELECT ${columns} ${alone} LIMIT 1 OFFSET ?`, [...values, size - 1]);
      const key = String(row?.key);
      const left = index === undefined
        ? [{ is: undefined, after: key }]
        : rest(range, { key, value: row?.last as Value }, descending);
      // Another process may have deleted rows since they were counted.
      if (row !== undefined) path.ranges.push(...left.reverse());
      path.size = Math.min(SLICE.most, 2 * size);
    }
    const isUnmet = (one: DbCondition | DbItem): boolean => one !== path.meets;
    const unmet = { where: where.filter(isUnmet), has: has?.filter(isUnmet) };
    const rows = index === undefined
      ? `(SELECT * ${alone} LIMIT ?) AS kv`
      : `(SELECT key ${alone} LIMIT ?) CROSS JOIN kv USING(key)`;
    // In the order of keys, the index alone rules out most rows once the page is full.
    const worst = order === undefined && path.rows.length === limit ? path.rows.at(-1)!.key : `${table}0`;
    const sorted = order === undefined ? "0" : columnsOf(DIALECT, order.field)[0];
    const select = (columns: string, most?: number) => {
      const filter = searchSql(DIALECT, { ...this.#query, ...unmet, limit: most });
      return this.#all(`SELECT ${columns} FROM ${rows} WHERE key < ? AND ${ALIVE} AND ${filter.sql}`, [
        ...[...values, size, worst, this.#now],
        ...filter.parameters,
      ]);
    };
    if (limit === undefined) {
      path.count += Number(select("count(*) AS n")[0]!.n);
      return read;
    }
    const page: SelectPage = (value, most) =>
      select(`key, ${value} AS value, revision, ${sorted} AS sorted`, most);
    // A path that is not ordered reads all its rows again for each page, so its pages stay as long as they may be.
    const found = path.ordered && bytes !== undefined
      ? readPage<Row>(page, limit, bytes)
      : page(positionsOnly ? "''" : "value", limit) as Row[];
    if (found.length > 0) path.rows = this.#merged(path.rows, found);
    return read;
  }

  /** A row that was changed between two slices may be in both. */
  #merged(rows: readonly Row[], more: readonly Row[]): Row[] {
    const direction = this.#query.order?.descending ? -1 : 1;
    return [...new Map([...rows, ...more].map((row) => [row.key, row])).values()]
      .sort((a, b) => direction * (compare(a.sorted, b.sorted) || byUtf8(a.key, b.key)))
      .slice(0, this.#query.limit);
  }

  #all(sql: string, values: readonly SqlValue[]): ReturnType<SqlStatement["all"]> {
    let statement = this.#statements.get(sql);
    if (statement === undefined) this.#statements.set(sql, statement = this.#database.prepare(sql));
    return statement.all(...values);
  }
}

/** Returns the ranges that meet a condition, in the order of reading. Without one, that is the whole index. */
function rangesOf(condition: DbCondition | DbItem | undefined, descending: boolean): Range[] {
  if (condition !== undefined && "item" in condition) return [{ is: condition.item }];
  if (condition !== undefined && "in" in condition) {
    const values = [...new Set(condition.in)];
    return values.length > 1 ? [{ among: values }] : values.map((value) => ({ is: value ?? -Infinity }));
  }
  const { from, to } = condition ?? {};
  return [descending ? { first: to, last: from } : { first: from, last: to }];
}

/** Returns what follows a position in a range. */
function rest(
  range: Range,
  { key, value }: { readonly key: string; readonly value: Value },
  descending: boolean,
): Range[] {
  /** Above 0 if the position is beyond `other`. */
  const beyond = (other: DbValue) => (descending ? -1 : 1) * compare(value, other ?? -Infinity);
  const same = { is: value, after: key };
  if ("among" in range) {
    const later = { ...range, among: range.among.filter((other) => beyond(other) < 0) };
    return range.among.some((other) => beyond(other) === 0) ? [same, later] : [later];
  }
  const [first, last] = "is" in range ? [range.is, range.is] : [range.first, range.last];
  if (first !== undefined && beyond(first) < 0) return [range];
  if (last !== undefined && beyond(last) > 0) return [];
  return "is" in range ? [same] : [same, { first: value, last, withoutFirst: true }];
}

/** Returns the part of a `SELECT` after `WHERE` that reads a range in order. */
function rangeSql(
  range: Range,
  { table, index, descending }: {
    readonly table: string;
    readonly index: Index | undefined;
    readonly descending: boolean;
  },
): { readonly sql: string; readonly values: readonly Value[] } {
  const [after, before, direction] = descending ? ["<", ">", " DESC"] : [">", "<", ""];
  const field = index?.field;
  const terms: [string, Value | undefined][] = "is" in range
    ? [[`${field} = ?`, range.is], [`key ${after} ?`, range.after]]
    : "among" in range
    ? [[amongSql(field!, "?"), JSON.stringify(range.among)], [`key ${after} ?`, range.after]]
    : [[`${field} ${after}${range.withoutFirst ? "" : "="} ?`, range.first], [
      `${field} ${before}= ?`,
      range.last,
    ]];
  const given = terms.filter((term): term is [string, Value] => term[1] !== undefined);
  // The table's bounds come last: of two on the same side, SQLite seeks by the first.
  const conditions = [...given.map(([sql]) => sql), inTable(table)].join(" AND ");
  const by = "is" in range ? `key${direction}` : `${field}${direction}, key${direction}`;
  return { sql: `${conditions} ORDER BY ${by}`, values: given.map(([, value]) => value) };
}
