/**
 * Lists delayed events, and delivers a delayed event early. This implements `muon events`, and the endpoints that the
 * command calls.
 *
 * @module
 */

import type { ScheduledMessages } from "../../broker/rules.ts";
import { MuonError } from "../../base/model/errors.ts";
import { ownError } from "../../base/model/own_errors.ts";
import type { LaterList, ScheduledQuery } from "../../base/model/event.ts";
import { redact } from "../../base/log/redact.ts";
import { excerptOf } from "./dead_letters.ts";

/** A broker or an outbox that stores delayed events. */
export interface DelayedEventSource {
  /** The name of the broker or outbox, as shown to users. */
  readonly name: string;
  /** Access to its delayed events. A broker from a plugin may lack these methods. */
  readonly messages: Partial<ScheduledMessages>;
}

/** The default (`usual`) and the maximum (`most`) number of events in a list of delayed events. */
export const DELAYED_LIST_LIMITS = { usual: 20, most: 1_000 } as const;

/**
 * The maximum number of bytes of events that a list reads from each broker or outbox. It is limited because a service
 * that is serving requests must hold these events in memory.
 */
const MAX_LISTED_BYTES = 16 * 2 ** 20;

/** @throws {MuonError} `invalid_argument`, if the input is not a valid query for delayed events. */
export function scheduledQueryOf(input: unknown): ScheduledQuery {
  const { topic, id, limit = DELAYED_LIST_LIMITS.usual } = Object(input);
  if (![topic, id].every((name) => name === undefined || isName(name))) throw invalidNameError();
  if (Number.isInteger(limit) && limit >= 1 && limit <= DELAYED_LIST_LIMITS.most) return { topic, id, limit };
  throw ownError(
    "invalid_argument",
    `A list of events for later has from 1 to ${DELAYED_LIST_LIMITS.most} events`,
  );
}

/** @throws {MuonError} `invalid_argument`, if the input lacks the `topic` or the `id` of a delayed event. */
export function delayedEventNameOf(input: unknown): Readonly<Record<"topic" | "id", string>> {
  const { topic, id } = Object(input);
  if (!isName(topic) || !isName(id)) throw invalidNameError();
  return { topic, id };
}

/**
 * Lists the delayed events of several brokers and outboxes. If one source fails, the events of the other sources are
 * still listed. Secrets are redacted as in the log.
 */
export async function listDelayedEvents(
  sources: readonly DelayedEventSource[],
  query: ScheduledQuery,
): Promise<LaterList> {
  return mergeDelayedEventLists(
    await Promise.all(sources.map((source) => listFromSource(source, query))),
    query.limit,
  );
}

/**
 * Merges lists of delayed events, and removes duplicates. Duplicates occur because all nodes that share an outbox
 * report its events.
 */
export function mergeDelayedEventLists(lists: readonly LaterList[], limit: number): LaterList {
  const allEvents = lists.flatMap(({ events }) => events);
  const distinctEventsByKey = new Map(
    allEvents.map((item) => [JSON.stringify([item.topic, item.id, item.at, item.event]), item]),
  );
  return {
    events: [...distinctEventsByKey.values()].sort((a, b) => a.at - b.at).slice(0, limit),
    problems: [...new Set(lists.flatMap(({ problems }) => problems))],
  };
}

/**
 * Makes a delayed event due now, in the first broker or outbox that has it. Returns whether the event was found.
 *
 * @throws {MuonError} `invalid_argument`, if the input lacks `topic` or `id`. If a source fails and no other source has
 *   the event, the error of that source.
 */
export async function deliverNow(sources: readonly DelayedEventSource[], input: unknown): Promise<boolean> {
  const { topic, id } = delayedEventNameOf(input);
  const failures: unknown[] = [];
  for (const { messages } of sources) {
    if (await messages.deliverNow?.(topic, id).catch((error): void => void failures.push(error))) return true;
  }
  if (failures.length > 0) throw failures[0];
  return false;
}

async function listFromSource(
  { name, messages }: DelayedEventSource,
  query: ScheduledQuery,
): Promise<LaterList> {
  if (messages.findScheduled === undefined) {
    return { events: [], problems: [`The ${name} cannot list its events for later`] };
  }
  try {
    const scheduledMessages = await messages.findScheduled({ ...query, bytes: MAX_LISTED_BYTES });
    const events = scheduledMessages.map(({ topic, at, message }) => ({
      id: message.id,
      topic,
      at,
      keptIn: name,
      event: excerptOf(message.body),
    }));
    const bytes = scheduledMessages.reduce((sum, { message }) => sum + message.body.length, 0);
    if (bytes < MAX_LISTED_BYTES || scheduledMessages.length >= query.limit) return { events, problems: [] };
    return {
      events,
      problems: [
        `The ${name} has large events, and lists only the first ${scheduledMessages.length}. Name a topic or an id to see others`,
      ],
    };
  } catch (error) {
    return { events: [], problems: [redact(`The ${name} cannot be read: ${MuonError.from(error).detail}`)] };
  }
}

function isName(value: unknown): value is string {
  return typeof value === "string" && /^\P{Cc}{1,255}$/u.test(value);
}

function invalidNameError(): MuonError {
  return ownError(
    "invalid_argument",
    "The topic and the id of an event have 1 to 255 printable characters",
  );
}
