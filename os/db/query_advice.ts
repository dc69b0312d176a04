/**
 * Finds the index or the order that would serve a slow query of a table.
 *
 * @module
 */

import { plansFor, storedIndexesOf } from "../store/compound_index.ts";
import type { DbCondition, DbFilter, DbQuery } from "../store/db.ts";
import { isList } from "../store/sql_search.ts";

/** The indexes that a table declares. */
export interface DeclaredIndexes {
  /** The fields with an index of their own. */
  readonly index: readonly string[];
  /** The fields of each index that has several. @default {none} */
  readonly compound?: readonly (readonly string[])[] | undefined;
}

/** A query, or without `limit` a count. */
export type Search = DbFilter & Partial<DbQuery>;

/** What a program should add: an item of the table's option `index`, or the query's option `order`. */
export interface Advice {
  /** The name of the option. */
  readonly option: "index" | "order";
  /** The value, as a program writes it. */
  readonly value: string;
}

/**
 * Returns `undefined` if nothing is missing. An index that is declared is still being built, or has a warning of its own.
 *
 * @param store `indexesLists`: whether the store builds the indexes of lists.
 */
export function adviceFor(
  search: Search,
  { indexesLists, ...declared }: DeclaredIndexes & { readonly indexesLists: boolean },
): Advice | undefined {
  const { where, has = [], order } = search;
  if (where.length + has.length === 0) return undefined;
  const lists = has.map(({ field }) => `${field}[]`);
  const lacksList = indexesLists && lists.length > 0 && !lists.some((list) => declared.index.includes(list));
  const forList = lacksList ? indexAdvice([lists[0]!]) : undefined;
  if (order !== undefined) return forSorted(where, { ...declared, sortedBy: order.field }) ?? forList;
  return forList ?? (where.length === 0 ? undefined : forUnsorted(search, declared));
}

function forSorted(
  where: readonly DbCondition[],
  { index, compound = [], sortedBy }: DeclaredIndexes & { readonly sortedBy: string },
): Advice | undefined {
  const equal = equalFieldsOf(where).filter((field) => field !== sortedBy);
  if (equal.length === 0) return index.includes(sortedBy) ? undefined : indexAdvice([sortedBy]);
  const first = equal.slice(0, 2);
  const isDeclared = compound.flatMap(storedIndexesOf).some((fields) =>
    fields.length > first.length && fields.at(-1) === sortedBy &&
    fields.slice(0, -1).every((field) => equal.includes(field))
  );
  return isDeclared ? undefined : indexAdvice([...first, sortedBy]);
}

/** Without an order, rows come in the order of their keys. An index has that order only among the rows with equal values. */
function forUnsorted(
  { where, limit }: Search,
  { index, compound = [] }: DeclaredIndexes,
): Advice | undefined {
  const equal = equalFieldsOf(where);
  const range = where.find(({ field }) => !equal.includes(field))?.field;
  const wanted = range === undefined ? equal.slice(0, 3) : [...equal.slice(0, 2), range];
  const declared = [
    ...index.map((field) => [field]),
    ...plansFor(compound.flatMap(storedIndexesOf), { where }).map(({ fields }) => fields),
  ].find((fields) => wanted.every((field) => fields.includes(field)));
  if (declared === undefined) return indexAdvice(wanted);
  const last = declared.at(-1)!;
  const hasOneValue = where.some((condition) =>
    condition.field === last && "in" in condition && !isList(condition)
  );
  return limit === undefined || hasOneValue ? undefined : { option: "order", value: `"${last}"` };
}

/** Returns the fields that must have given values, those with a single value first. */
function equalFieldsOf(where: readonly DbCondition[]): string[] {
  return where.filter((condition) => "in" in condition)
    .sort((a, b) => Number(isList(a)) - Number(isList(b))).map(({ field }) => field);
}

function indexAdvice(fields: readonly string[]): Advice {
  const list = `"${fields.join('", "')}"`;
  return { option: "index", value: fields.length === 1 ? list : `[${list}]` };
}
