/**
 * Borrows connections from the program's MySQL pool, and copes with any session state that their last user left behind.
 *
 * @module
 */

import { BINLOG_ADVICE, needsRowLogging } from "../client/errors.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { BorrowedConnection, MysqlPool } from "../../../os/outbox/driver.ts";
import { type MysqlConnection, wrapMysqlClient } from "./query.ts";

/**
 * The suffix for `COMMIT` and `ROLLBACK` that makes them only end the transaction, whatever the session's
 * `completion_type` is.
 */
export const NO_CHAIN_NO_RELEASE = "AND NO CHAIN NO RELEASE";

/**
 * Borrows a connection from the pool. After any failure the connection is closed instead of returned, because its
 * settings may not have been restored.
 */
export async function borrowFrom(pool: MysqlPool): Promise<BorrowedConnection<MysqlConnection>> {
  const connection = await pool.getConnection();
  return {
    on: wrapMysqlClient(connection),
    end: (outcome) => outcome === "done" ? connection.release() : connection.destroy(),
  };
}

/**
 * Runs `work` with autocommit on, so that each statement sees all commits and is committed at once. If `work` succeeds,
 * the connection's autocommit setting is restored.
 */
export async function withAutocommit<T>(connection: MysqlConnection, work: () => Promise<T>): Promise<T> {
  try {
    // Roll back first, because the connection's last user may have left a transaction open. That transaction has an old
    // snapshot, and the outbox must not commit it.
    await connection.change([`ROLLBACK ${NO_CHAIN_NO_RELEASE}`]);
    const wasAutocommitOff = !await isAutocommitOn(connection);
    if (wasAutocommitOff) await connection.change(["SET autocommit = 1"]);
    const result = await work();
    if (wasAutocommitOff) await connection.change(["SET autocommit = 0"]);
    return result;
  } catch (error) {
    if (!needsRowLogging(error)) throw error;
    throw new MuonError("failed_precondition", BINLOG_ADVICE, { id: "muon.outbox" });
  }
}

/**
 * Asks the server whether autocommit is on. `serverStatus` cannot be trusted for this: on a new connection, MySQL sets
 * the autocommit bit even if the server has turned autocommit off.
 */
async function isAutocommitOn(connection: MysqlConnection): Promise<boolean> {
  return (await connection.query(["SELECT 1 FROM DUAL WHERE @@autocommit"])).length > 0;
}
