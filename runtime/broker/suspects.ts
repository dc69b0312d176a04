/**
 * Separates messages that were being handled when a process crashed, as one of them may be the cause.
 *
 * @module
 */

/** A message whose last delivery ended without a result. */
export interface Suspect {
  /** Number of its next delivery. */
  readonly attempt: number;
  /** Whether it becomes a dead letter if this delivery is interrupted, too. */
  readonly last: boolean;
  /** Handles it. Never rejects. */
  run(): Promise<void>;
}

/**
 * Runs the suspects of all subscriptions of a process. It begins with one at a time, and allows one more for each that the
 * process survives. A last attempt always runs alone, so a crash is never blamed on another suspect. Those with fewer
 * attempts go first: the culprit soon has the most.
 */
export class Suspects {
  readonly #waiting: Suspect[] = [];
  #running = 0;
  #width = 1;
  #alone = false;

  /** Runs a suspect when it is its turn. */
  add(suspect: Suspect): void {
    const at = this.#waiting.findLastIndex(({ attempt }) => attempt <= suspect.attempt);
    this.#waiting.splice(at + 1, 0, suspect);
    // Those that came with it are added first.
    void Promise.resolve().then(() => this.#pump());
  }

  #pump(): void {
    for (let next; (next = this.#waiting[0]) !== undefined;) {
      if (this.#alone || this.#running >= (next.last ? 1 : this.#width)) return;
      this.#waiting.shift();
      this.#running++;
      this.#alone = next.last;
      void next.run().then(() => {
        this.#running--;
        this.#alone = false;
        this.#width = this.#running + this.#waiting.length === 0 ? 1 : this.#width + 1;
        this.#pump();
      });
    }
  }
}
