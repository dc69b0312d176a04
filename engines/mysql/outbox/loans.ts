/**
 * Takes connections from the program's pool for MySQL, whatever state their last user has left them in.
 *
 * @module
 */

import { BINLOG_ADVICE, needsRowLogging } from "../../../runtime/engine_support/mysql_errors.ts";
import { MuonError } from "../../../runtime/model/errors.ts";
import type { MysqlPool } from "../../../os/outbox/orm/layer_types.ts";
import type { Loan } from "../../../os/outbox/sql/borrowed_pool.ts";
import { type MysqlConnection, onClient } from "./query.ts";

/** Ends a transaction, whatever the session's `completion_type`. */
export const ONLY = "AND NO CHAIN NO RELEASE";

/** Takes a connection. After any failure it is closed, because its settings may not be restored. */
export async function borrowFrom(pool: MysqlPool): Promise<Loan<MysqlConnection>> {
  const connection = await pool.getConnection();
  return {
    on: onClient(connection),
    end: (how) => how === "done" ? connection.release() : connection.destroy(),
  };
}

/** Works on a connection so that each statement sees all commits and is committed at once. It keeps its settings. */
export async function withAutocommit<T>(on: MysqlConnection, work: () => Promise<T>): Promise<T> {
  try {
    // Its last user may have left a transaction, with an old snapshot. The outbox must not commit that.
    await on.change([`ROLLBACK ${ONLY}`]);
    const isManual = !await commitsItself(on);
    if (isManual) await on.change(["SET autocommit = 1"]);
    const result = await work();
    if (isManual) await on.change(["SET autocommit = 0"]);
    return result;
  } catch (error) {
    if (!needsRowLogging(error)) throw error;
    throw new MuonError("failed_precondition", BINLOG_ADVICE, { id: "muon.outbox" });
  }
}

/** MySQL sets the bit for autocommit in `serverStatus` of a new connection even if the server has turned it off. */
async function commitsItself(on: MysqlConnection): Promise<boolean> {
  return (await on.query(["SELECT 1 FROM DUAL WHERE @@autocommit"])).length > 0;
}
