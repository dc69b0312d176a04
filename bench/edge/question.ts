/**
 * The CPU time of a Worker on workerd, beside Hono with the same schemas.
 *
 * @module
 */
import type { Goal, Measure, Question } from "../question.ts";

const HONO = "Hono";
const MUON = "muon";
const LEAN = "muon, leanEdge";

/** The start of each Worker's file name. */
const FILES: Readonly<Record<string, string>> = { [HONO]: "hono", [MUON]: "muon", [LEAN]: "lean" };

const MEASURES: readonly Measure[] = [
  { key: "size", title: "bundle", unit: "kB", digits: 0 },
  // A client may wait for both, and moving work from one to the other gains nothing.
  { key: "cold", title: "global scope and first request", unit: "ms", digits: 1, ratio: true },
  { key: "global", title: "global scope", unit: "ms", digits: 1, ratio: true },
  { key: "first", title: "first request", unit: "ms", digits: 1, ratio: true },
  { key: "read", title: "warm GET", unit: "µs", digits: 0, ratio: true },
];
const WRITE: Measure = { key: "write", title: "warm PUT", unit: "µs", digits: 0, ratio: true };

function goal(measure: string, what: string, atMost: number, divide = MUON): Goal {
  return { says: `${what} ≤ ${atMost} × Hono's`, measure, divide, by: HONO, atMost };
}

function question(
  worker: string,
  names: readonly string[],
  own: Pick<Question, "asks" | "rounds" | "measures" | "goals">,
): Question {
  return {
    ...own,
    name: `edge_${worker}`,
    calls: 3_000,
    quickCalls: 5,
    variants: names.map((name) => ({
      name,
      kind: name === HONO ? "peer" : "muon",
      load: {
        script: "edge/load.ts",
        args: [FILES[name]!, name === HONO && worker === "shop" ? "store" : worker],
      },
      // The runtime only sends the requests.
      runtimes: ["bun"],
    })),
    baseline: HONO,
    figures: ({ load: { bytes, global, first, read, write } }) => ({
      size: bytes! / 1_000,
      cold: (global! + first!) / 1_000,
      global: global! / 1_000,
      first: first! / 1_000,
      read: read!,
      ...write === undefined ? {} : { write },
    }),
  };
}

const questions: readonly Question[] = [
  question("route", [HONO, MUON, LEAN], {
    asks: "How much CPU time does a Worker with one route take?",
    rounds: 5,
    measures: MEASURES,
    goals: [
      goal("cold", "global scope and first request", 3.6),
      goal("cold", "the same with leanEdge", 2.8, LEAN),
      ...[MUON, LEAN].flatMap((
        name,
      ) => [goal("first", "the first request", 3, name), goal("read", "a warm request", 1.5, name)]),
    ],
  }),
  question("middleware", [HONO, MUON], {
    asks: "How much CPU time does a Worker with middleware take for a browser's requests?",
    rounds: 5,
    measures: MEASURES,
    goals: [goal("read", "a warm request", 2)],
  }),
  question("store", [HONO, MUON], {
    asks: "How much CPU time do a Worker with a login and its Durable Object take?",
    measures: [...MEASURES, WRITE],
    goals: [
      goal("first", "the first request", 3),
      goal("read", "a warm read", 2),
      goal("write", "a warm write", 2),
    ],
  }),
  question("shop", [HONO, MUON], {
    asks:
      "How large is the tutorial's shop, and how much CPU time does it take, beside Hono's Worker with a login?",
    measures: MEASURES,
    goals: [{
      says: "the global scope ≤ Cloudflare's limit of 1,000 ms",
      measure: "global",
      divide: MUON,
      atMost: 1_000,
    }],
  }),
];
export default questions;
