/**
 * Warns of a page or a count that reads thousands of rows in vain, and names the index or the order that would serve it.
 *
 * @module
 */

import type { Store } from "../kv/stores.ts";
import { plansFor, storedIndexesOf } from "../store/compound_index.ts";
import type { Db, DbCondition, DbQuery } from "../store/db.ts";
import type { KvEntry, KvOptions } from "../store/kv.ts";
import { search } from "../store/memory_search.ts";
import { bytesIn, PAGE_BYTES } from "../store/ranges.ts";
import { MANY_ROWS, rowsReadFor } from "../store/rows_read.ts";
import { isList } from "../store/sql_search.ts";
import { type Advice, adviceFor, type DeclaredIndexes, type Search } from "./query_advice.ts";

/** The stores that never tell how many rows they have read. Further queries find that out. */
const PROBED: readonly string[] = ["mysql", "muon"];
/** The stores that tell it for each sorted page without `has`, but not for all other searches. */
const PARTLY_PROBED: readonly string[] = ["postgres", "sqlite"];
/**
 * When a search is probed: if it has taken at least `slow` ms, and `factor` times as long as the last search of its kind that was
 * probed within `pause` ms.
 */
const PROBE = { slow: 5, factor: 2, pause: 60_000 } as const;

const CURES = {
  index: "Add this to the table's option index",
  order: "Give the query this order",
} as const;

/** A search that a store has answered. */
interface Answered {
  readonly query: Search;
  /** The page, or the count. */
  readonly result: readonly KvEntry[] | number;
  /** How long it has taken, in ms. */
  readonly took: number;
}

/** The rows that a store would read along one index. */
interface Way extends Pick<DbQuery, "where" | "has" | "order"> {
  /** Whether they are in the order of the query, so that the store stops at the end of the page. */
  readonly isOrdered: boolean;
}

/** Watches the queries of one table. */
export class SlowQueries {
  readonly #store: Store;
  readonly #declared: DeclaredIndexes;
  /** The advice that a warning has given. */
  readonly #warned = new Set<string>();
  /** By advice: the last search that was probed. */
  readonly #probed = new Map<string, { readonly took: number; readonly until: number }>();

  constructor(store: Store, declared: DeclaredIndexes) {
    this.#store = store;
    this.#declared = declared;
  }

  /** Looks at a page or a count. The caller does not wait for the queries of a probe. */
  note({ name }: Db, answered: Answered): void {
    const { query, result, took } = answered;
    const isSlow = typeof result !== "number" && rowsReadFor(result) - neededRows(answered) >= MANY_ROWS;
    const isUntold = PROBED.includes(name) ||
      PARTLY_PROBED.includes(name) && (query.order === undefined || query.has !== undefined);
    if (!isSlow && !(took >= PROBE.slow && isUntold)) return;
    const { index, compound } = this.#declared;
    const advice = adviceFor(query, { index, compound, indexesLists: name !== "mysql" });
    if (advice === undefined) return;
    const id = `${query.table} ${advice.option} ${advice.value}`;
    if (this.#warned.has(id)) return;
    if (isSlow) return this.#warn(id, { query, advice });
    const [last, now] = [this.#probed.get(id), this.#store.system.clock.now()];
    // On the edge, each request opens the table anew.
    const inIsolate = this.#store.recent<number>(`probed query ${id}`, PROBE.pause);
    const lastTook = last !== undefined && now < last.until ? last.took : inIsolate?.get()?.value ?? 0;
    if (took < PROBE.factor * lastTook) return;
    this.#probed.set(id, { took, until: now + PROBE.pause });
    inIsolate?.set(took);
    this.#store.use((db, options) => this.#readsMany(db as Db, answered, options)).then(
      (readsMany) => readsMany && this.#warn(id, { query, advice }),
      (error) => this.#store.log.debug("a slow query could not be examined", { table: query.table, error }),
    );
  }

  #warn(id: string, { query, advice }: { readonly query: Search; readonly advice: Advice }): void {
    const inIsolate = this.#store.recent<true>(`slow query ${id}`, Infinity);
    if (this.#warned.has(id) || inIsolate?.get() !== undefined) return;
    this.#warned.add(id);
    inIsolate?.set(true);
    const problem = query.limit === undefined
      ? "a count reads thousands of rows that do not match"
      : "a query reads thousands of rows for one page";
    this.#store.log.warn(`${problem}. ${CURES[advice.option]}`, {
      table: query.table,
      [advice.option]: advice.value,
    });
  }

  /** Whether each way of a search has thousands of further rows before the end of its result. */
  async #readsMany(db: Db, answered: Answered, options: KvOptions): Promise<boolean> {
    const { query: { table, order, after, limit = 0 }, result } = answered;
    const far = { table, offset: MANY_ROWS + neededRows(answered), limit: 1 };
    const isFullPage = typeof result !== "number" &&
      (result.length >= limit || bytesIn(result) >= PAGE_BYTES);
    for (const { isOrdered, ...way } of this.#waysOf(answered.query)) {
      const [entry] = await db.find({ ...far, ...way, ...isOrdered && { order, after } }, options);
      if (entry === undefined) return false;
      if (!isOrdered || !isFullPage) continue;
      if (search([entry, result.at(-1)!], { table, where: [], order, limit: 1 })[0] !== entry) return false;
    }
    return true;
  }

  /** Returns a way for each declared index that fits a search, and for the index of its order or the whole table. */
  #waysOf(query: Search): Way[] {
    const { where, has = [], order, limit } = query;
    const { index, compound = [] } = this.#declared;
    const isByKey = order === undefined && limit !== undefined;
    const isOwn = ({ field }: DbCondition): boolean => field === order?.field;
    const by = (field: string): DbQuery["order"] => ({ field, descending: false });
    const hasOrderIndex = order === undefined ? isByKey : index.includes(order.field);
    return [
      ...plansFor(compound.flatMap(storedIndexesOf), query).map(({ fields, rest, isOrdered }) => (
        {
          where: where.filter((condition) => !rest.includes(condition)),
          order: by(fields.at(-1)!),
          isOrdered,
        }
      )),
      ...where.filter((condition) => index.includes(condition.field) && !isOwn(condition)).map((
        condition,
      ) => (
        {
          where: [condition],
          order: by(condition.field),
          isOrdered: isByKey && "in" in condition && !isList(condition),
        }
      )),
      ...has.filter(({ field }) => index.includes(`${field}[]`)).map((item) => ({
        where: [],
        has: [item],
        isOrdered: false,
      })),
      { where: hasOrderIndex ? where.filter(isOwn) : [], isOrdered: hasOrderIndex },
    ];
  }
}

/** Returns the number of rows that the best index would read for a search. */
function neededRows({ query, result }: Answered): number {
  return typeof result === "number" ? result : (query.offset ?? 0) + result.length;
}
