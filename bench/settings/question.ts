/**
 * How fast settings and rules reach another process.
 *
 * @module
 */
import type { Question } from "../question.ts";

const question: Question = {
  name: "settings",
  asks:
    "When does another process use a setting or a rule that changed in SQLite, and what does `get()` cost?",
  order: 97,
  calls: 300,
  quickCalls: 3,
  variants: [{
    name: "muon",
    kind: "muon",
    server: { script: "settings/server.ts" },
    load: { script: "settings/load.ts" },
  }],
  measures: [
    { key: "setting", title: "a setting, p99", unit: "ms" },
    { key: "rule", title: "a rule, p99", unit: "ms" },
    { key: "get", title: "CPU of get()", unit: "µs", digits: 2 },
  ],
  baseline: "muon",
  figures: ({ load: { setting, rule, get } }) => ({ setting: setting!, rule: rule!, get: get! }),
  goals: [
    { says: "a setting arrives in ≤ 50 ms, p99", measure: "setting", divide: "muon", atMost: 50 },
    { says: "a rule arrives in ≤ 50 ms, p99", measure: "rule", divide: "muon", atMost: 50 },
    { says: "get() ≤ 1 µs", measure: "get", divide: "muon", atMost: 1 },
  ],
  notes: "The times include the call that asks for the change, and the write.",
};
export default question;
