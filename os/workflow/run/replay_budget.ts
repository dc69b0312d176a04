/**
 * Limits the bytes of the large journals of a workflow that a node reads and replays at the same time.
 * A replay only computes, so more of them at once would need more memory, and end no sooner.
 *
 * @module
 */

/** Has room for two full journals. */
const MOST_MEBIBYTES = 32;

/** Admits replays in the order in which they ask, so that small journals cannot keep a large one waiting. */
export class ReplayBudget {
  readonly #queue: { readonly share: number; readonly admit: () => void }[] = [];
  #free = MOST_MEBIBYTES;

  /** Resolves when there is room for a journal. The function that it returns frees that room, and may be called again. */
  async take(mebibytes: number): Promise<() => void> {
    let share = Math.min(mebibytes, MOST_MEBIBYTES);
    await new Promise<void>((admit) => {
      this.#queue.push({ share, admit });
      this.#admit();
    });
    return () => {
      this.#free += share;
      share = 0;
      this.#admit();
    };
  }

  #admit(): void {
    while (this.#queue.length > 0 && this.#queue[0]!.share <= this.#free) {
      const { share, admit } = this.#queue.shift()!;
      this.#free -= share;
      admit();
    }
  }
}
