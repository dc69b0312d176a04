/**
 * Measures how long a call of a method holds the thread after its handler's first I/O.
 *
 * No runtime reports that time, and any other code may have caused a long turn of the event loop. So only these facts count:
 *
 * - Time that passes between the ends of a method's handlers is that method's.
 * - A turn without recent calls of the method is other work, and is taken off the turns that follow it without a break.
 * - A call costs at most a turn divided by the calls that have passed through it. One turn may be a stall of the machine, so
 *   the lower of two such bounds counts. For calls that only wait, that bound never shows more work than time.
 * - Calls that stay open, as idle streams do, have no known cost.
 *
 * @module
 */

import type { MethodSample } from "./loop_watch.ts";
import { CERTAIN_SHARE, ENDED_SHARE, HALF_LIFE, LONG_TURN, MEMORY, QUIET } from "./tuning.ts";

/** What a method did between two looks at the event loop. All times are in ms. */
export interface CostSample extends MethodSample {
  /** The most recent calls that ran at a time. */
  readonly running: number;
  /** The calls that started. */
  readonly started: number;
  /** The calls that ended. */
  readonly ended: number;
  /** Timeout of its calls. */
  readonly timeout: number;
  /** Whether its calls miss their deadlines. */
  readonly isOverloaded: boolean;
}

/** A long turn that a method may have caused. */
export interface LongTurn {
  /** Its length without other work, in ms. */
  readonly blocked: number;
  /** The calls that may have done their work in it. */
  readonly calls: number;
}

/** How long the calls of one method hold the thread. All times are in ms. */
export class ThreadCost {
  /** The last long turn; `undefined` if it is forgotten. */
  lastTurn: LongTurn | undefined = undefined;
  /** The calls that have started since that turn. */
  started = 0;
  /** For how long turns were long without a break, and without proof that the method is their cause. */
  unproven = 0;
  #ended = 0;
  #isCertain = false;
  /** The time of a call that the last two long turns support. */
  #bound = 0;
  #otherWork = 0;
  /** Recent time in which the loop was blocked, and the calls that share it. */
  #work = 0;
  #calls = 0;
  /** Those of these calls that have ended. */
  #ends = 0;
  /** Idle time after which all is forgotten. */
  #memory = 0;
  /** How long calls have run without a long turn. */
  #quiet = 0;

  /** The time of one call, as an average over the recent turns. */
  get perCall(): number {
    return this.#work / Math.max(1, this.#calls);
  }

  /** Whether there are long turns, and calls that end to explain them. */
  get isKnown(): boolean {
    return this.lastTurn !== undefined && this.#ends >= ENDED_SHARE * this.#calls;
  }

  /** Returns how long it takes to answer so many calls, with the last turn, which they may have spent in their sockets. */
  timeFor(calls: number): number {
    if (!this.isKnown) return 0;
    const last = this.lastTurn!;
    return Math.min(last.blocked, last.calls * this.#bound) + calls * this.#bound;
  }

  /** Adapts the measurement. */
  observe(sample: CostSample): void {
    const { idle, running, started, ended, certain } = sample;
    const isCertain = certain > 0 && certain >= CERTAIN_SHARE * sample.blocked;
    const all = Math.max(0, sample.blocked);
    this.#otherWork = isCertain ? 0 : running === 0 ? all : Math.min(this.#otherWork, all);
    const blocked = all - this.#otherWork;
    const isLong = blocked >= LONG_TURN;
    this.#isCertain ||= isLong && isCertain;
    this.started += started;
    this.#ended += ended;
    this.#quiet = isLong || running === 0 ? 0 : this.#quiet + idle;
    this.unproven = isLong && !this.#isCertain ? this.unproven + blocked + idle : 0;

    const work = isLong ? blocked : 0;
    const weight = 2 ** (-(work + idle) / HALF_LIFE);
    this.#work = this.#work * weight + work;
    this.#ends = this.#ends * weight + ended;
    // Without proof, most calls may merely wait. Then their ends are few, and would make each of them look costly.
    this.#calls = this.#calls * weight + (this.#isCertain ? ended : Math.max(started, ended));

    if (isLong) return this.#remember(blocked, isCertain ? ended : undefined, running);
    const isAcquitted = running === 0 && all >= LONG_TURN;
    const isCheap = this.#quiet >= QUIET * sample.timeout && !sample.isOverloaded;
    if (idle >= this.#memory || isAcquitted || isCheap) return this.#forget();
    // The thread has time to spare, so the average may be too high.
    this.#work *= 2 ** (-idle / this.#memory);
    this.#memory -= idle;
  }

  /** @param proven The calls that surely did the work of the turn, if that is known. */
  #remember(blocked: number, proven: number | undefined, running: number): void {
    const before = this.lastTurn;
    // If more calls have ended than were running just now, the others did their work in an earlier turn.
    const calls = proven ?? Math.max(this.started, Math.min(this.#ended, running), 1);
    const boundBefore = before === undefined ? 0 : before.blocked / before.calls;
    this.#bound = proven === undefined ? Math.min(blocked / calls, boundBefore) : blocked / calls;
    this.lastTurn = { blocked, calls };
    this.started = this.#ended = 0;
    this.#memory = Math.min(MEMORY.most, this.#memory + MEMORY.share * blocked);
  }

  #forget(): void {
    this.lastTurn = undefined;
    this.#isCertain = false;
    this.started =
      this.#ended =
      this.#work =
      this.#calls =
      this.#ends =
      this.#memory =
        0;
  }
}
