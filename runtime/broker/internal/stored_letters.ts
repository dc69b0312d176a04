/**
 * Dead letters that are stored in a broker's file or server.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import type { Clock } from "../../base/system/clock.ts";
import type { DeadLetter, DeadLetters } from "../broker.ts";
import { LETTER_KEYS } from "./event_identity.ts";
import { checkLetterAge } from "./old_letters.ts";
import { DriverOpening } from "./opening.ts";

/** A dead letter, and its id in the store. */
export interface StoredLetter {
  /** Identifies the dead letter for {@link LetterStore.remove} and {@link LetterStore.redrive}. */
  readonly id: string;
  /** The dead letter. */
  readonly letter: DeadLetter;
}

/**
 * Thrown when a redrive has sent the event back to its queue, but the dead letter could not be removed. Another redrive
 * would deliver the event again.
 */
export class LetterNotRemoved extends MuonError {
  /** @param cause Why the dead letter could not be removed. */
  constructor(eventId: string, cause: unknown) {
    const { status, detail } = MuonError.from(cause);
    super(
      status,
      `event "${eventId}" was delivered again, but its dead letter could not be removed: ${detail}`,
      {
        id: "muon.broker",
        cause,
      },
    );
  }
}

/** A driver's store for the dead letters of all processes. */
export interface LetterStore {
  /** Number of dead letters, as far as this process knows. */
  readonly size: number;
  /**
   * Queries the server, so that `size` reflects changes by other processes. It does not consume any dead letter.
   * @default {no server is asked}
   */
  refreshSize?(): Promise<void>;
  /** Returns the dead letters, oldest first. */
  list(): AsyncIterable<StoredLetter>;
  /** Deletes a dead letter. Returns whether it existed. */
  remove(id: string): Promise<boolean>;
  /**
   * Moves a dead letter back to the queue that it came from, with its attempts reset. `missing`: the dead letter does
   * not exist. `closed`: the queue no longer exists, and the dead letter is kept.
   */
  redrive(id: string, letter: DeadLetter): Promise<"delivered" | "missing" | "closed">;
}

/** Implements {@link DeadLetters} on top of a driver's store. */
export class StoredDeadLetters implements DeadLetters {
  total = 0;
  readonly refreshSize?: () => Promise<void>;
  readonly #store: LetterStore;
  readonly #clock: Clock;
  readonly #opening: DriverOpening;
  readonly #ids = new WeakMap<DeadLetter, string>();

  constructor(store: LetterStore, clock: Clock, opening: DriverOpening = new DriverOpening({})) {
    this.#opening = opening;
    this.#clock = clock;
    this.#store = store;
    if (store.refreshSize !== undefined) this.refreshSize = () => opening.run(() => store.refreshSize!());
  }

  get size(): number {
    return this.#store.size;
  }

  async remove(letter: DeadLetter): Promise<boolean> {
    const id = this.#ids.get(letter);
    return id !== undefined && await this.#store.remove(id);
  }

  async redrive(letter: DeadLetter, options?: { readonly force?: boolean | undefined }): Promise<void> {
    if (options?.force !== true) checkLetterAge(letter, this.#clock.wall());
    const id = this.#ids.get(letter);
    const result = id === undefined ? "missing" : await this.#store.redrive(id, letter);
    if (result === "delivered") return;
    const { topic, queue, message } = letter;
    const missingQueueReason = queue === undefined
      ? `the subscription to "${topic}" that gave it up is closed`
      : `the queue "${queue}" of "${topic}" that gave it up was deleted`;
    const [status, detail] = result === "missing"
      ? ["not_found", `the dead letter "${message.id}" is not kept (any more)`] as const
      : [
        "failed_precondition",
        `event "${message.id}" cannot be delivered again: ${missingQueueReason}`,
      ] as const;
    throw new MuonError(status, detail, { id: "muon.broker" });
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<DeadLetter, void> {
    const storedLetters = await this.#opening.run(() => Promise.resolve(this.#store.list()));
    for await (const storedLetter of storedLetters) yield this.#rememberId(storedLetter);
  }

  #rememberId({ id, letter }: StoredLetter): DeadLetter {
    this.#ids.set(letter, id);
    LETTER_KEYS.set(letter, id);
    return letter;
  }
}
