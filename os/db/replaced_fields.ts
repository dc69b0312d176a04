/**
 * Counts the stored values that a rewrite replaces, by field.
 *
 * @module
 */

import { isContainer } from "../kv/stored_value.ts";

/** Number of fields that are counted by name. The names in a record may differ in each value. */
const MAX_FIELDS = 1_000;

/** Counts each top-level field of a stored value of which the new value changes or removes a part. */
export function countReplaced(counts: Map<string, number>, stored: unknown, next: unknown): void {
  const hasFields = [stored, next].every((value) => isContainer(value) && !Array.isArray(value));
  const [before, after] = [stored, next].map((value) => hasFields ? Object(value) : { "(value)": value });
  for (const field of Object.keys(before)) {
    if (keepsField(before, after, field)) continue;
    const name = counts.has(field) || counts.size < MAX_FIELDS ? field : "(others)";
    counts.set(name, (counts.get(name) ?? 0) + 1);
  }
}

type Fields = Readonly<Record<string, unknown>>;

function keepsField(before: Fields, after: Fields, field: string): boolean {
  const [stored, next] = [before[field], Object.hasOwn(after, field) ? after[field] : undefined];
  if (!isContainer(stored) || !isContainer(next)) return stored === next;
  return Array.isArray(stored) === Array.isArray(next) &&
    Object.keys(stored).every((name) => keepsField(stored, next, name));
}
