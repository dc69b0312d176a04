/**
 * Timers in a binary heap, for a virtual clock and for queues with delays.
 *
 * @module
 */

/** A timer in a {@link TimerHeap}. */
export interface HeapTimer {
  /** When the timer is due, in ms. */
  readonly at: number;
  /** Orders timers that are due at the same time. */
  readonly order: number;
  /** The timer's index in the heap; -1 while the timer is not in the heap. */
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
    this.#siftIntoPlace(timer, this.#timers.push(timer) - 1);
  }

  /** Removes a timer, if it is still in the heap. */
  remove(timer: T): void {
    if (timer.index < 0) return;
    const lastTimer = this.#timers.pop()!;
    if (lastTimer !== timer) this.#siftIntoPlace(lastTimer, timer.index);
    timer.index = -1;
  }

  /** Puts a timer into the heap, by moving the empty slot at `freeIndex` up or down until the timer fits there. */
  #siftIntoPlace(timer: T, freeIndex: number): void {
    const timers = this.#timers;
    while (freeIndex > 0 && isDueBefore(timer, timers[(freeIndex - 1) >> 1]!)) {
      freeIndex = this.#moveTimer((freeIndex - 1) >> 1, freeIndex);
    }
    for (let childIndex = 2 * freeIndex + 1; childIndex < timers.length; childIndex = 2 * freeIndex + 1) {
      if (childIndex + 1 < timers.length && isDueBefore(timers[childIndex + 1]!, timers[childIndex]!)) {
        childIndex++;
      }
      if (!isDueBefore(timers[childIndex]!, timer)) break;
      freeIndex = this.#moveTimer(childIndex, freeIndex);
    }
    timers[timer.index = freeIndex] = timer;
  }

  #moveTimer(from: number, to: number): number {
    (this.#timers[to] = this.#timers[from]!).index = to;
    return from;
  }
}

function isDueBefore(a: HeapTimer, b: HeapTimer): boolean {
  return a.at < b.at || (a.at === b.at && a.order < b.order);
}
