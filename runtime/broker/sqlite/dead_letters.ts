/**
 * The dead letters in the events file.
 *
 * @module
 */

import type { Clock } from "../../system/clock.ts";
import type { LetterStore, StoredLetter } from "../stored_letters.ts";
import type { EventsFile, OpenFile } from "./file.ts";

/**
 * Limits on the number and total size of the dead letters that are cached in memory when the file closes. Only cached
 * dead letters can then be read without `await`.
 */
const CACHE_LIMITS = { letters: 1_000, bytes: 67_108_864 };

/**
 * The dead letters that are stored in the file. A dead letter's id consists of the number of the open file and the dead
 * letter's row id.
 */
export class SqliteDeadLetters implements LetterStore {
  readonly #file: EventsFile;
  readonly #clock: Clock;
  #cache: { readonly letters: StoredLetter[]; complete: boolean } | undefined;

  constructor(file: EventsFile, clock: Clock) {
    this.#file = file;
    this.#clock = clock;
  }

  /** Number of dead letters. It is 0 until the file is opened. */
  get size(): number {
    const { opened } = this.#file;
    return opened === undefined ? 0 : this.#file.repairAndRead(() => opened.store.lettersCount);
  }

  async remove(id: string): Promise<boolean> {
    const { number, writer, store } = await this.#file.open();
    const [fileNumber, rowId] = id.split(":").map(Number);
    return fileNumber === number && await writer.write(() => store.removeDeadLetter(rowId!));
  }

  async redrive(id: string): Promise<"delivered" | "missing" | "closed"> {
    const { number, writer, store } = await this.#file.open();
    const [fileNumber, rowId] = id.split(":").map(Number);
    if (fileNumber !== number) return "missing";
    return await writer.write(() => store.redrive(rowId!, this.#clock.wall()), {
      durable: true,
      notify: true,
    });
  }

  async *list(): AsyncGenerator<StoredLetter, void> {
    for (const page of this.#readPages(await this.#file.open())) {
      yield* page;
      await this.#file.nextTick();
    }
  }

  *listNow(): Generator<StoredLetter, void> {
    const { opened } = this.#file;
    if (opened !== undefined) {
      for (const page of this.#readPages(opened)) yield* page;
      return;
    }
    yield* this.#cache?.letters ?? [];
    if (this.#cache?.complete === false) {
      throw new TypeError('The events file is closed and has more dead letters: read them with "for await"');
    }
  }

  /**
   * Caches the dead letters in memory. Call this method before the file is closed, so that `afterStop` can read the
   * dead letters without `await`.
   */
  cacheBeforeClose(): void {
    if (this.#file.opened === undefined) return;
    const letters: StoredLetter[] = [];
    this.#cache = { letters, complete: false };
    let bytes = 0;
    try {
      for (const storedLetter of this.listNow()) {
        bytes += storedLetter.letter.message.body.length;
        if (letters.length === CACHE_LIMITS.letters || bytes > CACHE_LIMITS.bytes) return;
        letters.push(storedLetter);
      }
      this.#cache.complete = true;
    } catch {
      // Ignore the error: the cache stays marked as incomplete, so `listNow` reports that dead letters are missing.
    }
  }

  *#readPages({ number, store }: OpenFile): Generator<StoredLetter[], void> {
    for (let after = 0;;) {
      const deadLetters = this.#file.repairAndRead(() => store.listDeadLetters(after));
      if (deadLetters.length === 0) return;
      after = deadLetters.at(-1)!.id;
      yield deadLetters.map(({ id, letter }) => ({ id: `${number}:${id}`, letter }));
    }
  }
}
