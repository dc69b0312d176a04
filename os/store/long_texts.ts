/**
 * The limit of texts in an index, and the error for rows that were written before their field had one.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { DbField } from "./db.ts";
import { fieldIn } from "./unique.ts";

/** Maximum size of a text in an index, in bytes. With the key, it must fit into a third of a PostgreSQL page. */
export const MAX_INDEXED = 1_024;
/** How many keys an error reports. */
export const REPORTED_KEYS = 20;

/** Type of the detail in the error. */
const LONG_TEXTS = "muon.db.LongTexts";

/**
 * Returns the error of a field that cannot get an index.
 *
 * @param found The whole keys of the rows whose texts are too long.
 */
export function longTextsError({ table, field }: DbField, found: readonly string[]): MuonError {
  const keys = found.slice(0, REPORTED_KEYS).map((key) => key.slice(table.length + 1));
  const list = JSON.stringify(keys) + (keys.length < found.length ? ", and more" : "");
  return new MuonError(
    "failed_precondition",
    `The field ${field} of the table ${table} cannot get an index, because it has more than ${MAX_INDEXED} bytes ` +
      `in the rows with these keys: ${list}. No row was changed. Shorten these texts, or delete the rows`,
    { id: "muon.db", details: [{ type: LONG_TEXTS, value: { table, field, keys } }] },
  );
}

/** Returns the field of a {@link longTextsError}, or `undefined` for any other error. */
export function longTextsField(error: unknown): string | undefined {
  return fieldIn(error, LONG_TEXTS);
}
