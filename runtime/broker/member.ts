/**
 * What a broker with acknowledgements gives to {@link Consumer}.
 *
 * @module
 */

import type { Message } from "./broker.ts";

/** Default time for which a message stays reserved unless it is renewed, in ms. */
export const LEASE = 5_000;

/** The flag that changes it. */
export const LEASE_FLAG = {
  type: "period",
  help:
    "How long a process that stands still keeps its events, as 30s. Then another member gets them. Default: 5s",
} as const;

/**
 * How long no message must arrive before a member stops receiving, and how long it waits for that at most, in ms. Some
 * servers count a message that is on its way then as an attempt.
 */
export const SETTLE = { quiet: 20, most: 1_000 } as const;

/**
 * Checks a lease.
 *
 * @throws {RangeError} If it is not from 100 ms to an hour.
 */
export function checkLease(lease: number = LEASE): number {
  if (lease >= 100 && lease <= 3_600_000) return lease;
  throw new RangeError(`lease (--broker_lease) must be from 100 ms to an hour: current value is ${lease} ms`);
}

/** A message that the broker has reserved for this subscriber, until one of its methods is called. */
export interface Reserved {
  /** Topic it was published to. */
  readonly topic: string;
  /** The message. */
  readonly message: Message;
  /** Number of this delivery, from 1. Deliveries to other subscribers of the queue count, too. */
  readonly attempt: number;
  /**
   * Identifies the message in its queue, the same at each delivery. With it, a message that comes again while its handler
   * runs is not handled twice.
   */
  readonly position?: string | number;
  /** Why the stored bytes are no message. It becomes a dead letter at once. @default {it can be read} */
  readonly unreadable?: string | undefined;
  /**
   * Counts this delivery. Give it only if the last delivery ended without a result, as when its process crashed, and do
   * not count this one before it is called. Such messages may then wait for their turn, and one that crashes the process
   * does not use up the attempts of the others.
   */
  readonly begin?: (() => Promise<void> | void) | undefined;
  /** Reports that the message was handled. The broker removes it from this queue, also if the reservation has ended. */
  done(): Promise<void> | void;
  /** Delivers the message again after `delay` ms, to any member of the queue. */
  retry(delay: number): Promise<void> | void;
  /** As `retry`, but the next delivery has the same `attempt`. A driver with `can.postpone` must have it. */
  postpone?(delay: number): Promise<void> | void;
  /**
   * Stores the message as a dead letter. No member receives it again.
   *
   * @param attempts The letter's number of deliveries. It is below `attempt` if the last attempt was interrupted. @default {attempt}
   * @throws {RefusedMessage} If the letter can never be stored. The message then stays in its queue.
   */
  giveUp(reason: string, attempts?: number): Promise<void> | void;
  /**
   * Delivers the message to another member at once. `begun`: the handler was interrupted, so the delivery counts as an
   * attempt.
   */
  release(how: { readonly begun: boolean }): Promise<void> | void;
}

/** What muon's own drivers tell beyond {@link Reserved}. */
export interface OwnReserved extends Reserved {
  /** Whether `giveUp` has stored no letter, and has left the message to the server's own rules. @default {false} */
  readonly wasRejected?: boolean;
}

/** A subscription on the server of a broker with acknowledgements. `R`: its messages. */
export interface Member<R extends Reserved = Reserved> {
  /**
   * Reserves up to `count` messages. Waits for one, but may return none, and does when the signal is aborted. It must
   * reject if the server is silent: the subscription then reports a problem, and calls it again after a pause.
   *
   * Messages whose `retry`, `postpone` or `giveUp` has failed stay reserved, and that method is called again later. They do
   * not count as held for `concurrency`, so `take` must go on returning other messages.
   */
  take(count: number, signal: AbortSignal): Promise<readonly R[]>;
  /**
   * What an operator has to change, in one sentence each: a missing right, or a policy that deletes events. The log and
   * the health checks show each sentence, so it must not change while its cause lasts. @default {none}
   */
  readonly warnings?: readonly string[] | undefined;
  /** How long a reservation lasts, in ms. @default {5000} */
  readonly lease?: number | undefined;
  /** Extends the reservations. It is called three times in a lease, also if none is held. @default {they do not end} */
  renew?(held: readonly R[]): Promise<void> | void;
  /**
   * Called when a subscription without a queue drains. From then on, `take` leaves out messages that are published
   * later, and returns none as soon as no other is due. A `take` that waits returns, too.
   *
   * @default {messages that were not taken are dropped}
   */
  retire?(): Promise<void>;
  /**
   * Whether `retire` is also called for a queue, as the server would count the messages that are on their way as attempts.
   *
   * @default {false}
   */
  readonly retiresFromQueue?: boolean | undefined;
  /**
   * Whether the server carries out a `take` after each `done` that was called before it. The next messages are then
   * requested without waiting for the server's response to `done`.
   *
   * @default {false}
   */
  readonly pipelined?: boolean | undefined;
  /** Ends the subscription. Returns how many messages are dropped with it, if it has no queue. */
  leave(): Promise<number | void> | number | void;
}

/** Messages whose handler only waits for the service that it passes them to. If it is interrupted, that is no attempt. */
export const HELD_BACK: WeakSet<Message> = new WeakSet();
