/**
 * The question that compares a broker with the client library that it uses.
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

/** Returns the question `publish_<broker>`. Its folder has the load with the library alone, as `bare.ts`. */
export function compareWithLibrary(
  options: { readonly broker: string; readonly server: string; readonly library: string },
): Question {
  const { broker, library } = options;
  const name = `publish_${broker}`;
  const server = { script: "events/server.ts", args: [options.server] };
  const compared = { divide: `muon, ${broker} broker`, by: `${library} alone` };
  return {
    name,
    asks:
      `What does it cost to publish an event of 200 bytes with the broker \`${broker}\`, and to handle it?`,
    order: 87,
    calls: 30_000,
    quickCalls: 100,
    inflight: 64,
    variants: [
      { name: compared.by, kind: "limit", server, load: { script: `${name}/bare.ts` } },
      { name: compared.divide, kind: "muon", server, load: { script: "events/muon.ts", args: [broker] } },
    ],
    ...PER_EVENT,
    baseline: compared.by,
    goals: [
      { says: "CPU an event ≤ 1.3 × the bare library's", measure: "cpu", ...compared, atMost: 1.3 },
      { says: "events a second ≥ 0.8 × the bare library's", measure: "rate", ...compared, atLeast: 0.8 },
    ],
    notes:
      `One process publishes each event as JSON, receives it and acknowledges it. The CPU time is that of this process,
without the server's. muon adds an id, a trace, headers, a context for the handler, retries and dead letters.`,
  };
}
