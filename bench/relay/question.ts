/**
 * Whether an outbox publishes a backlog as fast as a program that publishes directly.
 *
 * @module
 */
import type { Question } from "../question.ts";

const BROKERS = { postgres: "PostgreSQL", redis: "Redis" } as const;

/** The delay of each request on its way to the broker, in ms. */
const PLACES = { "5 ms away": 5, "on loopback": 0 } as const;

export default (["postgres", "redis"] as const).map((broker): Question => ({
  name: `relay_${broker}`,
  asks:
    `How many orders a second does an outbox in PostgreSQL on loopback publish to ${
      BROKERS[broker]
    }, compared with 100 ` +
    "concurrent calls of `publish`? First until the broker has stored them, then until a subscriber has handled them.",
  needs: [...new Set(["postgres", broker] as const)],
  calls: 10_000,
  inflight: 100,
  variants: Object.entries(PLACES).flatMap(([place, delay]) =>
    (["limit", "muon"] as const).map((kind) => ({
      name: `${kind}: ${place}`,
      kind,
      server: { script: "relay/server.ts", args: [broker, String(delay)] },
      load: { script: "relay/load.ts", args: [kind === "muon" ? "outbox" : "direct"] },
    }))
  ),
  measures: [
    { key: "stored", title: "stored", unit: "a second", digits: 0, better: "high" },
    { key: "handled", title: "handled", unit: "a second", digits: 0, better: "high" },
  ],
  baseline: "limit: 5 ms away",
  figures: ({ load: { stored, handled } }) => ({ stored: stored!, handled: handled! }),
  goals: Object.keys(PLACES).flatMap((place) =>
    ["stored", "handled"].map((measure) => ({
      says: `events ${measure} ${place} ≥ 0.7 × those of direct publishing`,
      measure,
      divide: `muon: ${place}`,
      by: `limit: ${place}`,
      atLeast: 0.7,
    }))
  ),
}));
