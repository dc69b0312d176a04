/**
 * The loop in which a node scans for the due runs of a workflow. There is no recovery phase: the runs of a dead node
 * become due when their leases expire.
 *
 * @module
 */

import type { HostedJob } from "../../../runtime/mesh/jobs.ts";
import type { WorkflowCode } from "../../../runtime/server/workflows.ts";
import { SLOW_POLL_INTERVAL, timeUntilPollTick } from "../../../runtime/base/system/poll_tick.ts";
import { sleep, type Timer } from "../../../runtime/base/system/clock.ts";
import { bucketOf } from "../../store/kv.ts";
import type { EngineDependencies } from "../internal/dependencies.ts";
import { RunIndex } from "../store/run_index.ts";
import { DueRunScanner } from "./due_runs.ts";
import { SlotWaitMonitor } from "./slot_waits.ts";
import { ExpiredRunSweeper } from "./expiry.ts";
import { RunSlots } from "./slots.ts";
import { Wakeup } from "./wakeup.ts";

/** The interval between two scans for due runs that other nodes have released, in ms. */
const POLL_INTERVAL = 1_000;
/**
 * The interval between two checks of all limiter states of a rate limit, in ms: the minimum (`least`), and the time for
 * each page of states (`page`).
 */
const LIMITER_CHECK_INTERVAL = { least: 5_000, page: 1_000 } as const;
/**
 * How long a worker on the edge keeps beginning new steps, in ms. A Cloudflare alarm may run for 15 minutes, and a step
 * for 5.
 */
const EDGE_WORK_DURATION = 9 * 60_000;

/** Executes the runs of one workflow on this node. */
export class WorkflowWorker {
  /** The code of the workflow, for trial replays. It is `undefined` until the worker starts, or an inspector brings it. */
  code: WorkflowCode | undefined;
  /** The index that finds runs by their state and their start time. */
  readonly index: RunIndex;
  readonly #dependencies: EngineDependencies;
  readonly #expiredRunSweeper: ExpiredRunSweeper;
  readonly #dueRuns: DueRunScanner;
  readonly #wakeup = new Wakeup();
  #slots: RunSlots | undefined;
  /** When the next run is known to be due, in ms since the epoch. */
  #nextDueAt = Infinity;
  /** Whether due runs may be waiting because all slots were taken. */
  #isBehind = false;
  #isFailing = false;
  /** Whether the store notifies this node of the changes that other nodes make to runs. */
  #receivesAnnouncements = false;

  constructor(dependencies: EngineDependencies) {
    this.#dependencies = dependencies;
    this.#dueRuns = new DueRunScanner(
      dependencies.runs,
      dependencies.system.clock,
      dependencies.workflow.settings.version,
    );
    this.index = new RunIndex(dependencies);
    this.#expiredRunSweeper = new ExpiredRunSweeper(dependencies, {
      isBusy: () => this.#slots?.isEmpty === false,
      onDue: (time) => {
        if (time <= dependencies.system.clock.wall()) this.#dueRuns.rewind();
        this.expectDueRun(time);
      },
    });
  }

  /** Whether this node is executing a run, or deleting expired runs. */
  get isWorking(): boolean {
    return this.#slots?.isEmpty === false || this.#expiredRunSweeper.isWorking;
  }

  /**
   * The slots of the runs that this node is executing. It is `undefined` before the worker starts, and in a request on
   * the edge.
   */
  get slots(): RunSlots | undefined {
    return this.#slots;
  }

  /**
   * Returns the slots for a new run, or `undefined` if the workflow is paused, or due runs are waiting for them. A
   * stream of new runs must not starve older runs.
   */
  slotsForNewRuns(): RunSlots | undefined {
    return this.#isBehind || this.#dependencies.pause.isPaused ? undefined : this.#slots;
  }

  /** Notifies the worker that a run is due at a time, so that the run need not wait for the next poll. */
  readonly expectDueRun = (time: number = Infinity): void => {
    if (time >= this.#nextDueAt) return;
    this.#nextDueAt = time;
    this.#wakeup.raise();
  };

  /** Notifies the worker that this node has changed the record of a run, which may now be due. */
  onRunChanged(id: string): void {
    if (!this.#slots?.notifyRecordChanged(id)) this.expectDueRun(this.#dependencies.system.clock.wall());
  }

  /** Works until the service stops, and then until its runs are parked. */
  async workUntilStop(job: HostedJob): Promise<void> {
    await Promise.all([
      this.#runWorkLoop(job, { stopping: job.stopping, endsWhenIdle: false }),
      this.#applyLimit(job.stopping),
      this.index.followUntil(job.stopping),
    ]);
  }

  /** For the edge: works until no run is due, or its time is over. Returns when the next run is due. */
  async workUntilIdle(job: HostedJob): Promise<number> {
    const { clock } = this.#dependencies.system;
    const timeLimit = new AbortController();
    const timer = clock.after(EDGE_WORK_DURATION, () => timeLimit.abort());
    await this.#runWorkLoop(job, { stopping: timeLimit.signal, endsWhenIdle: true });
    timer.cancel();
    // Set no alarm during a pause. The commit that ends the pause wakes the worker.
    if (this.#dependencies.pause.isPaused) return Infinity;
    this.#dueRuns.rewind();
    const { nextDueAt, expired } = await this.#dueRuns.scan({
      capacity: 0,
      lookaheadMs: Infinity,
      shouldSkip: () => false,
    });
    return Math.min(nextDueAt, expired?.from ?? Infinity);
  }

  /** Aborts all steps and leaves their runs to other nodes, because the shutdown timeout has passed. */
  async handOver(): Promise<void> {
    await this.#slots?.handOver();
  }

  /**
   * Admits the queued runs that the current limit allows. With a rate limit this is repeated, because nodes with the
   * earlier code keep assigning time slots until the deploy is over.
   */
  async #applyLimit(stopping: AbortSignal): Promise<void> {
    const { limiters, log, system: { clock } } = this.#dependencies;
    let isFailing = false;
    while (!stopping.aborted) {
      let pageCount = 0;
      try {
        pageCount = await limiters.admitOverdue(() => stopping.aborted);
        isFailing = false;
      } catch (error) {
        if (!isFailing && !stopping.aborted) {
          log.warn(
            "cannot apply the limit to queued runs; they wait for the next start or end of their key",
            {
              error,
            },
          );
        }
        isFailing = true;
      }
      if (!limiters.hasRate) return;
      const delay = timeUntilPollTick(
        clock,
        Math.max(LIMITER_CHECK_INTERVAL.least, pageCount * LIMITER_CHECK_INTERVAL.page),
      );
      await sleep(clock, delay, { signal: stopping, background: true, routine: true }).catch(() => {});
    }
  }

  async #runWorkLoop(
    job: HostedJob,
    { stopping, endsWhenIdle }: { readonly stopping: AbortSignal; readonly endsWhenIdle: boolean },
  ): Promise<void> {
    const { runs: { store, keys }, system: { clock }, nextTurn } = this.#dependencies;
    const wakeup = this.#wakeup;
    const slots = new RunSlots({
      dependencies: this.#dependencies,
      host: job.host,
      isStopping: () => stopping.aborted,
      onAdmitted: () => this.expectDueRun(clock.wall()),
      onEnded: () => {
        this.#dueRuns.checkRecordsInNextScan();
        this.expectDueRun(clock.wall());
      },
      onFree: (due) => {
        this.expectDueRun(due);
        if (endsWhenIdle || this.#nextDueAt <= clock.wall()) wakeup.raise();
      },
    });
    this.#slots = slots;
    this.code = job.host;
    stopping.addEventListener("abort", wakeup.raise);
    const isNotified = !endsWhenIdle &&
      await wakeup.followInVirtualTime({ store, clock }, keys.of("due"), stopping);
    const slotWaitMonitor = new SlotWaitMonitor(this.#dependencies);
    let pollAt = -Infinity;
    const onAnnouncement = (): void => {
      pollAt = Math.min(pollAt, clock.now() + timeUntilPollTick(clock, POLL_INTERVAL));
      wakeup.raise();
    };
    while (!stopping.aborted) {
      // Wait for the end of this tick of the event loop, so that runs which end in the same tick share one scan.
      await nextTurn();
      wakeup.clear();
      if (slots.freeSlots > 0 && (isNotified || clock.now() >= pollAt || clock.wall() >= this.#nextDueAt)) {
        const pollInterval = this.#receivesAnnouncements && slots.isEmpty
          ? SLOW_POLL_INTERVAL
          : POLL_INTERVAL;
        pollAt = clock.now() + timeUntilPollTick(clock, pollInterval);
        void this.#followAnnouncements(onAnnouncement, stopping);
        await this.#scanDueRuns(job, slots, { ahead: isNotified ? Infinity : pollInterval, stopping });
      }
      if (stopping.aborted || (endsWhenIdle && slots.isEmpty && this.#nextDueAt > clock.wall())) break;
      // A node without free slots has skipped its scan, so make it scan as soon as a slot is free.
      if (slots.freeSlots === 0 && (isNotified || clock.now() >= pollAt)) this.#nextDueAt = -Infinity;
      const needsSlot = slots.freeSlots === 0 && this.#nextDueAt <= clock.wall();
      this.#isBehind ||= needsSlot;
      slotWaitMonitor.watch(slots);
      await wakeup.wait((raise): Timer | undefined => {
        if (needsSlot) return undefined;
        if (isNotified) return this.#nextDueAt === Infinity ? undefined : clock.at!(this.#nextDueAt, raise);
        return clock.after(
          Math.max(0, Math.min(pollAt - clock.now(), this.#nextDueAt - clock.wall())),
          raise,
        );
      });
    }
    slotWaitMonitor.stop();
    await Promise.all([slots.drained(), this.#expiredRunSweeper.idle()]);
    await this.#dependencies.parents.idle();
    this.#slots = undefined;
  }

  /**
   * Subscribes to the store's change announcements, so that an idle node can scan rarely where statements are billed.
   * This requires a lease that lasts until the next scan, because a node may crash before it has announced its claim.
   */
  async #followAnnouncements(onAnnouncement: () => void, stopping: AbortSignal): Promise<void> {
    const { runs: { store, keys }, workflow, system: { clock } } = this.#dependencies;
    if (!clock.savesStatements || workflow.settings.lease < SLOW_POLL_INTERVAL) return;
    const kv = await store.open().catch((): undefined => undefined);
    this.#receivesAnnouncements =
      await kv?.followAnnouncements?.(bucketOf(keys.of("due")), onAnnouncement, stopping) === true;
    if (!this.#receivesAnnouncements) onAnnouncement();
  }

  async #scanDueRuns(
    job: HostedJob,
    slots: RunSlots,
    { ahead, stopping }: { readonly ahead: number; readonly stopping: AbortSignal },
  ): Promise<void> {
    const { log, pause, system: { clock } } = this.#dependencies;
    const isRoutinePoll = clock.wall() < this.#nextDueAt;
    this.#nextDueAt = Infinity;
    let nextDueAt = clock.wall() + POLL_INTERVAL;
    try {
      // During a pause, poll the flag instead of the runs.
      if (pause.isPaused && (await pause.read()).isPaused) return this.#skipScan();
      const scan = await this.#dueRuns.scan({
        capacity: slots.freeSlots,
        lookaheadMs: ahead,
        isRoutinePoll,
        shouldSkip: (id) => slots.shouldSkip(id),
      });
      if (this.#isFailing) slots.onOutageEnded();
      this.#isFailing = false;
      const hasWork = scan.due.length > 0 || scan.expired !== undefined;
      if (hasWork && await pause.check()) return this.#skipScan();
      if (!hasWork || !await job.isLeftToOthers?.()) {
        if (scan.expired !== undefined) this.#expiredRunSweeper.sweep(scan.expired, stopping);
        // New runs may have taken the free slots during the scan.
        const unclaimedRuns = scan.due.filter((run) => !slots.take(run));
        nextDueAt = unclaimedRuns[0]?.time ?? scan.nextDueAt;
      }
    } catch (error) {
      if (!this.#isFailing && !job.stopping.aborted) {
        log.warn("cannot look for due runs; it is tried every second", { error });
      }
      this.#isFailing = true;
    }
    this.#isBehind = nextDueAt <= clock.wall();
    this.#nextDueAt = Math.min(this.#nextDueAt, nextDueAt);
  }

  /** Leaves the due runs to the first scan after the pause. New runs must not overtake them. */
  #skipScan(): void {
    this.#dueRuns.rewind();
    this.#isBehind = true;
  }
}
