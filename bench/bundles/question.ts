/**
 * What the OS adds to a bundle.
 *
 * @module
 */
import type { Question } from "../question.ts";

const TITLES = {
  core: "core",
  seam: "of that, for resources",
  kv: "added by kv",
  shop: "by kv, lock, config, allow",
  all: "by all of os",
};

const question: Question = {
  name: "bundles",
  asks: "How many minified bytes does `@muon/muon/os` add to a program, without the engines?",
  order: 98,
  calls: 1,
  variants: [{ name: "muon", kind: "muon", load: { script: "bundles/load.ts" } }],
  measures: Object.entries(TITLES).map(([key, title]) => ({ key, title, unit: "kB", digits: 1 })),
  baseline: "muon",
  figures: ({ load }) => Object.fromEntries(Object.keys(TITLES).map((key) => [key, load[key]! / 1_000])),
  goals: [
    { says: "resources add ≤ 3 kB to the core", measure: "seam", divide: "muon", atMost: 3 },
    { says: "all of os adds ≤ 40 kB", measure: "all", divide: "muon", atMost: 40 },
  ],
};
export default question;
