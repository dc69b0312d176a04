/**
 * What a bucket costs on top of ioredis.
 *
 * @module
 */
import type { Question } from "../question.ts";

const nameOf = (kind: string, work: string) => `${kind}: ${kind === "muon" ? "bucket" : "ioredis"}, ${work}`;

const question: Question = {
  name: "buckets_redis",
  asks:
    "What does a read or a write of `{ id, cents }` in Redis cost the client, 64 at once, compared with `GET` and `SET` " +
    "of `ioredis` with auto-pipelining?",
  order: 96,
  calls: 100_000,
  inflight: 64,
  variants: ["get", "set"].flatMap((work) =>
    (["limit", "muon"] as const).map((kind) => ({
      name: nameOf(kind, work),
      kind,
      server: { script: "events/server.ts", args: ["redis"] },
      load: { script: "buckets_redis/load.ts", args: [kind, work] },
    }))
  ),
  measures: [{ key: "cpu", title: "CPU an operation", unit: "µs", digits: 1, ratio: true }],
  baseline: nameOf("limit", "get"),
  figures: ({ load: { cpu, calls } }) => ({ cpu: cpu! / calls! }),
  goals: Object.entries({ get: 1.2, set: 1.5 }).map(([work, atMost]) => ({
    says: `${work} ≤ ${atMost} × ioredis's CPU`,
    measure: "cpu",
    divide: nameOf("muon", work),
    by: nameOf("limit", work),
    atMost,
  })),
};
export default question;
