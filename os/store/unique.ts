/**
 * The errors of unique fields, which are the same in all stores.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { DbField } from "./db.ts";

/** Type of the detail in the error of a write. */
const DUPLICATE = "muon.db.Duplicate";
/** Type of the detail in the error of a field that cannot become unique. */
const NOT_UNIQUE = "muon.db.NotUnique";

/** How many repeated values an error reports, and how many keys for each. */
export const REPORTED = { values: 10, keys: 5 } as const;

/** Returns the error of a write that would repeat a value. Handlers pass it on, so it has no value and no key. */
export function duplicateError({ table, field }: DbField): MuonError {
  return new MuonError("already_exists", `Another row of the table ${table} has the same ${field}`, {
    id: "muon.db",
    details: [{ type: DUPLICATE, value: { table, field } }],
  });
}

/**
 * Returns the unique field because of which a table has refused a write, or `undefined` for any other error.
 *
 * @example
 * ```ts
 * await users.set(id, user).catch((error) => {
 *   throw duplicateField(error) === "email" ? new MuonError("invalid_argument", "Log in instead") : error;
 * });
 * ```
 */
export function duplicateField(error: unknown): string | undefined {
  return fieldIn(error, DUPLICATE);
}

/**
 * Returns the error of a field that cannot become unique.
 *
 * @param groups For each repeated value, the whole keys of its rows.
 */
export function notUniqueError({ table, field }: DbField, groups: readonly (readonly string[])[]): MuonError {
  const keys = groups.slice(0, REPORTED.values)
    .map((group) => group.slice(0, REPORTED.keys).map((key) => key.slice(table.length + 1)));
  const isCut = keys.flat().length < groups.flat().length;
  const list = keys.map((group) => JSON.stringify(group)).join(", ") + (isCut ? ", and more" : "");
  return new MuonError(
    "failed_precondition",
    `The field ${field} of the table ${table} cannot be unique, because the rows with these keys share a value: ${list}. ` +
      "No row was changed. Change or delete all but one row of each group",
    { id: "muon.db", details: [{ type: NOT_UNIQUE, value: { table, field, keys } }] },
  );
}

/** Returns the field of a {@link notUniqueError}, or `undefined` for any other error. */
export function notUniqueField(error: unknown): string | undefined {
  return fieldIn(error, NOT_UNIQUE);
}

/** Returns the field that an error names in its detail of a type. */
export function fieldIn(error: unknown, type: string): string | undefined {
  if (!(error instanceof MuonError)) return undefined;
  return Object(error.details?.find((detail) => detail.type === type)?.value).field;
}
