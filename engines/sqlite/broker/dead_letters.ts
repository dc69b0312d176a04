/**
 * The dead letters in the events file.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { LetterStore, StoredLetter } from "../../../runtime/broker/rules.ts";
import type { EventsFile, OpenFile } from "./file.ts";

/**
 * The dead letters that are stored in the file. A dead letter's id consists of the number of the open file and the dead
 * letter's row id.
 */
export class SqliteDeadLetters implements LetterStore {
  readonly #file: EventsFile;
  readonly #clock: Clock;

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

  *#readPages({ number, store }: OpenFile): Generator<StoredLetter[], void> {
    for (let after = 0;;) {
      const deadLetters = this.#file.repairAndRead(() => store.listDeadLetters(after));
      if (deadLetters.length === 0) return;
      after = deadLetters.at(-1)!.id;
      yield deadLetters.map(({ id, letter }) => ({ id: `${number}:${id}`, letter }));
    }
  }
}
