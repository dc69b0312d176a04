/**
 * The worlds that `deno task simulate` runs.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { simulate, type SimulateOptions, type SimulationResult, type World } from "../../../testing.ts";
import { calls, drain } from "./calls.ts";
import { fileRegistry } from "./file_registry.ts";
import { gossip } from "./gossip.ts";
import { reusedAddresses, silentHosts } from "./hosts.ts";
import { httpQueue, queueDrain, sqliteQueue } from "./queues.ts";
import { remoteChildren } from "./remote_children.ts";
import { foreignRings, restartedSeeds, staleVerdicts } from "./rings.ts";
import { badRelease, workflowRuns } from "./workflows.ts";

/** The worlds by name. */
export const WORLDS: Readonly<Record<string, World>> = {
  calls,
  drain,
  silent_hosts: silentHosts,
  reused_addresses: reusedAddresses,
  sqlite_queue: sqliteQueue,
  http_queue: httpQueue,
  queue_drain: queueDrain,
  file_registry: fileRegistry,
  gossip,
  restarted_seeds: restartedSeeds,
  stale_verdicts: staleVerdicts,
  foreign_rings: foreignRings,
  workflows: workflowRuns,
  bad_release: badRelease,
  remote_children: remoteChildren,
};

/** Runs a world. A failure names the command that repeats it. `worlds_test.ts` checks that runs repeat. */
export async function runWorld(name: string, options: SimulateOptions): Promise<SimulationResult[]> {
  using _ = withStandardFinally();
  return await simulate(WORLDS[name]!, {
    ...options,
    verify: false,
    command: (seed) => `deno task simulate ${name} --seed ${seed}`,
  });
}

/**
 * Makes `finally` take as many microtasks as the standard says. Bun needs fewer, so two tasks of the same instant could
 * change their order, and a seed that fails on one runtime would pass on another.
 */
function withStandardFinally(): Disposable {
  const original = Promise.prototype.finally;
  Promise.prototype.finally = function <T>(this: Promise<T>, onFinally?: (() => void) | null): Promise<T> {
    return this.then(
      (value) => Promise.resolve(onFinally?.()).then(() => value),
      (error) =>
        Promise.resolve(onFinally?.()).then(() => {
          throw error;
        }),
    );
  };
  return { [Symbol.dispose]: () => void (Promise.prototype.finally = original) };
}

/** Returns a line with one fingerprint for all results of a world. */
export function summaryOf(name: string, results: readonly SimulationResult[]): string {
  const hash = createHash("sha256").update(results.map(({ fingerprint }) => fingerprint).join());
  return `${name}: ${results.length} passed, fingerprint ${hash.digest("hex").slice(0, 12)}`;
}
