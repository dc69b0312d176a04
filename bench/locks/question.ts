/**
 * How soon a process sees a change, and gets a lock.
 *
 * @module
 */
import type { Question } from "../question.ts";

const STORES = ["sqlite", "redis", "postgres"];
const TITLES = {
  change: "change seen",
  handover: "released lock acquired",
  takeover: "lock of a killed holder, after its ttl",
};

const question: Question = {
  name: "locks",
  asks:
    "How long after another process writes a value, releases a lock or is killed does a waiting process continue? Medians.",
  order: 98,
  calls: 40,
  quickCalls: 2,
  variants: STORES.map((store) => ({
    name: `muon: ${store}`,
    kind: "muon",
    ...(store === "sqlite" ? {} : { server: { script: "events/server.ts", args: [store] } }),
    load: { script: "locks/load.ts", args: [store] },
  })),
  measures: Object.entries(TITLES).map(([key, title]) => ({ key, title, unit: "ms", digits: 1 })),
  baseline: "muon: sqlite",
  figures: ({ load: { change, handover, takeover } }) => ({
    change: change!,
    handover: handover!,
    takeover: Math.max(0, takeover!),
  }),
  goals: Object.entries(TITLES).map(([measure, title]) => ({
    says: `sqlite: ${title} ≤ 50 ms`,
    measure,
    divide: "muon: sqlite",
    atMost: 50,
  })),
};
export default question;
