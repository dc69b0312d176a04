/**
 * Lists, redelivers and deletes dead letters. This implements `muon events`, and the endpoints that the command calls.
 *
 * @module
 */

import type { DeadLetter, DeadLetters } from "../../broker/broker.ts";
import { LETTER_KEYS, LetterNotRemoved, uniqueIdOf } from "../../broker/rules.ts";
import { MuonError } from "../../base/model/errors.ts";
import type {
  CountedLetters,
  LetterList,
  LetterQuery,
  ListedDeadLetter,
  Redriven,
} from "../../base/model/event.ts";
import { redact } from "../../base/log/redact.ts";
import { text, utf8 } from "../../base/util/bytes.ts";
import { fnv1a64 } from "../../base/util/fnv.ts";

/**
 * How many characters of an event or a reason are `shown` in a list, and how many are `searched` for secrets. Searching
 * megabytes would block the process for seconds.
 */
const EXCERPT_LIMITS = { shown: 2_000, searched: 32_000 };
/** The same limits for a single event that is read whole. */
const WHOLE_EVENT_LIMITS = { shown: 500_000, searched: 500_000 };
/** Ends a URL's password, a JSON string and a JSON pair, so that a secret which the cut leaves open is still found. */
const SECRET_ENDINGS = '@"]';
/** The maximum number of skipped dead letters that the result of a redelivery lists. */
const MAX_LISTED_SKIPPED = 100;
/** The maximum number of dead letters that a list holds with their bodies. */
const MAX_HELD_BODIES = 100;

type TextLimits = Readonly<Record<"shown" | "searched", number>>;

/** A filter that selects dead letters from a store. */
export interface DeadLetterFilter extends LetterQuery {
  /**
   * Identifies the process whose memory holds the dead letters, so that their ids differ from the ids in other
   * processes. @default {all processes share the store}
   */
  readonly holderId?: string | undefined;
  /**
   * An additional predicate, which is applied last. Dead letters for which it returns `false` are left out.
   * @default {nothing more is left out}
   */
  readonly admits?: ((deadLetter: DeadLetter) => boolean) | undefined;
}

/**
 * Counts the dead letters that match a filter, and describes the latest of them. Secrets are redacted as in the log.
 *
 * @param limit The maximum number of dead letters to describe.
 */
export async function listDeadLetters(
  deadLetters: DeadLetters | undefined,
  limit = 100,
  filter: DeadLetterFilter = {},
): Promise<LetterList> {
  const latestDeadLetters: (DeadLetter | ListedDeadLetter)[] = [];
  const counts = new Map<string, number>();
  for await (const deadLetter of deadLetters ?? []) {
    if (!matchesFilter(deadLetter, filter)) continue;
    counts.set(deadLetter.topic, (counts.get(deadLetter.topic) ?? 0) + 1);
    // Describe a short list at the end, because redacting is slow. A long list must not hold its bodies until then.
    latestDeadLetters.push(limit > MAX_HELD_BODIES ? describe(deadLetter, filter) : deadLetter);
    if (latestDeadLetters.length > limit) latestDeadLetters.shift();
  }
  const limits = filter.whole && limit === 1 ? WHOLE_EVENT_LIMITS : EXCERPT_LIMITS;
  return {
    latest: latestDeadLetters.map((latest) =>
      "message" in latest ? describe(latest, filter, limits) : latest
    ),
    topics: [...counts].map(([topic, count]) => ({ topic, count })),
  };
}

/** Counts the dead letters that match a filter. */
export async function countDeadLetters(
  deadLetters: DeadLetters | undefined,
  filter: DeadLetterFilter,
): Promise<CountedLetters> {
  let [count, newest] = [0, 0];
  for await (const deadLetter of deadLetters ?? []) {
    if (!matchesFilter(deadLetter, filter)) continue;
    count++;
    if (deadLetter.time > newest) newest = deadLetter.time;
  }
  return { count, newest };
}

/**
 * Redelivers the dead letters that match a filter. A dead letter that cannot be redelivered stays in the store, and the
 * remaining dead letters are still tried.
 *
 * @throws {MuonError} If the broker cannot be reached.
 */
export async function redriveDeadLetters(
  deadLetters: DeadLetters | undefined,
  filter: DeadLetterFilter,
): Promise<Redriven> {
  let [redeliveredCount, skippedCount] = [0, 0];
  const skippedLetters: NonNullable<Redriven["letters"]>[number][] = [];
  const notRemoved: NonNullable<Redriven["notRemoved"]>[number][] = [];
  for await (const deadLetter of eachCounted(deadLetters, filter)) {
    try {
      await deadLetters!.redrive(deadLetter, { force: filter.force });
      redeliveredCount++;
    } catch (thrown) {
      const { status, detail } = MuonError.from(thrown);
      if (status === "unavailable" || status === "deadline_exceeded") throw thrown;
      const { message, topic, queue = "" } = deadLetter;
      const summary = {
        id: message.id,
        ...LETTER_KEYS.has(deadLetter) && { letterId: deadLetterIdOf(deadLetter, filter) },
        reason: redactAndShorten(detail),
      };
      if (thrown instanceof LetterNotRemoved) {
        redeliveredCount++;
        notRemoved.push(summary);
      } else if (skippedCount++ < MAX_LISTED_SKIPPED) skippedLetters.push({ ...summary, topic, queue });
    }
  }
  return {
    again: redeliveredCount,
    ...skippedCount > 0 && { skipped: skippedCount, letters: skippedLetters },
    ...notRemoved.length > 0 && { notRemoved },
  };
}

/** Deletes the dead letters that match a filter, and returns their number. */
export async function removeDeadLetters(
  deadLetters: DeadLetters | undefined,
  filter: DeadLetterFilter,
): Promise<number> {
  let removedCount = 0;
  for await (const deadLetter of eachCounted(deadLetters, filter)) {
    if (await deadLetters!.remove(deadLetter)) removedCount++;
  }
  return removedCount;
}

/**
 * Yields the dead letters that a change applies to, one at a time, so that memory stays level. They are counted first,
 * because an event that fails again becomes a new dead letter, which the iteration would find.
 */
async function* eachCounted(
  deadLetters: DeadLetters | undefined,
  filter: DeadLetterFilter,
): AsyncGenerator<DeadLetter, void> {
  const { count, newest } = filter.counted ?? await countDeadLetters(deadLetters, filter);
  let remainingCount = count;
  for await (const deadLetter of count > 0 ? deadLetters ?? [] : []) {
    if (deadLetter.time > newest || !matchesFilter(deadLetter, filter)) continue;
    yield deadLetter;
    if (--remainingCount <= 0) return;
  }
}

function describe(
  deadLetter: DeadLetter,
  filter: DeadLetterFilter,
  limits = EXCERPT_LIMITS,
): ListedDeadLetter {
  const { message, topic, queue = "", reason, attempts, time } = deadLetter;
  return {
    id: message.id,
    uniqueId: uniqueIdOf(topic, message),
    letterId: deadLetterIdOf(deadLetter, filter),
    topic,
    queue,
    reason: redactAndShorten(reason),
    attempts,
    time,
    event: excerptOf(message.body, limits),
  };
}

function matchesFilter(deadLetter: DeadLetter, filter: DeadLetterFilter): boolean {
  const { topic, queue = "", message } = deadLetter;
  const { id = "all" } = filter;
  if ((filter.topic ?? topic) !== topic || (filter.queue ?? queue) !== queue) return false;
  const hasId = id === "all" || id === message.id || id === deadLetterIdOf(deadLetter, filter) ||
    id === uniqueIdOf(topic, message);
  return hasId && (filter.admits?.(deadLetter) ?? true);
}

/**
 * Returns a unique id for a dead letter, as a hash of several fields. The store's key alone is not enough: a store may
 * reuse the key of a deleted dead letter, and a custom store provides no key.
 */
function deadLetterIdOf(deadLetter: DeadLetter, { holderId: keeper }: DeadLetterFilter): string {
  const { topic, queue, message, time } = deadLetter;
  const idFields = [keeper, LETTER_KEYS.get(deadLetter), topic, queue, uniqueIdOf(topic, message), time];
  return fnv1a64(utf8(JSON.stringify(idFields)));
}

/**
 * Returns the beginning of an event's body as text, with secrets redacted. If the body is not text, returns its size
 * instead.
 */
export function excerptOf(body: Uint8Array, limits: TextLimits = EXCERPT_LIMITS): string {
  try {
    return redactAndShorten(text(body), limits);
  } catch {
    return `${body.length} bytes`;
  }
}

/** Returns the beginning of a text, with secrets redacted. */
export function redactAndShorten(fullText: string, { shown, searched }: TextLimits = EXCERPT_LIMITS): string {
  const isCut = fullText.length > searched;
  const redacted = isCut
    ? redact(fullText.slice(0, searched) + SECRET_ENDINGS).slice(0, -SECRET_ENDINGS.length)
    : redact(fullText);
  return (isCut || redacted.length > shown ? `${redacted.slice(0, shown - 1)}…` : redacted)
    .toWellFormed();
}
