/**
 * Jobs on `Deno.cron`, which calls at most once a minute, and leaves out a call while the last one runs.
 *
 * @module
 */

import type { EdgeCore } from "../../runtime/edge/core.ts";
import { type JobDefinition, storedNameOf } from "../../runtime/model/job.ts";
import { rankOf } from "../../runtime/selector/rendezvous.ts";
import { sleep } from "../../runtime/system/clock.ts";
import type { EveryScheduler } from "../sync/every.ts";
import { MINUTE, WakeTimes } from "./wake_times.ts";

/** How far the clock of an instance may be behind the clock by which Deno calls, in ms. */
const SKEW = 10_000;

/** Returns the name of a job for Deno, which takes up to 64 letters, digits, spaces, `-` and `_`. */
export function cronName(job: string): string {
  return `${job.replaceAll(/[^\w-]/g, " ").slice(0, 55)} ${rankOf(0, job).toString(16)}`;
}

/** Runs one job at those of its times that are in the current minute. */
export class MinuteRunner {
  /** The name for `Deno.cron`. */
  readonly name: string;
  /** When Deno must call {@link MinuteRunner.wake}. */
  readonly times: WakeTimes;
  readonly #job: string;
  readonly #every: EveryScheduler | undefined;
  #running: Promise<void> | undefined;

  constructor(service: string, job: JobDefinition, now: number) {
    const { scheduler } = job;
    this.#job = `${service}/${storedNameOf(job)}`;
    this.#every = "times" in scheduler ? scheduler as EveryScheduler : undefined;
    this.name = cronName(this.#job);
    this.times = new WakeTimes(this.#every?.times, now);
  }

  /** As {@link MinuteRunner.run}, for a call of `Deno.cron`. */
  async wake(core: Pick<EdgeCore, "parts" | "runJobs" | "visit">): Promise<void> {
    if (!this.times.isEveryMinute) {
      // Perhaps no instance has run since the deployment. A job that counted as new now would skip its first time.
      const called = this.times.latest(core.parts.system.clock.wall() + SKEW);
      const visit = core.visit(() => {});
      await visit.during(() => visit.mesh.use(this.#every!).since(this.#job, called - 1));
    }
    await this.run(core);
  }

  /** Resolves when the job has no further time in the minute in which its last run has ended. */
  run(core: Pick<EdgeCore, "parts" | "runJobs">): Promise<void> {
    return this.#running ??= this.#run(core).finally(() => this.#running = undefined);
  }

  async #run(core: Pick<EdgeCore, "parts" | "runJobs">): Promise<void> {
    const { clock } = core.parts.system;
    for (;;) {
      const next = await core.runJobs(() => {}, this.#job);
      const now = clock.wall();
      // If Deno leaves out minutes, its next call may be a day away. A retry, or a call that came early, must not wait for that.
      const minuteStart = this.times.isEveryMinute ? Math.floor(now / MINUTE) * MINUTE : now;
      if (next >= minuteStart + MINUTE) return;
      await sleep(clock, Math.max(0, Math.ceil(next - now)), { background: false });
    }
  }
}
