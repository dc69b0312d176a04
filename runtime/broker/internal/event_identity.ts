/**
 * Identifies events uniquely. An event's id is not enough: a timer has the same id each time that it is set, two topics
 * may use the same id, and a server's offsets restart in a new topic. So an event is identified by its topic, its id
 * and its occurrence. The occurrence is a header that only events with a reusable id have.
 *
 * @module
 */

import { toHex, utf8 } from "../../base/util/bytes.ts";
import { sha256 } from "../../base/util/sha256.ts";
import type { DeadLetter, Message } from "../broker.ts";

/**
 * The header with the result of {@link occurrenceOf}. Stored events have it under this name, which does not begin with
 * `Micro-`.
 */
export const OCCURRENCE_HEADER = "muon-occurrence";

/** How many bytes of the hash are used for a unique event id. */
const UNIQUE_ID_BYTES = 16;

/**
 * Returns the value of {@link OCCURRENCE_HEADER}.
 *
 * @param notBefore A time before which the event cannot be handled, in ms since the epoch; `undefined` if unknown.
 * @param distinction A value that distinguishes events with the same topic, id and time.
 */
export function occurrenceOf(notBefore: number | undefined, distinction = ""): string {
  return `${notBefore ?? ""}/${distinction}`;
}

/** Returns a copy of a message, or of an event in an outbox, with the occurrence header set. */
export function withOccurrence<T extends Pick<Message, "header">>(message: T, occurrence: string): T {
  return { ...message, header: { ...message.header, [OCCURRENCE_HEADER]: occurrence } };
}

/**
 * Returns `ctx.uniqueEventId` for a message; `undefined` if the message has neither an id nor an occurrence. Programs
 * store the result, so the algorithm must never change.
 */
export function uniqueIdOf(
  topic: string,
  { id, header }: Pick<Message, "id" | "header">,
): string | undefined {
  const occurrence = header[OCCURRENCE_HEADER] ?? "";
  if (id === "" && occurrence === "") return undefined;
  const hash = sha256(utf8(JSON.stringify([topic, id, occurrence])));
  return toHex(hash.subarray(0, UNIQUE_ID_BYTES));
}

/**
 * For each dead letter that this process has read, a key that is unique within the dead letter's store. It is no field,
 * because a plugin's store may have created the dead letter, and gets it back.
 */
export const LETTER_KEYS: WeakMap<DeadLetter, string> = new WeakMap();

/** Returns a time before which a message cannot have been handled, in ms since the epoch; `undefined` if unknown. */
export function notBeforeOf({ header }: Pick<Message, "header">): number | undefined {
  const timeMatch = /^\d{1,15}(?=\/)/.exec(header[OCCURRENCE_HEADER] ?? "");
  return timeMatch === null ? undefined : Number(timeMatch[0]);
}
