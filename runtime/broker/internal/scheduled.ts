/**
 * Queries over delayed messages, with which tools inspect brokers and outboxes.
 *
 * @module
 */

import type { ScheduledQuery } from "../../base/model/event.ts";
import type { ScheduledMessage } from "../broker.ts";
import { countToReachBytes } from "./pages.ts";

export type { ScheduledQuery } from "../../base/model/event.ts";
export type { ScheduledMessage, ScheduledMessages } from "../broker.ts";

/** Whether a message matches the topic and the id of a query. */
export function matchesScheduledQuery(
  { topic, message }: Omit<ScheduledMessage, "at">,
  query: Omit<ScheduledQuery, "limit">,
): boolean {
  return topic === (query.topic ?? topic) && message.id === (query.id ?? message.id);
}

/**
 * Returns the matching messages that are due first, within the limits of the query. The input may be in any order. Only
 * the result is held in memory.
 */
export async function soonestOf(
  messages: AsyncIterable<ScheduledMessage> | Iterable<ScheduledMessage>,
  query: ScheduledQuery,
): Promise<ScheduledMessage[]> {
  const soonestMessages: ScheduledMessage[] = [];
  for await (const candidate of messages) {
    if (!matchesScheduledQuery(candidate, query)) continue;
    const insertAt = soonestMessages.findLastIndex(({ at }) => at <= candidate.at) + 1;
    if (insertAt >= query.limit) continue;
    soonestMessages.splice(insertAt, 0, candidate);
    const sizes = soonestMessages.map(({ message }) => message.body.length);
    soonestMessages.length = Math.min(query.limit, countToReachBytes(sizes, query.bytes));
  }
  return soonestMessages;
}
