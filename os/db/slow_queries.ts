/**
 * Warns of a sorted query that reads thousands of rows for one page, and names the index that would serve it.
 *
 * @module
 */

import type { Store } from "../kv/stores.ts";
import { storedIndexesOf } from "../store/compound_index.ts";
import type { Db, DbCondition, DbQuery } from "../store/db.ts";
import type { KvEntry, KvOptions } from "../store/kv.ts";
import { search } from "../store/memory_search.ts";
import { bytesIn, PAGE_BYTES } from "../store/ranges.ts";
import { MANY_ROWS, rowsReadFor } from "../store/rows_read.ts";
import { isList } from "../store/sql_search.ts";

/** The stores that do not tell how many rows they have read. Further queries find that out. */
const PROBED: readonly string[] = ["mysql", "muon"];
/**
 * When a page is probed: if it has taken at least `slow` ms, and `factor` times as long as the last page of its kind that was
 * probed within `pause` ms.
 */
const PROBE = { slow: 5, factor: 2, pause: 60_000 } as const;

/** The indexes that a table declares. */
export interface DeclaredIndexes {
  /** The fields with an index of their own. */
  readonly index: readonly string[];
  /** The fields of each index that has several. @default {none} */
  readonly compound?: readonly (readonly string[])[] | undefined;
}

/** A page that a store has returned. */
interface FoundPage {
  readonly query: DbQuery;
  readonly entries: readonly KvEntry[];
  /** How long it has taken, in ms. */
  readonly took: number;
}

/** Watches the queries of one table. */
export class SlowQueries {
  readonly #store: Store;
  readonly #declared: DeclaredIndexes;
  /** The indexes that a warning has named. */
  readonly #warned = new Set<string>();
  /** By the index that is missing: the last page that was probed. */
  readonly #probed = new Map<string, { readonly took: number; readonly until: number }>();

  constructor(store: Store, declared: DeclaredIndexes) {
    this.#store = store;
    this.#declared = declared;
  }

  /** Looks at a page. The caller does not wait for the queries of a probe. */
  note({ name }: Db, page: FoundPage): void {
    const { query, entries, took } = page;
    const isSlow = rowsReadFor(entries) - (query.offset ?? 0) - entries.length >= MANY_ROWS;
    if (!isSlow && !(took >= PROBE.slow && PROBED.includes(name))) return;
    const index = this.#missingIndex(query);
    if (index === undefined || this.#warned.has(index)) return;
    if (isSlow) return this.#warn(query.table, index);
    const [last, now] = [this.#probed.get(index), this.#store.system.clock.now()];
    if (last !== undefined && now < last.until && took < PROBE.factor * last.took) return;
    this.#probed.set(index, { took, until: now + PROBE.pause });
    this.#store.use((db, options) => this.#readsMany(db as Db, page, options)).then(
      (readsMany) => readsMany && this.#warn(query.table, index),
      (error) => this.#store.log.debug("a slow query could not be examined", { table: query.table, error }),
    );
  }

  #warn(table: string, index: string): void {
    // On the edge, each request opens the table anew.
    const inIsolate = this.#store.recent<true>(`slow query ${table} ${index}`, Infinity);
    if (this.#warned.has(index) || inIsolate?.get() !== undefined) return;
    this.#warned.add(index);
    inIsolate?.set(true);
    this.#store.log.warn(
      "a query reads thousands of rows for one page. Add this to the table's option index",
      {
        table,
        index,
      },
    );
  }

  /** Returns the item of the option `index` that serves a query, or `undefined` if none is missing. */
  #missingIndex({ where, has = [], order }: DbQuery): string | undefined {
    if (order === undefined || where.length + has.length === 0) return undefined;
    const { index, compound = [] } = this.#declared;
    const equal = where.filter((condition) => "in" in condition && condition.field !== order.field)
      .sort((a, b) => Number(isList(a)) - Number(isList(b))).map(({ field }) => field);
    if (equal.length === 0) return index.includes(order.field) ? undefined : `"${order.field}"`;
    const first = equal.slice(0, 2);
    // An index that is declared is still being built, or has a warning of its own.
    const isDeclared = compound.flatMap(storedIndexesOf).some((fields) =>
      fields.length > first.length && fields.at(-1) === order.field &&
      fields.slice(0, -1).every((field) => equal.includes(field))
    );
    return isDeclared ? undefined : `["${[...first, order.field].join('", "')}"]`;
  }

  /** Whether each index of a query has thousands of further rows before the end of its page. */
  async #readsMany(db: Db, { query, entries }: FoundPage, options: KvOptions): Promise<boolean> {
    const { table, where, order, after, limit } = query;
    const { index } = this.#declared;
    const far = { table, offset: MANY_ROWS + (query.offset ?? 0) + entries.length, limit: 1 };
    const isOwn = ({ field }: DbCondition): boolean => field === order!.field;
    const indexed = where.filter((condition) => index.includes(condition.field) && !isOwn(condition));
    for (const conditions of indexed.length === 0 ? [[]] : indexed.map((condition) => [condition])) {
      if ((await db.find({ ...far, where: conditions }, options)).length === 0) return false;
    }
    if (!index.includes(order!.field)) return true;
    const [entry] = await db.find({ ...far, where: where.filter(isOwn), order, after }, options);
    if (entry === undefined) return false;
    const isLastPage = entries.length < limit && bytesIn(entries) < PAGE_BYTES;
    return isLastPage || search([entry, entries.at(-1)!], { table, where: [], order, limit: 1 })[0] === entry;
  }
}
