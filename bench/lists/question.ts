/**
 * How the time of a query with `has` grows with its table.
 *
 * @module
 */
import type { Question } from "../question.ts";

const SHARES = { "10,000 rows": 0.1, "100,000 rows": 1 } as const;

/** The names of the variants. */
export const SIZES: readonly string[] = Object.keys(SHARES);
/** The stores that are measured. MySQL has the driver of MariaDB, and takes twice as long to fill. */
export const LIST_STORES = ["memory", "sqlite", "postgres", "mariadb"] as const;

export default LIST_STORES.map((store): Question => {
  const hasServer = store !== "memory" && store !== "sqlite";
  const hasIndex = store === "sqlite" || store === "postgres";
  return {
    name: `lists_${store}`,
    asks:
      `How long does ${store} take for the newest 20 rows with a tag that 20 rows have, or a tenth of all, and to count that tenth?`,
    needs: hasServer ? [store] : [],
    calls: 100_000,
    quickCalls: 2_000,
    rounds: 1,
    variants: Object.entries(SHARES).map(([name, share]) => ({
      name,
      share,
      kind: "muon",
      ...hasServer && { server: { script: "events/server.ts", args: [store] } },
      load: { script: "lists/load.ts", args: [store] },
    })),
    measures: [
      { key: "rare", title: "page of a rare tag", unit: "ms", digits: 1, ratio: true },
      { key: "common", title: "page of a common tag", unit: "ms", digits: 1 },
      { key: "count", title: "count of a common tag", unit: "ms", digits: 1 },
    ],
    baseline: SIZES[0]!,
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
