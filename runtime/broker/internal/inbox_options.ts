/**
 * The options and callbacks that a broker passes to an inbox.
 *
 * @module
 */

import type { Logger } from "../../base/log/log.ts";
import type { System } from "../../base/system/platform.ts";
import type { Delivery, DeliveryResult, Message, SubscribeOptions } from "../broker.ts";
import type { MemoryDeadLetters } from "./dead_letters.ts";
import type { DeliveryPolicy } from "./delivery_policy.ts";

/** The delivery history of a message in its queue. */
export interface History {
  /** Number of the next delivery, from 1. */
  readonly attempt: number;
  /** Ids of the subscriptions that have already received the message. The message is not sent to them again. */
  readonly tried: readonly string[];
}

/** The history of a message that comes directly from its publisher. */
export const NEW: History = { attempt: 1, tried: [] };

/**
 * The result of offering a message to the other consumers of a queue. `taken`: a consumer accepted the message. `busy`:
 * a consumer is full or did not respond, and may accept the message later. `none`: the queue has no other consumer.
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
   * Offers a message to the other consumers of the queue. An error counts as `busy`.
   *
   * @default {the queue has no other members}
   */
  readonly pass?: ((message: Message, options: PassOptions) => Promise<Handed> | Handed) | undefined;
}

/** Options for passing a message to another consumer of its queue. */
export interface PassOptions {
  /** The delivery history of the message, including this subscription. */
  readonly history: History;
  /** Aborted when the time for passing the message has run out. */
  readonly signal: AbortSignal;
}
