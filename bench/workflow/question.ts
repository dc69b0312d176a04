/**
 * What a step of a workflow costs on PostgreSQL, and whether that cost grows with the number of runs.
 *
 * @module
 */
import type { Program, Question, Variant } from "../question.ts";
import { STEPS } from "./steps.ts";

const server: Program = { script: "writers/server.ts", args: ["postgres", "0"] };

function steps(
  name: string,
  { inflight, calls, goal }: Readonly<Record<"inflight" | "calls" | "goal", number>>,
): Question {
  return {
    name: `workflow_${name}`,
    asks:
      `How many empty steps a second are recorded in PostgreSQL, in runs of ${STEPS} steps, ${inflight} at a time?`,
    needs: ["postgres"],
    calls,
    quickCalls: 20,
    inflight,
    variants: [
      { name: "muon", kind: "muon", server, load: { script: "workflow/muon.ts" } },
      { name: "DBOS", kind: "peer", server, load: { script: "peers/dbos.ts" }, share: 1 / Math.floor(goal) },
    ],
    measures: [
      { key: "rate", title: "steps", unit: "a second", digits: 0, better: "high", ratio: true },
      { key: "cpu", title: "the node's CPU for a step", unit: "µs", digits: 0 },
    ],
    baseline: "DBOS",
    figures: ({ load }) => ({
      rate: STEPS * load.calls! / load.elapsed! * 1_000,
      cpu: load.cpu! / load.calls! / STEPS,
    }),
    goals: [{
      says: `steps a second ≥ ${goal} × DBOS's`,
      measure: "rate",
      divide: "muon",
      by: "DBOS",
      atLeast: goal,
    }],
  };
}

const growth: Question = {
  name: "workflow_growth",
  rounds: 1,
  asks:
    "How many runs with one short sleep does a node finish a second on PostgreSQL: at first, after 100,000 runs, and " +
    "beside a million waiting runs? How much more memory does it then have?",
  needs: ["postgres"],
  calls: 100_000,
  inflight: 50,
  variants: [{
    name: "muon",
    kind: "muon",
    server,
    load: {
      script: "workflow/growth.ts",
      env: { NODE_OPTIONS: "--expose-gc", DENO_V8_FLAGS: "--expose-gc" },
    },
  }],
  measures: [
    { key: "first", title: "runs at first", unit: "a second", digits: 0, better: "high" },
    { key: "kept", title: "share after 100,000", unit: "×", better: "high" },
    { key: "beside", title: "share beside a million", unit: "×", better: "high" },
    { key: "memory", title: "more memory", unit: "MB" },
  ],
  baseline: "muon",
  figures: ({ load: { first, last, beside, memory } }) => (
    { first: first!, kept: last! / first!, beside: beside! / first!, memory: memory! / 1e6 }
  ),
  goals: [
    { says: "the rate after 100,000 runs ≥ 0.8 × the first", measure: "kept", divide: "muon", atLeast: 0.8 },
    { says: "a million waiting runs cost ≤ 5 MB", measure: "memory", divide: "muon", atMost: 5 },
  ],
};

/** Asks what some work costs among 100,000 finished runs, and among 1,000. */
function history(kind: string, what: string): Question {
  const variant = (name: string, script: string, runsPerCall: number): Variant => (
    {
      name,
      kind: name === "DBOS" ? "peer" : "muon",
      server,
      load: { script, args: [kind, `${runsPerCall}`] },
    }
  );
  return {
    name: `workflow_history_${kind}`,
    asks:
      `How much CPU time do a node and PostgreSQL need ${what}, among 100,000 finished runs of ${STEPS} steps?`,
    needs: ["postgres"],
    calls: 100,
    quickCalls: 2,
    rounds: 5,
    warmupRounds: 5,
    variants: [
      variant("muon", "workflow/muon_history.ts", 1_000),
      variant("muon among 1,000", "workflow/muon_history.ts", 10),
      ...kind === "overview" ? [] : [variant("DBOS", "peers/dbos.ts", 1_000)],
    ],
    measures: [
      { key: "cpu", title: "CPU", unit: "ms", ratio: true },
      { key: "server", title: "of it in PostgreSQL", unit: "ms" },
    ],
    baseline: kind === "overview" ? "muon among 1,000" : "DBOS",
    figures: ({ load: { cpu, calls }, serverCpu }) => (
      { cpu: (cpu! + serverCpu) / calls! / 1_000, server: serverCpu / calls! / 1_000 }
    ),
    goals: [{
      says: "CPU ≤ 2 × that among 1,000 runs",
      measure: "cpu",
      divide: "muon",
      by: "muon among 1,000",
      atMost: 2,
    }],
  };
}

const questions: readonly Question[] = [
  steps("one", { inflight: 1, calls: 600, goal: 1.2 }),
  steps("many", { inflight: 50, calls: 6_000, goal: 4 }),
  growth,
  history("waiting", "to list the one run that waits"),
  history("latest", "to list the latest 50 runs"),
  history("overview", "for the overview of a workflow"),
  history("new", "for a new run"),
];

export default questions;
