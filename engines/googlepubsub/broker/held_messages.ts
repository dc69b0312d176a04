/**
 * Tracks the messages that a consumer has pulled but has not yet acknowledged or returned to the server. This module
 * does no I/O.
 *
 * @module
 */

import type { RetryShare } from "../../../runtime/broker/create_broker.ts";
import type { PulledMessage } from "./api.ts";

/** A consumer stops pulling while it holds this many messages, or this many bytes of message bodies. */
const HELD_LIMITS = { messages: 10_000, bytes: 256 * 2 ** 20 } as const;

/** A pulled message that this process holds, and whose acknowledgement deadline it keeps extending. */
export interface HeldMessage {
  /** The id of the subscription that the message was pulled from. */
  readonly source: string;
  /** The latest delivery of the message. */
  pulled: PulledMessage;
  /** The number of the message's current attempt, or of its next attempt if no handler is running. */
  attempt: number;
  /** The earliest time at which the next attempt may begin, in ms on the monotonic clock. */
  due: number;
  /** Whether the message has been passed to a handler. */
  taken: boolean;
}

/**
 * The messages that a consumer holds. Pub/Sub sends several messages with the same key at once, so this class passes
 * only the oldest message of each key to a handler.
 */
export class HeldMessages {
  /** The held messages, in the order in which they arrived. */
  readonly #heldMessages = new Map<string, HeldMessage>();

  /** Whether the limit of held messages or bytes is reached, so that no more messages may be pulled. */
  get isFull(): boolean {
    const bytes = this.#heldMessages.values().reduce(
      (sum, { pulled }) => sum + pulled.message.data.length,
      0,
    );
    return this.#heldMessages.size >= HELD_LIMITS.messages || bytes >= HELD_LIMITS.bytes;
  }

  /** Returns all held messages. */
  all(): HeldMessage[] {
    return [...this.#heldMessages.values()];
  }

  /**
   * Adds the messages that one pull has returned. For a message that is already held, only the latest delivery is
   * updated.
   *
   * @param attemptOf Returns the attempt number of a message. `isBehindSameKey` means that an earlier message of this
   *   pull has the same key. The server counts the failures of that earlier message against this message too.
   */
  add(
    source: string,
    deliveries: readonly PulledMessage[],
    attemptOf: (pulled: PulledMessage, isBehindSameKey: boolean) => number,
  ): void {
    const seenKeys = new Set<string>();
    for (const pulled of deliveries) {
      const { messageId, orderingKey } = pulled.message;
      const existingMessage = this.#heldMessages.get(`${source} ${messageId}`);
      if (existingMessage !== undefined) existingMessage.pulled = pulled;
      else {
        const attempt = attemptOf(pulled, seenKeys.has(orderingKey));
        this.#heldMessages.set(`${source} ${messageId}`, { source, pulled, attempt, due: 0, taken: false });
      }
      if (orderingKey !== "") seenKeys.add(orderingKey);
    }
  }

  /**
   * Takes up to `count` messages that are ready for a handler. In the result, `next` is the earliest time at which a
   * further message becomes due, and `hadNew` is whether any ready message was not a retry.
   */
  take(
    count: number,
    now: number,
    share: RetryShare,
  ): { readonly items: HeldMessage[]; readonly next: number; readonly hadNew: boolean } {
    const readyMessages: HeldMessage[] = [];
    const seenKeys = new Set<string>();
    let nextDueAt = Infinity;
    for (const item of this.#heldMessages.values()) {
      const { orderingKey } = item.pulled.message;
      if (seenKeys.has(orderingKey)) continue;
      if (orderingKey !== "") seenKeys.add(orderingKey);
      if (item.taken) continue;
      if (item.due > now) nextDueAt = Math.min(nextDueAt, item.due);
      else readyMessages.push(item);
    }
    const isRetry = ({ due }: HeldMessage): boolean => due > 0;
    const readyNewCount = readyMessages.filter((item) => !isRetry(item)).length;
    const maxRetries = Math.max(share.retrySlotsOf(count), Math.min(share.capacity, count - readyNewCount));
    const items: HeldMessage[] = [];
    let retryCount = 0;
    for (const item of readyMessages) {
      if (items.length === count || isRetry(item) && retryCount === maxRetries) continue;
      if (isRetry(item)) retryCount++;
      items.push(Object.assign(item, { taken: true }));
    }
    share.record(retryCount, items.length);
    return { items, next: nextDueAt, hadNew: readyNewCount > 0 };
  }

  /** Stops tracking a message. */
  delete({ source, pulled }: HeldMessage): void {
    this.#heldMessages.delete(`${source} ${pulled.message.messageId}`);
  }
}
