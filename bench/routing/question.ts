/**
 * What routes and tracing add to a call.
 *
 * @module
 */
import type { Question } from "../question.ts";

const question: Question = {
  name: "routing",
  asks: "How much CPU do `routed` with two routes, and tracing 1 % of the calls, add to a call?",
  order: 97,
  calls: 160_000,
  inflight: 64,
  variants: [{ name: "muon", kind: "muon", load: { script: "routing/load.ts" } }],
  measures: [
    { key: "plain", title: "plain call", unit: "µs" },
    { key: "empty", title: "added by an empty interceptor", unit: "µs" },
    { key: "routed", title: "added by routed", unit: "µs" },
    { key: "traced", title: "added by tracing 1 %", unit: "µs" },
  ],
  baseline: "muon",
  figures: ({ load: { plain, empty, routed, traced } }) => ({
    plain: plain!,
    empty: empty!,
    routed: routed!,
    traced: traced!,
  }),
  goals: [
    { says: "routed adds ≤ 1 µs", measure: "routed", divide: "muon", atMost: 1 },
    { says: "tracing 1 % adds ≤ 1 µs", measure: "traced", divide: "muon", atMost: 1 },
  ],
  notes:
    "Clients and service are in one process, and use `ws`. One node serves all calls, so only the choice is measured.",
};
export default question;
