/**
 * Schedules. Each node waits for the next time. The one that records the run in the store performs it, and holds a lock
 * meanwhile, so that runs do not overlap.
 *
 * @module
 */

import { messageOf, MuonError } from "../../runtime/model/errors.ts";
import type { HostedJob } from "../../runtime/mesh/jobs.ts";
import type { Job, JobResult, RunsOnDemand, Scheduler } from "../../runtime/model/job.ts";
import type { ResourceContext, ResourceFact } from "../../runtime/model/resource.ts";
import { type Clock, outsideOfTime, sleep, sleepUntilPoll } from "../../runtime/system/clock.ts";
import { loadPackage, rethrow } from "../../runtime/system/packages.ts";
import { untilAborted } from "../../runtime/util/async.ts";
import { isoTime } from "../../runtime/util/iso_time.ts";
import { LOCKS } from "../store/fence.ts";
import { Documents } from "../kv/documents.ts";
import { lastRunNote, nextRunText } from "./last_run.ts";
import { lock } from "./lock.ts";
import { lockStore } from "./lock_store.ts";
import type { Lease, Lock } from "./sync.ts";

/** Pause while another run holds the lock or the store fails, in ms. */
const RETRY = 1_000;
/** Longest sleep before the wall clock is read again, in ms. It may have been set, or the machine suspended. */
const RECHECK = 30_000;
const running = lock("muon.jobs");

/** Options of `@Every`. */
export interface EveryOptions {
  /** The name under which the job is stored. When you rename the method, set it to the old name. @default {that of the method} */
  readonly name?: string;
  /** Time zone of a cron expression, such as `Europe/Berlin`. @default {"UTC"} */
  readonly timezone?: string;
  /** Time after which a run is aborted and loses its lease, in ms; `Infinity`: no limit. @default {3_600_000} */
  readonly timeout?: number;
  /** Whether to run once at the start if a time was missed since the last run. @default {false} */
  readonly catchUp?: boolean;
}

/** The input of a scheduled method. */
export interface Tick {
  /** When the run was due, in ms since the epoch. */
  readonly time: number;
  /** The lock of this run. Pass it to writes, so that a run that was frozen cannot overwrite a later one. */
  readonly lease: Lease;
}

/** The latest run of a job. It covers all times until `began`. */
interface Run {
  readonly began: number;
  readonly node: string;
  readonly status: string;
  /** When the job is due next, by the schedule that was deployed last; `null`: never. Preview 5 does not note it. */
  readonly next?: number | null;
}

/** A {@link Run} as it was read. */
interface StoredRun {
  readonly value: Run;
  readonly revision: number;
}

/** Returns the first time after a given one, in ms since the epoch; `Infinity`: there is none. */
type Next = (after: number) => number;
type ScheduleOptions = EveryOptions & { readonly when: string | number };

/** The scheduler of one `@Every`. */
export class Schedule implements Scheduler, RunsOnDemand {
  readonly #context: ResourceContext;
  readonly #options: ScheduleOptions;
  readonly #runs: Documents<Run>;
  readonly #lock: Lock;
  /** The next time of each job. Several services may inherit the same method. */
  readonly #due = new Map<string, number>();
  /** For each job on the edge, a time at which the platform already had this schedule. */
  readonly #deployedBy = new Map<string, number>();
  /** The jobs that are scheduled on this node, by their names. */
  readonly #jobs = new Map<string, Job>();
  /** The runs that operators have asked for. A stop waits for them. */
  readonly #onDemand = new Set<Promise<unknown>>();
  #next: Promise<Next> | undefined;
  /** Set on a platform that stops idle processes. */
  #staysAwake: (() => boolean) | undefined;

  constructor(context: ResourceContext, options: ScheduleOptions) {
    this.#context = context;
    this.#options = options;
    this.#runs = new Documents(context.use(lockStore).store, "muon.jobs/");
    this.#lock = context.use(running);
  }

  /** Checks the schedule and the store. */
  async ready(): Promise<void> {
    await this.#parse();
    await this.#context.use(lockStore).store.ready(LOCKS);
  }

  /** Reports the last and the next run of each job. */
  report(): Promise<ResourceFact[]> {
    return Promise.all([...this.#due].map(async ([name, due]) => {
      const last = (await this.#runs.get(name))?.value;
      const hasBegun = last?.next !== undefined && last.began >= due;
      return {
        name,
        value: nextRunText(hasBegun ? last.next ?? Infinity : due),
        note: last === undefined ? "no run yet" : lastRunNote(last),
      };
    }));
  }

  /**
   * For a platform that stops idle processes. Call it before the jobs are scheduled. Each job then makes up for a missed
   * time, also for its first time.
   *
   * @param staysAwake Whether the platform would let a run end. Otherwise the run waits, or is left to another node.
   */
  expectSleep(staysAwake: () => boolean): void {
    this.#staysAwake = staysAwake;
  }

  /** Whether a job runs, or may be due before a time, in ms since the epoch. */
  isDueBefore(time: number): boolean {
    return [...this.#jobs.keys()].some((name) => (this.#due.get(name) ?? -Infinity) < time);
  }

  async schedule(job: Job): Promise<void> {
    const { log, system: { clock } } = this.#context;
    const { name, stopping: signal } = job;
    this.#jobs.set(name, job);
    const started = clock.wall();
    const next = await this.#parse();
    const sleeps = this.#staysAwake !== undefined;
    let due = this.#options.catchUp || sleeps ? undefined : next(started);
    for (let failing = false; !signal.aborted;) {
      try {
        if (due === undefined) {
          const last = await this.#runs.get(name);
          due = Math.min(
            next(last === undefined && sleeps ? await this.since(name) : started),
            last === undefined ? Infinity : await this.#dueAfter(name, last, started),
          );
        }
        this.#due.set(name, due);
        while (clock.wall() < due) {
          await sleepUntilPoll(clock, { poll: RECHECK, due: Math.ceil(due - clock.wall()) }, { signal });
        }
        const began = await this.#attempt(job, due);
        failing = false;
        if (began !== undefined) {
          due = next(Math.max(due, Math.min(began, clock.wall())));
          continue;
        }
      } catch (error) {
        if (!failing && !signal.aborted) log.warn("a job waits for its store", { job: name, error });
        failing = true;
      }
      await sleep(clock, RETRY, { signal }).catch(() => {});
    }
    await Promise.allSettled(this.#onDemand);
  }

  /** The run has the lock of the job, but leaves no record, so it stands in for no time of the schedule. */
  async runOnDemand(name: string, signal: AbortSignal): Promise<JobResult> {
    const job = this.#jobs.get(name);
    if (job === undefined) {
      // After `unavailable`, the caller could not know that nothing has run, and would ask no other node.
      throw new MuonError("not_found", "The service is still starting", { id: "muon.sync" });
    }
    const { log, system: { clock } } = this.#context;
    const result = Promise.withResolvers<JobResult>();
    const running = (async (): Promise<void> => {
      // `acquire` would wait in silence for a store that is down.
      await this.ready();
      await using lease = await this.#lock.for(name).acquire({
        signal: AbortSignal.any([signal, job.stopping]),
      });
      log.info("an operator runs a job", { job: name });
      await this.#run(job, { time: Math.floor(clock.wall()), lease }, result.resolve);
    })();
    this.#onDemand.add(running);
    await running.finally(() => this.#onDemand.delete(running));
    return await result.promise;
  }

  async runIfDue(job: Job): Promise<number> {
    const { clock } = this.#context.system;
    const next = await this.#parse();
    const last = await this.#runs.get(job.name);
    const due = last === undefined
      ? next(await this.since(job.name))
      : await this.#dueAfter(job.name, last, this.#deployedBy.get(job.name) ?? clock.wall());
    if (clock.wall() < due) return due;
    const began = await this.#attempt(job, due);
    return began === undefined ? clock.wall() + RETRY : next(began);
  }

  /**
   * Returns when a job that has never run was first seen. No process remembers that.
   *
   * @param first The time to store if the job is new. @default {now}
   */
  async since(name: string, first?: number): Promise<number> {
    const { use, system: { clock } } = this.#context;
    if (first !== undefined) this.#deployedBy.set(name, first);
    const seen = new Documents<{ readonly since: number }>(use(lockStore).store, "muon.jobs/!since/");
    for (;;) {
      const found = await seen.get(name);
      if (found !== undefined) return found.value.since;
      const since = first ?? Math.floor(clock.wall());
      if (await seen.write(name, { since }, { revision: 0 })) return since;
    }
  }

  #parse(): Promise<Next> {
    const { clock } = this.#context.system;
    return this.#next ??= parse(this.#options, clock);
  }

  /**
   * Returns a time that the job has missed, or else its first time after `deployed`. A changed schedule notes that time, so that
   * no later start catches up on a time of the old schedule.
   */
  async #dueAfter(name: string, { value: last, revision }: StoredRun, deployed: number): Promise<number> {
    const now = this.#context.system.clock.wall();
    const next = await this.#parse();
    const noted = last.next === null ? Infinity : last.next;
    // A time is missed only if both the noted schedule and the present one have had a time since the last run.
    const missed = Math.max(noted ?? -Infinity, next(last.began));
    if (missed <= now) return missed;
    const due = next(Math.max(last.began, deployed));
    // Preview 5 loses the status of its run if the record changes meanwhile.
    const isOldRunOpen = noted === undefined && last.status === "started";
    if (due !== noted && !isOldRunOpen) await this.#runs.write(name, { ...last, next: due }, { revision });
    return due;
  }

  /** Runs the job unless another node did. Returns when that run began, or `undefined` if there is none yet. */
  async #attempt(job: Job, time: number): Promise<number | undefined> {
    const { log, system: { clock, platform } } = this.#context;
    const last = await untilAborted(this.#runs.get(job.name), job.stopping);
    if (last !== undefined && last.value.began >= time) {
      const { began, node } = last.value;
      if (began > clock.wall() + RECHECK) {
        log.warn("a job is skipped, because its last run is in the future; check the clocks", {
          job: job.name,
          began: isoTime(began),
          node,
        });
      }
      return began;
    }
    if (this.#staysAwake?.() === false || await job.isLeftToOthers?.()) return undefined;
    await using lease = await this.#lock.for(job.name).try();
    if (lease === undefined || job.stopping.aborted) return undefined;
    const next = await this.#parse();
    const began = Math.max(time, Math.floor(clock.wall()));
    const run = {
      began,
      next: next(began),
      node: `${platform.hostname}:${platform.pid}`,
      status: "started",
    };
    const step = this.#runs.step(job.name, run, { revision: last?.revision ?? 0 });
    const revision = await this.#context.use(lockStore).store.use((kv, options) =>
      kv.commit([step], options)
    );
    if (revision === undefined) return undefined;
    const status = await this.#run(job, { time, lease });
    let stored: StoredRun | undefined = { value: run, revision };
    // A node with a changed schedule may have noted its next time meanwhile.
    while (stored?.value.began === began) {
      if (await this.#runs.write(job.name, { ...stored.value, status }, { revision: stored.revision })) break;
      stored = await this.#runs.get(job.name);
    }
    return began;
  }

  async #run(job: Job, tick: Tick, ended?: (result: JobResult) => void): Promise<string> {
    const { clock } = this.#context.system;
    const { timeout = 3_600_000 } = this.#options;
    const late = new AbortController();
    const timer = timeout === Infinity ? undefined : clock.after(timeout, () => {
      const message = `The job ${job.name} did not finish within ${timeout} ms, the timeout of @Every`;
      late.abort(new MuonError("deadline_exceeded", message, { id: "muon.sync" }));
    });
    const signal = AbortSignal.any([tick.lease.signal, late.signal]);
    const status = (job as HostedJob).run(tick, {
      signal,
      deadline: timer && clock.now() + timeout,
      ...ended && { ended },
    });
    clock.track?.(status);
    return await status.finally(() => timer?.cancel());
  }
}

async function parse({ when, timezone = "UTC" }: ScheduleOptions, clock: Clock): Promise<Next> {
  if (typeof when === "number") return (after) => (Math.floor(after / when) + 1) * when;
  const { Cron } = await loadPackage<typeof import("croner")>("croner", {
    neededBy: "A cron expression",
    load: () => outsideOfTime(clock, importCroner()),
  });
  try {
    const cron = new Cron(when, { timezone });
    const next: Next = (after) => {
      // In the hour that daylight saving time repeats, a local time may stand for its earlier instant.
      for (let from = after;; from += 60_000) {
        const time = cron.nextRun(new Date(from))?.getTime() ?? Infinity;
        if (time > after) return time;
      }
    };
    if (next(clock.wall()) === Infinity) throw new RangeError("it has no future time");
    return next;
  } catch (cause) {
    throw new TypeError(`@Every("${when}") in the time zone ${timezone} is invalid: ${messageOf(cause)}`, {
      cause,
    });
  }
}

async function importCroner(): Promise<unknown> {
  try {
    return await import("croner");
  } catch (error) {
    rethrow(error);
  }
}
