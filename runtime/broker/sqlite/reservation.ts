/**
 * The events that a subscription of the `sqlite` broker has reserved, until their results are written.
 *
 * @module
 */

import type { Clock } from "../../system/clock.ts";
import type { Message } from "../broker.ts";
import type { Reserved } from "../member.ts";
import type { EventsFile, OpenFile } from "./file.ts";
import type { Claim, EventStore, Place } from "./store.ts";

/** Writes the results of a subscription in one file. */
export class Reservations {
  readonly file: EventsFile;
  readonly open: OpenFile;
  readonly place: Place;
  readonly clock: Clock;
  /** The events that the next transaction acknowledges. */
  #handled: { readonly positions: number[]; readonly written: Promise<void> } | undefined;

  constructor({ file, open, place, clock }: Pick<Reservations, "file" | "open" | "place" | "clock">) {
    this.file = file;
    this.open = open;
    this.place = place;
    this.clock = clock;
  }

  /** Runs `work` in the next transaction, unless the file is gone. `notify`: wakes the other members. */
  async write(work: (store: EventStore, place: Place, now: number) => void, notify = false): Promise<void> {
    const { file, open, place, clock } = this;
    if (file.opened === open) {
      await open.writer.write(() => work(open.store, place, clock.wall()), { notify });
    }
  }

  /** As {@link write}. Looks again afterwards, as the next event with the same key may be due. */
  async settle(work: (store: EventStore, place: Place, now: number) => void): Promise<void> {
    await this.write(work);
    this.file.changes.wake();
  }

  /** Acknowledges an event without a key. Those of one transaction share a statement. */
  acknowledge(position: number): Promise<void> {
    if (this.#handled === undefined) {
      const positions: number[] = [];
      const close = (): void => {
        if (this.#handled?.positions === positions) this.#handled = undefined;
      };
      const written = this.write((store, place) => {
        close();
        store.allDone(place, positions);
      });
      this.#handled = { positions, written: written.finally(close) };
    }
    this.#handled.positions.push(position);
    return this.#handled.written;
  }
}

/** An event, and where it is reserved. */
export class Reservation implements Reserved {
  readonly topic: string;
  readonly message: Message;
  readonly attempt: number;
  readonly position: string;
  readonly begin: (() => Promise<void>) | undefined;
  readonly claim: Claim;
  readonly of: Reservations;
  #counted: boolean;

  constructor(claim: Claim, of: Reservations) {
    this.topic = of.place.topic;
    this.message = claim.message;
    this.attempt = claim.attempt;
    this.position = `${of.open.number}:${claim.position}`;
    this.begin = claim.interrupted ? () => this.#count() : undefined;
    this.claim = claim;
    this.of = of;
    this.#counted = !claim.interrupted;
  }

  done(): Promise<void> {
    const { position } = this.claim;
    if (this.message.key === undefined) return this.of.acknowledge(position);
    return this.of.settle((store, place, now) => store.done(place, position, now));
  }

  retry(delay: number): Promise<void> {
    return this.of.write(
      (store, place, now) => store.again(place, this.claim.position, { due: now + delay }),
      true,
    );
  }

  postpone(delay: number): Promise<void> {
    return this.of.write(
      (store, place, now) => store.again(place, this.claim.position, { due: now + delay, uncounted: true }),
      true,
    );
  }

  giveUp(reason: string, attempt: number = this.claim.attempt): Promise<void> {
    return this.of.settle((store, place, now) =>
      store.bury(place, { ...this.claim, attempt }, { reason, now })
    );
  }

  release({ begun }: { readonly begun: boolean }): Promise<void> {
    const how = {
      due: this.of.clock.wall(),
      uncounted: this.#counted && !begun,
      interrupted: !this.#counted,
    };
    return this.of.write((store, place) => store.again(place, this.claim.position, how), true);
  }

  async #count(): Promise<void> {
    await this.of.write((store, place) => store.count(place, this.claim));
    this.#counted = true;
  }
}
