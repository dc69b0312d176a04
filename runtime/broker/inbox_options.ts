/**
 * What a broker passes to an inbox.
 *
 * @module
 */

import type { Logger } from "../system/log.ts";
import type { System } from "../system/platform.ts";
import type { Delivery, DeliveryResult, Message, SubscribeOptions } from "./broker.ts";
import type { MemoryDeadLetters } from "./dead_letters.ts";
import type { DeliveryPolicy } from "./delivery_policy.ts";

/** The delivery history of a message in its queue. */
export interface History {
  /** Number of the next delivery, from 1. */
  readonly attempt: number;
  /** Ids of the subscriptions that have received it. None of them receives it again. */
  readonly tried: readonly string[];
}

/** The history of a message that comes directly from its publisher. */
export const NEW: History = { attempt: 1, tried: [] };

/**
 * The result of offering a message to the other members of a queue. `taken`: one accepted it. `busy`: one may accept it
 * later, as it has no room now or did not respond. `none`: there is no other member.
 */
export type Handed = "taken" | "busy" | "none";

/** Options of an inbox. */
export interface InboxOptions {
  /** Id of the subscription, as in {@link History.tried}. */
  readonly id: string;
  /** Topic of the subscription. */
  readonly topic: string;
  /** Handles a delivery. */
  readonly handle: (delivery: Delivery) => Promise<DeliveryResult> | DeliveryResult;
  /** Options that the subscriber passed. */
  readonly subscribe: SubscribeOptions;
  /** Queueing and retries. */
  readonly policy: DeliveryPolicy;
  /** Clock, and random numbers for jitter. */
  readonly system: Pick<System, "clock" | "random">;
  /** Stores the dead letters. */
  readonly dead: MemoryDeadLetters;
  /** Logs when busy handlers delay the subscription, and when events remain at its end. */
  readonly log: Logger;
  /**
   * Offers a message to the other members of the queue. An error counts as `busy`.
   *
   * @default {the queue has no other members}
   */
  readonly pass?: ((message: Message, how: Passing) => Promise<Handed> | Handed) | undefined;
}

/** How a message is passed to another member. */
export interface Passing {
  /** Its delivery history, including this subscription. */
  readonly history: History;
  /** Aborted when time is up. */
  readonly signal: AbortSignal;
}
