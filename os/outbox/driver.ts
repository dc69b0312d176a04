/**
 * What the outbox of an SQL database builds on.
 *
 * @module
 */

export type {
  EmbeddedDatabase,
  MysqlPool,
  MysqlQueries,
  MysqlTransaction,
  OrmTransaction,
  PostgresLayer,
  PostgresPool,
  PostgresQueries,
  PostgresTransaction,
  ServerDatabase,
  ServerTransaction,
  SqliteDatabase,
} from "./orm/layer_types.ts";
export { hasMethods, layerOfPool, layerOfTransaction, underlyingClientOf } from "./orm/layers.ts";
export { type BorrowedConnection, BorrowedPool } from "./sql/borrowed_pool.ts";
export { BROKER_ID_ROW_TIME, brokerIdStatementsOf } from "./sql/broker_ids.ts";
export { CommitPolls } from "./sql/commit_polls.ts";
export {
  type Claim,
  type HandledRow,
  type HandledRows,
  recordClaim,
  recordClaimSync,
  timerHandlerNameOf,
} from "./sql/handled.ts";
export type { PageQuery } from "./sql/pages.ts";
export {
  columnsOf,
  dueTimeOfMark,
  isLeftForServiceSql,
  isTimerInNamespaceSql,
  LEASE_MARK,
  MARK_HEADER,
  refusalStatementOf,
  type Row,
  type Statement,
  unexpectedRowsError,
  waitingMarkOf,
} from "./sql/rows.ts";
export {
  type DueTimerMarks,
  type LaneLease,
  SHARED_LEASE_OWNER,
  SqlOutbox,
  type SqlOutboxOptions,
} from "./sql/sql_outbox.ts";
export { pageUpdateOf, ROWS_PER_STATEMENT, type RowUpdate, type SqlExpressions } from "./sql/sql_table.ts";
export { notWritableError, WriteCheck } from "./sql/write_check.ts";
export { keysToLock, type NewEvent, noOpenTransactionError, type OutboxWriter } from "./sql/writer.ts";
