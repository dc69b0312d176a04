/**
 * Says how far a pass has come: how many runs have passed, have failed or are missing, and at which commits.
 *
 * @module
 */

import { type Run, STAGES } from "./plan.ts";
import { type Result, verdictOf } from "./results.ts";

/** Returns the lines about all runs of a pass. A run that has not ended has no result. */
export function summaryOfPass(results: ReadonlyMap<Run, Result | undefined>): string[] {
  const all = [...results.values()];
  const ended = all.filter((result) => result !== undefined);
  const stages = STAGES.flatMap((stage) => {
    const own = [...results].filter(([run]) => run.stage === stage).map(([, result]) => result);
    const cpu = own.reduce((sum, result) => sum + (result?.cpu ?? 0), 0);
    return own.length === 0 ? [] : [`  in ${stage}: ${counts(own)}, in ${Math.round(cpu)} s of CPU time`];
  });
  const commits = Map.groupBy(
    ended.toSorted((a, b) => a.ended.localeCompare(b.ended)),
    ({ commit }) => commit,
  );
  const left = all.length - ended.length;
  return [
    `Runs: ${counts(all)}`,
    ...stages,
    ...commits.entries().map(([commit, own]) => `  at ${commit}: ${counts(own)}`),
    ...ended.filter((result) => verdictOf(result) === "missing").map(({ runtime, file, missing }) =>
      `Missing on ${runtime}: ${file}: ${
        missing.length > 0 ? `it needs ${[...new Set(missing)].join(", ")}` : "it has skipped tests"
      }`
    ),
    ...left > 0 ? [`Runs without a result: ${left}. To go on, repeat the command with --continue.`] : [],
  ];
}

function counts(results: readonly (Result | undefined)[]): string {
  const { passed = [], failed = [], missing = [] } = Object.groupBy(results, verdictOf);
  return `${passed.length} passed, ${failed.length} failed, ${missing.length} missing`;
}
