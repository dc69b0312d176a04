/**
 * Isolates the messages that were being handled when a process crashed, because one of them may have caused the crash.
 *
 * @module
 */

/** A message whose last delivery ended without a result. */
export interface CrashSuspect {
  /** Attempt number of the message's next delivery. */
  readonly attempt: number;
  /** Whether this is the last attempt, so that the message becomes a dead letter if this delivery is interrupted too. */
  readonly isLastAttempt: boolean;
  /** Handles the message. Never rejects. */
  run(): Promise<void>;
}

/**
 * Runs the suspect messages of all subscriptions of a process. The concurrency begins at one, and grows by one for each
 * suspect that the process survives. A last attempt always runs alone, so that a message never becomes a dead letter
 * because another suspect has crashed the process. Suspects with fewer attempts go first, because the message that
 * causes the crashes soon has the most attempts.
 */
export class CrashSuspects {
  readonly #waitingSuspects: CrashSuspect[] = [];
  #runningCount = 0;
  #concurrency = 1;
  #isLastAttemptRunning = false;

  /** Queues a suspect, which runs as soon as the concurrency allows. */
  add(suspect: CrashSuspect): void {
    const precedingIndex = this.#waitingSuspects.findLastIndex(({ attempt }) => attempt <= suspect.attempt);
    this.#waitingSuspects.splice(precedingIndex + 1, 0, suspect);
    // Start in a microtask, so that all suspects of the same batch are added and sorted first.
    void Promise.resolve().then(() => this.#startWaiting());
  }

  /** Removes a suspect. Returns `false` if it has begun to run. */
  remove(suspect: CrashSuspect): boolean {
    const index = this.#waitingSuspects.indexOf(suspect);
    if (index < 0) return false;
    this.#waitingSuspects.splice(index, 1);
    return true;
  }

  #startWaiting(): void {
    for (let nextSuspect; (nextSuspect = this.#waitingSuspects[0]) !== undefined;) {
      if (
        this.#isLastAttemptRunning ||
        this.#runningCount >= (nextSuspect.isLastAttempt ? 1 : this.#concurrency)
      ) {
        return;
      }
      this.#waitingSuspects.shift();
      this.#runningCount++;
      this.#isLastAttemptRunning = nextSuspect.isLastAttempt;
      void nextSuspect.run().then(() => {
        this.#runningCount--;
        this.#isLastAttemptRunning = false;
        this.#concurrency = this.#runningCount + this.#waitingSuspects.length === 0
          ? 1
          : this.#concurrency + 1;
        this.#startWaiting();
      });
    }
  }
}
