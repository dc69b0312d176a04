/**
 * Searches the entries of the store `sqlite`.
 *
 * SQLite has no statistics here, so it cannot tell which index suits a query. Instead, a search reads along all useful
 * indexes in turn, a slice at a time, until one of them has the result. That costs a small multiple of the best choice,
 * and no statement blocks the event loop for long. An index of several fields that has just the rows of a query needs no
 * such race.
 *
 * @module
 */

import type { SqlRunner, SqlStatement, SqlValue } from "../../runtime/system/database.ts";
import { type IndexPlan, isExact, plansFor, undecidedBy } from "./compound_index.ts";
import { readPage, type SelectPage } from "./drivers/sqlite/pages.ts";
import { ALIVE } from "./drivers/sqlite/table.ts";
import { byUtf8, type KvEntry } from "./kv.ts";
import type { DbCondition, DbFilter, DbItem, DbQuery } from "./db.ts";
import { compare } from "./memory_search.ts";
import { bytesIn, upToBytes } from "./ranges.ts";
import { withRowsRead } from "./rows_read.ts";
import { columnsOf, headStartOf, isList, searchSql } from "./sql_search.ts";
import { DIALECT, type Index, TableIndexes } from "./sqlite_index.ts";
import { type Range, rangesOf, rangeSql, rest, type Value } from "./sqlite_ranges.ts";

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

type Row = KvEntry & { readonly sorted: Value };

/** One way to find all rows that may match. */
interface Path {
  /** `undefined`: the index of the keys. */
  readonly index: Index | undefined;
  /** The condition that all its rows meet. */
  readonly meets?: DbCondition | DbItem | undefined;
  /** How its index of several fields serves the query. */
  readonly plan?: IndexPlan | undefined;
  /** Whether it has the rows in the order of the query, so that it can stop at the limit. */
  readonly ordered: boolean;
  /** What is left to read, last first. */
  readonly ranges: Range[];
  size: number;
  cost: number;
  rows: Row[];
  count: number;
}

/** The rows or the count of a search. */
type Result = Pick<Path, "rows" | "count">;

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
    const search = new Search(this.#database, { ...query, after }, now);
    const { rows } = yield* search.run();
    return withRowsRead(rows.map(({ key, value, revision }) => ({ key, value, revision })), search.read);
  }

  /** Counts entries. */
  *count({ table, where, has }: DbFilter, now: number): Generator<void, number> {
    return (yield* new Search(this.#database, { table, where, has }, now).run()).count;
  }
}

/** One query. Without a `limit`, it counts. */
class Search {
  /** The number of rows that the race of its paths has read. */
  read = 0;
  readonly #indexes: TableIndexes;
  readonly #database: SqlRunner;
  readonly #query: SearchQuery;
  readonly #now: number;
  /** Whether the result is in the order of keys. */
  readonly #byKey: boolean;
  readonly #statements = new Map<string, SqlStatement>();

  constructor(database: SqlRunner, query: SearchQuery, now: number) {
    this.#database = database;
    this.#indexes = new TableIndexes(database, query.table);
    this.#query = query;
    this.#now = now;
    this.#byKey = query.order === undefined && query.limit !== undefined;
  }

  *run(): Generator<void, Result> {
    const plans = this.#query.where.length === 0 ? [] : plansFor(this.#indexes.compound(), this.#query);
    const exact = isExact(plans[0], this.#query) ? yield* this.#readExactly(plans[0]) : undefined;
    return exact ?? (yield* this.#race(this.#paths(plans)));
  }

  /** Reads each range of a plan with one statement. Returns `undefined` if there are too many rows to count at once. */
  *#readExactly({ fields, ranges, descending }: IndexPlan): Generator<void, Result | undefined> {
    const { table, order, limit, bytes, positionsOnly } = this.#query;
    const index = this.#indexes.of(fields.join())!;
    const result: Result = { rows: [], count: 0 };
    let unpaused = 0;
    for (const range of ranges) {
      const { sql, values } = rangeSql(range, { table, index, descending });
      const from = `FROM ${index.from} CROSS JOIN kv USING(key) WHERE ${ALIVE} AND ${sql} LIMIT ?`;
      if (limit === undefined) {
        const [row] = this.#all(`SELECT count(*) AS n FROM (SELECT 0 ${from})`, [
          this.#now,
          ...values,
          SLICE.most,
        ]);
        if ((result.count += Number(row!.n)) >= SLICE.most) return undefined;
        continue;
      }
      if (unpaused >= SLICE.most) {
        unpaused = 0;
        yield;
      }
      const sorted = order === undefined ? "0" : "field";
      const page: SelectPage = (value, most) =>
        this.#all(`SELECT key, ${value} AS value, revision, ${sorted} AS sorted ${from}`, [
          ...[this.#now, ...values, most],
        ]);
      const found = bytes === undefined
        ? page(positionsOnly ? "''" : "value", limit) as Row[]
        : readPage<Row>(page, limit, bytes);
      // The page of a range may have ended at `bytes`, and rows of other ranges must not follow that gap.
      result.rows = result.rows.length === 0 ? found : upToBytes(this.#merged(result.rows, found), bytes);
      unpaused += OVERHEAD + found.length;
    }
    return result;
  }

  /** Returns the path that has finished first. */
  *#race(paths: readonly Path[]): Generator<void, Path> {
    const { limit = Infinity, bytes = Infinity } = this.#query;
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
      const read = this.#slice(path);
      const cost = OVERHEAD + read;
      this.read += read;
      path.cost += path.ordered || !this.#byKey ? cost : cost * INDEX_ONLY;
      unpaused += cost;
    }
  }

  #paths(plans: readonly IndexPlan[]): Path[] {
    const { where, has = [], order, after, limit } = this.#query;
    const path = (of: Pick<Path, "index" | "meets" | "plan" | "ordered" | "ranges">): Path => {
      const size = of.ordered ? Math.min(SLICE.most, Math.max(SLICE.least, limit!)) : SLICE.least;
      // If most rows match, an ordered path fills the page before the others begin.
      const cost = of.ordered ? 0 : 2 * (limit ?? 0);
      return { ...of, ranges: of.ranges.toReversed(), size, cost, rows: [], count: 0 };
    };
    const byKey = this.#byKey;
    const paths: Path[] = [];
    const sorting = order && !plans[0]?.isOrdered ? this.#indexes.of(order.field) : undefined;
    if (order !== undefined && sorting !== undefined) {
      const meets = where.find(({ field }) => field === order.field);
      const ranges = rangesOf(meets, order.descending).flatMap((range) =>
        after === undefined
          ? range
          : rest(range, { key: after.key, value: after.value ?? -Infinity }, order.descending)
      );
      paths.push(path({ index: sorting, meets, ordered: true, ranges }));
    }
    const undecided = undecidedBy(plans, where);
    for (const meets of [...undecided, ...has].filter((condition) => condition !== paths[0]?.meets)) {
      const index = this.#indexes.of("item" in meets ? `${meets.field}[]` : meets.field);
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
    paths.unshift(...plans.map((plan) => {
      const ordered = plan.isOrdered && plan.ranges.length === 1;
      return path({ index: this.#indexes.of(plan.fields.join()), plan, ordered, ranges: [...plan.ranges] });
    }));
    if (paths.length === 0 || byKey && !paths.some(({ ordered }) => ordered)) {
      const ranges = [{ is: undefined, after: byKey ? after?.key : undefined }];
      paths.unshift(path({ index: undefined, ordered: byKey, ranges }));
    }
    return paths;
  }

  /** Reads the next slice of a path. Returns the number of its rows. */
  #slice(path: Path): number {
    const { table, where, has, order, limit, bytes, positionsOnly } = this.#query;
    const { index, plan, size } = path;
    const descending = plan?.descending ?? (path.ordered && order?.descending === true);
    const range = path.ranges.pop()!;
    const otherRanges = path.ranges.length;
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
    const unmet = { where: plan?.rest ?? where.filter(isUnmet), has: has?.filter(isUnmet) };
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
    // The rest of an ordered range comes after a full page.
    if (plan?.isOrdered && found.length === limit) path.ranges.length = otherRanges;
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
