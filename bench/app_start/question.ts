/**
 * The start of an application with a native site, a table and many methods, measured as in `cold_start`.
 *
 * @module
 */
import coldStart from "../cold_start/question.ts";
import type { Question, Variant } from "../question.ts";

/** The numbers of methods. */
export const METHOD_COUNTS: readonly number[] = [20, 200, 2_000];

/** Returns the name of a variant: `muon, 2,000 methods`. */
export function withMethods(library: "muon" | "Hono", methods: number): string {
  return `${library}, ${methods.toLocaleString("en-GB")} methods`;
}

function variant(library: "muon" | "Hono", methods: number): Variant {
  return {
    name: withMethods(library, methods),
    kind: library === "muon" ? "muon" : "peer",
    runtimes: ["bun", "deno"],
    load: { script: "cold_start/start.ts", args: [library.toLowerCase(), "package", String(methods)] },
  };
}

const question: Question = {
  ...coldStart,
  name: "app_start",
  asks: "How long does an application with a site and a table take from its start to its first response?",
  calls: 5,
  rounds: 5,
  variants: METHOD_COUNTS.flatMap((methods) => [variant("Hono", methods), variant("muon", methods)]),
  baseline: withMethods("Hono", 20),
  goals: METHOD_COUNTS.map((methods) => ({
    says: "CPU until the first response",
    measure: "cpu",
    divide: withMethods("muon", methods),
    by: withMethods("Hono", methods),
    atMost: { bun: 4, deno: 2.4 },
  })),
};
export default question;
