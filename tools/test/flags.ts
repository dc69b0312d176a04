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
import type { Scope } from "./plan.ts";

/** What the command line asks for. */
export interface TestFlags {
  readonly scope: Scope;
  /** A file runs if its path has one of these texts, or if the list is empty. */
  readonly parts: readonly string[];
  readonly group: string | undefined;
  readonly runtimes: readonly Runtime[];
  /** How many files run at the same time. */
  readonly jobs: number;
  /** Time after which a file is killed, in ms. */
  readonly timeout: number;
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
      rest: { type: "boolean", default: false },
      long: { type: "boolean", default: false },
      group: { type: "string" },
      runtime: { type: "string", default: RUNTIMES.join(",") },
      // Two for each core, as many tests wait for servers.
      jobs: { type: "string", default: String(Math.min(availableParallelism() * 2, 8)) },
      timeout: { type: "string" },
      bare: { type: "boolean", default: false },
      root: { type: "string", default: ROOT },
      ci: { type: "boolean", default: !["", "0", "false"].includes(process.env.CI ?? "") },
    },
  });
  const { group, bare, ci, root } = values;
  if (group !== undefined && !GROUPS.includes(group)) {
    throw new TypeError(`--group=${group}: there are ${GROUPS.join(", ")}`);
  }
  return {
    scope: scopeOf(values, parts),
    parts: parts.map((part) => fromRoot(part, root)),
    group,
    runtimes: values.runtime.split(",").map(asRuntime),
    jobs: asCount("jobs", values.jobs),
    timeout: asCount("timeout", values.timeout ?? (values.long ? "1800" : "600")) * 1000,
    bare,
    ci,
    root,
  };
}

function scopeOf(
  { all, rest, long }: Record<"all" | "rest" | "long", boolean>,
  parts: readonly string[],
): Scope {
  if (long && (all || rest)) throw new TypeError("test:long cannot be combined with --all or --rest");
  if (long) return "long";
  if (rest) return "rest";
  if (parts.length > 0) return "named";
  return all ? "all" : "quick";
}
