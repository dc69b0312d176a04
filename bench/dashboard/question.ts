/**
 * What `muon web` costs.
 *
 * @module
 */
import type { Question, Variant } from "../question.ts";

const OPEN = "a page is open";
const CLOSED = "the page was closed";

const variant = (name: string, page: string): Variant => ({
  name,
  kind: "muon",
  server: { script: "dashboard/server.ts" },
  load: { script: "dashboard/nodes.ts", args: [page] },
});

const question: Question = {
  name: "dashboard",
  asks: "How much of a core does `muon web` take for 10 nodes?",
  order: 74,
  calls: 20_000,
  quickCalls: 10,
  variants: [variant(OPEN, "open"), variant(CLOSED, "closed")],
  measures: [{ key: "share", title: "CPU of muon web", unit: "% of a core", digits: 2 }],
  baseline: OPEN,
  figures: ({ load: { elapsed }, serverCpu }) => ({ share: serverCpu / 10 / elapsed! }),
  notes:
    "Each node calls another ten times a second. The count is the time of the warm-up and of the measurement, in ms.",
  goals: [
    { says: "`muon web` takes ≤ 1 % of a core for 10 nodes", measure: "share", divide: OPEN, atMost: 1 },
    { says: "`muon web` takes ≤ 0.1 % without an open page", measure: "share", divide: CLOSED, atMost: 0.1 },
  ],
};
export default question;
