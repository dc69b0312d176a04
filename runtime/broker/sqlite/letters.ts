/**
 * The dead letters in the events file.
 *
 * @module
 */

import type { Clock } from "../../system/clock.ts";
import type { LetterStore, StoredLetter } from "../stored_letters.ts";
import type { EventsFile, OpenFile } from "./file.ts";

/** Most letters, and most bytes of them, that can be read without `await` once the file is closed. */
const KEPT = { letters: 1_000, bytes: 67_108_864 };

/** Dead letters that are stored in the file. An id has the number of the open file, and that of the letter in it. */
export class SqliteLetters implements LetterStore {
  readonly #file: EventsFile;
  readonly #clock: Clock;
  #kept: { readonly letters: StoredLetter[]; complete: boolean } | undefined;

  constructor(file: EventsFile, clock: Clock) {
    this.#file = file;
    this.#clock = clock;
  }

  /** Number of letters. 0 before the file is opened. */
  get size(): number {
    const { opened } = this.#file;
    return opened === undefined ? 0 : this.#file.try(() => opened.store.lettersCount);
  }

  async remove(id: string): Promise<boolean> {
    const { number, writer, store } = await this.#file.open();
    const [file, letter] = id.split(":").map(Number);
    return file === number && await writer.write(() => store.removeLetter(letter!));
  }

  async redrive(id: string): Promise<"delivered" | "missing" | "closed"> {
    const { number, writer, store } = await this.#file.open();
    const [file, letter] = id.split(":").map(Number);
    if (file !== number) return "missing";
    return await writer.write(() => store.redrive(letter!, this.#clock.wall()), {
      durable: true,
      notify: true,
    });
  }

  async *list(): AsyncGenerator<StoredLetter, void> {
    for (const page of this.#pages(await this.#file.open())) {
      yield* page;
      await this.#file.turn();
    }
  }

  *listNow(): Generator<StoredLetter, void> {
    const { opened } = this.#file;
    if (opened !== undefined) {
      for (const page of this.#pages(opened)) yield* page;
      return;
    }
    yield* this.#kept?.letters ?? [];
    if (this.#kept?.complete === false) {
      throw new TypeError('The events file is closed and has more dead letters: read them with "for await"');
    }
  }

  /** Called before the file is closed, so that `afterStop` may read the letters without `await`. */
  keep(): void {
    if (this.#file.opened === undefined) return;
    const letters: StoredLetter[] = [];
    this.#kept = { letters, complete: false };
    let bytes = 0;
    try {
      for (const stored of this.listNow()) {
        bytes += stored.letter.message.body.length;
        if (letters.length === KEPT.letters || bytes > KEPT.bytes) return;
        letters.push(stored);
      }
      this.#kept.complete = true;
    } catch {
      // The iterator says that letters are missing.
    }
  }

  *#pages({ number, store }: OpenFile): Generator<StoredLetter[], void> {
    for (let after = 0;;) {
      const found = this.#file.try(() => store.letters(after));
      if (found.length === 0) return;
      after = found.at(-1)!.id;
      yield found.map(({ id, letter }) => ({ id: `${number}:${id}`, letter }));
    }
  }
}
