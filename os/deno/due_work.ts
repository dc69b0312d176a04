/**
 * Keeps a call of `Deno.cron` open while work is due, because the platform stops a process without requests. The service
 * finds and does the work by itself, as in any process.
 *
 * @module
 */

import { outboxes } from "../../runtime/events/outboxes.ts";
import type { ServiceParts } from "../../runtime/service/service_parts.ts";
import { sleep } from "../../runtime/system/clock.ts";
import { Schedule } from "../sync/schedule.ts";
import { WorkflowScheduler } from "../workflow/workflow.ts";
import { MINUTE } from "./wake_times.ts";

/** Time between two looks for work, in ms. */
const LOOK = 1_000;
/** Work may pass from a run to an outbox, for example, while a look is between the two. So one look is not enough. */
const QUIET_LOOKS = 2;
/** How long a call waits for stored work that this process does not take, in ms. The next call looks again. */
const PATIENCE = 50_000;

/** The events, runs and jobs that are due for the services of a process. */
export class DueWork {
  readonly #parts: ServiceParts;
  readonly #schedules: Schedule[] = [];
  readonly #workflows: { isWorking(): Promise<boolean>; hasDueRuns(): Promise<boolean> }[] = [];
  #openCalls = 0;

  /**
   * Create it before the service starts its jobs.
   *
   * @param options `sleeps`: whether the platform stops this process when it has no requests.
   */
  constructor(parts: ServiceParts, { sleeps }: { readonly sleeps: boolean }) {
    this.#parts = parts;
    for (const { definition: { name, jobs = [] } } of parts.how.handled) {
      for (const job of jobs) {
        const scheduler = parts.mesh.use(job.scheduler);
        if (scheduler instanceof Schedule) {
          // A job that is cut off is not repeated, so it begins only in the process that the cron job keeps awake.
          scheduler.expectSleep(() => !sleeps || this.#openCalls > 0);
          this.#schedules.push(scheduler);
        } else if (scheduler instanceof WorkflowScheduler) {
          this.#workflows.push({
            isWorking: async () => (await scheduler.engineOf(name, jobs)).worker.isWorking,
            hasDueRuns: async () => (await (await scheduler.inspectorOf(name, jobs)).backlog()).overdue > 0,
          });
        }
      }
    }
  }

  /** Resolves when no work is due or in progress, or when the service stops. Rejects if the database cannot be read. */
  async finish(): Promise<void> {
    const { mesh, how: { health, system: { clock } } } = this.#parts;
    const giveUpAt = clock.now() + PATIENCE;
    this.#openCalls++;
    try {
      for (let looks = 0, quiet = 0; health() === "ok"; await sleep(clock, LOOK), looks++) {
        await mesh.waited(new AbortController().signal);
        // Statements are billed. If the first look has found nothing, no stored work was on its way.
        const asks = clock.now() < giveUpAt && (looks === 0 || quiet < looks);
        const isBusy = await this.#isWorking() || asks && await this.#hasStoredWork();
        // A job may have begun while the database was read.
        quiet = isBusy || this.#hasDueJob() ? 0 : quiet + 1;
        if (quiet === QUIET_LOOKS) return;
      }
    } finally {
      this.#openCalls--;
    }
  }

  /** The next call comes in the next minute, so this call covers all times of the current minute. */
  #hasDueJob(): boolean {
    const now = this.#parts.how.system.clock.wall();
    return this.#schedules.some((schedule) => schedule.isDueBefore(now - now % MINUTE + MINUTE));
  }

  async #isWorking(): Promise<boolean> {
    const runs = await Promise.all(this.#workflows.map(({ isWorking }) => isWorking()));
    return runs.includes(true) || this.#parts.subscriptions.handling.size > 0 || this.#hasDueJob();
  }

  /** Looks in the order in which work moves: from an outbox or a timer to a queue, and from there to a run. */
  async #hasStoredWork(): Promise<boolean> {
    const { mesh, subscriptions, components: { broker }, how: { system: { clock } } } = this.#parts;
    const isDue = ({ next = Infinity }: { readonly next?: number | undefined }): boolean =>
      next <= clock.wall();
    const lanes = (await mesh.use(outboxes).states()).flatMap(({ lanes }) => lanes);
    if (lanes.some((lane) => lane.waiting > 0 || isDue(lane))) return true;
    const own = new Set(subscriptions.stats.map(({ labels: { topic, queue } }) => `${topic} ${queue}`));
    // Asking would open a broker that the process does not use.
    if (own.size > 0) {
      if ((await broker.scheduled?.())?.some(isDue)) return true;
      const queues = await broker.queues?.() ?? [];
      if (queues.some(({ topic, queue, waiting }) => waiting > 0 && own.has(`${topic} ${queue}`))) {
        return true;
      }
    }
    return (await Promise.all(this.#workflows.map(({ hasDueRuns }) => hasDueRuns()))).includes(true);
  }
}
