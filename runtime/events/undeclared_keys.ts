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

const MESSAGE = "an event has keys that the schema of its topic lacks, and they are sent to the broker; " +
  "remove them from the event, or add them to the schema";

/** Compares an event with what its topic's schema has returned for it, and warns once for each topic. */
export function warnOfUndeclaredKeys(
  { topic, event, parsed }: { readonly topic: string; readonly event: unknown; readonly parsed: unknown },
  log: Logger,
): void {
  // The counts belong to the log, because on the edge each request has a new mesh, and all requests share one log.
  const counts = sharedBy(log, "compared events", () => new Map<string, number>());
  const count = counts.get(topic) ?? (counts.size < MAX_TOPICS ? 0 : COMPARED_EVENTS);
  if (count >= COMPARED_EVENTS) return;
  const dropped = new Set<string>();
  const hasUndeclaredKeys = isOnlyStripped(event, parsed, { path: [], dropped }) && dropped.size > 0;
  counts.set(topic, hasUndeclaredKeys ? COMPARED_EVENTS : count + 1);
  if (hasUndeclaredKeys) log.warn(MESSAGE, { topic, keys: [...dropped].slice(0, MAX_KEYS).join(", ") });
}

/**
 * Whether `parsed` is `given` without some keys. Adds the paths of those keys to `dropped`, with `*` for any index. Any other
 * difference shows a transform, which may have read a key that is missing in its result.
 */
function isOnlyStripped(
  given: unknown,
  parsed: unknown,
  { path, dropped }: { readonly path: readonly string[]; readonly dropped: Set<string> },
): boolean {
  if (Object.is(given, parsed)) return true;
  if (given instanceof Date && parsed instanceof Date) return given.getTime() === parsed.getTime();
  const [before, after] = [fieldsOf(given), fieldsOf(parsed)];
  if (before === undefined || after === undefined || path.length > LIMITS.maxDepth) return false;
  const isList = Array.isArray(given);
  if (isList !== Array.isArray(parsed) || (isList && before.size !== after.size)) return false;
  for (const key of before.keys()) if (!after.has(key)) dropped.add([...path, key].join("."));
  return [...after].every(([key, value]) =>
    before.has(key) &&
    isOnlyStripped(before.get(key), value, { path: [...path, isList ? "*" : key], dropped })
  );
}

/**
 * Returns the fields that a codec sends of an object or an array. Returns `undefined` for any other value, and for an object
 * with `toJSON` or a getter, because the comparison must run none of the program's functions.
 */
function fieldsOf(value: unknown): Map<string, unknown> | undefined {
  if (typeof value !== "object" || value === null || "toJSON" in value) return undefined;
  if (Symbol.iterator in value && !Array.isArray(value)) return undefined;
  const properties = Object.entries(Object.getOwnPropertyDescriptors(value)).filter(([, { enumerable }]) =>
    enumerable
  );
  if (properties.some(([, { get }]) => get !== undefined)) return undefined;
  return new Map(properties.flatMap(([key, { value }]) => value === undefined ? [] : [[key, value]]));
}
