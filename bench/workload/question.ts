/**
 * Calls with an application's data, beside NestJS, Moleculer and Hono with the same handlers and schemas.
 *
 * @module
 */
import { PER_CALL, perCall, type Question, type Threshold, type Variant } from "../question.ts";
import type { WorkloadName } from "./workloads.ts";

/** The names of the variants. */
export const LIBRARIES = { muon: "muon", nest: "NestJS", moleculer: "Moleculer", hono: "Hono" } as const;

/** What a question about a workload asks. */
export interface WorkloadQuestion {
  readonly workload: WorkloadName;
  /** The call, in words. */
  readonly what: string;
  /** The name of its run, for rows that readers compare. @default {it runs alone} */
  readonly run?: string;
  /** Calls in a round. */
  readonly calls: number;
  /** Calls at a time. @default {16} */
  readonly inflight?: number;
  /** The length of the warm-up, in rounds. Bun compiles the code of a small call for about 17,000 calls. @default {12} */
  readonly warmupRounds?: number;
  /** The share of the calls that the peers make, where they are much slower. @default {1} */
  readonly peersShare?: number;
  /** Whether the calls go through a gateway. @default {false} */
  readonly hasGateway?: boolean;
  /** Whether the peers can carry the data. @default {true} */
  readonly hasPeers?: boolean;
  /** The goal for muon's CPU time, as a multiple of the best peer's. @default {none} */
  readonly atMost?: Threshold;
}

/** Returns the question about a workload. */
export function askAbout(name: string, asked: WorkloadQuestion): Question {
  const { workload, what, calls, inflight = 16, peersShare = 1, hasGateway, hasPeers = true, atMost } = asked;
  const ends = (script: string) => ({
    server: { script, args: [hasGateway ? "gateway" : "server", workload] },
    load: { script, args: [hasGateway ? "fetch" : "load", workload] },
  });
  const peers = (["nest", "moleculer", "hono"] as const).map((peer): Variant => (
    { name: LIBRARIES[peer], kind: "peer", share: peersShare, ...ends(`peers/${peer}.ts`) }
  ));
  return {
    name,
    asks: `What does a call cost in all processes: ${what}?`,
    calls,
    quickCalls: Math.min(calls, 50),
    inflight,
    rounds: 15,
    warmupRounds: asked.warmupRounds ?? 12,
    run: asked.run,
    sharesCore: true,
    variants: [{ name: LIBRARIES.muon, kind: "muon", ...ends("workload/muon.ts") }, ...hasPeers ? peers : []],
    measures: PER_CALL.filter(({ key }) => ["client", "server", "cpu"].includes(key)).map((measure) => ({
      ...measure,
      digits: calls < 10 ? 0 : 1,
    })),
    baseline: hasPeers ? { kind: "peer" } : LIBRARIES.muon,
    figures: perCall,
    goals: atMost === undefined ? [] : [{
      says: "muon's CPU for a call, as a multiple of the best peer's",
      measure: "cpu",
      divide: LIBRARIES.muon,
      by: { kind: "peer" },
      atMost,
    }],
  };
}

const ROWS: Readonly<Record<string, WorkloadQuestion>> = {
  hello: {
    run: "greeter",
    workload: "hello",
    what: "the greeter",
    calls: 10_000,
    warmupRounds: 10,
    inflight: 64,
    peersShare: 0.25,
    atMost: { bun: 0.4, deno: 0.55 },
  },
  order: {
    run: "order",
    workload: "order",
    what: "an order of 1 kB each way",
    calls: 1_200,
    warmupRounds: 15,
    atMost: { bun: 0.85, deno: 0.85 },
  },
  alone: {
    run: "order",
    workload: "order",
    what: "the order, one call at a time",
    calls: 500,
    warmupRounds: 24,
    inflight: 1,
    atMost: { bun: 1.1, deno: 1.15 },
  },
  page: {
    run: "page",
    workload: "page",
    what: "a page of 50 rows with dates, 19 kB",
    calls: 320,
    atMost: { bun: 0.75, deno: 0.65 },
  },
  text: {
    run: "page",
    workload: "text",
    what: "the page with its dates as text",
    calls: 320,
    atMost: 1,
  },
  rows: {
    workload: "rows",
    what: "5,000 rows, 2 MB",
    calls: 4,
    inflight: 1,
    atMost: { bun: 0.75, deno: 0.7 },
  },
  token: {
    run: "greeter",
    workload: "token",
    what: "the greeter with a guard, for 200 users",
    calls: 2_500,
    warmupRounds: 12,
    peersShare: 0.7,
    atMost: { bun: 0.6, deno: 0.8 },
  },
  // These are more users than a small cache of tokens holds. The warm-up is long enough for each user's first call.
  users: {
    run: "greeter",
    workload: "users",
    what: "the greeter with a guard, for 20,000 users",
    calls: 6_000,
    warmupRounds: 6,
  },
  traced: {
    run: "order",
    workload: "traced",
    what: "the order, with every call traced by OpenTelemetry and exported in batches",
    calls: 800,
    warmupRounds: 25,
    atMost: 1.1,
  },
  gateway: {
    run: "page",
    workload: "page",
    what: "the page through a gateway",
    calls: 240,
    hasGateway: true,
    atMost: { bun: 1, deno: 0.85 },
  },
};

export default Object.entries(ROWS).map(([row, asked]) =>
  askAbout(`workload_${row}`, asked)
) as readonly Question[];
