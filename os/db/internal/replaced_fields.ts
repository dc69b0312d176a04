/**
 * Counts the stored values that a rewrite replaces, by field.
 *
 * @module
 */

import { isPlainObjectOrArray } from "../../kv/stored_value.ts";

/**
 * The maximum number of fields that are counted by name. The limit is needed because, in a record type, each value may
 * have different field names.
 */
const MAX_COUNTED_FIELDS = 1_000;

/** Increments the count of each top-level field in which the new value changes or removes something of the stored value. */
export function countReplacedFields(counts: Map<string, number>, stored: unknown, next: unknown): void {
  const hasFields = [stored, next].every((value) => isPlainObjectOrArray(value) && !Array.isArray(value));
  const [fieldsBefore, fieldsAfter] = [stored, next].map((value) =>
    hasFields ? Object(value) : { "(value)": value }
  );
  for (const field of Object.keys(fieldsBefore)) {
    if (preservesField(fieldsBefore, fieldsAfter, field)) continue;
    const name = counts.has(field) || counts.size < MAX_COUNTED_FIELDS ? field : "(others)";
    counts.set(name, (counts.get(name) ?? 0) + 1);
  }
}

type Fields = Readonly<Record<string, unknown>>;

function preservesField(before: Fields, after: Fields, field: string): boolean {
  const [storedValue, newValue] = [before[field], Object.hasOwn(after, field) ? after[field] : undefined];
  if (!isPlainObjectOrArray(storedValue) || !isPlainObjectOrArray(newValue)) return storedValue === newValue;
  return Array.isArray(storedValue) === Array.isArray(newValue) &&
    Object.keys(storedValue).every((name) => preservesField(storedValue, newValue, name));
}
