/**
 * Calls with public data. The schemas check only the top level, so the encoding is most of the cost.
 *
 * @module
 */
import type { Question } from "../question.ts";
import { askAbout, type WorkloadQuestion } from "../workload/question.ts";

/** A round has a multiple of the set's size in calls, where that is practical, so that all rounds have the same data. */
const ROWS: readonly WorkloadQuestion[] = [
  { workload: "webhooks", what: "GitHub's webhook payloads, as inputs", calls: 660 },
  { workload: "countries", what: "ten countries with their names in many scripts", calls: 250 },
  { workload: "versions", what: "19 maps whose keys are version numbers", calls: 256, atMost: 1.2 },
  // Do not profile or tune muon on the sets below: they show how it does on data that nobody has looked at.
  { workload: "emoji", what: "40 emoji with Japanese labels", calls: 384 },
  { workload: "browsers", what: "the browser support of an HTML element", calls: 400 },
  { workload: "licences", what: "a licence with its text", calls: 1_000 },
  { workload: "map", what: "a world map in TopoJSON", calls: 30, inflight: 1 },
];

export default ROWS.map((row): Question => ({
  ...askAbout(`documents_${row.workload}`, { warmupRounds: 25, atMost: 1.1, ...row }),
  packages: "documents",
})) as readonly Question[];
