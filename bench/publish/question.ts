/**
 * Events that the default broker writes to the disk.
 *
 * @module
 */
import { PER_EVENT } from "../events/comparison.ts";
import type { Question } from "../question.ts";

const BARE = "node:sqlite alone";
const MUON = "muon, sqlite broker";

const question: Question = {
  name: "publish_sqlite",
  asks: "How many events of 200 bytes does the broker `sqlite` write to the disk, 64 at a time?",
  order: 86,
  calls: 40_000,
  inflight: 64,
  variants: [
    { name: BARE, kind: "limit", load: { script: "publish_sqlite/bare.ts" } },
    { name: MUON, kind: "muon", load: { script: "publish_sqlite/muon.ts" } },
  ],
  ...PER_EVENT,
  baseline: BARE,
  goals: [
    {
      says: "events a second ≥ 0.7 × a bare loop of inserts",
      measure: "rate",
      divide: MUON,
      by: BARE,
      atLeast: 0.7,
    },
  ],
  notes:
    "Both wait for the disk once for each transaction. The faster the disk, the more muon's CPU time counts.",
};
export default question;
