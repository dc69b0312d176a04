/**
 * Events that a broker stores, compared with the library that it uses.
 *
 * @module
 */
import type { ServerName } from "../../tools/servers/servers.ts";
import { PER_EVENT } from "../events/comparison.ts";
import type { Question } from "../question.ts";

/** The brokers on a server. */
const ENGINES = [
  { broker: "jetstream", server: "nats", library: "@nats-io/jetstream" },
  { broker: "postgres", server: "postgres", library: "postgres" },
  { broker: "redis", server: "redis", library: "ioredis" },
] as const;

const BARE = "node:sqlite alone";
const MUON = "muon, sqlite broker";

const sqlite: Question = {
  name: "publish_sqlite",
  asks: "How many events of 200 bytes does the broker `sqlite` write to the disk, 64 at a time?",
  order: 86,
  calls: 40_000,
  inflight: 64,
  variants: [
    { name: BARE, kind: "limit", load: { script: "publish/bare_sqlite.ts" } },
    { name: MUON, kind: "muon", load: { script: "publish/muon_sqlite.ts" } },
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

export default [sqlite, ...ENGINES.map(compareWithLibrary)];

/** Returns the question `publish_<broker>`. The load with the library alone is `bare_<broker>.ts`. */
function compareWithLibrary(
  options: { readonly broker: string; readonly server: ServerName; readonly library: string },
): Question {
  const { broker, library } = options;
  const name = `publish_${broker}`;
  const server = { script: "events/server.ts", args: [options.server] };
  const compared = { divide: `muon, ${broker} broker`, by: `${library} alone` };
  return {
    name,
    asks:
      `What does it cost to publish an event of 200 bytes with the broker \`${broker}\`, and to handle it?`,
    needs: [options.server],
    order: 87,
    calls: 30_000,
    quickCalls: 100,
    inflight: 64,
    variants: [
      { name: compared.by, kind: "limit", server, load: { script: `publish/bare_${broker}.ts` } },
      { name: compared.divide, kind: "muon", server, load: { script: "publish/muon.ts", args: [broker] } },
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
