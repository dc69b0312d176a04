/**
 * Warns when a query or a count reads thousands of rows that it does not need, and names the index or the order that
 * would speed it up.
 *
 * @module
 */

import type { Store } from "../../kv/stores.ts";
import {
  indexPlansFor,
  PAGE_BYTES,
  searchEntries,
  storedIndexesOf,
  valueBytesOf,
} from "../../store/search.ts";
import type { Db, DbCondition, DbQuery } from "../../store/db.ts";
import type { KvEntry, KvOptions } from "../../store/kv.ts";
import { SLOW_QUERY_ROWS } from "../../store/driver.ts";
import { isMultiValueCondition } from "../../store/sql.ts";
import { type DeclaredIndexes, type QueryAdvice, queryAdviceFor, type QueryOrCount } from "./query_advice.ts";

/** The stores that never report how many rows they have read. For them, extra probe queries find that out. */
const ALWAYS_PROBED_STORES: readonly string[] = ["mysql", "muon"];
/**
 * The stores in which only unsorted searches and searches with `has` are probed. For all other searches, these stores
 * report how many rows they have read.
 */
const SOMETIMES_PROBED_STORES: readonly string[] = ["postgres", "sqlite"];
/**
 * A search is probed if it took at least `slow` ms, and at least `factor` times as long as the last search of its kind
 * that was probed in the past `pause` ms.
 */
const PROBE_THRESHOLDS = { slow: 5, factor: 2, pause: 60_000 } as const;

const ADVICE_TEXTS = {
  index: "Add this to the table's option index",
  order: "Give the query this order",
} as const;

/** A search that a store has completed, with its result and its duration. */
interface CompletedSearch {
  readonly query: QueryOrCount;
  /** The page of rows, or the count. */
  readonly result: readonly KvEntry[] | number;
  /** The store has read at least this many rows. @default {0} */
  readonly rowsRead?: number;
  /** How long the search took, in ms. */
  readonly durationMs: number;
}

/** One access path of a search: the rows that a store would read along one index. */
interface AccessPath extends Pick<DbQuery, "where" | "has" | "order"> {
  /** Whether the index has the rows in the order of the query, so that the store stops at the end of the page. */
  readonly isOrdered: boolean;
}

/** Detects the slow queries of one table, and warns of them. */
export class SlowQueryDetector {
  readonly #store: Store;
  readonly #declaredIndexes: DeclaredIndexes;
  /** The ids of the advice that has already been logged. */
  readonly #warnedAdvice = new Set<string>();
  /** The last search that was probed, by the id of its advice. */
  readonly #lastProbes = new Map<string, { readonly took: number; readonly until: number }>();

  constructor(store: Store, declared: DeclaredIndexes) {
    this.#store = store;
    this.#declaredIndexes = declared;
  }

  /** Examines a completed query or count, and warns if it was slow. Any probe queries run in the background. */
  warnIfSlow({ name }: Db, completed: CompletedSearch): void {
    const { query, rowsRead = 0, durationMs } = completed;
    const isSlow = rowsRead - neededRows(completed) >= SLOW_QUERY_ROWS;
    const needsProbe = ALWAYS_PROBED_STORES.includes(name) ||
      SOMETIMES_PROBED_STORES.includes(name) && (query.order === undefined || query.has !== undefined);
    if (!isSlow && !(durationMs >= PROBE_THRESHOLDS.slow && needsProbe)) return;
    const { index, compound } = this.#declaredIndexes;
    const advice = queryAdviceFor(query, { index, compound, indexesLists: name !== "mysql" });
    if (advice === undefined) return;
    const adviceId = `${query.table} ${advice.option} ${advice.value}`;
    if (this.#warnedAdvice.has(adviceId)) return;
    if (isSlow) return this.#warnOfSlowQuery(adviceId, { query, advice });
    const [lastProbe, now] = [this.#lastProbes.get(adviceId), this.#store.system.clock.now()];
    // Also remember the probe in the isolate, because on the edge each request opens the table again.
    const isolateCache = this.#store.recent<number>(`probed query ${adviceId}`, PROBE_THRESHOLDS.pause);
    const lastDuration = lastProbe !== undefined && now < lastProbe.until
      ? lastProbe.took
      : isolateCache?.get()?.value ?? 0;
    if (durationMs < PROBE_THRESHOLDS.factor * lastDuration) return;
    this.#lastProbes.set(adviceId, { took: durationMs, until: now + PROBE_THRESHOLDS.pause });
    isolateCache?.set(durationMs);
    this.#store.use((db, options) => this.#probeReadsManyRows(db as Db, completed, options)).then(
      (readsManyRows) => readsManyRows && this.#warnOfSlowQuery(adviceId, { query, advice }),
      (error) => this.#store.log.debug("a slow query could not be examined", { table: query.table, error }),
    );
  }

  #warnOfSlowQuery(
    adviceId: string,
    { query, advice }: { readonly query: QueryOrCount; readonly advice: QueryAdvice },
  ): void {
    const isolateCache = this.#store.recent<true>(`slow query ${adviceId}`, Infinity);
    if (this.#warnedAdvice.has(adviceId) || isolateCache?.get() !== undefined) return;
    this.#warnedAdvice.add(adviceId);
    isolateCache?.set(true);
    const problem = query.limit === undefined
      ? "a count reads thousands of rows that do not match"
      : "a query reads thousands of rows for one page";
    this.#store.log.warn(`${problem}. ${ADVICE_TEXTS[advice.option]}`, {
      table: query.table,
      [advice.option]: advice.value,
    });
  }

  /** Probes whether every access path of a search has thousands of extra rows before the end of its result. */
  async #probeReadsManyRows(db: Db, completed: CompletedSearch, options: KvOptions): Promise<boolean> {
    const { query: { table, order, after, limit = 0 }, result } = completed;
    const probeQuery = { table, offset: SLOW_QUERY_ROWS + neededRows(completed), limit: 1 };
    const isFullPage = typeof result !== "number" &&
      (result.length >= limit || valueBytesOf(result) >= PAGE_BYTES);
    for (const { isOrdered, ...accessPath } of this.#accessPathsOf(completed.query)) {
      const [entry] = await db.find(
        { ...probeQuery, ...accessPath, ...isOrdered && { order, after } },
        options,
      );
      if (entry === undefined) return false;
      if (!isOrdered || !isFullPage) continue;
      if (searchEntries([entry, result.at(-1)!], { table, where: [], order, limit: 1 })[0] !== entry) {
        return false;
      }
    }
    return true;
  }

  /**
   * Returns the access paths of a search: one for each declared index that fits, and one for the index of its order or
   * else for the whole table.
   */
  #accessPathsOf(query: QueryOrCount): AccessPath[] {
    const { where, has = [], order, limit } = query;
    const { index, compound = [] } = this.#declaredIndexes;
    const isByKey = order === undefined && limit !== undefined;
    const isOnOrderField = ({ field }: DbCondition): boolean => field === order?.field;
    const ascendingBy = (field: string): DbQuery["order"] => ({ field, descending: false });
    const hasOrderIndex = order === undefined ? isByKey : index.includes(order.field);
    return [
      ...indexPlansFor(compound.flatMap(storedIndexesOf), query).map(({ fields, rest, isOrdered }) => (
        {
          where: where.filter((condition) => !rest.includes(condition)),
          order: ascendingBy(fields.at(-1)!),
          isOrdered,
        }
      )),
      ...where.filter((condition) => index.includes(condition.field) && !isOnOrderField(condition)).map((
        condition,
      ) => (
        {
          where: [condition],
          order: ascendingBy(condition.field),
          isOrdered: isByKey && "in" in condition && !isMultiValueCondition(condition),
        }
      )),
      ...has.filter(({ field }) => index.includes(`${field}[]`)).map((item) => ({
        where: [] as never[],
        has: [item],
        isOrdered: false,
      })),
      { where: hasOrderIndex ? where.filter(isOnOrderField) : [], isOrdered: hasOrderIndex },
    ];
  }
}

/** Returns the number of rows that the best index would read for a search. */
function neededRows({ query, result }: CompletedSearch): number {
  return typeof result === "number" ? result : (query.offset ?? 0) + result.length;
}
