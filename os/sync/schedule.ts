/**
 * Runs scheduled jobs. Each node waits for the next scheduled time. The node that records the run in the store performs
 * it, and holds a lock meanwhile, so that runs do not overlap.
 *
 * @module
 */

import { messageOf, MuonError } from "../../runtime/base/model/errors.ts";
import type { HostedJob } from "../../runtime/mesh/jobs.ts";
import type { Job, JobResult, RunsOnDemand, Scheduler } from "../../runtime/base/model/job.ts";
import type { ResourceContext, ResourceFact } from "../../runtime/base/model/resource.ts";
import { type Clock, outsideOfTime, sleep, sleepUntilPoll } from "../../runtime/base/system/clock.ts";
import { loadPackage, rethrow } from "../../runtime/base/system/packages.ts";
import { untilAborted } from "../../runtime/base/util/async.ts";
import { isoTime } from "../../runtime/base/util/iso_time.ts";
import { LOCKS_BUCKET } from "../store/fence.ts";
import { JsonDocuments } from "../kv/documents.ts";
import { lastRunText, nextRunText } from "./last_run.ts";
import { lock } from "./lock.ts";
import { lockStore } from "./lock_store.ts";
import type { Lease, Lock } from "./sync.ts";
import { digest } from "../responses/digest.ts";

/** The delay before the next attempt while another run holds the lock or the store fails, in ms. */
const RETRY_DELAY = 1_000;
/**
 * The longest sleep before the wall clock is read again, in ms. The clock may have been adjusted, or the machine may
 * have been suspended.
 */
const CLOCK_RECHECK_INTERVAL = 30_000;
const jobsLock = lock("muon.jobs");

/** Options of `@Every`. */
export interface EveryOptions {
  /**
   * The name under which the job is stored. When you rename the method, set this option to the old name.
   * @default {the name of the method}
   */
  readonly name?: string;
  /** Time zone of a cron expression, such as `Europe/Berlin`. @default {"UTC"} */
  readonly timezone?: string;
  /** Time after which a run is aborted and loses its lease, in ms; `Infinity`: no limit. @default {3_600_000} */
  readonly timeout?: number;
  /**
   * Whether to run once at startup if a scheduled time was missed. With `true`, that includes a time that was missed
   * before the upgrade to muon 0.2.0.
   * @default {for the times after 0.2.0 or later has first scheduled the job}
   */
  readonly catchUp?: boolean;
}

/** The input of a scheduled method. */
export interface Tick {
  /** When the run was due, in ms since the epoch. */
  readonly time: number;
  /**
   * The lock of this run. Pass it to writes, so that a run whose process was frozen cannot overwrite the writes of a
   * later run.
   */
  readonly lease: Lease;
}

/** The part of a job's stored entries that says when the job is due. */
interface WithNextTime {
  /**
   * When the job is due next, according to the schedule that was deployed last; `null` means never. Absent in the
   * records of 793fbd99 and before, and until a node has stored it for a new job.
   */
  readonly next?: number | null;
}

/** The stored record of a job's latest run. The run counts for all scheduled times up to `began`. */
interface JobRunRecord extends WithNextTime {
  readonly began: number;
  readonly node: string;
  readonly status: string;
}

/** The stored record of when a job was first seen. No earlier time counts as missed. */
interface FirstSeenRecord extends WithNextTime {
  readonly since: number;
}

/** A record with the revision at which it was read. */
interface Stored<T> {
  readonly value: T;
  readonly revision: number;
}

/** The time after which a job's scheduled times are still open: its last run, or when it was first seen. */
interface Baseline extends WithNextTime {
  readonly time: number;
  /** Replaces `next` in the store, unless the record has changed. */
  storeNext(next: number): Promise<unknown>;
}

/** Returns the first scheduled time after a given time, in ms since the epoch, or `Infinity` if there is none. */
type NextTimeFunction = (after: number) => number;
type ScheduleOptions = EveryOptions & { readonly when: string | number };
/** What differs between a scheduled run, which has a `cause`, and an operator's run, which reports to `ended`. */
type RunOrigin = Pick<Parameters<HostedJob["run"]>[1], "cause" | "ended">;

/** The scheduler of one `@Every`. */
export class Schedule implements Scheduler, RunsOnDemand {
  readonly #context: ResourceContext;
  readonly #options: ScheduleOptions;
  readonly #runs: JsonDocuments<JobRunRecord>;
  readonly #firstSeen: JsonDocuments<FirstSeenRecord>;
  readonly #lock: Lock;
  /**
   * The next due time of each job, by name. One schedule can have several jobs, because several services may inherit
   * the same method.
   */
  readonly #dueTimes = new Map<string, number>();
  /** For each job on the edge, a time at which the platform already had this schedule. */
  readonly #deployTimes = new Map<string, number>();
  /** The jobs that are scheduled on this node, by their names. */
  readonly #jobsByName = new Map<string, Job>();
  /** The active runs that operators have requested. Shutdown waits for them. */
  readonly #onDemandRuns = new Set<Promise<unknown>>();
  #parsedSchedule: Promise<NextTimeFunction> | undefined;
  /**
   * Returns whether the platform would keep the process awake until a run ends. It is set only on a platform that stops
   * idle processes.
   */
  #staysAwake: (() => boolean) | undefined;

  constructor(context: ResourceContext, options: ScheduleOptions) {
    this.#context = context;
    this.#options = options;
    this.#runs = new JsonDocuments(context.use(lockStore).store, "muon.jobs/");
    this.#firstSeen = new JsonDocuments(context.use(lockStore).store, "muon.jobs/!since/");
    this.#lock = context.use(jobsLock);
  }

  /** Checks the schedule and the store. */
  async ready(): Promise<void> {
    await this.#parseScheduleOnce();
    await this.#context.use(lockStore).store.ready(LOCKS_BUCKET);
  }

  /** Reports the last and the next run of each job. */
  report(): Promise<ResourceFact[]> {
    return Promise.all([...this.#dueTimes].map(async ([name, due]) => {
      const lastRun = (await this.#runs.get(name))?.value;
      const hasBegun = lastRun?.next !== undefined && lastRun.began >= due;
      return {
        name,
        value: nextRunText(hasBegun ? lastRun.next ?? Infinity : due),
        note: lastRun === undefined ? "no run yet" : lastRunText(lastRun),
      };
    }));
  }

  /**
   * Prepares the schedule for a platform that stops idle processes. Call it before the jobs are scheduled. Each job
   * then catches up on a missed time, whatever its option `catchUp` says.
   *
   * @param staysAwake Whether the platform would keep the process awake until a run ends. If not, the run waits, or is
   *   left to another node.
   */
  expectSleep(staysAwake: () => boolean): void {
    this.#staysAwake = staysAwake;
  }

  /** Whether a job is running, or may be due before `time` (in ms since the epoch). */
  isDueBefore(time: number): boolean {
    return [...this.#jobsByName.keys()].some((name) => (this.#dueTimes.get(name) ?? -Infinity) < time);
  }

  async schedule(job: Job): Promise<void> {
    const { log, system: { clock } } = this.#context;
    const { name, stopping: signal } = job;
    this.#jobsByName.set(name, job);
    const startedAt = clock.wall();
    const nextTimeAfter = await this.#parseScheduleOnce();
    let dueAt = this.#catchUp === false ? nextTimeAfter(startedAt) : undefined;
    for (let isFailing = false; !signal.aborted;) {
      try {
        dueAt ??= Math.min(
          nextTimeAfter(startedAt),
          await this.#dueAfter(await untilAborted(this.#baselineOf(name, startedAt), signal), startedAt),
        );
        this.#dueTimes.set(name, dueAt);
        while (clock.wall() < dueAt) {
          await sleepUntilPoll(
            clock,
            { poll: CLOCK_RECHECK_INTERVAL, due: Math.ceil(dueAt - clock.wall()) },
            {
              signal,
            },
          );
        }
        const beganAt = await this.#tryRun(job, dueAt);
        isFailing = false;
        if (beganAt !== undefined) {
          dueAt = nextTimeAfter(Math.max(dueAt, Math.min(beganAt, clock.wall())));
          continue;
        }
      } catch (error) {
        if (!isFailing && !signal.aborted) log.warn("a job waits for its store", { job: name, error });
        isFailing = true;
      }
      await sleep(clock, RETRY_DELAY, { signal }).catch(() => {});
    }
    await Promise.allSettled(this.#onDemandRuns);
  }

  /**
   * Runs a job at an operator's request. If the job would catch up on a missed time, this run is recorded as the run for
   * that time. It replaces no other scheduled run.
   *
   * The run has no cause, like a script. So it may repeat the starts of workflows that a failed run has made, and go on
   * with the rest.
   */
  async runOnDemand(name: string, signal: AbortSignal): Promise<JobResult> {
    const job = this.#jobsByName.get(name);
    if (job === undefined) {
      // Use `not_found`, so that the caller tries another node. After `unavailable`, the caller could not know that
      // nothing has run.
      throw new MuonError("not_found", "The service is still starting", { id: "muon.sync" });
    }
    const { log, system: { clock } } = this.#context;
    const result = Promise.withResolvers<JobResult>();
    const pendingRun = (async (): Promise<void> => {
      // Check the store first, because `acquire` would wait silently for a store that is down.
      await this.ready();
      await using lease = await this.#lock.for(name).acquire({
        signal: AbortSignal.any([signal, job.stopping]),
      });
      log.info("an operator runs a job", { job: name });
      const now = Math.floor(clock.wall());
      for (;;) {
        const lastRun = await this.#runs.get(name);
        const time = this.#catchUp === false
          ? Infinity
          : await this.#openTimeAfter(await this.#baselineOf(name, now));
        if (time > now) return void await this.#run(job, { time: now, lease }, { ended: result.resolve });
        if (await this.#runRecorded(job, { time, lease }, { lastRun, ended: result.resolve }) !== undefined) {
          return;
        }
      }
    })();
    this.#onDemandRuns.add(pendingRun);
    await pendingRun.finally(() => this.#onDemandRuns.delete(pendingRun));
    return await result.promise;
  }

  async runIfDue(job: Job): Promise<number> {
    const { clock } = this.#context.system;
    const nextTimeAfter = await this.#parseScheduleOnce();
    const lastRun = await this.#runs.get(job.name);
    const dueAt = lastRun === undefined ? nextTimeAfter(await this.since(job.name)) : await this.#dueAfter(
      this.#baselineOfRun(job.name, lastRun),
      this.#deployTimes.get(job.name) ?? clock.wall(),
    );
    if (clock.wall() < dueAt) return dueAt;
    const beganAt = await this.#tryRun(job, dueAt);
    return beganAt === undefined ? clock.wall() + RETRY_DELAY : nextTimeAfter(beganAt);
  }

  /**
   * Returns when a job that has never run was first seen. The time is read from the store, because it must outlast the
   * process.
   *
   * @param first The time to store if the job is new. @default {now}
   */
  async since(name: string, first?: number): Promise<number> {
    if (first !== undefined) this.#deployTimes.set(name, first);
    return (await this.#firstSeenOf(name, first ?? this.#context.system.clock.wall())).value.since;
  }

  /** The option `catchUp`. A process that its platform stops while it is idle must always catch up. */
  get #catchUp(): boolean | undefined {
    return this.#staysAwake !== undefined || this.#options.catchUp;
  }

  /** Returns when a job was first seen. If the job is new, `seenAt` is stored as that time. */
  async #firstSeenOf(name: string, seenAt: number): Promise<Stored<FirstSeenRecord>> {
    for (;;) {
      const firstSeen = await this.#firstSeen.get(name);
      if (firstSeen !== undefined) return firstSeen;
      await this.#firstSeen.write(name, { since: Math.floor(seenAt) }, { revision: 0 });
    }
  }

  /**
   * Returns the time after which a job catches up. By default, a run from before the job was first seen does not count,
   * because 0.1.0 has skipped missed times, and an operator may have made up for them without a record.
   */
  async #baselineOf(name: string, seenAt: number): Promise<Baseline> {
    const lastRun = await this.#runs.get(name);
    if (lastRun !== undefined && this.#catchUp) return this.#baselineOfRun(name, lastRun);
    const { value: { since, next }, revision } = await this.#firstSeenOf(name, seenAt);
    if (lastRun !== undefined && lastRun.value.began >= since) return this.#baselineOfRun(name, lastRun);
    return {
      time: since,
      ...next !== undefined && { next },
      storeNext: (next) => this.#firstSeen.write(name, { since, next }, { revision }),
    };
  }

  #baselineOfRun(name: string, { value: lastRun, revision }: Stored<JobRunRecord>): Baseline {
    return {
      ...lastRun,
      time: lastRun.began,
      storeNext: (next) => this.#runs.write(name, { ...lastRun, next }, { revision }),
    };
  }

  #parseScheduleOnce(): Promise<NextTimeFunction> {
    const { clock } = this.#context.system;
    return this.#parsedSchedule ??= parseSchedule(this.#options, clock);
  }

  /**
   * Returns a scheduled time that the job has missed, or else its first time after `deployed`. If the schedule has
   * changed, that first time is stored, so that no later startup catches up on a time of the old schedule.
   */
  async #dueAfter(baseline: Baseline, deployed: number): Promise<number> {
    const openTime = await this.#openTimeAfter(baseline);
    if (openTime <= this.#context.system.clock.wall()) return openTime;
    const dueAt = (await this.#parseScheduleOnce())(Math.max(baseline.time, deployed));
    if (dueAt !== (baseline.next === null ? Infinity : baseline.next)) await baseline.storeNext(dueAt);
    return dueAt;
  }

  /**
   * Returns the first time that counts as missed once it has passed. Both the stored schedule and the current schedule
   * must have been due by then.
   */
  async #openTimeAfter({ time, next = -Infinity }: Baseline): Promise<number> {
    return Math.max(next ?? Infinity, (await this.#parseScheduleOnce())(time));
  }

  /**
   * Runs the job for a scheduled time, unless another node has done so. Returns when the run for that time began, or
   * `undefined` if no run has begun yet.
   */
  async #tryRun(job: Job, time: number): Promise<number | undefined> {
    const { log, system: { clock } } = this.#context;
    const lastRun = await untilAborted(this.#runs.get(job.name), job.stopping);
    if (lastRun !== undefined && lastRun.value.began >= time) {
      const { began: beganAt, node } = lastRun.value;
      if (beganAt > clock.wall() + CLOCK_RECHECK_INTERVAL) {
        log.warn("a job is skipped, because its last run is in the future; check the clocks", {
          job: job.name,
          began: isoTime(beganAt),
          node,
        });
      }
      return beganAt;
    }
    if (this.#staysAwake?.() === false || await job.isLeftToOthers?.()) return undefined;
    await using lease = await this.#lock.for(job.name).try();
    if (lease === undefined || job.stopping.aborted) return undefined;
    return await this.#runRecorded(job, { time, lease }, { lastRun, cause: digest("job", job.name, time) });
  }

  /** Records a run, and performs it. Returns when it began, or `undefined` if `lastRun` has been replaced meanwhile. */
  async #runRecorded(
    job: Job,
    { time, lease }: Tick,
    { lastRun, ...origin }: RunOrigin & { readonly lastRun: Stored<JobRunRecord> | undefined },
  ): Promise<number | undefined> {
    const { clock, platform } = this.#context.system;
    const nextTimeAfter = await this.#parseScheduleOnce();
    const beganAt = Math.max(time, Math.floor(clock.wall()));
    const run = {
      began: beganAt,
      next: nextTimeAfter(beganAt),
      node: `${platform.hostname}:${platform.pid}`,
      status: "started",
    };
    const step = this.#runs.step(job.name, run, { revision: lastRun?.revision ?? 0 });
    const revision = await this.#context.use(lockStore).store.use((kv, options) =>
      kv.commit([step], options)
    );
    if (revision === undefined) return undefined;
    const status = await this.#run(job, { time, lease }, origin);
    let storedRun: Stored<JobRunRecord> | undefined = { value: run, revision };
    // Retry after a conflict, because a node with a changed schedule may have stored its next time meanwhile.
    while (storedRun?.value.began === beganAt) {
      if (
        await this.#runs.write(job.name, { ...storedRun.value, status }, { revision: storedRun.revision })
      ) break;
      storedRun = await this.#runs.get(job.name);
    }
    return beganAt;
  }

  async #run(job: Job, tick: Tick, origin: RunOrigin): Promise<string> {
    const { clock } = this.#context.system;
    const { timeout = 3_600_000 } = this.#options;
    const timeoutController = new AbortController();
    const timer = timeout === Infinity ? undefined : clock.after(timeout, () => {
      const message = `The job ${job.name} did not finish within ${timeout} ms, the timeout of @Every`;
      timeoutController.abort(new MuonError("deadline_exceeded", message, { id: "muon.sync" }));
    });
    const signal = AbortSignal.any([tick.lease.signal, timeoutController.signal]);
    const status = (job as HostedJob).run(tick, {
      signal,
      deadline: timer && clock.now() + timeout,
      ...origin,
    });
    clock.track?.(status);
    return await status.finally(() => timer?.cancel());
  }
}

async function parseSchedule(
  { when, timezone = "UTC" }: ScheduleOptions,
  clock: Clock,
): Promise<NextTimeFunction> {
  if (typeof when === "number") return (after) => (Math.floor(after / when) + 1) * when;
  const { Cron } = await outsideOfTime(
    clock,
    loadPackage<typeof import("croner")>("croner", { neededBy: "A cron expression", load: importCroner }),
  );
  try {
    const cron = new Cron(when, { timezone });
    const nextTimeAfter: NextTimeFunction = (after) => {
      // Search on until the result is really later. In the hour that is repeated when daylight saving time ends, a
      // local time may resolve to its earlier instant.
      for (let from = after;; from += 60_000) {
        const nextRunAt = cron.nextRun(new Date(from))?.getTime() ?? Infinity;
        if (nextRunAt > after) return nextRunAt;
      }
    };
    if (nextTimeAfter(clock.wall()) === Infinity) throw new RangeError("it has no future time");
    return nextTimeAfter;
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
