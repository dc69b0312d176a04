/**
 * Finds the index or the sort order that would speed up a slow query of a table.
 *
 * @module
 */

import { indexPlansFor, storedIndexesOf } from "../../store/search.ts";
import type { DbCondition, DbFilter, DbQuery } from "../../store/db.ts";
import { isMultiValueCondition } from "../../store/sql.ts";

/** The indexes that a table declares. */
export interface DeclaredIndexes {
  /** The fields that have a single-field index. */
  readonly index: readonly string[];
  /** The fields of each compound index. @default {none} */
  readonly compound?: readonly (readonly string[])[] | undefined;
}

/** A query for a page of rows, or for a count if it has no `limit`. */
export type QueryOrCount = DbFilter & Partial<DbQuery>;

/** What a program should add to speed up a query: an item in the table's option `index`, or the query's option `order`. */
export interface QueryAdvice {
  /** The name of the option. */
  readonly option: "index" | "order";
  /** The value to add, as source code. */
  readonly value: string;
}

/**
 * Returns the index or the order that would speed up a search, or `undefined` if nothing is missing. A declared index
 * is never suggested: if the query is slow anyway, the index is still being built, or has its own warning.
 *
 * @param store `indexesLists`: whether the store builds indexes for fields that hold lists.
 */
export function queryAdviceFor(
  search: QueryOrCount,
  { indexesLists, ...declared }: DeclaredIndexes & { readonly indexesLists: boolean },
): QueryAdvice | undefined {
  const { where, has = [], order } = search;
  if (where.length + has.length === 0) return undefined;
  const listIndexes = has.map(({ field }) => `${field}[]`);
  const lacksListIndex = indexesLists && listIndexes.length > 0 &&
    !listIndexes.some((list) => declared.index.includes(list));
  const listAdvice = lacksListIndex ? indexAdvice([listIndexes[0]!]) : undefined;
  if (order !== undefined) {
    return adviceForSorted(where, { ...declared, sortedBy: order.field }) ?? listAdvice;
  }
  return listAdvice ?? (where.length === 0 ? undefined : adviceForUnsorted(search, declared));
}

function adviceForSorted(
  where: readonly DbCondition[],
  { index, compound = [], sortedBy }: DeclaredIndexes & { readonly sortedBy: string },
): QueryAdvice | undefined {
  const equalFields = equalFieldsOf(where).filter((field) => field !== sortedBy);
  if (equalFields.length === 0) return index.includes(sortedBy) ? undefined : indexAdvice([sortedBy]);
  const leadingFields = equalFields.slice(0, 2);
  const isDeclared = compound.flatMap(storedIndexesOf).some((fields) =>
    fields.length > leadingFields.length && fields.at(-1) === sortedBy &&
    fields.slice(0, -1).every((field) => equalFields.includes(field))
  );
  return isDeclared ? undefined : indexAdvice([...leadingFields, sortedBy]);
}

/**
 * Returns the advice for a search without an order. Its rows come in key order, and an index has that order only among
 * rows with equal values.
 */
function adviceForUnsorted(
  { where, limit }: QueryOrCount,
  { index, compound = [] }: DeclaredIndexes,
): QueryAdvice | undefined {
  const equalFields = equalFieldsOf(where);
  const rangeField = where.find(({ field }) => !equalFields.includes(field))?.field;
  const neededFields = rangeField === undefined
    ? equalFields.slice(0, 3)
    : [...equalFields.slice(0, 2), rangeField];
  const matchingIndex = [
    ...index.map((field) => [field]),
    ...indexPlansFor(compound.flatMap(storedIndexesOf), { where }).map(({ fields }) => fields),
  ].find((fields) => neededFields.every((field) => fields.includes(field)));
  if (matchingIndex === undefined) return indexAdvice(neededFields);
  const lastField = matchingIndex.at(-1)!;
  const hasOneValue = where.some((condition) =>
    condition.field === lastField && "in" in condition && !isMultiValueCondition(condition)
  );
  return limit === undefined || hasOneValue ? undefined : { option: "order", value: `"${lastField}"` };
}

/** Returns the fields with an equality condition. Fields with a single value come before fields with a list of values. */
function equalFieldsOf(where: readonly DbCondition[]): string[] {
  return where.filter((condition) => "in" in condition)
    .sort((a, b) => Number(isMultiValueCondition(a)) - Number(isMultiValueCondition(b))).map(({ field }) =>
      field
    );
}

function indexAdvice(fields: readonly string[]): QueryAdvice {
  const quotedFields = `"${fields.join('", "')}"`;
  return { option: "index", value: fields.length === 1 ? quotedFields : `[${quotedFields}]` };
}
