/**
 * From nothing to the first answer.
 *
 * muon is the built package, beside its `node_modules`, or minified into one file: by Bun for itself, by esbuild for the
 * others. The port is tried every millisecond. The first two starts, which fill the runtime's caches, are not counted.
 *
 * @module
 */
import type { Goal, Question, Variant } from "../question.ts";

const HONO = "Hono";
const MUON = "muon";
const BUNDLED = ", one file";
const COMPILED = ", a binary";
const PLAIN = ", a binary without bytecode";

const variant = (name: string, kind: Variant["kind"], ...args: string[]): Variant => ({
  name,
  kind,
  load: { script: "cold_start/start.ts", args },
});

function goal(divide: string, by: string, atMost: Goal["atMost"]): Goal {
  return { says: "CPU until the first response", measure: "cpu", divide, by, atMost };
}

const question: Question = {
  name: "cold_start",
  asks: "How long does it take from the start of a process to its first response?",
  calls: 15,
  quickCalls: 1,
  variants: [
    variant(HONO, "peer", "hono", "package"),
    variant(MUON, "muon", "muon", "package"),
    variant("NestJS", "peer", "nest", "package"),
    variant("Moleculer", "peer", "moleculer", "package"),
    variant(HONO + BUNDLED, "peer", "hono", "bundle"),
    variant(MUON + BUNDLED, "muon", "muon", "bundle"),
    { ...variant(HONO + COMPILED, "peer", "hono", "binary"), runtimes: ["bun"] },
    { ...variant(MUON + COMPILED, "muon", "muon", "binary"), runtimes: ["bun"] },
    { ...variant(MUON + PLAIN, "muon", "muon", "plain"), runtimes: ["bun"] },
  ],
  measures: [
    { key: "cpu", title: "CPU until the first response", unit: "ms", digits: 1, ratio: true },
    { key: "p50", title: "first response after", unit: "ms", digits: 1, ratio: true },
  ],
  baseline: HONO,
  figures: ({ load: { time, used } }) => ({ cpu: used!, p50: time! }),
  goals: [
    goal(MUON, HONO, { bun: 2.8, deno: 1.8 }),
    goal(MUON + BUNDLED, HONO + BUNDLED, { deno: 2.7 }),
    goal(MUON, "NestJS", 1),
    goal(MUON, "Moleculer", 1),
    goal(MUON + COMPILED, MUON + PLAIN, { bun: 0.33 }),
  ],
};
export default question;
