/**
 * How long `deleteMany` takes, beside the writes of the same rows.
 *
 * @module
 */
import type { Question, Variant } from "../question.ts";

/** The stores that are measured. */
export const DELETING_STORES = ["sqlite", "postgres"] as const;
/** How the rows are chosen. These are also the names of muon's variants. */
export const SELECTIONS = ["where", "prefix"] as const;

export default DELETING_STORES.map((store): Question => {
  const variant = (kind: Variant["kind"], name: string): Variant => ({
    name,
    kind,
    ...store === "postgres" && { server: { script: "writers/server.ts", args: [store, "0"] } },
    load: { script: "deletions/load.ts", args: [store, name] },
  });
  return {
    name: `deletions_${store}`,
    asks:
      `How long does \`deleteMany\` take in ${store}, compared with \`set\` of the same rows, 500 at a time?`,
    needs: store === "postgres" ? [store] : [],
    calls: 100_000,
    quickCalls: 1_200,
    inflight: 500,
    variants: [variant("limit", "set"), ...SELECTIONS.map((name) => variant("muon", name))],
    measures: [{ key: "time", title: "time for a row", unit: "µs", digits: 1, ratio: true }],
    baseline: "set",
    figures: ({ load: { elapsed, calls } }) => ({ time: elapsed! / calls! * 1_000 }),
    goals: SELECTIONS.map((name) => ({
      says: `deleteMany by ${name} ≤ 2 × the time of the writes`,
      measure: "time",
      divide: name,
      by: "set",
      atMost: 2,
    })),
  };
}) as readonly Question[];
