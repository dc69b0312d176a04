/**
 * What the recorder adds to a call.
 *
 * @module
 */
import type { Question } from "../question.ts";

const DEFAULT = "failed and slow calls (the default)";

const question: Question = {
  name: "recorder",
  asks: "How much CPU does the recorder add to a small call?",
  order: 73,
  calls: 200_000,
  inflight: 64,
  variants: [
    { name: DEFAULT, kind: "muon", load: { script: "recorder/calls.ts", args: ["0"] } },
    { name: "every trace (on a terminal)", kind: "muon", load: { script: "recorder/calls.ts", args: ["1"] } },
  ],
  measures: [{ key: "ratio", title: "CPU with the recorder", unit: "× without", digits: 3 }],
  baseline: DEFAULT,
  figures: ({ load: { ratio } }) => ({ ratio: ratio! }),
  notes:
    `One process runs a service with a recorder and one without. Each calls itself over muon.v1, by turns. The figure is the
median ratio of 100 turns, so other work on the machine affects both alike.`,
  goals: [{ says: "the recorder adds ≤ 3 % to a call", measure: "ratio", divide: DEFAULT, atMost: 1.03 }],
};
export default question;
