/**
 * Runs jobs from `Deno.cron`, which calls its handler at most once a minute, and skips a call while the previous one is
 * still running.
 *
 * @module
 */

import type { EdgeCore } from "../../core/core.ts";
import { type JobDefinition, storedNameOf } from "../../../runtime/base/model/job.ts";
import { rankOf } from "../../../runtime/selector/strategies/rendezvous.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import type { EveryScheduler } from "../../../os/sync/every.ts";
import { MINUTE, WakeTimes } from "./wake_times.ts";

/** How far the clock of an instance may lag behind the clock that triggers `Deno.cron`, in ms. */
const MAX_CLOCK_SKEW = 10_000;

/**
 * Returns the name under which a job is registered with `Deno.cron`, which allows up to 64 letters, digits, spaces, `-`
 * and `_`.
 */
export function denoCronNameOf(job: string): string {
  return `${job.replaceAll(/[^\w-]/g, " ").slice(0, 55)} ${rankOf(0, job).toString(16)}`;
}

/** Runs one job at each of its scheduled times within the current minute. */
export class CronJobRunner {
  /** The name for `Deno.cron`. */
  readonly name: string;
  /** When Deno must call {@link CronJobRunner.wake}. */
  readonly times: WakeTimes;
  readonly #jobName: string;
  readonly #everyScheduler: EveryScheduler | undefined;
  #currentRun: Promise<void> | undefined;

  constructor(service: string, job: JobDefinition, now: number) {
    const { scheduler } = job;
    this.#jobName = `${service}/${storedNameOf(job)}`;
    this.#everyScheduler = "times" in scheduler ? scheduler as EveryScheduler : undefined;
    this.name = denoCronNameOf(this.#jobName);
    this.times = new WakeTimes(this.#everyScheduler?.times, now);
  }

  /** Handles a call from `Deno.cron`, by running the job as {@link CronJobRunner.run} does. */
  async wake(core: Pick<EdgeCore, "parts" | "runJobs" | "visit">): Promise<void> {
    if (!this.times.isEveryMinute) {
      // Record that the job existed before this wake time, because this may be the first instance since the deployment.
      // A job that counted as new now would skip its first scheduled time.
      const wakeTime = this.times.latest(core.parts.system.clock.wall() + MAX_CLOCK_SKEW);
      const invocation = core.visit(() => {});
      await invocation.keepOpenDuring(() =>
        invocation.mesh.use(this.#everyScheduler!).since(this.#jobName, wakeTime - 1)
      );
    }
    await this.run(core);
  }

  /** Runs the job whenever it is due. Resolves when the job is not due again in the minute in which its last run ended. */
  run(core: Pick<EdgeCore, "parts" | "runJobs">): Promise<void> {
    return this.#currentRun ??= this.#run(core).finally(() => this.#currentRun = undefined);
  }

  async #run(core: Pick<EdgeCore, "parts" | "runJobs">): Promise<void> {
    const { clock } = core.parts.system;
    for (;;) {
      const nextDueAt = await core.runJobs(() => {}, this.#jobName);
      const now = clock.wall();
      // If Deno does not call every minute, wait up to a full minute from now. Deno's next call may be a day away, and
      // a retry, or a job whose call came early, must not wait that long.
      const minuteStart = this.times.isEveryMinute ? Math.floor(now / MINUTE) * MINUTE : now;
      if (nextDueAt >= minuteStart + MINUTE) return;
      await sleep(clock, Math.max(0, Math.ceil(nextDueAt - now)), { background: false });
    }
  }
}
