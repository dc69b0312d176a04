/**
 * Divides the thread's time between the handlers of waiting calls, which run in time slices, and the rest of the event
 * loop, which reads the sockets.
 *
 * Each call starts in a task of its own. The runtime runs all microtasks between two tasks, so a slice includes the work
 * of `async` handlers and interceptors up to their first real I/O.
 *
 * @module
 */

import type { Clock } from "../../base/system/clock.ts";
import type { Platform } from "../../base/system/platform.ts";
import {
  BACKLOG_PROBE_TIMES,
  CALLS_PER_TICK,
  MAX_SLICE_DURATION,
  MAX_SOCKET_READING_TIME,
  OTHER_WORK_THRESHOLD,
  SLICE_DURATION,
  SLICE_TO_OTHER_WORK_RATIO,
  SOCKET_READING_TICKS,
} from "./tuning.ts";

/** The calls that {@link Slices} starts. All times are in ms, on the monotonic clock. */
export interface SlicedWork {
  /** Number of calls that wait. */
  readonly size: number;
  /** Called before the first call of each tick of the event loop. */
  prepare(now: number): void;
  /** Starts or refuses the next call. Returns whether there was a call that may start now. */
  next(now: number): boolean;
  /** Called when the call that `next` has started has yielded the thread. */
  returned(began: number, now: number): void;
}

/** A tick of the event loop in which waiting calls start. */
interface SliceTick {
  /** Number of tasks that are scheduled and have not run. */
  pendingTaskCount: number;
  /** When the first task of this tick ran. */
  startedAt: number | undefined;
  /** When the previous task started a call; `undefined` if it started none. */
  callStartedAt: number | undefined;
  started: number;
  /** Whether calls are waiting, but none of them may start. */
  isBlocked: boolean;
}

/** Starts waiting calls in time slices. All times are in ms, on the monotonic clock. */
export class Slices {
  readonly #work: SlicedWork;
  readonly #clock: Clock;
  readonly #platform: Pick<Platform, "endOfTurn">;
  #state: "idle" | "reading" | SliceTick = "idle";
  /** When the current time slice ends. */
  #sliceEndsAt = -Infinity;
  /**
   * Set between two time slices: when the last tick of the event loop ended, and how long other work has run since the
   * last slice.
   */
  #pause: { turnEnded: number; otherWork: number } | undefined;
  #maxCallsPerTick = CALLS_PER_TICK.most;
  #arrivalCount = 0;
  #lastArrivalAt = -Infinity;
  #lastProbeAt = -Infinity;

  constructor(
    work: SlicedWork,
    system: { readonly clock: Clock; readonly platform: Pick<Platform, "endOfTurn"> },
  ) {
    this.#work = work;
    this.#clock = system.clock;
    this.#platform = system.platform;
  }

  /** Reports that a call has arrived, and returns whether it must wait. `delay`: how late the event loop is. */
  arrived(now: number, delay: number): boolean {
    if (now - this.#lastArrivalAt > BACKLOG_PROBE_TIMES.gap) this.#lastProbeAt = now;
    this.#lastArrivalAt = now;
    this.#arrivalCount++;
    return this.#state !== "idle" || delay >= SLICE_DURATION ||
      now - this.#lastProbeAt >= BACKLOG_PROBE_TIMES.every;
  }

  /**
   * Schedules waiting calls to start at the end of this tick of the event loop. Call it after adding a call, and
   * whenever a call may have become able to start.
   */
  wake(): void {
    if (this.#state === "reading" || this.#work.size === 0) return;
    if (this.#state !== "idle") return this.#addTasks(this.#state);
    const now = this.#clock.now();
    if (now >= this.#sliceEndsAt) this.#pause = { turnEnded: now, otherWork: 0 };
    this.#scheduleTick();
  }

  /** Lets the event loop read its sockets for the given number of ticks. Ticks in which calls arrive do not count. */
  #yieldToSockets(ticks: number, until: number): void {
    const arrivalCountBefore = this.#arrivalCount;
    this.#state = "reading";
    this.#platform.endOfTurn(() => {
      const now = this.#clock.now();
      const ticksLeft = this.#arrivalCount > arrivalCountBefore ? ticks : ticks - 1;
      if (this.#measureOtherWork(now) < SLICE_DURATION && ticksLeft > 0 && now < until) {
        this.#yieldToSockets(ticksLeft, until);
      } else this.#scheduleTick();
    });
  }

  /** Records the end of a tick between two time slices. Returns how long other work has run since the last slice. */
  #measureOtherWork(now: number): number {
    const pause = this.#pause!;
    if (now - pause.turnEnded >= OTHER_WORK_THRESHOLD) pause.otherWork += now - pause.turnEnded;
    pause.turnEnded = now;
    return pause.otherWork;
  }

  #scheduleTick(): void {
    this.#state = {
      pendingTaskCount: 0,
      startedAt: undefined,
      callStartedAt: undefined,
      started: 0,
      isBlocked: false,
    };
    this.#addTasks(this.#state);
  }

  /** Schedules a task for each waiting call, up to the limit of calls per tick, and a final task that ends the tick. */
  #addTasks(tick: SliceTick): void {
    if (tick.startedAt !== undefined) return;
    for (
      ;
      tick.pendingTaskCount <= Math.min(this.#work.size, this.#maxCallsPerTick);
      tick.pendingTaskCount++
    ) {
      this.#platform.endOfTurn(() => this.#runTask(tick));
    }
  }

  #runTask(tick: SliceTick): void {
    if (tick.startedAt === undefined) this.#beginTick(tick);
    const now = this.#clock.now();
    if (tick.callStartedAt !== undefined) this.#work.returned(tick.callStartedAt, now);
    tick.callStartedAt = undefined;
    if (--tick.pendingTaskCount === 0) return this.#finishTick(tick, now);
    if (tick.isBlocked || (now >= this.#sliceEndsAt && tick.started > 0)) return;
    tick.isBlocked = !this.#work.next(now);
    if (tick.isBlocked) return;
    tick.callStartedAt = now;
    tick.started++;
  }

  #beginTick(tick: SliceTick): void {
    const now = tick.startedAt = this.#clock.now();
    this.#work.prepare(now);
    if (this.#pause === undefined) return;
    const sliceLength = Math.min(
      MAX_SLICE_DURATION,
      Math.max(SLICE_DURATION, SLICE_TO_OTHER_WORK_RATIO * this.#measureOtherWork(now)),
    );
    this.#sliceEndsAt = this.#clock.now() + sliceLength;
    this.#pause = undefined;
  }

  #finishTick({ startedAt, started, isBlocked }: SliceTick, now: number): void {
    const { size } = this.#work;
    const { fewest, most } = CALLS_PER_TICK;
    this.#maxCallsPerTick = size === 0 ? most : Math.min(most, Math.max(fewest, 2 * started));
    const isProbe = now - this.#lastProbeAt >= BACKLOG_PROBE_TIMES.every;
    if (isProbe) this.#lastProbeAt = now;
    const hasMore = size > 0 && !isBlocked;
    if (hasMore ? now >= this.#sliceEndsAt : isProbe && now - startedAt! >= BACKLOG_PROBE_TIMES.costly) {
      this.#pause = { turnEnded: now, otherWork: 0 };
      const sliceCount = Math.max(
        1,
        Math.floor(Math.min(now - startedAt!, MAX_SLICE_DURATION) / SLICE_DURATION),
      );
      this.#yieldToSockets(sliceCount * SOCKET_READING_TICKS, now + MAX_SOCKET_READING_TIME);
    } else if (hasMore) {
      this.#scheduleTick();
    } else {
      this.#state = "idle";
    }
  }
}
