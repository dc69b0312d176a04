/**
 * Many calls made at the same moment, by a program and by one handler.
 *
 * Caller and service are in one process. A handler's calls end with the call that it handles.
 *
 * @module
 */
import type { Question } from "../question.ts";

const script = "calls_at_once/calls.ts";
const MESH = "muon, from a program";
const HANDLER = "muon, from one handler";

const question: Question = {
  name: "calls_at_once",
  asks: "What does a call cost if one handler makes 16,000 at the same moment?",
  // On Bun, a round can take twice as long as the next.
  rounds: 11,
  calls: 16_000,
  quickCalls: 100,
  variants: [
    { name: MESH, kind: "muon", load: { script, args: ["mesh"] } },
    { name: HANDLER, kind: "muon", load: { script, args: ["handler"] } },
  ],
  measures: [{ key: "cpu", title: "CPU a call, both sides", unit: "µs", digits: 2, ratio: true }],
  baseline: MESH,
  figures: ({ load: { call } }) => ({ cpu: call! }),
  goals: [{
    says: "16,000 calls from one handler ≤ 1.3 × 16,000 from a program",
    measure: "cpu",
    divide: HANDLER,
    by: MESH,
    atMost: 1.3,
  }],
};
export default question;
