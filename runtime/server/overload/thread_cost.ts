/**
 * Estimates how long a call of a method holds the thread after its handler's first I/O.
 *
 * No runtime reports that time, so the estimate divides the long turns of the event loop by the calls that ended. Any other
 * code may have caused these turns. The estimate therefore counts only with evidence that the method did.
 *
 * @module
 */

/** The event loop counts as blocked from this delay on, in ms. Timers on Windows are up to 16 ms late anyway. */
export const LONG_TURN = 20;
/** Most idle time for which long turns are remembered, in ms. */
const MOST_MEMORY = 1_000;
/** Time after which a measurement has half of its weight, in ms. */
const HALF_LIFE = 500;
/** By how much a turn and its calls must both grow to show that the calls cause the turn. */
export const GROWTH = 1.5;
/** Fewest calls of such a turn. */
export const FEWEST_CALLS = 4;
/**
 * Other calls of the method may be cheap. Unless deadlines are missed, the turns are therefore forgotten when the running
 * calls have done no work for a little longer than the earlier ones waited for their I/O: that time multiplied by `factor`,
 * at least `least` ms, and at most this `share` of their timeout.
 */
const QUIET = { factor: 1.25, least: 60, share: 1 / 8 };

/** What a method did between two looks at the event loop. All times are in ms. */
export interface CostSample {
  /** How long the method may have blocked the loop. */
  readonly blocked: number;
  /** The part of that time which passed between the ends of its handlers. */
  readonly certain: number;
  /** How long the loop was not blocked. */
  readonly idle: number;
  /** The most calls that ran at a time. */
  readonly running: number;
  /** The calls that ended. */
  readonly ended: number;
  /** Timeout of its calls. */
  readonly timeout: number;
  /** Whether its calls miss their deadlines. */
  readonly isOverloaded: boolean;
}

/** How long the calls of one method hold the thread. */
export class ThreadCost {
  /** How sure it is that the method has caused the remembered turns. */
  evidence: "none" | "likely" | "certain" = "none";
  /** Length of the last long turn, in ms. */
  lastTurn = 0;
  /** The longest turn that is remembered. */
  #longest: Pick<CostSample, "blocked" | "running"> | undefined;
  /** Recent time in which the loop was blocked, in ms, and the calls that ended meanwhile. */
  #work = 0;
  #calls = 0;
  /** Idle time after which all is forgotten, in ms. The loop is also idle while handlers await their input. */
  #memory = 0;
  /** How long calls have run without a long turn, in ms: now, and at most before a remembered turn. */
  #quiet = 0;
  #quietBefore = 0;

  /** Whether a long turn is remembered. */
  get hasMemory(): boolean {
    return this.#memory > 0;
  }

  /** The time of one call, in ms. */
  get perCall(): number {
    return this.#work / Math.max(1, this.#calls);
  }

  /** Adapts the estimate. */
  observe(sample: CostSample): void {
    const { blocked, idle, running, ended } = sample;
    const isLong = running > 0 && blocked >= LONG_TURN;
    const work = isLong ? blocked : 0;
    const weight = 2 ** (-(work + idle) / HALF_LIFE);
    this.#work = this.#work * weight + work;
    this.#calls = this.#calls * weight + ended;
    if (isLong) this.#quietBefore = Math.max(this.#quietBefore, this.#quiet);
    this.#quiet = isLong || running === 0 ? 0 : this.#quiet + idle;
    if (isLong) {
      if (sample.certain >= blocked / 3) this.evidence = "certain";
      else if (this.evidence === "none" && this.#isLikely(sample)) this.evidence = "likely";
      this.lastTurn = blocked;
      if (blocked > (this.#longest?.blocked ?? 0)) this.#longest = { blocked, running };
      this.#memory = Math.min(MOST_MEMORY, this.#memory + blocked / 2);
    } else if (idle < this.#memory && !this.#isRefuted(sample)) {
      // The thread has time to spare, so the estimate may be too high.
      this.#work *= 2 ** (-idle / this.#memory);
      this.#memory -= idle;
    } else {
      this.#memory = this.#quietBefore = 0;
      this.#longest = undefined;
      this.evidence = "none";
    }
  }

  #isRefuted({ timeout, isOverloaded }: CostSample): boolean {
    const expected = Math.max(QUIET.least, QUIET.factor * this.#quietBefore);
    return !isOverloaded && this.#quiet > Math.min(expected, QUIET.share * timeout);
  }

  /** A handler that awaits something after its work ends long after it. Then only the growth of the turns tells. */
  #isLikely({ blocked, running, timeout }: CostSample): boolean {
    if (blocked >= timeout) return true;
    const before = this.#longest;
    if (before === undefined) return false;
    const grows = blocked >= GROWTH * before.blocked &&
      running >= Math.max(FEWEST_CALLS, GROWTH * before.running);
    return grows || (blocked >= timeout / 2 && before.blocked >= timeout / 4);
  }
}
