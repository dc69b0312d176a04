/**
 * Searches the entries of the store `sqlite`.
 *
 * SQLite has no statistics here, so it cannot tell which index suits a query. Instead, a search races all useful
 * indexes: it reads a slice of each in rotation, until one of them has the result. That costs a small multiple of the
 * best choice, and no statement blocks the event loop for long. A compound index that has exactly the rows of a query
 * needs no race.
 *
 * @module
 */

import type { SqlRunner, SqlStatement, SqlValue } from "../../../runtime/base/system/database.ts";
import {
  compareDbValues,
  conditionsNotEnforcedBy,
  type IndexPlan,
  indexPlansFor,
  isExactPlan,
  takeUpToBytes,
  valueBytesOf,
} from "../../../os/store/search.ts";
import { readPage, type SelectPage } from "./pages.ts";
import { NOT_EXPIRED_SQL } from "./table.ts";
import { byUtf8, type KvEntry } from "../../../os/store/kv.ts";
import type { DbCondition, DbFilter, DbItem, DbQuery, OnRowsRead } from "../../../os/store/db.ts";
import {
  fieldExpressionsOf,
  headStartRowsOf,
  isMultiValueCondition,
  searchSql,
} from "../../../os/store/sql.ts";
import { SQLITE_DIALECT, type SqliteIndex, TableIndexes } from "./indexes.ts";
import {
  indexRangesOf,
  rangesAfter,
  rangeSql,
  type SqliteFieldValue,
  type SqliteIndexRange,
} from "./ranges.ts";

/** The minimum and the maximum number of rows in a slice. The size doubles with each slice of an access path. */
const SLICE_SIZE = { least: 32, most: 2_048 } as const;
/** The fixed cost of reading a slice, in addition to its rows, measured in rows. */
const SLICE_OVERHEAD_COST = 16;
/** The cost of reading an index entry without its row, measured in rows. */
const INDEX_ONLY_COST = 1 / 4;
/**
 * The maximum number of rows that one search skips for an `offset`. It is limited because their positions are held in
 * memory.
 */
const MAX_SKIPPED_ROWS = 8_192;

/** A query without `offset`. With `positionsOnly`, its rows have empty values. */
type SearchQuery = DbFilter & Partial<Omit<DbQuery, "offset">> & { readonly positionsOnly?: boolean };

type Row = KvEntry & { readonly sorted: SqliteFieldValue };

/** An access path: one way to find all rows that may match, with the progress that has been made along it. */
interface AccessPath {
  /** The index that the path reads, or `undefined` for the index of the keys. */
  readonly index: SqliteIndex | undefined;
  /** The condition that all rows of the path meet. */
  readonly meets?: DbCondition | DbItem | undefined;
  /** The plan by which the path's compound index serves the query. */
  readonly plan?: IndexPlan | undefined;
  /** Whether the path has the rows in the order of the query, so that it can stop at the limit. */
  readonly ordered: boolean;
  /** The ranges that remain to be read, in reverse order. */
  readonly ranges: SqliteIndexRange[];
  size: number;
  cost: number;
  rows: Row[];
  count: number;
}

/** The rows or the count of a search. */
type SearchResult = Pick<AccessPath, "rows" | "count">;

/**
 * Searches one SQLite file. `now` is in ms since the epoch. A search is a generator that yields after every few
 * milliseconds of work.
 */
export class SqliteSearch {
  readonly #database: SqlRunner;

  constructor(database: SqlRunner) {
    this.#database = database;
  }

  /** Returns a page of entries. */
  *find(
    { offset = 0, after, ...query }: DbQuery,
    now: number,
    onRowsRead?: OnRowsRead,
  ): Generator<void, readonly KvEntry[]> {
    for (let rowsToSkip = offset; rowsToSkip > 0; rowsToSkip -= MAX_SKIPPED_ROWS) {
      const limit = Math.min(rowsToSkip, MAX_SKIPPED_ROWS);
      const skipQuery: SearchQuery = { ...query, after, limit, bytes: undefined, positionsOnly: true };
      const lastSkippedRow =
        (yield* new QueryExecution(this.#database, skipQuery, now).run()).rows[limit - 1];
      if (lastSkippedRow === undefined) return [];
      after = { key: lastSkippedRow.key, value: lastSkippedRow.sorted };
      yield;
    }
    const search = new QueryExecution(this.#database, { ...query, after }, now);
    const { rows } = yield* search.run();
    onRowsRead?.(search.read);
    return rows.map(({ key, value, revision }) => ({ key, value, revision }));
  }

  /** Counts entries. */
  *count({ table, where, has }: DbFilter, now: number): Generator<void, number> {
    return (yield* new QueryExecution(this.#database, { table, where, has }, now).run()).count;
  }
}

/** The execution of one query. Without a `limit`, it counts rows. */
class QueryExecution {
  /** The number of rows that have been read on all access paths together. */
  read = 0;
  readonly #indexes: TableIndexes;
  readonly #database: SqlRunner;
  readonly #query: SearchQuery;
  readonly #now: number;
  /** Whether the result is in the order of keys. */
  readonly #isInKeyOrder: boolean;
  readonly #statementsBySql = new Map<string, SqlStatement>();

  constructor(database: SqlRunner, query: SearchQuery, now: number) {
    this.#database = database;
    this.#indexes = new TableIndexes(database, query.table);
    this.#query = query;
    this.#now = now;
    this.#isInKeyOrder = query.order === undefined && query.limit !== undefined;
  }

  *run(): Generator<void, SearchResult> {
    const plans = this.#query.where.length === 0 ? [] : indexPlansFor(this.#indexes.compound(), this.#query);
    const exactResult = isExactPlan(plans[0], this.#query)
      ? yield* this.#readByExactPlan(plans[0])
      : undefined;
    return exactResult ?? (yield* this.#raceAccessPaths(this.#accessPathsFor(plans)));
  }

  /**
   * Reads an exact plan, with one statement for each range. Returns `undefined` if there are too many rows to count at
   * once.
   */
  *#readByExactPlan({ fields, ranges, descending }: IndexPlan): Generator<void, SearchResult | undefined> {
    const { table, order, limit, bytes, positionsOnly } = this.#query;
    const index = this.#indexes.of(fields.join())!;
    const result: SearchResult = { rows: [], count: 0 };
    let costSinceYield = 0;
    for (const range of ranges) {
      const { sql, values } = rangeSql(range, { table, index, descending });
      const fromSql =
        `FROM ${index.from} CROSS JOIN kv USING(key) WHERE ${NOT_EXPIRED_SQL} AND ${sql} LIMIT ?`;
      if (limit === undefined) {
        const [row] = this.#queryRows(`SELECT count(*) AS n FROM (SELECT 0 ${fromSql})`, [
          this.#now,
          ...values,
          SLICE_SIZE.most,
        ]);
        if ((result.count += Number(row!.n)) >= SLICE_SIZE.most) return undefined;
        continue;
      }
      if (costSinceYield >= SLICE_SIZE.most) {
        costSinceYield = 0;
        yield;
      }
      const sortExpression = order === undefined ? "0" : "field";
      const selectPage: SelectPage = (value, maxRows) =>
        this.#queryRows(`SELECT key, ${value} AS value, revision, ${sortExpression} AS sorted ${fromSql}`, [
          ...[this.#now, ...values, maxRows],
        ]);
      const foundRows = bytes === undefined
        ? selectPage(positionsOnly ? "''" : "value", limit) as Row[]
        : readPage<Row>(selectPage, limit, bytes);
      // Cut the merged page at `bytes`: the page of one range may have ended there, and rows of other ranges must not
      // follow that gap.
      result.rows = result.rows.length === 0
        ? foundRows
        : takeUpToBytes(this.#mergeRows(result.rows, foundRows), bytes);
      costSinceYield += SLICE_OVERHEAD_COST + foundRows.length;
    }
    return result;
  }

  /** Reads slices of the access paths, always of the cheapest so far, and returns the path that finishes first. */
  *#raceAccessPaths(paths: readonly AccessPath[]): Generator<void, AccessPath> {
    const { limit = Infinity, bytes = Infinity } = this.#query;
    for (let costSinceYield = 0;;) {
      const finishedPath = paths.find(({ ranges, ordered, rows }) =>
        ranges.length === 0 || ordered && (rows.length >= limit || valueBytesOf(rows) >= bytes)
      );
      if (finishedPath !== undefined) return finishedPath;
      if (costSinceYield >= SLICE_SIZE.most) {
        costSinceYield = 0;
        yield;
      }
      const path = paths.reduce((a, b) => b.cost < a.cost ? b : a);
      const rowsRead = this.#readSlice(path);
      const cost = SLICE_OVERHEAD_COST + rowsRead;
      this.read += rowsRead;
      path.cost += path.ordered || !this.#isInKeyOrder ? cost : cost * INDEX_ONLY_COST;
      costSinceYield += cost;
    }
  }

  #accessPathsFor(plans: readonly IndexPlan[]): AccessPath[] {
    const { where, has = [], order, after, limit } = this.#query;
    const path = (
      fields: Pick<AccessPath, "index" | "meets" | "plan" | "ordered" | "ranges">,
    ): AccessPath => {
      const size = fields.ordered
        ? Math.min(SLICE_SIZE.most, Math.max(SLICE_SIZE.least, limit!))
        : SLICE_SIZE.least;
      // Give an ordered path a head start: if most rows match, it fills the page before the others begin.
      const cost = fields.ordered ? 0 : 2 * (limit ?? 0);
      return { ...fields, ranges: fields.ranges.toReversed(), size, cost, rows: [], count: 0 };
    };
    const isInKeyOrder = this.#isInKeyOrder;
    const paths: AccessPath[] = [];
    const orderIndex = order && !plans[0]?.isOrdered ? this.#indexes.of(order.field) : undefined;
    if (order !== undefined && orderIndex !== undefined) {
      const orderFieldCondition = where.find(({ field }) => field === order.field);
      const ranges = indexRangesOf(orderFieldCondition, order.descending).flatMap((range) =>
        after === undefined
          ? range
          : rangesAfter(range, { key: after.key, value: after.value ?? -Infinity }, order.descending)
      );
      paths.push(path({ index: orderIndex, meets: orderFieldCondition, ordered: true, ranges }));
    }
    const unenforcedConditions = conditionsNotEnforcedBy(plans, where);
    for (
      const condition of [...unenforcedConditions, ...has].filter((condition) =>
        condition !== paths[0]?.meets
      )
    ) {
      const index = this.#indexes.of(
        "item" in condition ? `${condition.field}[]` : condition.field,
      );
      if (index === undefined) continue;
      const ranges = indexRangesOf(condition, false).map((range) =>
        isInKeyOrder && !("first" in range) ? { ...range, after: after?.key } : range
      );
      const isOrdered = isInKeyOrder && ranges.length === 1 && "is" in ranges[0]!;
      paths.push(path({ index, meets: condition, ordered: isOrdered, ranges }));
    }
    const [onlyPath, secondPath] = paths.filter(({ meets }) => meets !== undefined);
    if (
      onlyPath?.meets !== undefined && secondPath === undefined && "in" in onlyPath.meets &&
      isMultiValueCondition(onlyPath.meets)
    ) {
      onlyPath.cost = -headStartRowsOf(onlyPath.meets, this.#query);
    }
    paths.unshift(...plans.map((plan) => {
      const isOrdered = plan.isOrdered && plan.ranges.length === 1;
      return path({
        index: this.#indexes.of(plan.fields.join()),
        plan,
        ordered: isOrdered,
        ranges: [...plan.ranges],
      });
    }));
    if (paths.length === 0 || isInKeyOrder && !paths.some(({ ordered: isOrdered }) => isOrdered)) {
      const ranges: SqliteIndexRange[] = [{ is: undefined, after: isInKeyOrder ? after?.key : undefined }];
      paths.unshift(path({ index: undefined, ordered: isInKeyOrder, ranges }));
    }
    return paths;
  }

  /** Reads the next slice of an access path. Returns the number of rows in the slice. */
  #readSlice(path: AccessPath): number {
    const { table, where, has, order, limit, bytes, positionsOnly } = this.#query;
    const { index, plan, size } = path;
    const isDescending = plan?.descending ?? (path.ordered && order?.descending === true);
    const range = path.ranges.pop()!;
    const otherRanges = path.ranges.length;
    const { sql, values } = rangeSql(range, { table, index, descending: isDescending });
    const indexOnlySql = `FROM ${index?.from ?? "kv"} WHERE ${sql}`;
    const rowsRead = Number(
      this.#queryRows(`SELECT count(*) AS n FROM (SELECT 1 ${indexOnlySql} LIMIT ?)`, [...values, size])[0]!
        .n,
    );
    if (rowsRead === 0) return 0;
    if (rowsRead === size) {
      const columns = `${index?.field ?? "NULL"} AS last, key`;
      const [row] = this.#queryRows(`SELECT ${columns} ${indexOnlySql} LIMIT 1 OFFSET ?`, [
        ...values,
        size - 1,
      ]);
      const key = String(row?.key);
      const remainingRanges = index === undefined
        ? [{ is: undefined, after: key }]
        : rangesAfter(range, { key, value: row?.last as SqliteFieldValue }, isDescending);
      // The row may be missing, because another process may have deleted rows since they were counted.
      if (row !== undefined) path.ranges.push(...remainingRanges.reverse());
      path.size = Math.min(SLICE_SIZE.most, 2 * size);
    }
    const isUnmet = (condition: DbCondition | DbItem): boolean => condition !== path.meets;
    const unmetConditions = { where: plan?.rest ?? where.filter(isUnmet), has: has?.filter(isUnmet) };
    const rows = index === undefined
      ? `(SELECT * ${indexOnlySql} LIMIT ?) AS kv`
      : `(SELECT key ${indexOnlySql} LIMIT ?) CROSS JOIN kv USING(key)`;
    // In key order, once the page is full, skip all keys after its last key. The index alone then rules out most rows.
    const keyUpperBound = order === undefined && path.rows.length === limit
      ? path.rows.at(-1)!.key
      : `${table}0`;
    const sortExpression = order === undefined ? "0" : fieldExpressionsOf(SQLITE_DIALECT, order.field)[0];
    const select = (columns: string, maxRows?: number) => {
      const filter = searchSql(SQLITE_DIALECT, { ...this.#query, ...unmetConditions, limit: maxRows });
      return this.#queryRows(
        `SELECT ${columns} FROM ${rows} WHERE key < ? AND ${NOT_EXPIRED_SQL} AND ${filter.sql}`,
        [
          ...[...values, size, keyUpperBound, this.#now],
          ...filter.parameters,
        ],
      );
    };
    if (limit === undefined) {
      path.count += Number(select("count(*) AS n")[0]!.n);
      return rowsRead;
    }
    const selectPage: SelectPage = (value, maxRows) =>
      select(`key, ${value} AS value, revision, ${sortExpression} AS sorted`, maxRows);
    // Apply the `bytes` limit only to an ordered path. An unordered path rereads all its rows for each page, so its
    // pages should be as long as possible.
    const foundRows = path.ordered && bytes !== undefined
      ? readPage<Row>(selectPage, limit, bytes)
      : selectPage(positionsOnly ? "''" : "value", limit) as Row[];
    if (foundRows.length > 0) path.rows = this.#mergeRows(path.rows, foundRows);
    // Drop the rest of an ordered range that has filled a page, because it could only come after that page.
    if (plan?.isOrdered && foundRows.length === limit) path.ranges.length = otherRanges;
    return rowsRead;
  }

  /**
   * Merges two lists of rows in the query's order, up to its limit. Removes duplicates, because a row that changed
   * between two slices may be in both.
   */
  #mergeRows(rows: readonly Row[], more: readonly Row[]): Row[] {
    const direction = this.#query.order?.descending ? -1 : 1;
    return [...new Map([...rows, ...more].map((row) => [row.key, row])).values()]
      .sort((a, b) => direction * (compareDbValues(a.sorted, b.sorted) || byUtf8(a.key, b.key)))
      .slice(0, this.#query.limit);
  }

  #queryRows(sql: string, values: readonly SqlValue[]): ReturnType<SqlStatement["all"]> {
    let statement = this.#statementsBySql.get(sql);
    if (statement === undefined) this.#statementsBySql.set(sql, statement = this.#database.prepare(sql));
    return statement.all(...values);
  }
}
