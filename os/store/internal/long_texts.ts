/**
 * The size limit for strings in an index, and the errors for rows that no index can hold, because they were written
 * before their field had an index.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { DbField } from "../db.ts";
import { fieldOfErrorDetail } from "./unique.ts";

/**
 * The maximum size of a string in an index, in bytes. Together with the key, it must fit into a third of a PostgreSQL
 * page.
 */
export const MAX_INDEXED_BYTES = 1_024;
/** The maximum number of keys that the error lists. */
export const MAX_REPORTED_KEYS = 20;

/** The type of the error detail that marks this error. */
const LONG_TEXTS_DETAIL_TYPE = "muon.db.LongTexts";

/**
 * Returns the error for a field that cannot get an index because some of its strings are too long.
 *
 * @param fullKeys The full keys of the rows whose strings are too long.
 */
export function longTextsError(field: DbField, fullKeys: readonly string[]): MuonError {
  return unindexableError(field, fullKeys, {
    problem: `it has more than ${MAX_INDEXED_BYTES} bytes`,
    cure: "Shorten",
  });
}

/**
 * Returns the error for a field whose index would leave out rows, because the store cannot read their JSON.
 *
 * @param fullKeys The full keys of the rows that have such a character, in any field.
 */
export function unreadableTextsError(field: DbField, fullKeys: readonly string[]): MuonError {
  const problem = "no search finds a row with U+0000 or half a surrogate pair, as";
  return unindexableError(field, fullKeys, { problem, cure: "Correct" });
}

function unindexableError(
  { table, field }: DbField,
  fullKeys: readonly string[],
  { problem, cure }: Readonly<Record<"problem" | "cure", string>>,
): MuonError {
  const keys = fullKeys.slice(0, MAX_REPORTED_KEYS).map((key) => key.slice(table.length + 1));
  const keysText = JSON.stringify(keys) + (keys.length < fullKeys.length ? ", and more" : "");
  return new MuonError(
    "failed_precondition",
    `The field ${field} of the table ${table} cannot get an index, because ${problem} ` +
      `in the rows with these keys: ${keysText}. No row was changed. ${cure} these texts, or delete the rows`,
    { id: "muon.db", details: [{ type: LONG_TEXTS_DETAIL_TYPE, value: { table, field, keys } }] },
  );
}

/** Returns the field of a {@link longTextsError} or an {@link unreadableTextsError}, and otherwise `undefined`. */
export function longTextsField(error: unknown): string | undefined {
  return fieldOfErrorDetail(error, LONG_TEXTS_DETAIL_TYPE);
}
