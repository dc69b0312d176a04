/**
 * Runs the scheduled jobs of a service on the edge. Such a service has no timers between requests, so the platform
 * wakes it.
 *
 * @module
 */

import { createHostedJob } from "../../../runtime/mesh/jobs.ts";
import { storedNameOf } from "../../../runtime/base/model/job.ts";
import type { Handled } from "../../../runtime/base/model/definition.ts";
import type { EdgeEventDependencies } from "./events.ts";
import { type EdgeInvocation, outgoingOf } from "../invocation.ts";

/** How long to wait before the next attempt after the store of a job has failed, in ms. */
const RETRY_DELAY = 5_000;

/** Runs the jobs that are due. Returns when the next job is due, in ms since the epoch, or `Infinity` if there is none. */
export async function runDueJobs(
  services: readonly Handled[],
  { system, log, recorder, only }: EdgeEventDependencies & { readonly only?: string | undefined },
  invocation: EdgeInvocation,
): Promise<number> {
  const { signal: stopping } = new AbortController();
  const options = {
    mesh: outgoingOf(() => invocation),
    stopping,
    system,
    components: { log, recorder },
    stats: [] as never[],
  };
  const nextDueTimes = services.flatMap((service) =>
    (service.definition.jobs ?? []).map(async (definition) => {
      const { scheduler } = definition;
      const jobName = `${service.definition.name}/${storedNameOf(definition)}`;
      if (only !== undefined && jobName !== only) return Infinity;
      try {
        const job = createHostedJob(service, definition, options);
        return await invocation.keepOpenDuring(() => invocation.mesh.use(scheduler).runIfDue!(job));
      } catch (error) {
        log.error("a job cannot be scheduled", { job: jobName, error });
        return system.clock.wall() + RETRY_DELAY;
      }
    })
  );
  return Math.min(...await Promise.all(nextDueTimes));
}
