/**
 * Limits the total size of the large journals of a workflow that a node reads and replays at the same time. A replay
 * uses only the CPU, so running more at once would need more memory, and finish no sooner.
 *
 * @module
 */

/** The total size of the journals that may be replayed at once, in MiB. It is enough for two full journals. */
const BUDGET_MEBIBYTES = 32;

/** Admits replays in the order of their requests, so that small journals cannot starve a large journal. */
export class ReplayBudget {
  readonly #queue: { readonly share: number; readonly admit: () => void }[] = [];
  #freeMebibytes = BUDGET_MEBIBYTES;

  /**
   * Resolves when the budget has capacity for a journal. The returned function frees that capacity, and is safe to call
   * more than once.
   */
  async take(mebibytes: number): Promise<() => void> {
    let reservedMebibytes = Math.min(mebibytes, BUDGET_MEBIBYTES);
    await new Promise<void>((admit) => {
      this.#queue.push({ share: reservedMebibytes, admit });
      this.#admitWaitingReplays();
    });
    return () => {
      this.#freeMebibytes += reservedMebibytes;
      reservedMebibytes = 0;
      this.#admitWaitingReplays();
    };
  }

  #admitWaitingReplays(): void {
    while (this.#queue.length > 0 && this.#queue[0]!.share <= this.#freeMebibytes) {
      const { share: reserved, admit } = this.#queue.shift()!;
      this.#freeMebibytes -= reserved;
      admit();
    }
  }
}
