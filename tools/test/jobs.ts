/**
 * Puts runs into processes, and keeps several processes going.
 *
 * @module
 */

import { join } from "node:path";
import { hasRootConfig, RUNTIMES } from "../runtimes.ts";
import type { Run } from "./plan.ts";

/** The runs of one process. */
export type Job = readonly [Run, ...Run[]];

/** So many files share a process at most. With more, a few long processes would leave cores idle at the end. */
export const SHARING = 48;

/**
 * Returns the processes for these runs, the probably longest first. Neighbours in the list share a process if they can.
 *
 * @param options `isolate`: each run gets its own process. `root`: the folder that the paths start from.
 */
export function jobsOf(
  runs: readonly Run[],
  { isolate, root }: { readonly isolate: boolean; readonly root: string },
): Job[] {
  const sharing = isolate ? [] : runs.filter((run) => canShare(run, root));
  const groups = RUNTIMES.flatMap((runtime) => {
    const own = sharing.filter((run) => run.runtime === runtime);
    return [...Map.groupBy(own, (_, index) => Math.floor(index / SHARING)).values()];
  });
  const others = runs.filter((run) => !sharing.includes(run));
  return [
    ...others.filter(({ hidden }) => !hidden).map((run): Job => [run]),
    ...groups.map(([first, ...rest]): Job => [first!, ...rest]),
    ...others.filter(({ hidden }) => hidden).map((run): Job => [run]),
  ];
}

/**
 * Does all jobs, up to `limit` at a time. A file never runs beside itself, because both runs might want the same port or
 * folder. The files that need the machine for themselves come last.
 */
export async function doJobs(
  jobs: readonly Job[],
  { limit, run }: { readonly limit: number; readonly run: (job: Job) => Promise<void> },
): Promise<void> {
  const isAlone = ([{ file }]: Job): boolean => file.marks.has("alone");
  const waiting = new Set(jobs.filter((job) => !isAlone(job)));
  const running = new Map<Job, Promise<void>>();
  while (waiting.size > 0) {
    const busy = new Set([...running.keys()].flat().map(({ file }) => file));
    const next = waiting.values().find((job) => !job.some(({ file }) => busy.has(file)));
    if (next === undefined || running.size === limit) {
      await Promise.race(running.values());
      continue;
    }
    waiting.delete(next);
    running.set(next, run(next).then(() => void running.delete(next)));
  }
  await Promise.all(running.values());
  for (const job of jobs.filter(isAlone)) await run(job);
}

function canShare({ file: { path, marks }, runtime, hidden }: Run, root: string): boolean {
  if (!hidden || marks.has("own process") || marks.has("alone")) return false;
  return runtime === "bun" || hasRootConfig(join(root, path));
}
