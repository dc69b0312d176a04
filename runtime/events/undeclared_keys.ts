/**
 * Warns if an event has keys that the schema of its topic lacks. The publisher sends the original event, so such keys reach the
 * broker. A subscriber's schema then drops them, so no test shows that a password's hash has left the service.
 *
 * @module
 */

import { LIMITS } from "../model/policy.ts";
import type { Logger } from "../system/log.ts";
import { sharedBy } from "../util/shared.ts";

/** How many of a topic's first events are compared. Later events cost only a lookup. */
const COMPARED_EVENTS = 10;
/** The events of further topics are not compared, because a program may make up the names of its topics. */
const MAX_TOPICS = 1_000;
/** How many keys a warning names. */
const MAX_KEYS = 20;

/** Stands for the value of a getter. The comparison must run none of the program's functions. */
const UNREAD_GETTER_VALUE = {};

const UNDECLARED_KEYS_WARNING =
  "an event has keys that the schema of its topic lacks, and they are sent to the broker; " +
  "remove them from the event, or add them to the schema";

/** Compares an event with what its topic's schema has returned for it, and warns once for each topic. */
export function warnOfUndeclaredKeys(
  { topic, event, parsed }: { readonly topic: string; readonly event: unknown; readonly parsed: unknown },
  log: Logger,
): void {
  // The counts belong to the log, because on the edge each request has a new mesh, and all requests share one log.
  const comparedCountsByTopic = sharedBy(log, "compared events", () => new Map<string, number>());
  const comparedCount = comparedCountsByTopic.get(topic) ??
    (comparedCountsByTopic.size < MAX_TOPICS ? 0 : COMPARED_EVENTS);
  if (comparedCount >= COMPARED_EVENTS) return;
  const droppedKeys = new Set<string>();
  const hasUndeclaredKeys = isOnlyStripped(event, parsed, { depth: 0, dropped: droppedKeys }) &&
    droppedKeys.size > 0;
  comparedCountsByTopic.set(topic, hasUndeclaredKeys ? COMPARED_EVENTS : comparedCount + 1);
  if (hasUndeclaredKeys) {
    log.warn(UNDECLARED_KEYS_WARNING, { topic, keys: [...droppedKeys].slice(0, MAX_KEYS).join(", ") });
  }
}

/**
 * Whether `parsed` is `given` without some keys, and adds those keys to `dropped`. Any other difference shows a transform,
 * which may have read a key that is missing in its result. A key gets no path, because the keys of a record are the users' data.
 */
function isOnlyStripped(
  given: unknown,
  parsed: unknown,
  { depth, dropped }: { readonly depth: number; readonly dropped: Set<string> },
): boolean {
  if (Object.is(given, parsed) || given === UNREAD_GETTER_VALUE) return true;
  if (given instanceof Date && parsed instanceof Date) return given.getTime() === parsed.getTime();
  const [givenFields, parsedFields] = [fieldsOf(given), fieldsOf(parsed)];
  if (givenFields === undefined || parsedFields === undefined || depth > LIMITS.maxDepth) return false;
  const isList = Array.isArray(given);
  if (isList !== Array.isArray(parsed) || (isList && givenFields.size !== parsedFields.size)) return false;
  for (const [key, value] of givenFields) if (value !== undefined && !parsedFields.has(key)) dropped.add(key);
  return [...parsedFields].every(([key, value]) =>
    isOnlyStripped(givenFields.get(key), value, { depth: depth + 1, dropped })
  );
}

/** Returns the fields that a codec sends of an object or an array; `undefined` for other values, and if `toJSON` decides. */
function fieldsOf(value: unknown): Map<string, unknown> | undefined {
  if (typeof value !== "object" || value === null || "toJSON" in value) return undefined;
  if (Symbol.iterator in value && !Array.isArray(value)) return undefined;
  const properties = Object.entries(Object.getOwnPropertyDescriptors(value)).filter(([, { enumerable }]) =>
    enumerable
  );
  return new Map(
    properties.map(([key, { get, value }]) => [key, get === undefined ? value : UNREAD_GETTER_VALUE]),
  );
}
