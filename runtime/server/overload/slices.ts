/**
 * Divides the thread between the handlers of waiting calls and the rest of the event loop, which reads the sockets.
 *
 * Each call starts in a task of its own. The runtime runs all microtasks between two tasks, so a slice includes the work
 * of `async` handlers and interceptors up to their first real I/O.
 *
 * @module
 */

import type { Clock } from "../../system/clock.ts";
import type { Platform } from "../../system/platform.ts";
import {
  CALLS_OF_TURN,
  LONGEST_READING,
  LONGEST_SLICE,
  OTHER_WORK,
  PROBE,
  READING_TURNS,
  SLICE,
  SLICE_PER_WORK,
} from "./tuning.ts";

/** The calls that {@link Slices} starts. All times are in ms, on the steady clock. */
export interface SlicedWork {
  /** Number of calls that wait. */
  readonly size: number;
  /** Called before the first call of each turn. */
  prepare(now: number): void;
  /** Starts or refuses the next call. Returns whether there was a call that may start now. */
  next(now: number): boolean;
  /** Called when that call has given the thread back. */
  returned(began: number, now: number): void;
}

/** A turn of the event loop in which calls start. */
interface Turn {
  /** Tasks that are scheduled and have not run. */
  tasks: number;
  /** When its first task ran. */
  began: number | undefined;
  /** When the previous task started a call, if it did. */
  callBegan: number | undefined;
  started: number;
  /** Whether calls wait of which none may start. */
  isBlocked: boolean;
}

/** Starts waiting calls in slices. All times are in ms, on the steady clock. */
export class Slices {
  readonly #work: SlicedWork;
  readonly #clock: Clock;
  readonly #platform: Pick<Platform, "endOfTurn">;
  #state: "idle" | "reading" | Turn = "idle";
  /** When the slice ends. */
  #end = -Infinity;
  /** Between two slices: when the last turn ended, and the time of other work since the last slice. */
  #pause: { turnEnded: number; otherWork: number } | undefined;
  #callsOfTurn = CALLS_OF_TURN.most;
  #arrivals = 0;
  #lastArrival = -Infinity;
  #probed = -Infinity;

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
    if (now - this.#lastArrival > PROBE.gap) this.#probed = now;
    this.#lastArrival = now;
    this.#arrivals++;
    return this.#state !== "idle" || delay >= SLICE || now - this.#probed >= PROBE.every;
  }

  /** Starts calls at the end of this turn. Call it after adding a call, and whenever a call may be able to start. */
  wake(): void {
    if (this.#state === "reading" || this.#work.size === 0) return;
    if (this.#state !== "idle") return this.#addTasks(this.#state);
    const now = this.#clock.now();
    if (now >= this.#end) this.#pause = { turnEnded: now, otherWork: 0 };
    this.#scheduleTurn();
  }

  /** Leaves turns to the sockets: the given number, and those in which calls arrive. */
  #read(turns: number, until: number): void {
    const arrivals = this.#arrivals;
    this.#state = "reading";
    this.#platform.endOfTurn(() => {
      const now = this.#clock.now();
      const left = this.#arrivals > arrivals ? turns : turns - 1;
      if (this.#otherWork(now) < SLICE && left > 0 && now < until) this.#read(left, until);
      else this.#scheduleTurn();
    });
  }

  /** Reports the end of a turn between two slices. Returns the time of other work since the last slice. */
  #otherWork(now: number): number {
    const pause = this.#pause!;
    if (now - pause.turnEnded >= OTHER_WORK) pause.otherWork += now - pause.turnEnded;
    pause.turnEnded = now;
    return pause.otherWork;
  }

  #scheduleTurn(): void {
    this.#state = { tasks: 0, began: undefined, callBegan: undefined, started: 0, isBlocked: false };
    this.#addTasks(this.#state);
  }

  /** Schedules a task for each call, and a last one that ends the turn. */
  #addTasks(turn: Turn): void {
    if (turn.began !== undefined) return;
    for (; turn.tasks <= Math.min(this.#work.size, this.#callsOfTurn); turn.tasks++) {
      this.#platform.endOfTurn(() => this.#runTask(turn));
    }
  }

  #runTask(turn: Turn): void {
    if (turn.began === undefined) this.#begin(turn);
    const now = this.#clock.now();
    if (turn.callBegan !== undefined) this.#work.returned(turn.callBegan, now);
    turn.callBegan = undefined;
    if (--turn.tasks === 0) return this.#finish(turn, now);
    if (turn.isBlocked || (now >= this.#end && turn.started > 0)) return;
    turn.isBlocked = !this.#work.next(now);
    if (turn.isBlocked) return;
    turn.callBegan = now;
    turn.started++;
  }

  #begin(turn: Turn): void {
    const now = turn.began = this.#clock.now();
    this.#work.prepare(now);
    if (this.#pause === undefined) return;
    const length = Math.min(LONGEST_SLICE, Math.max(SLICE, SLICE_PER_WORK * this.#otherWork(now)));
    this.#end = this.#clock.now() + length;
    this.#pause = undefined;
  }

  #finish({ began, started, isBlocked }: Turn, now: number): void {
    const { size } = this.#work;
    const { fewest, most } = CALLS_OF_TURN;
    this.#callsOfTurn = size === 0 ? most : Math.min(most, Math.max(fewest, 2 * started));
    const isProbe = now - this.#probed >= PROBE.every;
    if (isProbe) this.#probed = now;
    const hasMore = size > 0 && !isBlocked;
    if (hasMore ? now >= this.#end : isProbe && now - began! >= PROBE.costly) {
      this.#pause = { turnEnded: now, otherWork: 0 };
      const slices = Math.max(1, Math.floor(Math.min(now - began!, LONGEST_SLICE) / SLICE));
      this.#read(slices * READING_TURNS, now + LONGEST_READING);
    } else if (hasMore) {
      this.#scheduleTurn();
    } else {
      this.#state = "idle";
    }
  }
}
