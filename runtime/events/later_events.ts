/**
 * Lists events for later for people, and delivers one now: `muon events`, and the endpoints that it calls.
 *
 * @module
 */

import type { ScheduledMessages } from "../broker/scheduled.ts";
import { MuonError } from "../model/errors.ts";
import { ownError } from "../model/own_errors.ts";
import type { LaterList, ScheduledQuery } from "../model/event.ts";
import { redact } from "../system/redact.ts";
import { excerptOf } from "./dead_letters.ts";

/** A broker or an outbox. */
export interface Keeper {
  /** Its name for people. */
  readonly name: string;
  /** Its events for later. A broker of a plugin may lack the methods. */
  readonly messages: Partial<ScheduledMessages>;
}

/** How many events a list has by default, and at most. */
export const LISTED = { usual: 20, most: 1_000 } as const;

/** How many bytes of events a list reads from each keeper. A service that serves requests holds them in its memory. */
const LISTED_BYTES = 16 * 2 ** 20;

/** @throws {MuonError} `invalid_argument`, if the input is no query. */
export function scheduledQueryOf(input: unknown): ScheduledQuery {
  const { topic, id, limit = LISTED.usual } = Object(input);
  if (![topic, id].every((name) => name === undefined || isName(name))) throw wrongName();
  if (Number.isInteger(limit) && limit >= 1 && limit <= LISTED.most) return { topic, id, limit };
  throw ownError("invalid_argument", `A list of events for later has from 1 to ${LISTED.most} events`);
}

/** Lists the events of several keepers. One that fails does not hide the others. Secrets are redacted as in the log. */
export async function listLater(keepers: readonly Keeper[], query: ScheduledQuery): Promise<LaterList> {
  return mergeLists(await Promise.all(keepers.map((keeper) => listOf(keeper, query))), query.limit);
}

/** Joins lists. The nodes that share an outbox all report its events, which appear once. */
export function mergeLists(lists: readonly LaterList[], limit: number): LaterList {
  const all = lists.flatMap(({ events }) => events);
  const distinct = new Map(all.map((one) => [JSON.stringify([one.topic, one.id, one.at, one.event]), one]));
  return {
    events: [...distinct.values()].sort((a, b) => a.at - b.at).slice(0, limit),
    problems: [...new Set(lists.flatMap(({ problems }) => problems))],
  };
}

/**
 * Makes an event due now, in the first keeper that has it. Returns whether there was one.
 *
 * @throws {MuonError} `invalid_argument`, if the input lacks `topic` or `id`; the error of a keeper, if no other had the event.
 */
export async function deliverNow(keepers: readonly Keeper[], input: unknown): Promise<boolean> {
  const { topic, id } = Object(input);
  if (!isName(topic) || !isName(id)) throw wrongName();
  const failures: unknown[] = [];
  for (const { messages } of keepers) {
    if (await messages.deliverNow?.(topic, id).catch((error): void => void failures.push(error))) return true;
  }
  if (failures.length > 0) throw failures[0];
  return false;
}

async function listOf({ name, messages }: Keeper, query: ScheduledQuery): Promise<LaterList> {
  if (messages.findScheduled === undefined) {
    return { events: [], problems: [`The ${name} cannot list its events for later`] };
  }
  try {
    const found = await messages.findScheduled({ ...query, bytes: LISTED_BYTES });
    const events = found.map(({ topic, at, message }) => ({
      id: message.id,
      topic,
      at,
      keptIn: name,
      event: excerptOf(message.body),
    }));
    const bytes = found.reduce((sum, { message }) => sum + message.body.length, 0);
    if (bytes < LISTED_BYTES || found.length >= query.limit) return { events, problems: [] };
    return {
      events,
      problems: [
        `The ${name} has large events, and lists only the first ${found.length}. Name a topic or an id to see others`,
      ],
    };
  } catch (error) {
    return { events: [], problems: [redact(`The ${name} cannot be read: ${MuonError.from(error).detail}`)] };
  }
}

function isName(value: unknown): value is string {
  return typeof value === "string" && /^\P{Cc}{1,255}$/u.test(value);
}

function wrongName(): MuonError {
  return ownError(
    "invalid_argument",
    "The topic and the id of an event have 1 to 255 printable characters",
  );
}
