/**
 * The errors of unique fields, which are the same in all stores.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { DbField } from "../db.ts";

/** The type of the error detail that marks a write of a duplicate. */
const DUPLICATE_DETAIL_TYPE = "muon.db.Duplicate";
/** The type of the error detail that marks a field that cannot become unique. */
const NOT_UNIQUE_DETAIL_TYPE = "muon.db.NotUnique";

/** The suffix of the extra field of a row that holds the digest of a unique field. */
export const DIGEST_SUFFIX = "__sha256";

/** The maximum number of repeated values that an error reports, and of keys for each value. */
export const REPORTED_DUPLICATES = { values: 10, keys: 5 } as const;

/**
 * Returns the error for a write that would create a duplicate. It contains neither the value nor a key, because
 * handlers pass it on to their callers.
 */
export function duplicateError({ table, field }: DbField): MuonError {
  return new MuonError("already_exists", `Another row of the table ${table} has the same ${field}`, {
    id: "muon.db",
    details: [{ type: DUPLICATE_DETAIL_TYPE, value: { table, field } }],
  });
}

/**
 * Returns the unique field that made a table refuse a write, or `undefined` for any other error.
 *
 * @example
 * ```ts
 * await users.set(id, user).catch((error) => {
 *   throw duplicateField(error) === "email" ? new MuonError("invalid_argument", "Log in instead") : error;
 * });
 * ```
 */
export function duplicateField(error: unknown): string | undefined {
  return fieldOfErrorDetail(error, DUPLICATE_DETAIL_TYPE);
}

/**
 * Returns the error for a field that cannot become unique because existing rows share a value.
 *
 * @param groups For each repeated value, the full keys of its rows.
 */
export function notUniqueError({ table, field }: DbField, groups: readonly (readonly string[])[]): MuonError {
  const keys = groups.slice(0, REPORTED_DUPLICATES.values)
    .map((group) => group.slice(0, REPORTED_DUPLICATES.keys).map((key) => key.slice(table.length + 1)));
  const isTruncated = keys.flat().length < groups.flat().length;
  const keysText = keys.map((group) => JSON.stringify(group)).join(", ") + (isTruncated ? ", and more" : "");
  return new MuonError(
    "failed_precondition",
    `The field ${field} of the table ${table} cannot be unique, because the rows with these keys share a value: ${keysText}. ` +
      "No row was changed. Change or delete all but one row of each group",
    { id: "muon.db", details: [{ type: NOT_UNIQUE_DETAIL_TYPE, value: { table, field, keys } }] },
  );
}

/** Returns the field of a {@link notUniqueError}, or `undefined` for any other error. */
export function notUniqueField(error: unknown): string | undefined {
  return fieldOfErrorDetail(error, NOT_UNIQUE_DETAIL_TYPE);
}

/** Returns the field that is named in an error's detail of the given type. */
export function fieldOfErrorDetail(error: unknown, type: string): string | undefined {
  if (!(error instanceof MuonError)) return undefined;
  return Object(error.details?.find((detail) => detail.type === type)?.value).field;
}
