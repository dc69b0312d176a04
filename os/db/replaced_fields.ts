/**
 * Counts the stored values that a rewrite replaces, by field.
 *
 * @module
 */

import { isPlainObjectOrArray } from "../kv/stored_value.ts";

/**
 * The maximum number of fields that are counted by name. The limit is needed because, in a record type, each value may
 * have different field names.
 */
const MAX_COUNTED_FIELDS = 1_000;

/** Increments the count of each top-level field in which the new value changes or removes something of the stored value. */
export function countReplacedFields(counts: Map<string, number>, stored: unknown, next: unknown): void {
  const hasFields = [stored, next].every((value) => isPlainObjectOrArray(value) && !Array.isArray(value));
  const [before, after] = [stored, next].map((value) => hasFields ? Object(value) : { "(value)": value });
  for (const field of Object.keys(before)) {
    if (preservesField(before, after, field)) continue;
    const name = counts.has(field) || counts.size < MAX_COUNTED_FIELDS ? field : "(others)";
    counts.set(name, (counts.get(name) ?? 0) + 1);
  }
}

type Fields = Readonly<Record<string, unknown>>;

function preservesField(before: Fields, after: Fields, field: string): boolean {
  const [stored, next] = [before[field], Object.hasOwn(after, field) ? after[field] : undefined];
  if (!isPlainObjectOrArray(stored) || !isPlainObjectOrArray(next)) return stored === next;
  return Array.isArray(stored) === Array.isArray(next) &&
    Object.keys(stored).every((name) => preservesField(stored, next, name));
}
