/**
 * Searches entries in memory. The stores that use SQL must return the same results.
 *
 * @module
 */

import { looseText } from "../../../runtime/base/util/bytes.ts";
import { byUtf8, type KvEntry } from "../kv.ts";
import type { DbCondition, DbItem, DbQuery, DbValue } from "../db.ts";

/** Returns the value of a field in an entry, converted to a {@link DbValue} for comparisons. */
export function fieldValueOf({ value }: Pick<KvEntry, "value">, field: string): DbValue {
  return toDbValue(parseRow(value)?.[field]);
}

/** Parses a stored value as a row. Returns `undefined` if it is not a JSON object. */
export function parseRow(value: Uint8Array): Readonly<Record<string, unknown>> | undefined {
  try {
    const row = JSON.parse(looseText(value));
    return typeof row === "object" && !Array.isArray(row) ? row ?? undefined : undefined;
  } catch {
    return undefined;
  }
}

/** Converts a JSON value to the {@link DbValue} by which stores compare it. */
export function toDbValue(part: unknown): DbValue {
  if (typeof part === "boolean") return Number(part);
  return typeof part === "number" || typeof part === "string" ? part : null;
}

/** Returns the entries that match a query, in the query's order. */
export function searchEntries(
  entries: readonly KvEntry[],
  { where, has, order, after, offset = 0, limit }: DbQuery,
): KvEntry[] {
  type Position = NonNullable<DbQuery["after"]>;
  const direction = order?.descending ? -1 : 1;
  const byOrder = (a: Position, b: Position) =>
    direction * (compareDbValues(a.value, b.value) || byUtf8(a.key, b.key));
  return entries
    .filter((entry) =>
      where.every((condition) => matchesCondition(fieldValueOf(entry, condition.field), condition))
    )
    .filter((entry) => hasItems(entry, has))
    .map((entry) => ({
      entry,
      key: entry.key,
      value: order === undefined ? null : fieldValueOf(entry, order.field),
    }))
    .filter((position) => after === undefined || byOrder(position, after) > 0)
    .sort(byOrder)
    .slice(offset, offset + limit)
    .map(({ entry }) => entry);
}

/** Whether the list fields of an entry contain all the given items. */
export function hasItems({ value }: KvEntry, items: readonly DbItem[] = []): boolean {
  return items.every(({ field, item }) => {
    const list = parseRow(value)?.[field];
    return Array.isArray(list) && list.some((part) => toDbValue(part) === item);
  });
}

/** Whether a value meets a condition. */
export function matchesCondition(value: DbValue, condition: DbCondition): boolean {
  if ("in" in condition) return condition.in.includes(value);
  const { from, to = value } = condition;
  return compareDbValues(from, value) <= 0 && compareDbValues(value, to) <= 0;
}

/** Compares two values in the sort order of stores: `null`, then numbers, then strings. */
export function compareDbValues(a: DbValue, b: DbValue): number {
  if (typeof a === "string" && typeof b === "string") return byUtf8(a, b);
  return a === b ? 0 : sortRankOf(a) - sortRankOf(b);
}

/** Returns a number that sorts as the value does. All strings get the same number. */
export function sortRankOf(value: DbValue): number {
  return typeof value === "string" ? Infinity : value ?? -Infinity;
}
