/**
 * The messages that a subscription has pulled and not settled. No I/O.
 *
 * @module
 */

import { RetryShare } from "../../../runtime/broker/retry_share.ts";
import type { Pulled } from "./link.ts";

/** Nothing is pulled while so many messages, or so many bytes of them, are held. */
const MOST = { messages: 10_000, bytes: 256 * 2 ** 20 } as const;

/** A message whose deadline is extended. */
export interface Item {
  /** Id of the subscription that it came from. */
  readonly source: string;
  /** Its latest delivery. */
  pulled: Pulled;
  /** Number of its next or current attempt. */
  attempt: number;
  /** When that may begin, in ms on the steady clock. */
  due: number;
  /** Whether a handler has it. */
  taken: boolean;
}

/** Pub/Sub sends several messages of a key at once. Only the oldest may run. */
export class Held {
  /** In the order of their arrival. */
  readonly #items = new Map<string, Item>();
  readonly #share = new RetryShare();

  /** Whether no more messages may be pulled. */
  get isFull(): boolean {
    const bytes = this.#items.values().reduce((sum, { pulled }) => sum + pulled.message.data.length, 0);
    return this.#items.size >= MOST.messages || bytes >= MOST.bytes;
  }

  /** Returns all messages. */
  all(): Item[] {
    return [...this.#items.values()];
  }

  /**
   * Adds what one pull has returned. A message that is here already only gets its new delivery.
   *
   * @param attemptOf Returns the attempt of a message. `behind`: it came behind another with its key, whose failures the
   * server has counted against it.
   */
  add(source: string, all: readonly Pulled[], attemptOf: (pulled: Pulled, behind: boolean) => number): void {
    const keys = new Set<string>();
    for (const pulled of all) {
      const { messageId, orderingKey } = pulled.message;
      const known = this.#items.get(`${source} ${messageId}`);
      if (known !== undefined) known.pulled = pulled;
      else {
        const attempt = attemptOf(pulled, keys.has(orderingKey));
        this.#items.set(`${source} ${messageId}`, { source, pulled, attempt, due: 0, taken: false });
      }
      if (orderingKey !== "") keys.add(orderingKey);
    }
  }

  /**
   * Takes up to `count` messages that may begin. `next`: when the first of the others may. `hadNew`: whether a message that
   * is no retry could begin.
   */
  take(
    count: number,
    now: number,
  ): { readonly items: Item[]; readonly next: number; readonly hadNew: boolean } {
    const ready: Item[] = [];
    const keys = new Set<string>();
    let next = Infinity;
    for (const item of this.#items.values()) {
      const { orderingKey } = item.pulled.message;
      if (keys.has(orderingKey)) continue;
      if (orderingKey !== "") keys.add(orderingKey);
      if (item.taken) continue;
      if (item.due > now) next = Math.min(next, item.due);
      else ready.push(item);
    }
    const isRetry = ({ due }: Item): boolean => due > 0;
    const waitingNew = ready.filter((item) => !isRetry(item)).length;
    const mostRetries = Math.max(this.#share.of(count), count - waitingNew);
    const items: Item[] = [];
    let retries = 0;
    for (const item of ready) {
      if (items.length === count || isRetry(item) && retries === mostRetries) next = Math.min(next, item.due);
      else {
        if (isRetry(item)) retries++;
        items.push(Object.assign(item, { taken: true }));
      }
    }
    this.#share.record(retries, items.length);
    return { items, next, hadNew: waitingNew > 0 };
  }

  /** Forgets a message. */
  delete({ source, pulled }: Item): void {
    this.#items.delete(`${source} ${pulled.message.messageId}`);
  }
}
