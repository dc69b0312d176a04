/**
 * Tells events apart. Their ids do not: a timer has the same id each time that it is set, two topics may use the same id,
 * and a server's offsets begin again in a new topic. So an event is identified by its topic, its id and its occurrence,
 * which is a header that only events with a reusable id have.
 *
 * @module
 */

import { toHex, utf8 } from "../util/bytes.ts";
import { sha256 } from "../util/sha256.ts";
import type { DeadLetter, Message } from "./broker.ts";

/**
 * The header with the result of {@link occurrenceOf}. Earlier releases take this name for metadata, so their relays pass
 * it on. They would drop a name that begins with `Micro-`.
 */
export const OCCURRENCE_HEADER = "muon-occurrence";

/** Number of bytes of the hash that a unique id keeps. */
const UNIQUE_BYTES = 16;

/**
 * Returns the value of {@link OCCURRENCE_HEADER}.
 *
 * @param notBefore A time before which the event cannot be handled, in ms since the epoch; `undefined`: none is known.
 * @param distinction Differs for events that have the same topic, id and time.
 */
export function occurrenceOf(notBefore: number | undefined, distinction = ""): string {
  return `${notBefore ?? ""}/${distinction}`;
}

/** Returns a copy of a message, or of an event in an outbox, that has an occurrence. */
export function withOccurrence<T extends Pick<Message, "header">>(message: T, occurrence: string): T {
  return { ...message, header: { ...message.header, [OCCURRENCE_HEADER]: occurrence } };
}

/**
 * Returns `ctx.uniqueEventId` for a message; `undefined` if it has neither an id nor an occurrence. Programs store the
 * result, so it must never change.
 */
export function uniqueIdOf(
  topic: string,
  { id, header }: Pick<Message, "id" | "header">,
): string | undefined {
  const occurrence = header[OCCURRENCE_HEADER] ?? "";
  if (id === "" && occurrence === "") return undefined;
  const hash = sha256(utf8(JSON.stringify([topic, id, occurrence])));
  return toHex(hash.subarray(0, UNIQUE_BYTES));
}

/** What tells a dead letter from the others of its store, for the letters that this process has read. */
export const LETTER_KEYS: WeakMap<DeadLetter, string> = new WeakMap();

/** Returns a time before which a message cannot have been handled, in ms since the epoch; `undefined`: none is known. */
export function notBeforeOf({ header }: Pick<Message, "header">): number | undefined {
  const time = /^\d{1,15}(?=\/)/.exec(header[OCCURRENCE_HEADER] ?? "");
  return time === null ? undefined : Number(time[0]);
}
