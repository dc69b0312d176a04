/**
 * Keeps a call of `Deno.cron` open while work is due, because the platform stops a process that has no open requests.
 * This module does none of the work: the service finds and does it by itself, as in any process.
 *
 * @module
 */

import { outboxes } from "../../../runtime/events/outboxes.ts";
import type { ServiceParts } from "../../../runtime/service/service_core.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { Schedule } from "../../../os/sync/schedule.ts";
import { WorkflowScheduler } from "../../../os/workflow/workflow.ts";
import { MINUTE } from "./wake_times.ts";

/** The time between two polls for work, in ms. */
const POLL_INTERVAL = 1_000;
/**
 * The number of consecutive polls that must find no work. One is not enough, because work may move during a poll from a
 * location not yet checked to one already checked, such as from a run to an outbox.
 */
const IDLE_POLLS_NEEDED = 2;
/**
 * How long a cron call stays open for stored work that this process does not pick up, in ms. The next cron call checks
 * again.
 */
const STORED_WORK_TIMEOUT = 50_000;

/** Detects whether events, workflow runs or jobs are due for the services of a process. */
export class DueWorkMonitor {
  readonly #dependencies: ServiceParts;
  readonly #schedules: Schedule[] = [];
  readonly #workflows: { isWorking(): Promise<boolean>; hasDueRuns(): Promise<boolean> }[] = [];
  #openCronCalls = 0;

  /**
   * Create the object before the service starts its jobs.
   *
   * @param options `sleeps`: whether the platform stops this process when it has no requests.
   */
  constructor(dependencies: ServiceParts, { sleeps }: { readonly sleeps: boolean }) {
    this.#dependencies = dependencies;
    for (const { definition: { name, jobs = [] } } of dependencies.how.handled) {
      for (const job of jobs) {
        const scheduler = dependencies.mesh.use(job.scheduler);
        if (scheduler instanceof Schedule) {
          // Let a job begin only while a cron call keeps this process awake, because a job that is cut off is not
          // repeated.
          scheduler.expectSleep(() => !sleeps || this.#openCronCalls > 0);
          this.#schedules.push(scheduler);
        } else if (scheduler instanceof WorkflowScheduler) {
          this.#workflows.push({
            isWorking: async () => (await scheduler.engineOf(name)).worker.isWorking,
            hasDueRuns: async () => (await (await scheduler.inspectorOf(name)).backlog()).overdue > 0,
          });
        }
      }
    }
  }

  /** Resolves when no work is due or in progress, or when the service stops. Rejects if the database cannot be read. */
  async finish(): Promise<void> {
    const { mesh, how: { health, system: { clock } } } = this.#dependencies;
    const storedWorkDeadline = clock.now() + STORED_WORK_TIMEOUT;
    this.#openCronCalls++;
    try {
      for (
        let pollCount = 0, idlePolls = 0;
        health() === "ok";
        await sleep(clock, POLL_INTERVAL), pollCount++
      ) {
        await mesh.waited(new AbortController().signal);
        // Query the database again only if an earlier poll has found work, because statements are billed. If the first
        // poll found nothing, no stored work was in transit.
        const queriesDatabase = clock.now() < storedWorkDeadline &&
          (pollCount === 0 || idlePolls < pollCount);
        const isBusy = await this.#isWorking() || queriesDatabase && await this.#hasStoredWork();
        // Check the jobs again, because one may have begun while the database was being read.
        idlePolls = isBusy || this.#hasDueJob() ? 0 : idlePolls + 1;
        if (idlePolls === IDLE_POLLS_NEEDED) return;
      }
    } finally {
      this.#openCronCalls--;
    }
  }

  /**
   * Whether a job is due before the current minute ends. This cron call must cover the whole minute, because the next
   * call comes in the next minute.
   */
  #hasDueJob(): boolean {
    const now = this.#dependencies.how.system.clock.wall();
    return this.#schedules.some((schedule) => schedule.isDueBefore(now - now % MINUTE + MINUTE));
  }

  async #isWorking(): Promise<boolean> {
    const workingFlags = await Promise.all(this.#workflows.map(({ isWorking }) => isWorking()));
    return workingFlags.includes(true) || this.#dependencies.subscriptions.handling.size > 0 ||
      this.#hasDueJob();
  }

  /**
   * Whether the database holds work that is due. Checks in the order in which work moves: from an outbox or a timer to
   * a queue, and from there to a workflow run.
   */
  async #hasStoredWork(): Promise<boolean> {
    const { mesh, subscriptions, components: { broker }, how: { system: { clock } } } = this.#dependencies;
    const isDue = ({ next = Infinity }: { readonly next?: number | undefined }): boolean =>
      next <= clock.wall();
    const lanes = (await mesh.use(outboxes).states()).flatMap(({ lanes }) => lanes);
    if (lanes.some((lane) => lane.waiting > 0 || isDue(lane))) return true;
    const subscribedQueues = new Set(
      subscriptions.stats.map(({ labels: { topic, queue } }) => `${topic} ${queue}`),
    );
    // Query the broker only if there are subscriptions, so as not to open a broker that the process does not use.
    if (subscribedQueues.size > 0) {
      if ((await broker.scheduled?.())?.some(isDue)) return true;
      const queues = await broker.queues?.() ?? [];
      if (
        queues.some(({ topic, queue, waiting }) => waiting > 0 && subscribedQueues.has(`${topic} ${queue}`))
      ) {
        return true;
      }
    }
    return (await Promise.all(this.#workflows.map(({ hasDueRuns }) => hasDueRuns()))).includes(true);
  }
}
