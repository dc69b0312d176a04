/**
 * A whole application on PostgreSQL, beside the same application with Hono, Drizzle and pg-boss.
 *
 * @module
 */
import type { Measure, Question } from "../question.ts";

/** The names of the variants. */
export const SHOPS = { muon: "muon", peer: "Hono, Drizzle and pg-boss" } as const;

/** The kinds of request, by the keys of their measures. `goal` is the most CPU, as a multiple of the peer's. */
export const REQUESTS = {
  one: { title: "read one order", goal: 1 },
  small: { title: "the newest 20 orders of a small customer", goal: 2.3 },
  large: { title: "the newest 20 of a large customer's old orders", goal: 2.3 },
  place: { title: "place an order, and handle its event", goal: 0.8 },
  contended: { title: "place orders for one item, and handle their events", goal: 2.6 },
} as const;

/** The name of a kind of request. */
export type RequestName = keyof typeof REQUESTS;

const load = { script: "application/load.ts" };
const measures = Object.keys(REQUESTS).flatMap((key): Measure[] => [
  { key, title: key, unit: "µs", digits: 0, ratio: true },
  { key: `${key}_database`, title: "in SQL", unit: "µs", digits: 0 },
]);

const question: Question = {
  name: "application",
  asks:
    "What does a request cost a shop and its PostgreSQL together? `--calls` is the number of stored orders.",
  needs: ["postgres"],
  calls: 300_000,
  quickCalls: 1_500,
  inflight: 16,
  rounds: 5,
  warmupRounds: 3,
  variants: [
    { name: SHOPS.peer, kind: "peer", server: { script: "peers/hono_shop.ts" }, load },
    { name: SHOPS.muon, kind: "muon", server: { script: "application/muon.ts" }, load },
  ],
  measures,
  baseline: SHOPS.peer,
  figures: ({ load }) => Object.fromEntries(measures.map(({ key }) => [key, load[key]!])),
  goals: Object.entries(REQUESTS).map(([measure, { title, goal }]) => ({
    says: `${title}: the CPU, as a multiple of the peer's`,
    measure,
    divide: SHOPS.muon,
    by: SHOPS.peer,
    atMost: { bun: goal, deno: goal },
  })),
};

export default question;
