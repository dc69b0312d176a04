/**
 * How tools look into the places that keep messages for later: brokers and outboxes.
 *
 * @module
 */

import type { ScheduledQuery } from "../model/event.ts";
import type { Message } from "./broker.ts";

export type { ScheduledQuery } from "../model/event.ts";

/** A message that is kept for later. */
export interface ScheduledMessage {
  /** Its topic. */
  readonly topic: string;
  /** When it is due, in ms since the epoch. */
  readonly at: number;
  /** The message. */
  readonly message: Message;
}

/** Access to single messages for later. */
export interface ScheduledMessages {
  /** Returns the messages that match, in the order of their times. */
  findScheduled(query: ScheduledQuery): Promise<readonly ScheduledMessage[]>;
  /**
   * Makes a message due now, in one step, so that a message that is canceled meanwhile does not come back. Returns `false`
   * if there is no such message.
   */
  deliverNow(topic: string, id: string): Promise<boolean>;
}

/** Whether a query asks for a message. */
export function matches(
  { topic, message }: Omit<ScheduledMessage, "at">,
  query: Omit<ScheduledQuery, "limit">,
): boolean {
  return topic === (query.topic ?? topic) && message.id === (query.id ?? message.id);
}

/** Answers a query from messages in any order. It holds only the result in memory. */
export async function soonestOf(
  all: AsyncIterable<ScheduledMessage> | Iterable<ScheduledMessage>,
  query: ScheduledQuery,
): Promise<ScheduledMessage[]> {
  const found: ScheduledMessage[] = [];
  for await (const one of all) {
    if (!matches(one, query)) continue;
    found.splice(found.findLastIndex(({ at }) => at <= one.at) + 1, 0, one);
    if (found.length > query.limit) found.pop();
  }
  return found;
}
