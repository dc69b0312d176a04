/**
 * Indexes of several fields: their names, and the ways in which they serve a query.
 *
 * Such an index sorts by its fields and then by key. So it has the rows with equal values of all fields but the last side by
 * side, in the order of a query that sorts by the last field.
 *
 * @module
 */

import type { DbCondition, DbFilter, DbQuery, DbValue } from "./db.ts";
import { compare } from "./memory_search.ts";
import { isField } from "./names.ts";

/**
 * Marks a store whose `Db.index` also takes several fields, as `customer,at`. A store that wraps another store loses the mark,
 * and gets an index for each field.
 */
export const COMPOUND_INDEXES: unique symbol = Symbol("compound indexes");

/** The most ranges that a query reads in one index. Each combination of the values of its lists is a range. */
const MAX_RANGES = 2_048;

/** Entries that follow each other in an index, in the direction of reading. */
export interface IndexRange {
  /** Their values of all fields but the last. */
  readonly equal: readonly DbValue[];
  /** The value of the last field at which the range begins; `undefined`: at the first entry. */
  readonly first: DbValue | undefined;
  /** Of the entries with the value `first`, only those beyond this key belong to the range. @default {all} */
  readonly afterKey?: string | undefined;
  /** The value of the last field with which the range ends; `undefined`: with the last entry. */
  readonly last: DbValue | undefined;
}

/** How an index serves a query. */
export interface IndexPlan {
  /** The fields of the index. */
  readonly fields: readonly string[];
  /** The entries that may match. No row is in two ranges. */
  readonly ranges: readonly IndexRange[];
  /** Whether each range has its rows in the order of the query, and begins after the query's cursor. */
  readonly isOrdered: boolean;
  /** Whether the ranges are read backwards. */
  readonly descending: boolean;
  /** The conditions that the ranges do not decide. */
  readonly rest: readonly DbCondition[];
}

/** What a store can ask of its indexes. */
export interface PlanOptions {
  /** Whether the index has the whole value of its last field. @default {it always has} */
  readonly isWhole?: ((value: DbValue) => boolean) | undefined;
  /** Whether the order of the index may be used. @default {true} */
  readonly mayOrder?: boolean;
}

type Search = Omit<DbFilter, "table"> & Partial<DbQuery>;
type Equality = Extract<DbCondition, { readonly in: unknown }>;

/** Whether a value lists the two or three different fields of an index. */
export function isCompound(fields: unknown): fields is readonly string[] {
  return Array.isArray(fields) && fields.length >= 2 && fields.length <= 3 && [...fields].every(isField) &&
    new Set(fields).size === fields.length;
}

/** Returns the fields of an index that is written as `customer,at`, or `undefined` for any other value. */
export function compoundOf(index: unknown): readonly string[] | undefined {
  const fields = typeof index === "string" ? index.split(",") : undefined;
  return isCompound(fields) ? fields : undefined;
}

/**
 * Returns the indexes that a store needs for a declared index. Rows with one value of the order are sorted by key, and not by
 * a third field. So an order by the second of three fields needs an index of the first two.
 */
export function storedIndexesOf(fields: readonly string[]): (readonly string[])[] {
  return fields.length === 3 ? [fields.slice(0, 2), fields] : [fields];
}

/**
 * Returns the useful ways through some indexes: those in the order of the query first, and then those that decide the most
 * conditions. Only the data can tell which is the shortest. Without a `limit`, the query counts.
 */
export function plansFor(
  indexes: Iterable<readonly string[]>,
  search: Search,
  options: PlanOptions = {},
): IndexPlan[] {
  const plans = Array.from(indexes, (fields) => planOf(fields, search, options))
    .filter((plan) => plan !== undefined)
    .sort((a, b) =>
      Number(b.isOrdered) - Number(a.isOrdered) || a.rest.length - b.rest.length ||
      compare(a.fields.join(), b.fields.join())
    );
  // An earlier plan that decides all conditions of a later plan never reads more rows.
  return plans.filter(({ rest }, at) =>
    !plans.slice(0, at).some((earlier) => earlier.rest.every((condition) => rest.includes(condition)))
  );
}

/** Returns the conditions that no plan decides. The index of a single field can be shorter only for those. */
export function undecidedBy(plans: readonly IndexPlan[], where: readonly DbCondition[]): DbCondition[] {
  return where.filter((condition) => plans.every(({ rest }) => rest.includes(condition)));
}

/** Whether a plan has just the rows of a query, and has them in their order unless the query counts. */
export function isExact(plan: IndexPlan | undefined, { has, limit }: Search): plan is IndexPlan {
  return plan?.rest.length === 0 && !has?.length && (plan.isOrdered || limit === undefined);
}

function planOf(
  fields: readonly string[],
  { where, order, after, limit }: Search,
  { isWhole = () => true, mayOrder = true }: PlanOptions,
): IndexPlan | undefined {
  const lastField = fields.at(-1)!;
  const used: DbCondition[] = [];
  let combinations: DbValue[][] = [[]];
  for (const field of fields.slice(0, -1)) {
    const equality = where.find((condition): condition is Equality =>
      condition.field === field && "in" in condition
    );
    if (equality === undefined || combinations.length * equality.in.length > MAX_RANGES) return undefined;
    used.push(equality);
    combinations = combinations.flatMap((values) => [...new Set(equality.in)].map((one) => [...values, one]));
  }
  const onLast = where.find((condition) =>
    condition.field === lastField &&
    ("in" in condition
      ? combinations.length * condition.in.length <= MAX_RANGES && condition.in.every(isWhole)
      : isWhole(condition.from) && isWhole(condition.to ?? null))
  );
  const isOrdered = mayOrder && limit !== undefined &&
    (order === undefined
      ? onLast !== undefined && "in" in onLast
      : order.field === lastField && isWhole(after?.value ?? null));
  const descending = isOrdered && order?.descending === true;
  const spans = spansOf(onLast, descending).flatMap((span) => {
    if (!isOrdered || after === undefined) return span;
    return order === undefined ? { ...span, afterKey: after.key } : restOfRange(span, after, descending);
  });
  return {
    fields,
    ranges: combinations.flatMap((equal) => spans.map((span) => ({ equal, ...span }))),
    isOrdered,
    descending,
    rest: where.filter((condition) => condition !== onLast && !used.includes(condition)),
  };
}

/** The part of a range that is about the last field. */
type Span = Omit<IndexRange, "equal">;

function spansOf(condition: DbCondition | undefined, descending: boolean): Span[] {
  if (condition !== undefined && "in" in condition) {
    return [...new Set(condition.in)].map((value) => ({ first: value, last: value }));
  }
  const { from, to } = condition ?? {};
  return [descending ? { first: to, last: from } : { first: from, last: to }];
}

/** Returns what follows a position in a range: one range, or none. */
function restOfRange(span: Span, { key, value }: NonNullable<DbQuery["after"]>, descending: boolean): Span[] {
  /** Above 0 if the position is beyond `other`. */
  const beyond = (other: DbValue): number => descending ? compare(other, value) : compare(value, other);
  if (span.last !== undefined && beyond(span.last) > 0) return [];
  if (span.first !== undefined && beyond(span.first) < 0) return [span];
  return [{ first: value, afterKey: key, last: span.last }];
}
