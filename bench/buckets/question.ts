/**
 * What a bucket costs on top of its engine.
 *
 * @module
 */
import type { Question, Variant } from "../question.ts";
import { caches } from "./caches.ts";
import { cpuAndRate } from "../server_cpu.ts";
import { tables } from "./tables.ts";

/** The stores on a server. `load_server.ts` has the load with each library alone. */
const ENGINES = [
  {
    engine: "redis",
    title: "Redis",
    library: "ioredis",
    bare: "`GET` and `SET` of `ioredis` with auto-pipelining",
  },
] as const;

const WORK = { get: "get", set: "set, one by one", burst: "set, 64 at once" } as const;

const variants = Object.entries(WORK).flatMap(([work, name]): Variant[] =>
  // A program that uses node:sqlite commits each value by itself, however many it writes.
  (work === "burst" ? ["muon"] as const : ["limit", "muon"] as const).map((kind) => ({
    name: kind === "limit" ? `limit: node:sqlite, ${name}` : `muon: bucket, ${name}`,
    kind,
    load: { script: "buckets/load.ts", args: [kind, work] },
    share: work === "get" ? 1 : 0.1,
  }))
);

const goal = (work: keyof typeof WORK, atMost: number) => ({
  says: `${WORK[work]} ≤ ${atMost} × node:sqlite's CPU`,
  measure: "cpu",
  divide: `muon: bucket, ${WORK[work]}`,
  by: `limit: node:sqlite, ${work === "burst" ? WORK.set : WORK[work]}`,
  atMost,
});

const sqlite: Question = {
  name: "buckets_sqlite",
  asks:
    "What does a read or a write of `{ id, cents }` in a bucket cost, compared with `node:sqlite` and JSON?",
  calls: 300_000,
  quickCalls: 640,
  variants,
  measures: [{ key: "cpu", title: "CPU an operation", unit: "µs", digits: 1, ratio: true }],
  baseline: `limit: node:sqlite, ${WORK.get}`,
  figures: ({ load: { cpu, calls } }) => ({ cpu: cpu! / calls! }),
  goals: [goal("get", 1.5), goal("set", 3), goal("burst", 1.2)],
};

const sync: Question = {
  name: "buckets_sync",
  asks: "What does it cost that a write to SQLite waits for the disk?",
  calls: 30_000,
  quickCalls: 640,
  variants: (["set", "burst"] as const).flatMap((work) =>
    ["synced", "muon"].map((how): Variant => ({
      name: `muon: ${WORK[work]}, ${how === "synced" ? "with" : "without"} sync`,
      kind: "muon",
      load: { script: "buckets/load.ts", args: [how, work] },
      share: work === "set" ? 0.1 : 1,
    }))
  ),
  measures: [{ key: "time", title: "time a write", unit: "µs", digits: 1 }],
  baseline: `muon: ${WORK.set}, without sync`,
  figures: ({ load: { elapsed, calls } }) => ({ time: 1_000 * elapsed! / calls! }),
  goals: [],
};

export default [sqlite, sync, ...ENGINES.map(compareWithLibrary), ...caches, ...tables];

function compareWithLibrary({ engine, title, library, bare }: typeof ENGINES[number]): Question {
  const nameOf = (kind: string, work: string) => `${kind}: ${kind === "muon" ? "bucket" : library}, ${work}`;
  return {
    name: `buckets_${engine}`,
    asks:
      `What does a read or a write of \`{ id, cents }\` in ${title} cost client and server, 64 at once, compared with ${bare}?`,
    needs: [engine],
    calls: 100_000,
    inflight: 64,
    variants: ["get", "set"].flatMap((work) =>
      (["limit", "muon"] as const).map((kind) => ({
        name: nameOf(kind, work),
        kind,
        server: { script: "events/server.ts", args: [engine] },
        load: { script: "buckets/load_server.ts", args: [engine, kind, work] },
      }))
    ),
    ...cpuAndRate(engine, "operations"),
    baseline: nameOf("limit", "get"),
    goals: Object.entries({ get: 1.2, set: 2.5 }).map(([work, atMost]) => ({
      says: `${work} ≤ ${atMost} × the CPU of client and server with ${library}`,
      measure: "cpu",
      divide: nameOf("muon", work),
      by: nameOf("limit", work),
      atMost,
    })),
  };
}
