/**
 * The jobs of a service on the edge. It has no timers between requests, so the platform wakes it.
 *
 * @module
 */

import { hostedJob } from "../mesh/jobs.ts";
import { storedNameOf } from "../model/job.ts";
import type { Handled } from "../server/served.ts";
import type { EventParts } from "./events.ts";
import { outgoingOf, type Visit } from "./visit.ts";

/** How long to wait after the store of a job has failed, in ms. */
const RETRY = 5_000;

/** Runs the jobs that are due. Returns when the next is, in ms since the epoch; `Infinity`: never. */
export async function runDueJobs(
  services: readonly Handled[],
  { system, log, recorder, only }: EventParts & { readonly only?: string | undefined },
  visit: Visit,
): Promise<number> {
  const { signal: stopping } = new AbortController();
  const options = {
    mesh: outgoingOf(() => visit),
    stopping,
    system,
    components: { log, recorder },
    stats: [],
  };
  const times = services.flatMap((one) =>
    (one.definition.jobs ?? []).map(async (definition) => {
      const { scheduler } = definition;
      const name = `${one.definition.name}/${storedNameOf(definition)}`;
      if (only !== undefined && name !== only) return Infinity;
      try {
        const job = hostedJob(one, definition, options);
        return await visit.during(() => visit.mesh.use(scheduler).runIfDue!(job));
      } catch (error) {
        log.error("a job cannot be scheduled", { job: name, error });
        return system.clock.wall() + RETRY;
      }
    })
  );
  return Math.min(...await Promise.all(times));
}
