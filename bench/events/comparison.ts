/**
 * The columns that the questions about events share.
 *
 * @module
 */
import type { Measure, Question } from "../question.ts";

/** CPU time and rate of the process that publishes. */
export const PER_EVENT: Pick<Question, "measures" | "figures"> = {
  measures: [
    { key: "cpu", title: "CPU an event", unit: "µs", ratio: true },
    { key: "rate", title: "events a second", unit: "/s", digits: 0, better: "high", of: "best", ratio: true },
  ],
  figures: ({ load: { calls, cpu, elapsed } }) => ({ cpu: cpu! / calls!, rate: calls! / elapsed! * 1_000 }),
};

/** The columns for the percentiles that a load reports. */
export const LATENCY: readonly Measure[] = [
  { key: "p50", title: "p50", unit: "ms" },
  { key: "p99", title: "p99", unit: "ms" },
];
