/**
 * Dead letters in memory.
 *
 * @module
 */

import type { Clock } from "../../base/system/clock.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { Logger } from "../../base/log/log.ts";
import { traceOfEvent } from "../../base/model/trace.ts";
import type { DeadLetter, DeadLetters } from "../broker.ts";
import { LETTER_KEYS } from "./event_identity.ts";
import { checkLetterAge } from "./old_letters.ts";

/** Options of {@link MemoryDeadLetters}. */
export interface MemoryDeadLettersOptions {
  /** Clock. */
  readonly clock: Clock;
  /** Logs each dead letter. */
  readonly log: Logger;
  /** Maximum number of letters. The oldest is removed when one more arrives. @default {1000} */
  readonly limit?: number;
  /** Maximum total size of their bodies, in bytes. The latest letter is always kept. @default {67_108_864} */
  readonly maxBytes?: number;
}

/**
 * Keeps the latest dead letters in memory, for tests and operators. Each is also logged as an error, so that none goes
 * unnoticed.
 */
export class MemoryDeadLetters implements DeadLetters {
  /** The letters, oldest first, each with a function that delivers it again. */
  readonly #letters = new Map<DeadLetter, () => void>();
  readonly #options: MemoryDeadLettersOptions;
  readonly #limit: number;
  readonly #maxBytes: number;
  #bytes = 0;
  #total = 0;

  constructor(options: MemoryDeadLettersOptions) {
    this.#options = options;
    this.#limit = options.limit ?? 1_000;
    this.#maxBytes = options.maxBytes ?? 67_108_864;
  }

  get size(): number {
    return this.#letters.size;
  }

  get total(): number {
    return this.#total;
  }

  /**
   * Adds a dead letter.
   *
   * @param letter The dead letter.
   * @param how `again`: delivers it once more, or throws if it cannot. `keepAll`: do not remove other letters, as when
   * a service stops and leaves more than the limit. `isLogged`: the caller logs the letter.
   */
  add(
    letter: Omit<DeadLetter, "time">,
    { again, keepAll = false, isLogged = false }: {
      readonly again: () => void;
      readonly keepAll?: boolean;
      readonly isLogged?: boolean;
    },
  ): void {
    const { topic, queue, message, attempts, reason } = letter;
    this.#total++;
    const kept = { ...letter, time: this.#options.clock.wall() };
    this.#letters.set(kept, again);
    LETTER_KEYS.set(kept, String(this.#total));
    this.#bytes += message.body.length;
    while (
      !keepAll &&
      (this.#letters.size > this.#limit || (this.#bytes > this.#maxBytes && this.#letters.size > 1))
    ) this.remove(this.#letters.keys().next().value!);
    if (isLogged) return;
    const trace = traceOfEvent(message);
    this.#options.log.error("event became a dead letter", {
      topic,
      queue,
      id: message.id,
      attempts,
      reason,
      trace,
    });
  }

  remove(letter: DeadLetter): boolean {
    const kept = this.#letters.delete(letter);
    if (kept) this.#bytes -= letter.message.body.length;
    return kept;
  }

  async redrive(letter: DeadLetter, options?: { readonly force?: boolean | undefined }): Promise<void> {
    await undefined;
    const again = this.#letters.get(letter);
    if (again === undefined) {
      throw new MuonError("not_found", `the dead letter "${letter.message.id}" is not kept (any more)`, {
        id: "muon.broker",
      });
    }
    if (options?.force !== true) checkLetterAge(letter, this.#options.clock.wall());
    again();
    this.remove(letter);
  }

  /** Returns a copy of the list, oldest first. */
  list(): DeadLetter[] {
    return [...this.#letters.keys()];
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<DeadLetter, void> {
    yield* this.list();
  }
}
