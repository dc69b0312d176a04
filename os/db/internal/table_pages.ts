/**
 * Reads the stored rows that match a query, a page at a time.
 *
 * @module
 */

import type { ResourceContext } from "../../../runtime/base/model/resource.ts";
import type { BucketOptions } from "../../kv/bucket_writes.ts";
import type { StoreCall } from "../../kv/stores.ts";
import {
  checkStoreSupportsQuery,
  cursorPositionOf,
  fieldValueOf,
  indexPlansFor,
  PAGE_BYTES,
  storedIndexesOf,
  valueBytesOf,
} from "../../store/search.ts";
import type { Db, DbAbilities, DbFilter, DbQuery, DbValue } from "../../store/db.ts";
import type { KvEntry, KvOptions } from "../../store/kv.ts";
import { isMultiValueCondition } from "../../store/sql.ts";
import { asSearchableDb } from "../databases.ts";
import { countInParts, findInParts } from "./long_lists.ts";
import type { DeclaredIndexes } from "./query_advice.ts";
import { withParsedValues } from "./row_values.ts";
import { SlowQueryDetector } from "./slow_queries.ts";

/** The number of rows in the first page of a query. */
export const TABLE_PAGE_SIZE = 256;
/**
 * The page size doubles if a page took between `slow` and `limit` ms, and has fewer than `rows` rows and `bytes` bytes.
 * Larger pages help because, for a range query in key order, each page reads the whole range of the index.
 */
const PAGE_GROWTH = { slow: 20, limit: 1_000, rows: 8_192, bytes: 4 * 2 ** 20 } as const;

/** The state of a table that the searches of all handlers share. */
export interface TableSearchState extends BucketOptions, DeclaredIndexes {
  /** The unique fields. @default {none} */
  readonly unique?: readonly string[];
  /** Provides the logger and the clock. @default {queries do not create the indexes} */
  readonly context?: ResourceContext;
  /** The fields that queries have named, and that have no default. */
  fieldsWithoutDefault?: Set<string>;
  /** Warns of the queries that lack an index. */
  slowQueries?: SlowQueryDetector;
}

/** Options of {@link TablePages.find}. */
export interface TablePageOptions {
  /** Returns how many more rows the caller needs. @default {all rows} */
  readonly rowsNeeded?: () => number;
  /** Whether to warn of a missing index. Set it if the program, and not muon, has chosen the order. @default {false} */
  readonly warnsIfSlow?: boolean;
}

/** The result of {@link TablePages.readPage}. */
export interface TablePage {
  /** The rows of the page. */
  readonly entries: readonly KvEntry[];
  /** Whether further rows may follow. */
  readonly isFull: boolean;
  /** The number of rows that the next page should have, or 0 if it need not grow. */
  readonly grownSize: number;
}

/** Runs the searches of one handler in a table, a page at a time. */
export class TablePages {
  readonly #sharedState: TableSearchState;
  readonly #call: StoreCall | undefined;

  constructor(sharedState: TableSearchState, call: StoreCall | undefined) {
    this.#sharedState = sharedState;
    this.#call = call;
  }

  /** Returns the pages of a query. */
  async *find(
    { offset, after, ...query }: Omit<DbQuery, "limit">,
    { rowsNeeded = () => Infinity, warnsIfSlow = false }: TablePageOptions = {},
  ): AsyncGenerator<readonly KvEntry[], void> {
    for (let pageSize = TABLE_PAGE_SIZE; rowsNeeded() > 0; offset = 0) {
      const pageQuery = {
        ...query,
        ...(offset ? { offset } : {}),
        after,
        limit: Math.min(rowsNeeded(), pageSize),
      };
      const { entries, isFull, grownSize } = await this.readPage(pageQuery, { warnsIfSlow });
      pageSize = Math.max(pageSize, grownSize);
      yield entries;
      if (!isFull) return;
      if (rowsNeeded() > 0) after = cursorPositionOf(entries.at(-1)!, query);
    }
  }

  /** Reads one page. */
  readPage(query: DbQuery, { warnsIfSlow }: Pick<TablePageOptions, "warnsIfSlow">): Promise<TablePage> {
    if (query.after !== undefined) this.#call?.signal.throwIfAborted();
    return this.use("find", async (db, options) => {
      this.#checkQuery(db, query);
      const startedAt = this.#now();
      const limitedQuery = db.name === "muon" ? query : { ...query, bytes: PAGE_BYTES };
      let rowsRead = 0;
      const entries = await findInParts(db, limitedQuery, options, (rows) => rowsRead = rows);
      const durationMs = this.#now() - startedAt;
      if (warnsIfSlow) this.#slowQueries?.warnIfSlow(db, { query, result: entries, rowsRead, durationMs });
      return {
        entries,
        isFull: entries.length >= query.limit || valueBytesOf(entries) >= PAGE_BYTES,
        // Never grow the pages for the service `muon.db`: it allows no larger pages, and does not know the table's
        // declaration.
        grownSize: db.name === "muon" ? 0 : grownPageSize(entries, { took: durationMs, where: query.where }),
      };
    });
  }

  /** Returns the abilities of the table's store. */
  abilities(): Promise<DbAbilities> {
    return this.#sharedState.store.use((kv) => Promise.resolve(asSearchableDb(kv).can), this.#call);
  }

  /** Returns the number of rows that match. */
  count(filter: DbFilter): Promise<number> {
    return this.use("count", async (db, options) => {
      this.#checkQuery(db, filter);
      const startedAt = this.#now();
      const count = await countInParts(db, filter, options);
      this.#slowQueries?.warnIfSlow(db, {
        query: filter,
        result: count,
        durationMs: this.#now() - startedAt,
      });
      return count;
    });
  }

  /** Extends the values in equality conditions with the values that a write would store for them. */
  withParsedValues(where: DbFilter["where"]): Promise<DbFilter["where"]> {
    return withParsedValues(this.#sharedState, where, (field, values) => this.#storedAmong(field, values));
  }

  /**
   * Returns the order of an index that holds the matching rows, for a caller that needs all of them in any order. In
   * key order, each page would read the whole range of that index. Returns `undefined` if key order is as fast as any
   * other.
   */
  async fastestOrder({ where }: DbFilter): Promise<DbQuery["order"]> {
    const { index, compound = [] } = this.#sharedState;
    const can = await this.abilities();
    const indexedConditions = where.filter(({ field }) => index.includes(field));
    const hasLookup = indexedConditions.some((condition) =>
      "in" in condition && !isMultiValueCondition(condition)
    );
    const [plan] = indexPlansFor(compound.flatMap(storedIndexesOf), { where });
    const field = plan?.fields.at(-1) ?? (hasLookup ? undefined : indexedConditions[0]?.field);
    return field === undefined || can.order === false ? undefined : { field, descending: false };
  }

  /** Runs an operation on the table's store. */
  use<T>(operation: string, work: (db: Db, options: KvOptions) => Promise<T>): Promise<T> {
    const { name, store } = this.#sharedState;
    return store.use((kv, options) => work(asSearchableDb(kv), options), this.#call, `${operation} ${name}`);
  }

  #now(): number {
    return this.#sharedState.context?.system.clock.now() ?? 0;
  }

  get #slowQueries(): SlowQueryDetector | undefined {
    const sharedState = this.#sharedState;
    return sharedState.context &&
      (sharedState.slowQueries ??= new SlowQueryDetector(sharedState.store, sharedState));
  }

  /** Returns those of the values that rows have stored in a unique field. */
  async #storedAmong(field: string, values: readonly DbValue[]): Promise<Set<DbValue>> {
    const entries: KvEntry[] = [];
    for (let batchStart = 0; batchStart < values.length; batchStart += TABLE_PAGE_SIZE) {
      const where = [{ field, in: values.slice(batchStart, batchStart + TABLE_PAGE_SIZE) }];
      const query = { table: this.#sharedState.name, where, limit: TABLE_PAGE_SIZE };
      entries.push(...await this.use("find", (db, options) => db.find(query, options)));
    }
    return new Set(entries.map((entry) => fieldValueOf(entry, field)));
  }

  /**
   * Checks that the store can run a query with the indexes that this table declares: a query must not depend on an
   * index of another program. The service `muon.db` knows no declarations, so there every field counts as indexed.
   */
  #checkQuery(db: Db, query: DbFilter): void {
    const { context, index, compound = [] } = this.#sharedState;
    checkStoreSupportsQuery(
      db,
      query,
      (field) =>
        context === undefined || index.includes(field) || compound.some((fields) => fields.includes(field)),
    );
  }
}

/**
 * Returns the number of rows for the next page, given the last page and its duration in ms. Returns 0 if growing is not
 * worthwhile.
 */
function grownPageSize(
  page: readonly KvEntry[],
  { took, where }: Pick<DbFilter, "where"> & { readonly took: number },
): number {
  const maxGrowthFactor = Math.min(
    PAGE_GROWTH.limit / took,
    PAGE_GROWTH.rows / page.length,
    PAGE_GROWTH.bytes / valueBytesOf(page),
  );
  if (page.length === 0 || maxGrowthFactor <= 1) return 0;
  // Grow to the maximum at once for a condition with a list of values, because each page then reads all rows that have
  // those values.
  if (where.some(isMultiValueCondition)) {
    return Math.min(PAGE_GROWTH.rows, Math.floor(Math.max(2, maxGrowthFactor) * page.length));
  }
  return took >= PAGE_GROWTH.slow ? 2 * page.length : 0;
}
