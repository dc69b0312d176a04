/**
 * A subscriber that stands still.
 *
 * @module
 */
import { LATENCY } from "../events/comparison.ts";
import type { Question, Variant } from "../question.ts";

const BROKERS = ["sqlite", "http"];
const script = "publish_frozen/muon.ts";

const question: Question = {
  name: "publish_frozen",
  asks: "How long does `publish` take if one of ten subscribers is frozen by `SIGSTOP`?",
  order: 88,
  calls: 600,
  quickCalls: 4,
  variants: BROKERS.flatMap((broker) =>
    ["healthy", "frozen"].map((state): Variant => ({
      name: `${broker}, ${state}`,
      kind: "muon",
      server: { script, args: [broker, "nine"] },
      load: { script, args: [broker, state] },
    }))
  ),
  measures: LATENCY,
  baseline: "sqlite, healthy",
  figures: ({ load: { p50, p99 } }) => ({ p50: p50!, p99: p99! }),
  goals: BROKERS.flatMap((broker) =>
    LATENCY.map(({ key }) => ({
      says: `${broker}: ${key} with a frozen subscriber ≤ 1.5 × without`,
      measure: key,
      divide: `${broker}, frozen`,
      by: `${broker}, healthy`,
      atMost: 1.5,
    }))
  ),
  notes:
    "The subscriber is frozen before the warm-up. With `http`, the first publication waits half a second for it.",
};
export default question;
