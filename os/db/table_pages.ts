/**
 * Reads the stored rows that match a query, a page at a time.
 *
 * @module
 */

import type { ResourceContext } from "../../runtime/model/resource.ts";
import type { BucketOptions } from "../kv/bucket_writes.ts";
import type { StoreCall } from "../kv/stores.ts";
import { plansFor, storedIndexesOf } from "../store/compound_index.ts";
import type { Db, DbFilter, DbQuery, DbValue } from "../store/db.ts";
import type { KvEntry, KvOptions } from "../store/kv.ts";
import { positionOf } from "../store/query.ts";
import { checkQuery } from "../store/query_abilities.ts";
import { bytesIn, PAGE_BYTES } from "../store/ranges.ts";
import { isList } from "../store/sql_search.ts";
import { searchable } from "./databases.ts";
import { countInParts, findInParts } from "./long_lists.ts";
import type { DeclaredIndexes } from "./query_advice.ts";
import { withParsedValues } from "./row_values.ts";
import { SlowQueries } from "./slow_queries.ts";

/** Number of rows that are read at a time, at first. */
export const PAGE = 256;
/**
 * When the next page is twice as large: if one took from `slow` to `limit` ms, and is below these sizes. For a range in the
 * order of keys, each page reads the whole range of the index.
 */
const GROWTH = { slow: 20, limit: 1_000, rows: 8_192, bytes: 4 * 2 ** 20 } as const;

/** What the searches of all handlers of a table share. */
export interface SearchedTable extends BucketOptions, DeclaredIndexes {
  /** The unique fields. @default {none} */
  readonly unique?: readonly string[];
  /** Has the log and the clock. @default {queries do not create the indexes} */
  readonly context?: ResourceContext;
  /** A row in which queries try what the schema makes of a value. */
  sample?: KvEntry | undefined;
  /** Warns of the queries that lack an index. */
  slowQueries?: SlowQueries;
}

/** Options of {@link TablePages.find}. */
export interface PageOptions {
  /** Returns how many more rows the caller needs. @default {all} */
  readonly wanted?: () => number;
  /** Whether the program has chosen the order, and so should learn of a missing index. @default {false} */
  readonly warns?: boolean;
}

/** The searches of one handler in a table. */
export class TablePages {
  readonly #shared: SearchedTable;
  readonly #call: StoreCall | undefined;

  constructor(shared: SearchedTable, call: StoreCall | undefined) {
    this.#shared = shared;
    this.#call = call;
  }

  /** Returns the pages of a query. */
  async *find(
    { offset, after, ...query }: Omit<DbQuery, "limit">,
    { wanted = () => Infinity, warns = false }: PageOptions = {},
  ): AsyncGenerator<readonly KvEntry[], void> {
    for (let size = PAGE; wanted() > 0; offset = 0) {
      const page = { ...query, ...(offset ? { offset } : {}), after, limit: Math.min(wanted(), size) };
      const entries = await this.use("find", async (db, options) => {
        this.#check(db, page);
        const began = this.#now();
        const bounded = db.name === "muon" ? page : { ...page, bytes: PAGE_BYTES };
        const entries = await findInParts(db, bounded, options);
        const took = this.#now() - began;
        // The service muon.db takes no larger pages, and knows no declarations.
        if (db.name !== "muon") size = Math.max(size, grownSize(entries, { took, where: query.where }));
        if (warns) this.#slowQueries?.note(db, { query: page, result: entries, took });
        return entries;
      });
      yield entries;
      if (entries.length < page.limit && bytesIn(entries) < PAGE_BYTES) return;
      this.#call?.signal.throwIfAborted();
      if (wanted() > 0) after = positionOf(entries.at(-1)!, query);
    }
  }

  /** Returns the number of rows that match. */
  count(filter: DbFilter): Promise<number> {
    return this.use("count", async (db, options) => {
      this.#check(db, filter);
      const began = this.#now();
      const count = await countInParts(db, filter, options);
      this.#slowQueries?.note(db, { query: filter, result: count, took: this.#now() - began });
      return count;
    });
  }

  /** Adds to the values in conditions what a write would store for them. */
  withParsedValues(where: DbFilter["where"]): Promise<DbFilter["where"]> {
    const anyRow = { table: this.#shared.name, where: [], limit: 1 };
    return withParsedValues(this.#shared, where, {
      having: (field, values) => this.#rowsWith(field, values),
      sample: async () =>
        this.#shared.sample ??= (await this.use("find", (db, options) => db.find(anyRow, options)))[0],
    });
  }

  /**
   * Returns an order in which an index has the rows that match, for a caller that needs all of them in any order. In the order of
   * keys, each page would read the whole range of that index. `undefined`: the order of keys is as good as any.
   */
  async fastestOrder({ where }: DbFilter): Promise<DbQuery["order"]> {
    const { store, index, compound = [] } = this.#shared;
    const { can } = await store.use((kv) => Promise.resolve(searchable(kv)), this.#call);
    const indexed = where.filter(({ field }) => index.includes(field));
    const hasLookup = indexed.some((condition) => "in" in condition && !isList(condition));
    const [plan] = plansFor(compound.flatMap(storedIndexesOf), { where });
    const field = plan?.fields.at(-1) ?? (hasLookup ? undefined : indexed[0]?.field);
    return field === undefined || can.order === false ? undefined : { field, descending: false };
  }

  /** Uses the table's store. */
  use<T>(operation: string, work: (db: Db, options: KvOptions) => Promise<T>): Promise<T> {
    const { name, store } = this.#shared;
    return store.use((kv, options) => work(searchable(kv), options), this.#call, `${operation} ${name}`);
  }

  #now(): number {
    return this.#shared.context?.system.clock.now() ?? 0;
  }

  get #slowQueries(): SlowQueries | undefined {
    const shared = this.#shared;
    return shared.context && (shared.slowQueries ??= new SlowQueries(shared.store, shared));
  }

  /** Returns the entries that have one of some stored values in a unique field. */
  async #rowsWith(field: string, values: readonly DbValue[]): Promise<KvEntry[]> {
    const entries: KvEntry[] = [];
    for (let first = 0; first < values.length; first += PAGE) {
      const where = [{ field, in: values.slice(first, first + PAGE) }];
      const query = { table: this.#shared.name, where, limit: PAGE };
      entries.push(...await this.use("find", (db, options) => db.find(query, options)));
    }
    return entries;
  }

  /** A query must not depend on an index that another program has declared. The service `muon.db` knows no declarations. */
  #check(db: Db, query: DbFilter): void {
    const { context, index, compound = [] } = this.#shared;
    checkQuery(
      db,
      query,
      (field) =>
        context === undefined || index.includes(field) || compound.some((fields) => fields.includes(field)),
    );
  }
}

/** Returns the number of rows to read after a page that took some ms, or 0 if it is not worth growing. */
function grownSize(
  page: readonly KvEntry[],
  { took, where }: Pick<DbFilter, "where"> & { readonly took: number },
): number {
  const room = Math.min(GROWTH.limit / took, GROWTH.rows / page.length, GROWTH.bytes / bytesIn(page));
  if (page.length === 0 || room <= 1) return 0;
  // Each page of a list reads all rows of its values, so the second page takes as many as it may.
  if (where.some(isList)) return Math.min(GROWTH.rows, Math.floor(Math.max(2, room) * page.length));
  return took >= GROWTH.slow ? 2 * page.length : 0;
}
