/**
 * Refuses the queries that a store does not support, with errors that name the stores that do.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { compoundFieldsOf } from "./compound_index.ts";
import type { Db, DbField, DbFilter, DbQuery } from "../db.ts";
import { listFieldOf } from "../names.ts";

/**
 * Checks a query against the abilities of a store.
 *
 * @param hasIndex Whether a field of the table has an index. @default {the store checks that}
 * @throws {MuonError} `unimplemented`, if the store cannot run the query.
 */
export function checkStoreSupportsQuery(
  store: Pick<Db, "name" | "can" | "queryOptions">,
  { table, where, has = [], order, offset }: DbFilter & Pick<DbQuery, "order" | "offset">,
  hasIndex: (field: string) => boolean = () => true,
): void {
  const { can, queryOptions } = store;
  const createUnsupportedError = (action: string, advice?: string) => unsupportedError(store, action, advice);
  if (has.length > 0 && !queryOptions?.includes("has")) {
    throw createUnsupportedError(`search the list ${has[0]!.field} of ${table} with has`);
  }
  if (offset && !queryOptions?.includes("offset")) {
    throw createUnsupportedError(`skip rows of ${table} with offset`, "Use after, or choose");
  }
  if (order !== undefined && can.order === false) {
    throw createUnsupportedError(`sort ${table} by ${order.field}`);
  }
  for (const condition of can.textRanges === false ? where : []) {
    if ("from" in condition && typeof condition.from === "string") {
      throw createUnsupportedError(`search ${table} for a range of texts in ${condition.field}`);
    }
  }
  if (can.unindexed !== false) return;
  for (const { field } of order === undefined ? where : [...where, order]) {
    if (hasIndex(field)) continue;
    throw createUnsupportedError(
      `search ${table} by ${field}, which has no index`,
      "Add it to the option index, or choose",
    );
  }
}

/**
 * Creates an index with {@link Db.index}. If the store has no compound indexes, each field of such an index gets its
 * own index.
 *
 * @throws {MuonError} `unimplemented`, for the index of a list if the store cannot search lists.
 */
export function addIndex(db: Db, { table, field }: DbField): Promise<void> {
  if (compoundFieldsOf(field) !== undefined && !db.hasCompoundIndexes) {
    return indexEachField(db, { table, field });
  }
  if (listFieldOf(field) === undefined || db.queryOptions?.includes("has")) return db.index(table, field);
  return Promise.reject(unsupportedError(db, `index the list ${listFieldOf(field)} of ${table}`));
}

/** Creates a separate index for each field of a compound index, such as `customer,at`. */
async function indexEachField(db: Db, { table, field }: DbField): Promise<void> {
  for (const part of compoundFieldsOf(field)!) await db.index(table, part);
}

/**
 * Makes a field unique with {@link Db.addUnique}.
 *
 * @throws {MuonError} `unimplemented`, if the store does not support unique fields.
 */
export function addUnique(db: Db, unique: DbField): Promise<void> {
  if (db.addUnique !== undefined) return db.addUnique(unique);
  return Promise.reject(unsupportedError(db, `keep ${unique.field} of ${unique.table} unique`));
}

function unsupportedError(
  store: Pick<Db, "name" | "isMultiHost">,
  action: string,
  advice: string = "Choose",
): MuonError {
  const suggestedStores = store.isMultiHost ? "postgres or mysql" : "sqlite, postgres or mysql";
  return new MuonError(
    "unimplemented",
    `The store ${store.name} cannot ${action}. ${advice} ${suggestedStores} with --db`,
    { id: "muon.db" },
  );
}
