/**
 * Timers in a binary heap, for a virtual clock and for queues with delays.
 *
 * @module
 */

/** A timer in a {@link TimerHeap}. */
export interface HeapTimer {
  /** When it is due, in ms. */
  readonly at: number;
  /** Orders timers that are due at the same time. */
  readonly order: number;
  /** Its position in the heap; -1 while it is not in there. */
  index: number;
}

/** Timers, sorted by time and then by their `order`. */
export class TimerHeap<T extends HeapTimer> {
  readonly #timers: T[] = [];

  /** Number of timers. */
  get size(): number {
    return this.#timers.length;
  }

  /** The timer that is due first. */
  get first(): T | undefined {
    return this.#timers[0];
  }

  /** Adds a timer. */
  add(timer: T): void {
    this.#place(timer, this.#timers.push(timer) - 1);
  }

  /** Removes a timer, if it is still there. */
  remove(timer: T): void {
    if (timer.index < 0) return;
    const last = this.#timers.pop()!;
    if (last !== timer) this.#place(last, timer.index);
    timer.index = -1;
  }

  /** Moves the free position up or down until the timer fits there. */
  #place(timer: T, free: number): void {
    const timers = this.#timers;
    while (free > 0 && before(timer, timers[(free - 1) >> 1]!)) free = this.#move((free - 1) >> 1, free);
    for (let child = 2 * free + 1; child < timers.length; child = 2 * free + 1) {
      if (child + 1 < timers.length && before(timers[child + 1]!, timers[child]!)) child++;
      if (!before(timers[child]!, timer)) break;
      free = this.#move(child, free);
    }
    timers[timer.index = free] = timer;
  }

  #move(from: number, to: number): number {
    (this.#timers[to] = this.#timers[from]!).index = to;
    return from;
  }
}

function before(a: HeapTimer, b: HeapTimer): boolean {
  return a.at < b.at || (a.at === b.at && a.order < b.order);
}
