/**
 * Lists dead letters for people, delivers them again, and deletes them: `muon events`, and the endpoints that it calls.
 *
 * @module
 */

import type { DeadLetter, DeadLetters } from "../broker/broker.ts";
import { LETTER_KEYS, uniqueIdOf } from "../broker/event_identity.ts";
import { LetterNotRemoved } from "../broker/stored_letters.ts";
import { MuonError } from "../model/errors.ts";
import type { LetterList, LetterQuery, ListedLetter, Redriven } from "../model/event.ts";
import { redact } from "../system/redact.ts";
import { text, utf8 } from "../util/bytes.ts";
import { fnv1a64 } from "../util/fnv.ts";

/** Most characters of an event, and of a reason. */
const LONGEST = 2_000;
/** Most skipped letters that are named. */
const NAMED = 100;

/** Some of the dead letters of a store. */
export interface LetterChoice extends LetterQuery {
  /** Keeps the ids of the letters in one process's memory apart from those in another's. @default {all processes share the store} */
  readonly keeper?: string | undefined;
  /** Is asked last, and leaves out the letters for which it returns `false`. @default {none is left out} */
  readonly admits?: ((letter: DeadLetter) => boolean) | undefined;
}

/**
 * Counts the chosen dead letters, and describes the latest. Secrets are redacted as in the log.
 *
 * @param most How many are described.
 */
export async function listLetters(
  deadLetters: DeadLetters | undefined,
  most = 100,
  choice: LetterChoice = {},
): Promise<LetterList> {
  const latest: ListedLetter[] = [];
  const counts = new Map<string, number>();
  for await (const letter of deadLetters ?? []) {
    if (!isChosen(letter, choice)) continue;
    const { message, topic, queue = "", reason, attempts, time } = letter;
    counts.set(topic, (counts.get(topic) ?? 0) + 1);
    const { id, body } = message;
    latest.push({
      id,
      uniqueId: uniqueIdOf(topic, message),
      letterId: letterIdOf(letter, choice),
      topic,
      queue,
      reason: shortened(reason),
      attempts,
      time,
      event: excerptOf(body),
    });
    if (latest.length > most) latest.shift();
  }
  return { latest, topics: [...counts].map(([topic, count]) => ({ topic, count })) };
}

/**
 * Delivers dead letters again. One that cannot be delivered stays, and the others go on.
 *
 * @throws {MuonError} If the broker cannot be reached.
 */
export async function redriveLetters(
  deadLetters: DeadLetters | undefined,
  choice: LetterChoice,
): Promise<Redriven> {
  let [again, skipped] = [0, 0];
  const letters: NonNullable<Redriven["letters"]>[number][] = [];
  const notRemoved: NonNullable<Redriven["notRemoved"]>[number][] = [];
  for (const letter of await chosen(deadLetters, choice)) {
    try {
      await deadLetters!.redrive(letter);
      again++;
    } catch (thrown) {
      const { status, detail } = MuonError.from(thrown);
      if (status === "unavailable" || status === "deadline_exceeded") throw thrown;
      const { message, topic, queue = "" } = letter;
      const about = {
        id: message.id,
        ...LETTER_KEYS.has(letter) && { letterId: letterIdOf(letter, choice) },
        reason: shortened(detail),
      };
      if (thrown instanceof LetterNotRemoved) {
        again++;
        notRemoved.push(about);
      } else if (skipped++ < NAMED) letters.push({ ...about, topic, queue });
    }
  }
  return { again, ...skipped > 0 && { skipped, letters }, ...notRemoved.length > 0 && { notRemoved } };
}

/** Deletes dead letters, and returns their number. */
export async function removeLetters(
  deadLetters: DeadLetters | undefined,
  choice: LetterChoice,
): Promise<number> {
  let removed = 0;
  for (const letter of await chosen(deadLetters, choice)) if (await deadLetters!.remove(letter)) removed++;
  return removed;
}

/** Chooses first: an event that fails again becomes a new dead letter. */
async function chosen(
  deadLetters: DeadLetters | undefined,
  choice: LetterChoice,
): Promise<readonly DeadLetter[]> {
  const letters: DeadLetter[] = [];
  for await (const letter of deadLetters ?? []) if (isChosen(letter, choice)) letters.push(letter);
  return letters;
}

function isChosen(letter: DeadLetter, choice: LetterChoice): boolean {
  const { topic, queue = "", message } = letter;
  const { id = "all" } = choice;
  if ((choice.topic ?? topic) !== topic || (choice.queue ?? queue) !== queue) return false;
  const hasId = id === "all" || id === message.id || id === letterIdOf(letter, choice) ||
    id === uniqueIdOf(topic, message);
  return hasId && (choice.admits?.(letter) ?? true);
}

/** A store may give the key of a deleted letter to a later letter, and a program's own store tells no key. */
function letterIdOf(letter: DeadLetter, { keeper }: LetterChoice): string {
  const { topic, queue, message, time } = letter;
  const parts = [keeper, LETTER_KEYS.get(letter), topic, queue, uniqueIdOf(topic, message), time];
  return fnv1a64(utf8(JSON.stringify(parts)));
}

/** Returns the beginning of an event as text without its secrets, or its size. */
export function excerptOf(body: Uint8Array): string {
  try {
    return shortened(text(body));
  } catch {
    return `${body.length} bytes`;
  }
}

function shortened(whole: string): string {
  return redact(whole).slice(0, LONGEST).toWellFormed();
}
