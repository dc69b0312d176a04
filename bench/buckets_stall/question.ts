/**
 * How long the store sqlite blocks the event loop.
 *
 * @module
 */
import type { Question } from "../question.ts";

const NAMES = { inline: "muon: checkpoints on the main thread", thread: "muon" } as const;

const question: Question = {
  name: "buckets_stall",
  asks:
    "How long does a transaction of the store `sqlite` block the event loop, while values of 10 kB are written one by one?",
  order: 97,
  calls: 20_000,
  variants: Object.entries(NAMES).map(([how, name]) => ({
    name,
    kind: "muon",
    load: { script: "buckets_stall/load.ts", args: [how] },
  })),
  measures: [{ key: "stall", title: "p99.9", unit: "ms", digits: 1 }, {
    key: "rate",
    title: "writes",
    unit: "/s",
    digits: 0,
    better: "high",
  }],
  baseline: NAMES.inline,
  figures: ({ load: { stall, calls, elapsed } }) => ({ stall: stall!, rate: calls! / elapsed! * 1_000 }),
  goals: [{ says: "p99.9 of the stalls ≤ 5 ms", measure: "stall", divide: NAMES.thread, atMost: 5 }],
};
export default question;
