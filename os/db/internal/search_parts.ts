/**
 * Splits a query on fields with defaults into parts that a store can serve from its indexes: one for the rows that have
 * a field, and one for those that lack it.
 *
 * @module
 */

import type { DbCondition, DbFilter, DbValue } from "../../store/db.ts";
import { matchesCondition, toDbValue } from "../../store/search.ts";
import type { FieldDefault } from "./field_defaults.ts";

/** The maximum number of fields by which a query is split, apart from that of its order. Each doubles the parts. */
const MAX_SPLIT_FIELDS = 3;

/** One query of the store. */
export interface SearchPart extends Pick<DbFilter, "where" | "has"> {
  /** Whether the part is for rows that lack a field. */
  readonly isForMissing?: boolean;
  /** Whether the store may also return rows that do not match, so that each must be tested. */
  readonly needsTest?: boolean;
  /** The value by which the rows sort, if they lack the field of the order. */
  readonly sortValue?: DbValue;
}

/** Options of {@link searchPartsOf}. */
export interface SearchPartOptions {
  /** The defaults of the query's fields. */
  readonly defaults: ReadonlyMap<string, FieldDefault>;
  /** The field of the order, and the value at which the rows with its default sort. @default {it has no default} */
  readonly sorted?: { readonly field: string; readonly value: DbValue } | undefined;
  /** Whether a condition for equal values is faster in two parts than with a longer list of values. */
  readonly prefersSplit: (field: string) => boolean;
  /** Whether the rows of several parts can be merged. */
  readonly canMerge: boolean;
}

/** Returns the parts of a query. A row that matches is in exactly one of them, once their tests are applied. */
export function searchPartsOf(
  { where, has = [] }: DbFilter,
  { defaults, sorted, prefersSplit, canMerge }: SearchPartOptions,
): SearchPart[] {
  // A store sees every list as `null`, so no index has the rows that lack a list.
  const storedItems = has.filter(({ field, item }) =>
    !defaults.get(field)?.values.some((list) => Array.isArray(list) && list.map(toDbValue).includes(item))
  );
  let parts: SearchPart[] = [{
    where: where.filter(({ field }) => !defaults.has(field)),
    has: storedItems.length === 0 ? undefined : storedItems,
    needsTest: storedItems.length < has.length,
  }];
  let splitsLeft = canMerge ? MAX_SPLIT_FIELDS : 0;
  for (const [field, { values, isCertain }] of defaults) {
    const conditions = where.filter((condition) => condition.field === field);
    const isSorted = sorted?.field === field;
    if (conditions.length === 0 && !isSorted) continue;
    const matches = (value: DbValue): boolean =>
      conditions.every((condition) => matchesCondition(value, condition));
    const [hasDefault, hasNull] = [values.map(toDbValue).some(matches), !isCertain && matches(null)];
    const present = conditions.map(withoutNull);
    const missing: SearchPart = { where: [{ field, in: [null] }], isForMissing: true, needsTest: !isCertain };
    const isList = conditions.every((condition) => "in" in condition);
    let choices: SearchPart[];
    if (!hasDefault && !hasNull) choices = [{ where: present }];
    else if (isSorted) {
      const sortValues = [...hasDefault ? [sorted.value] : [], ...hasNull ? [null] : []];
      choices = [...sortValues.map((sortValue) => ({ ...missing, sortValue })), { where: present }];
    } else if ((!isList || !isCertain || prefersSplit(field)) && splitsLeft-- > 0) {
      choices = [missing, { where: present }];
    } else choices = [isList ? { ...missing, where: present.map(withNull) } : { where: [], needsTest: true }];
    parts = parts.flatMap((part) => choices.map((choice) => combine(part, choice)));
  }
  return parts.filter((part) => parts.length === 1 || !part.where.some(isEmptyList));
}

function combine(part: SearchPart, choice: SearchPart): SearchPart {
  return {
    ...part,
    ...choice,
    where: [...part.where, ...choice.where],
    needsTest: Boolean(part.needsTest || choice.needsTest),
  };
}

function withoutNull(condition: DbCondition): DbCondition {
  return "in" in condition ? { ...condition, in: condition.in.filter((value) => value !== null) } : condition;
}

function withNull(condition: DbCondition): DbCondition {
  return "in" in condition ? { ...condition, in: [...condition.in, null] } : condition;
}

function isEmptyList(condition: DbCondition): boolean {
  return "in" in condition && condition.in.length === 0;
}
