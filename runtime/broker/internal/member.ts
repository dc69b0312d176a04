/**
 * The interfaces that a broker with acknowledgements provides to {@link Consumer}.
 *
 * @module
 */

import type { Message } from "../broker.ts";
import type { RetryShare } from "./retry_share.ts";

/** Default time for which a message stays reserved unless it is renewed, in ms. */
export const DEFAULT_BROKER_LEASE = 5_000;

/** The definition of the `--broker_lease` flag, which sets how long a message stays reserved. */
export const LEASE_FLAG = {
  type: "period",
  help:
    "How long a process that stands still keeps its events, as 30s. Then another member gets them. Default: 5s",
} as const;

/**
 * How a consumer waits for messages in transit before it stops receiving, in ms. It waits until no message has arrived
 * for `quiet`, but no longer than `most`. Some servers would count a message in transit as an attempt.
 */
export const IN_TRANSIT_WAIT = { quiet: 20, most: 1_000 } as const;

/**
 * Validates the duration of a lease, in ms, and returns it.
 *
 * @throws {RangeError} If the lease is not between 100 ms and an hour.
 */
export function checkLease(lease: number = DEFAULT_BROKER_LEASE): number {
  if (lease >= 100 && lease <= 3_600_000) return lease;
  throw new RangeError(`lease (--broker_lease) must be from 100 ms to an hour: current value is ${lease} ms`);
}

/**
 * A message that the broker has reserved for this subscriber. The reservation ends when one of these methods reports a
 * result.
 */
export interface Reserved {
  /** The topic that the message was published to. */
  readonly topic: string;
  /** The message. */
  readonly message: Message;
  /** Number of this delivery, from 1. Deliveries to other subscribers of the queue count, too. */
  readonly attempt: number;
  /**
   * Identifies the message in its queue, and is the same at each delivery. If it is set, a message that is redelivered
   * while its handler runs is not handled twice.
   */
  readonly position?: string | number;
  /**
   * Why the stored bytes cannot be decoded as a message. If set, the message becomes a dead letter at once.
   * @default {it can be read}
   */
  readonly unreadable?: string | undefined;
  /**
   * Counts this delivery as an attempt. Provide this function only if the previous delivery ended without a result, for
   * example because its process crashed. In that case, do not count the delivery until the function is called. The
   * consumer can then run such messages one after another, so that a message that crashes the process does not use up
   * the attempts of the others.
   */
  readonly begin?: (() => Promise<void> | void) | undefined;
  /**
   * Reports that the message was handled. The broker removes the message from this queue, even if the reservation has
   * expired.
   */
  done(): Promise<void> | void;
  /**
   * Delivers the message again after `delay` ms, to any consumer of the queue.
   *
   * @param reason Why the attempt has failed, with secrets redacted. A driver with `can.list` stores it.
   */
  retry(delay: number, reason?: string): Promise<void> | void;
  /**
   * Like `retry`, but the next delivery has the same `attempt` number. A driver with `can.postpone` must implement this
   * method.
   */
  postpone?(delay: number): Promise<void> | void;
  /**
   * Stores the message as a dead letter. No consumer receives the message again.
   *
   * @param attempts The number of deliveries to record in the dead letter. It is below `attempt` if the last attempt
   *   was interrupted. @default {attempt}
   * @throws {RefusedMessage} If the dead letter can never be stored. The message then stays in its queue.
   */
  giveUp(reason: string, attempts?: number): Promise<void> | void;
  /**
   * Delivers the message to another consumer at once. If `begun` is true, the handler was interrupted, so the delivery
   * counts as an attempt.
   */
  release(how: { readonly begun: boolean }): Promise<void> | void;
}

/** {@link Reserved}, plus information that only muon's built-in drivers provide. */
export interface InternalReserved extends Reserved {
  /**
   * Whether `giveUp` has rejected the message to the server instead of storing a dead letter. The server's own rules
   * then decide what happens to the message. @default {false}
   */
  readonly wasRejected?: boolean;
}

/** A subscription on the server of a broker with acknowledgements. `R` is the type of its reserved messages. */
export interface Member<R extends Reserved = Reserved> {
  /**
   * Reserves up to `count` messages. The method waits for at least one message, but may return none, and returns none
   * when the signal is aborted. It must reject if the server does not respond: the subscription then reports a problem,
   * and calls `take` again after a pause.
   *
   * Messages whose `retry`, `postpone` or `giveUp` has failed stay reserved, and that method is called again later. They do
   * not count as held for `concurrency`, so `take` must go on returning other messages.
   */
  take(count: number, signal: AbortSignal): Promise<readonly R[]>;
  /**
   * Problems that an operator has to fix, in one sentence each, such as a missing permission or a policy that deletes
   * events. The log and the health checks show each sentence, so a sentence must not change while its cause lasts.
   * @default {none}
   */
  readonly warnings?: readonly string[] | undefined;
  /** How long a reservation lasts, in ms. @default {5000} */
  readonly lease?: number | undefined;
  /**
   * Extends the reservations. It is called three times per lease period, even if no message is held.
   * @default {they do not end}
   */
  renew?(held: readonly R[]): Promise<void> | void;
  /**
   * Called when a subscription without a queue starts to drain. From then on, `take` skips messages that are published
   * after this call, and returns an empty list as soon as no earlier message is due. A `take` that is waiting also
   * returns.
   *
   * @default {messages that were not taken are dropped}
   */
  retire?(): Promise<void>;
  /**
   * Whether `retire` is also called for a subscription with a queue. Set this if the server would otherwise count
   * messages in transit as attempts.
   *
   * @default {false}
   */
  readonly retiresFromQueue?: boolean | undefined;
  /**
   * Whether the server processes requests in order, so that a `take` runs after every `done` that was called before it.
   * The next messages are then requested without waiting for the server's response to `done`.
   *
   * @default {false}
   */
  readonly pipelined?: boolean | undefined;
  /** Ends the subscription. If the subscription has no queue, returns how many messages are dropped with it. */
  leave(): Promise<number | void> | number | void;
}

/** {@link Member}, plus what only muon's built-in drivers provide. */
export interface InternalMember<R extends Reserved = Reserved> extends Member<R> {
  /** Limits the retries that `take` returns. @default {the server chooses the next event} */
  readonly retryShare?: RetryShare;
}
