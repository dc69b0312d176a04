/**
 * What `allow` adds to a call.
 *
 * @module
 */
import type { Question } from "../question.ts";

const question: Question = {
  name: "guards",
  asks: "How much CPU does `allow` add to a call with a known token?",
  order: 96,
  calls: 180_000,
  inflight: 64,
  variants: [{ name: "muon", kind: "muon", load: { script: "guards/load.ts" } }],
  measures: [
    { key: "open", title: "call without a guard", unit: "µs" },
    { key: "scope", title: "added by a scope", unit: "µs", digits: 2 },
    { key: "rules", title: "added by 10 rules", unit: "µs", digits: 2 },
  ],
  baseline: "muon",
  figures: ({ load: { open, scope, rules } }) => ({ open: open!, scope: scope!, rules: rules! }),
  goals: [
    { says: "allow(scope) adds ≤ 1 µs", measure: "scope", divide: "muon", atMost: 1 },
    { says: "allow() adds ≤ 1 µs", measure: "rules", divide: "muon", atMost: 1 },
  ],
  notes: "Client and service are in one process, and use `ws`. All calls carry the token.",
};
export default question;
