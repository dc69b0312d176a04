/**
 * Reads the command line of the test runner. `main.ts` describes the flags.
 *
 * @module
 */

import { availableParallelism } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { asCount, asRuntime, fromRoot } from "../flag_values.ts";
import { ROOT, type Runtime, RUNTIMES } from "../runtimes.ts";
import { GROUPS } from "./groups.ts";
import { type Stage, STAGES } from "./plan.ts";

/** What the command line asks for. */
export interface TestFlags {
  /** `named`: the files of `parts` run whole and on all their runtimes, whatever the stage. */
  readonly stages: readonly Stage[] | "named";
  /** A file runs if its path has one of these texts, or if the list is empty. A source file stands for its tests. */
  readonly parts: readonly string[];
  readonly group: string | undefined;
  readonly runtimes: readonly Runtime[];
  /** How many processes run at the same time. */
  readonly jobs: number;
  /** Time after which a process is killed, in ms. `undefined`: it depends on the file. */
  readonly timeout: number | undefined;
  /** Whether the runs that have passed, by their saved results, are left out. Never in CI. */
  readonly continues: boolean;
  /** Time after which the command stops, in ms. */
  readonly sitting: number | undefined;
  /** How many of the runs with the most CPU time are listed at the end. */
  readonly dearest: number;
  /** Whether each file gets its own process. */
  readonly isolate: boolean;
  readonly bare: boolean;
  readonly ci: boolean;
  readonly root: string;
}

/**
 * Reads the arguments of this process.
 *
 * @throws {Error} If a flag is unknown or has a wrong value.
 */
export function readTestFlags(): TestFlags {
  const { values, positionals: parts } = parseArgs({
    allowPositionals: true,
    options: {
      all: { type: "boolean", default: false },
      stage: { type: "string" },
      long: { type: "boolean", default: false },
      group: { type: "string" },
      runtime: { type: "string", default: RUNTIMES.join(",") },
      // Two for each core, as many tests wait for servers.
      jobs: { type: "string", default: String(Math.min(availableParallelism() * 2, 8)) },
      timeout: { type: "string" },
      continue: { type: "boolean", default: false },
      minutes: { type: "string" },
      dearest: { type: "string" },
      isolate: { type: "boolean", default: false },
      bare: { type: "boolean", default: false },
      root: { type: "string", default: ROOT },
      ci: { type: "boolean", default: !["", "0", "false"].includes(process.env.CI ?? "") },
    },
  });
  const { group, isolate, bare, ci, root } = values;
  if (group !== undefined && !GROUPS.includes(group)) {
    throw new TypeError(`--group=${group}: there are ${GROUPS.join(", ")}`);
  }
  return {
    stages: stagesOf(values, parts),
    parts: parts.map((part) => fromRoot(part, root)),
    group,
    runtimes: values.runtime.split(",").map(asRuntime),
    jobs: asCount("jobs", values.jobs),
    timeout: values.timeout === undefined ? undefined : asCount("timeout", values.timeout) * 1000,
    continues: values.continue && !ci,
    sitting: values.minutes === undefined ? undefined : asMinutes(values.minutes),
    dearest: values.dearest === undefined ? 0 : asCount("dearest", values.dearest),
    isolate,
    bare,
    ci,
    root,
  };
}

/** Returns the value of `--minutes` in ms. */
function asMinutes(text: string): number {
  const minutes = Number(text);
  // A timer cannot wait longer than 24 days.
  if (minutes > 0 && minutes <= 10_000) return Math.ceil(minutes * 60_000);
  throw new RangeError(`--minutes=${text}: a number above 0, and at most 10000`);
}

function stagesOf(
  { all, long, stage }: { readonly all: boolean; readonly long: boolean; readonly stage?: string },
  parts: readonly string[],
): TestFlags["stages"] {
  if (long && (all || stage !== undefined)) {
    throw new TypeError("test:long cannot be combined with --all or --stage");
  }
  if (long) return ["long"];
  const ofAll = STAGES.filter((name) => name !== "long");
  if (stage === undefined) return parts.length > 0 ? "named" : all ? ofAll : ["quick"];
  const chosen = ofAll.filter((name) => name === stage);
  if (chosen.length === 0) throw new TypeError(`--stage=${stage}: there are ${ofAll.join(", ")}`);
  return chosen;
}
