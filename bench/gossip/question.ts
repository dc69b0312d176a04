/**
 * The `gossip` registry on real sockets.
 *
 * @module
 */
import type { Question } from "../question.ts";

const MUON = "muon";

const question: Question = {
  name: "gossip",
  asks: "How fast do nine processes learn of a change by gossip, and what does an idle member cost?",
  order: 67,
  calls: 15,
  quickCalls: 1,
  variants: [{ name: MUON, kind: "muon", load: { script: "gossip/load.ts" } }],
  measures: [
    { key: "registered", title: "a service is registered", unit: "ms", digits: 0 },
    { key: "killed", title: "a process is killed", unit: "ms", digits: 0 },
    { key: "idle", title: "idle member", unit: "% of a core" },
  ],
  baseline: MUON,
  figures: ({ load: { registered, killed, idle } }) => ({
    registered: registered!,
    killed: killed!,
    idle: idle!,
  }),
  notes:
    `The ring is encrypted and on loopback. Times are medians, until the last process knows. For the idle cost, 51 more
members join, and the CPU time of the nine processes is measured for a minute.`,
  goals: [
    {
      says: "nine processes know of a new service in ≤ 150 ms",
      measure: "registered",
      divide: MUON,
      atMost: 150,
    },
    {
      says: "all others know of a killed process in ≤ 2,000 ms",
      measure: "killed",
      divide: MUON,
      atMost: 2_000,
    },
    {
      says: "an idle member of a ring of 60 takes ≤ 0.2 % of a core, on Deno ≤ 0.5 %",
      measure: "idle",
      divide: MUON,
      atMost: { node: 0.2, bun: 0.2, deno: 0.5 },
    },
  ],
};
export default question;
