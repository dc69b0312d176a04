/**
 * The events that a subscription of the `sqlite` broker has reserved, until their results are written.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { Message } from "../../../runtime/broker/broker.ts";
import type { Reserved } from "../../../runtime/broker/create_broker.ts";
import type { EventsFile, OpenFile } from "./file.ts";
import type { Claim, EventStore, SqliteConsumerRef } from "./store.ts";

/** Writes the results of one subscription's deliveries to one events file. */
export class Reservations {
  readonly file: EventsFile;
  readonly open: OpenFile;
  readonly place: SqliteConsumerRef;
  readonly clock: Clock;
  /** The events that the next transaction acknowledges. */
  #pendingAcks: { readonly positions: number[]; readonly written: Promise<void> } | undefined;

  constructor(
    { file, open, place: consumer, clock }: Pick<Reservations, "file" | "open" | "place" | "clock">,
  ) {
    this.file = file;
    this.open = open;
    this.place = consumer;
    this.clock = clock;
  }

  /**
   * Runs `work` in the next transaction, unless the file was closed or replaced. With `notify`, the other consumers are
   * woken afterwards.
   */
  async write(
    work: (store: EventStore, consumer: SqliteConsumerRef, now: number) => void,
    notify = false,
  ): Promise<void> {
    const { file, open, place: consumer, clock } = this;
    if (file.opened === open) {
      await open.writer.write(() => work(open.store, consumer, clock.wall()), { notify });
    }
  }

  /**
   * Like {@link write}, but then wakes this process's subscribers, because the next event with the same key may have
   * become due.
   */
  async settle(work: (store: EventStore, consumer: SqliteConsumerRef, now: number) => void): Promise<void> {
    await this.write(work);
    this.file.changeNotifier.wake();
  }

  /** Acknowledges an event without a key. All acknowledgements in one transaction share a single SQL statement. */
  acknowledge(position: number): Promise<void> {
    if (this.#pendingAcks === undefined) {
      const positions: number[] = [];
      const closeBatch = (): void => {
        if (this.#pendingAcks?.positions === positions) this.#pendingAcks = undefined;
      };
      const pendingWrite = this.write((store, consumer) => {
        closeBatch();
        store.markAllHandled(consumer, positions);
      });
      this.#pendingAcks = { positions, written: pendingWrite.finally(closeBatch) };
    }
    this.#pendingAcks.positions.push(position);
    return this.#pendingAcks.written;
  }
}

/** An event that is reserved for a subscription, with the methods that report its result. */
export class Reservation implements Reserved {
  readonly topic: string;
  readonly message: Message;
  readonly attempt: number;
  readonly position: string;
  readonly begin: (() => Promise<void>) | undefined;
  readonly claim: Claim;
  readonly reservations: Reservations;
  #isCounted: boolean;

  constructor(claim: Claim, reservations: Reservations) {
    this.topic = reservations.place.topic;
    this.message = claim.message;
    this.attempt = claim.attempt;
    this.position = `${reservations.open.number}:${claim.position}`;
    this.begin = claim.interrupted ? () => this.#countAttempt() : undefined;
    this.claim = claim;
    this.reservations = reservations;
    this.#isCounted = !claim.interrupted;
  }

  done(): Promise<void> {
    const { position } = this.claim;
    if (this.message.key === undefined) return this.reservations.acknowledge(position);
    return this.reservations.settle((store, consumer, now) => store.markHandled(consumer, position, now));
  }

  retry(delay: number, reason?: string): Promise<void> {
    return this.reservations.write(
      (store, consumer, now) =>
        store.scheduleRedelivery(consumer, this.claim.position, { due: now + delay, reason }),
      true,
    );
  }

  postpone(delay: number): Promise<void> {
    return this.reservations.write(
      (store, consumer, now) =>
        store.scheduleRedelivery(consumer, this.claim.position, { due: now + delay, uncounted: true }),
      true,
    );
  }

  giveUp(reason: string, attempt: number = this.claim.attempt): Promise<void> {
    return this.reservations.settle((store, consumer, now) =>
      store.moveToDeadLetters(consumer, { ...this.claim, attempt }, { reason, now })
    );
  }

  release({ begun }: { readonly begun: boolean }): Promise<void> {
    const redelivery = {
      due: this.reservations.clock.wall(),
      uncounted: this.#isCounted && !begun,
      interrupted: !this.#isCounted,
    };
    return this.reservations.write(
      (store, consumer) => store.scheduleRedelivery(consumer, this.claim.position, redelivery),
      true,
    );
  }

  async #countAttempt(): Promise<void> {
    await this.reservations.write((store, consumer) => store.count(consumer, this.claim));
    this.#isCounted = true;
  }
}
