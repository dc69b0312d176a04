/**
 * Compound indexes, which cover several fields: their names, and the plans by which they serve a query.
 *
 * A compound index sorts by its fields and then by key. Rows that are equal in all fields but the last are therefore
 * adjacent, in the order of a query that sorts by the last field.
 *
 * @module
 */

import type { DbCondition, DbFilter, DbQuery, DbValue } from "../db.ts";
import { compareDbValues } from "./memory_search.ts";
import { isFieldName } from "../names.ts";

/**
 * The maximum number of ranges that a query reads in one index. Each combination of the values in the query's lists is
 * one range.
 */
const MAX_RANGES = 2_048;

/** A range of consecutive entries in an index, in the direction of reading. */
export interface IndexRange {
  /** The values that the entries have in all fields but the last. */
  readonly equal: readonly DbValue[];
  /** The value of the last field at which the range begins, or `undefined` to begin at the first entry. */
  readonly first: DbValue | undefined;
  /** Among the entries with the value `first`, only those beyond this key belong to the range. @default {all} */
  readonly afterKey?: string | undefined;
  /** The value of the last field at which the range ends, or `undefined` to end at the last entry. */
  readonly last: DbValue | undefined;
}

/** A plan for running a query with one compound index. */
export interface IndexPlan {
  /** The fields of the index. */
  readonly fields: readonly string[];
  /** The index ranges that may contain matching rows. No row is in two ranges. */
  readonly ranges: readonly IndexRange[];
  /** Whether each range has its rows in the order of the query, and begins after the query's cursor. */
  readonly isOrdered: boolean;
  /** Whether the ranges are read backwards. */
  readonly descending: boolean;
  /** The remaining conditions, which the ranges do not enforce, so that each row must be tested for them. */
  readonly rest: readonly DbCondition[];
}

/** The limitations of a store's indexes, which a plan must respect. */
export interface IndexPlanOptions {
  /** Whether the index stores this value of its last field in full, and not truncated. @default {always} */
  readonly isWhole?: ((value: DbValue) => boolean) | undefined;
  /** Whether a plan may rely on the order of the index. @default {true} */
  readonly mayOrder?: boolean;
}

type Search = Omit<DbFilter, "table"> & Partial<DbQuery>;
type EqualityCondition = Extract<DbCondition, { readonly in: unknown }>;

/** Whether a value is a list of two or three different field names, as a compound index needs. */
export function isCompoundFieldList(fields: unknown): fields is readonly string[] {
  return Array.isArray(fields) && fields.length >= 2 && fields.length <= 3 &&
    [...fields].every(isFieldName) &&
    new Set(fields).size === fields.length;
}

/** Parses the name of a compound index, such as `customer,at`, into its fields. Returns `undefined` for any other value. */
export function compoundFieldsOf(index: unknown): readonly string[] | undefined {
  const fields = typeof index === "string" ? index.split(",") : undefined;
  return isCompoundFieldList(fields) ? fields : undefined;
}

/**
 * Returns the indexes that a store needs for a declared compound index. An index of three fields also needs an index of
 * its first two: a query that sorts by the second field breaks ties by key, and not by the third field.
 */
export function storedIndexesOf(fields: readonly string[]): (readonly string[])[] {
  return fields.length === 3 ? [fields.slice(0, 2), fields] : [fields];
}

/**
 * Returns the useful plans for a search with these indexes. Plans in the order of the query come first, and then those
 * that enforce the most conditions. Only the data can tell which plan reads the fewest rows. A search without a `limit`
 * is a count.
 */
export function indexPlansFor(
  indexes: Iterable<readonly string[]>,
  search: Search,
  options: IndexPlanOptions = {},
): IndexPlan[] {
  const plans = Array.from(indexes, (fields) => planOf(fields, search, options))
    .filter((plan) => plan !== undefined)
    .sort((a, b) =>
      Number(b.isOrdered) - Number(a.isOrdered) || a.rest.length - b.rest.length ||
      compareDbValues(a.fields.join(), b.fields.join())
    );
  // Drop a plan if an earlier plan enforces all conditions that it enforces, because the earlier plan never reads more
  // rows.
  return plans.filter(({ rest }, index) =>
    !plans.slice(0, index).some((earlier) => earlier.rest.every((condition) => rest.includes(condition)))
  );
}

/** Returns the conditions that no plan enforces. Only for those can a single-field index read fewer rows. */
export function conditionsNotEnforcedBy(
  plans: readonly IndexPlan[],
  where: readonly DbCondition[],
): DbCondition[] {
  return where.filter((condition) => plans.every(({ rest }) => rest.includes(condition)));
}

/** Whether a plan yields exactly the rows of a query, and in the query's order. The order does not matter for a count. */
export function isExactPlan(plan: IndexPlan | undefined, { has, limit }: Search): plan is IndexPlan {
  return plan?.rest.length === 0 && !has?.length && (plan.isOrdered || limit === undefined);
}

function planOf(
  fields: readonly string[],
  { where, order, after, limit }: Search,
  { isWhole = () => true, mayOrder = true }: IndexPlanOptions,
): IndexPlan | undefined {
  const lastField = fields.at(-1)!;
  const usedConditions: DbCondition[] = [];
  let combinations: DbValue[][] = [[]];
  for (const field of fields.slice(0, -1)) {
    const equality = where.find((condition): condition is EqualityCondition =>
      condition.field === field && "in" in condition
    );
    if (equality === undefined || combinations.length * equality.in.length > MAX_RANGES) return undefined;
    usedConditions.push(equality);
    combinations = combinations.flatMap((values) =>
      [...new Set(equality.in)].map((value) => [...values, value])
    );
  }
  const lastFieldCondition = where.find((condition) =>
    condition.field === lastField &&
    ("in" in condition
      ? combinations.length * condition.in.length <= MAX_RANGES && condition.in.every(isWhole)
      : isWhole(condition.from) && isWhole(condition.to ?? null))
  );
  const isOrdered = mayOrder && limit !== undefined &&
    (order === undefined
      ? lastFieldCondition !== undefined && "in" in lastFieldCondition
      : order.field === lastField && isWhole(after?.value ?? null));
  const isDescending = isOrdered && order?.descending === true;
  const lastFieldRanges = lastFieldRangesOf(lastFieldCondition, isDescending).flatMap((range) => {
    if (!isOrdered || after === undefined) return range;
    return order === undefined ? { ...range, afterKey: after.key } : restOfRange(range, after, isDescending);
  });
  return {
    fields,
    ranges: combinations.flatMap((equal) => lastFieldRanges.map((range) => ({ equal, ...range }))),
    isOrdered,
    descending: isDescending,
    rest: where.filter((condition) =>
      condition !== lastFieldCondition && !usedConditions.includes(condition)
    ),
  };
}

/** The bounds of an index range in the last field. */
type LastFieldRange = Omit<IndexRange, "equal">;

function lastFieldRangesOf(condition: DbCondition | undefined, descending: boolean): LastFieldRange[] {
  if (condition !== undefined && "in" in condition) {
    return [...new Set(condition.in)].map((value) => ({ first: value, last: value }));
  }
  const { from, to } = (condition ?? {}) as Partial<Exclude<DbCondition, { readonly in: unknown }>>;
  return [descending ? { first: to, last: from } : { first: from, last: to }];
}

/** Returns the part of a range that follows a cursor position: one range, or none. */
function restOfRange(
  range: LastFieldRange,
  { key, value }: NonNullable<DbQuery["after"]>,
  descending: boolean,
): LastFieldRange[] {
  /**
   * Compares the position with `other` in the direction of reading. The result is above 0 if the position comes after
   * `other`.
   */
  const comparePositionTo = (other: DbValue): number =>
    descending ? compareDbValues(other, value) : compareDbValues(value, other);
  if (range.last !== undefined && comparePositionTo(range.last) > 0) return [];
  if (range.first !== undefined && comparePositionTo(range.first) < 0) return [range];
  return [{ first: value, afterKey: key, last: range.last }];
}
