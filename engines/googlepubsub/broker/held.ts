/**
 * The messages that a subscription has pulled and not settled. No I/O.
 *
 * @module
 */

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

  /** Takes up to `count` messages that may begin. `next`: when the first of the others may. */
  take(count: number, now: number): { readonly items: Item[]; readonly next: number } {
    const items: Item[] = [];
    const keys = new Set<string>();
    let next = Infinity;
    for (const item of this.#items.values()) {
      const { orderingKey } = item.pulled.message;
      if (keys.has(orderingKey)) continue;
      if (orderingKey !== "") keys.add(orderingKey);
      if (item.taken) continue;
      if (item.due > now || items.length === count) next = Math.min(next, item.due);
      else items.push(Object.assign(item, { taken: true }));
    }
    return { items, next };
  }

  /** Forgets a message. */
  delete({ source, pulled }: Item): void {
    this.#items.delete(`${source} ${pulled.message.messageId}`);
  }
}
