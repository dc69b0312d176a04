/**
 * How the time of a query with `has` or `in` grows with its table.
 *
 * @module
 */
import type { Question, Variant } from "../question.ts";

const SHARES = { "10,000 rows": 0.1, "100,000 rows": 1 } as const;

/** The names of the variants. */
export const SIZES: readonly string[] = Object.keys(SHARES);
/** The stores that are measured. MySQL has the driver of MariaDB, and takes twice as long to fill. */
export const LIST_STORES = ["memory", "sqlite", "postgres", "mariadb"] as const;
/** The stores that have an index for `in`. */
export const SQL_STORES = ["sqlite", "postgres", "mariadb"] as const;

type Store = typeof LIST_STORES[number];

/** Returns what the questions about a store share. */
function tablesIn(store: Store, operator: "has" | "in") {
  const hasServer = store !== "memory" && store !== "sqlite";
  return {
    needs: hasServer ? [store] : [],
    calls: 100_000,
    quickCalls: 2_000,
    rounds: 1,
    variants: Object.entries(SHARES).map(([name, share]): Variant => ({
      name,
      share,
      kind: "muon",
      ...hasServer && { server: { script: "events/server.ts", args: [store] } },
      load: { script: "lists/load.ts", args: [store, operator] },
    })),
    baseline: SIZES[0]!,
  };
}

const withHas = LIST_STORES.map((store): Question => {
  const hasIndex = store === "sqlite" || store === "postgres";
  return {
    name: `lists_${store}`,
    asks:
      `How long does ${store} take for the newest 20 rows with a tag that 20 rows have, or a tenth of all, and to count that tenth?`,
    ...tablesIn(store, "has"),
    measures: [
      { key: "rare", title: "page of a rare tag", unit: "ms", digits: 1, ratio: true },
      { key: "common", title: "page of a common tag", unit: "ms", digits: 1 },
      { key: "count", title: "count of a common tag", unit: "ms", digits: 1 },
    ],
    figures: ({ load: { rare, common, count } }) => ({ rare: rare!, common: common!, count: count! }),
    goals: (hasIndex ? ["rare", "common"] : []).map((measure) => ({
      says: `a page of a ${measure} tag in ten times the rows takes ≤ 3 × as long`,
      measure,
      divide: SIZES[1]!,
      by: SIZES[0]!,
      atMost: 3,
    })),
  };
});

/** The queries with `in`, by the keys of their measures. */
const WITH_IN = {
  few: "rows of 30 values",
  many: "rows of 1,000 values",
  count: "count of 1,000 values",
};

const withIn = SQL_STORES.map((store): Question => ({
  name: `lists_in_${store}`,
  asks:
    `How long does ${store} take to find or count the rows of a list of values, two for each, in an analyzed table?`,
  ...tablesIn(store, "in"),
  measures: Object.entries(WITH_IN).map(([key, title]) => ({
    key,
    title,
    unit: "ms",
    digits: 1,
    ratio: true,
  })),
  figures: ({ load: { few, many, count } }) => ({ few: few!, many: many!, count: count! }),
  goals: Object.entries(WITH_IN).map(([measure, title]) => ({
    says: `the ${title} in ten times the rows: ≤ 3 × the time`,
    measure,
    divide: SIZES[1]!,
    by: SIZES[0]!,
    atMost: 3,
  })),
}));

export default [...withHas, ...withIn];
