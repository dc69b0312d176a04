/**
 * Whether the costs of a store stay the same when a system grows tenfold.
 *
 * @module
 */
import type { Question, Variant } from "../question.ts";

/** Returns a variant for each size. `server`: its name, and how many ms it is away. */
function sized(
  kind: "muon" | "limit",
  script: string,
  server: readonly string[],
  sizes: readonly number[],
): Variant[] {
  return sizes.map((size) => ({
    name: `${kind}: ${size}`,
    kind,
    server: { script: "writers/server.ts", args: server },
    load: { script: `growth/${script}`, args: [String(size), kind] },
  }));
}

export default [{
  name: "growth_page",
  asks: "How long does a page of 100 entries take in a bucket of a `denokv` server that is 60 ms away?",
  needs: ["denokv"],
  calls: 20,
  quickCalls: 2,
  rounds: 1,
  variants: (["limit", "muon"] as const).flatMap((kind) =>
    sized(kind, "page.ts", ["denokv", "60"], [4_000, 40_000])
  ),
  measures: [{ key: "time", title: "a page", unit: "ms", digits: 0, ratio: true }],
  baseline: "limit: 40000",
  figures: ({ load: { calls, elapsed } }) => ({ time: elapsed! / calls! }),
  goals: [{
    says: "time ≤ 2 × the bare client's",
    measure: "time",
    divide: "muon: 40000",
    by: "limit: 40000",
    atMost: 2,
  }],
}, {
  name: "growth_watches",
  asks: "What does a write cost PostgreSQL while a process watches other keys of its bucket?",
  needs: ["postgres"],
  calls: 60,
  quickCalls: 2,
  rounds: 1,
  variants: sized("muon", "watches.ts", ["postgres", "0"], [10, 1_000, 10_000]),
  measures: [{ key: "server", title: "CPU of the server", unit: "ms", ratio: true }],
  baseline: "muon: 10",
  figures: ({ load: { calls }, serverCpu }) => ({ server: serverCpu / calls! / 1_000 }),
  goals: [{
    says: "CPU ≤ 2 × that with ten watches",
    measure: "server",
    divide: "muon: 10000",
    by: "muon: 10",
    atMost: 2,
  }],
}, {
  name: "growth_connections",
  asks: "How many connections do busy nodes have at most, with PostgreSQL as their store and broker?",
  needs: ["postgres"],
  calls: 5,
  quickCalls: 1,
  rounds: 1,
  variants: sized("muon", "connections.ts", ["postgres", "0"], [2, 20]),
  measures: [{ key: "most", title: "connections", unit: "", digits: 0 }],
  baseline: "muon: 2",
  figures: ({ load: { most } }) => ({ most: most! }),
  goals: [{ says: "20 nodes have at most 97 connections", measure: "most", divide: "muon: 20", atMost: 97 }],
}] satisfies Question[];
