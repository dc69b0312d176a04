/**
 * Refuses the queries that a store cannot answer, with the stores that can.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { Db, DbFilter, DbQuery } from "./db.ts";

/**
 * Checks a query against the abilities of a store.
 *
 * @param hasIndex Whether a field of the table has an index. @default {the store checks that}
 * @throws {MuonError} `unimplemented`.
 */
export function checkQuery(
  { name, can }: Pick<Db, "name" | "can">,
  { table, where, order }: DbFilter & Pick<DbQuery, "order">,
  hasIndex: (field: string) => boolean = () => true,
): void {
  const refusal = (what: string, advice = "Choose") =>
    new MuonError(
      "unimplemented",
      `The store ${name} cannot ${what}. ${advice} sqlite, postgres or mysql with --db`,
      { id: "muon.db" },
    );
  if (order !== undefined && can.order === false) throw refusal(`sort ${table} by ${order.field}`);
  for (const condition of can.textRanges === false ? where : []) {
    if ("from" in condition && typeof condition.from === "string") {
      throw refusal(`search ${table} for a range of texts in ${condition.field}`);
    }
  }
  if (can.unindexed !== false) return;
  for (const { field } of order === undefined ? where : [...where, order]) {
    if (hasIndex(field)) continue;
    throw refusal(`search ${table} by ${field}, which has no index`, "Add it to the option index, or choose");
  }
}
