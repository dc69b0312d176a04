/**
 * What `transaction` and `rewrite` cost.
 *
 * @module
 */
import type { Question, Variant } from "../question.ts";
import { cpuAndRate } from "../server_cpu.ts";

const BARE = {
  sqlite: "`BEGIN IMMEDIATE` of `node:sqlite`",
  postgres: "`sql.begin` and `SELECT FOR UPDATE`",
  redis: "`WATCH` and `MULTI` of `ioredis`",
} as const;
type Engine = keyof typeof BARE;

function variants(engine: Engine, script: string): Pick<Question, "needs" | "variants" | "baseline"> {
  return {
    needs: engine === "sqlite" ? [] : [engine],
    variants: (["limit", "muon"] as const).map((kind): Variant => ({
      name: kind,
      kind,
      ...engine !== "sqlite" && { server: { script: "events/server.ts", args: [engine] } },
      load: { script: `transactions/${script}`, args: [engine, kind] },
    })),
    baseline: "limit",
  };
}

const transfers = (engine: Engine): Question => ({
  name: `transactions_${engine}`,
  asks: `What does a transfer between two of 1,000 accounts cost, 8 at once, compared with ${
    BARE[engine]
  } and the same schema?`,
  calls: engine === "postgres" ? 6_000 : 20_000,
  inflight: 8,
  ...variants(engine, "transfer.ts"),
  ...cpuAndRate(engine, "transfers"),
  goals: [{
    says: "a transfer ≤ 2 × the bare client's CPU",
    measure: "cpu",
    divide: "muon",
    by: "limit",
    atMost: 2,
  }],
});

const rewrites = (engine: Engine): Question => ({
  name: `transactions_rewrite_${engine}`,
  asks:
    "How long does a rewrite take that renames a field and stores a default, compared with `set` of the same rows, 100 at once?",
  calls: 30_000,
  inflight: 100,
  ...variants(engine, "rewrite.ts"),
  measures: [{ key: "time", title: "time for a row", unit: "µs", digits: 1, ratio: true }],
  figures: ({ load: { elapsed, calls } }) => ({ time: elapsed! / calls! * 1_000 }),
  goals: [{
    says: "a rewrite ≤ 3 × the time of the writes",
    measure: "time",
    divide: "muon",
    by: "limit",
    atMost: 3,
  }],
});

export default [
  transfers("sqlite"),
  transfers("postgres"),
  transfers("redis"),
  rewrites("sqlite"),
  rewrites("postgres"),
];
