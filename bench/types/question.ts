/**
 * The compiler's CPU time for a project with 1,000 methods, beside tRPC and oRPC with the same schemas.
 *
 * @module
 */
import type { Goal, Question, Variant } from "../question.ts";
import type { Library } from "./project.ts";

/** The names of muon's variants. */
export const TYPES = { classes: "muon, classes", contracts: "muon, contracts" } as const;

function variant(name: string, kind: Variant["kind"], library: Library): Variant {
  const script = kind === "peer" ? "peers/types.ts" : "types/load.ts";
  // The runtime only starts the compiler.
  return { name, kind, load: { script, args: [library], env: { GOMAXPROCS: "1" } }, runtimes: ["bun"] };
}

function goal(measure: string, what: string, [divide, atMost]: readonly [string, number]): Goal {
  return { says: `${what} ≤ ${atMost} × the better peer's`, measure, divide, by: { kind: "peer" }, atMost };
}

const question: Question = {
  name: "types",
  asks: "How much CPU time does the compiler need for 1,000 methods, in a whole check and after an edit?",
  calls: 1_000,
  quickCalls: 66,
  variants: [
    variant("no library", "limit", "plain"),
    variant(TYPES.classes, "muon", "classes"),
    variant(TYPES.contracts, "muon", "contracts"),
    variant("tRPC", "peer", "trpc"),
    variant("oRPC", "peer", "orpc"),
  ],
  measures: [
    { key: "check", title: "whole check", unit: "s", digits: 1, ratio: true },
    { key: "instantiations", title: "instantiations", unit: "k", digits: 0, ratio: true },
    { key: "completion", title: "completion", unit: "ms", digits: 0, ratio: true },
    { key: "service", title: "errors of a service", unit: "ms", digits: 0, ratio: true },
    { key: "caller", title: "errors of a caller", unit: "ms", digits: 0, ratio: true },
  ],
  baseline: { kind: "peer" },
  figures: ({ load: { check, instantiations, completion, service, caller } }) => ({
    check: check!,
    instantiations: instantiations! / 1_000,
    completion: completion!,
    service: service!,
    caller: caller!,
  }),
  goals: [
    goal("check", "a whole check with classes", [TYPES.classes, 1.5]),
    goal("check", "a whole check with contracts", [TYPES.contracts, 1]),
    ...Object.values(TYPES).flatMap((name) => [
      goal("completion", "a completion", [name, 1]),
      goal("service", "the errors of a service", [name, 1]),
      goal("caller", "the errors of a caller", [name, 1]),
    ]),
  ],
};
export default question;
