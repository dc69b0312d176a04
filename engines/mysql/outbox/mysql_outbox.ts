/**
 * The storage of an outbox in MySQL or MariaDB, with the operations that its relay needs.
 *
 * Rows of `muon_outbox_locks` serve as both locks and leases. MySQL's named locks are not used, because they are not
 * released when a transaction ends.
 *
 * @module
 */

import { literal } from "../client/literal.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { ANY_BROKER } from "../../../runtime/base/model/event.ts";
import { checkFormat, formatMarkerIn } from "../../../runtime/base/model/stored_format.ts";
import { type Clock, rejectAfter } from "../../../runtime/base/system/clock.ts";
import {
  BorrowedPool,
  BROKER_ID_ROW_TIME,
  CommitPolls,
  dueTimeOfMark,
  type DueTimerMarks,
  type LaneLease,
  MARK_HEADER,
  type MysqlPool,
  type NewEvent,
  notWritableError,
  type OutboxWriter,
  refusalStatementOf,
  type Row,
  ROWS_PER_STATEMENT,
  type RowUpdate,
  type SqlExpressions,
  SqlOutbox,
  type SqlOutboxOptions,
  type Statement,
  underlyingClientOf,
  waitingMarkOf,
  WriteCheck,
} from "../../../os/outbox/driver.ts";
import type { EventName } from "../../../os/outbox/outbox_entries.ts";
import { type BatchOutcome, OUTBOX_BATCH_SIZE } from "../../../os/outbox/outbox_store.ts";
import {
  cannotCreateTablesError,
  createOutboxTablesSql,
  IS_SCHEDULED,
  tableNames,
} from "../../../os/outbox/sql/tables.ts";
import { freeLease, takeLease } from "./leases.ts";
import { borrowFrom, NO_CHAIN_NO_RELEASE, withAutocommit } from "./borrowed_connections.ts";
import {
  type MysqlConnection,
  OUTBOX_BY_PRIMARY_KEY,
  withDatabasePrefix,
  wrapMysqlTransaction,
} from "./query.ts";
import { MysqlWriter, type MysqlWriterHost, timerLockNameOf } from "./writer.ts";

/** How long a transaction waits for another connection to create the missing tables, in ms. */
const CREATE_TABLES_TIMEOUT = 5_000;
/** The maximum number of published rows that one statement deletes. */
const ROWS_PER_DELETE = 400;
/** How many leading characters of a statement identify its kind. The pool adapts its timeout for each kind. */
const STATEMENT_KIND_LENGTH = 80;

const INSERT_NOTHING =
  "INSERT INTO muon_outbox (id, topic, header, body) SELECT '', '', '', '' FROM DUAL WHERE FALSE";
const EVENT_COLUMNS_SQL = "id, topic, `key`, header, body";
const SQL_EXPRESSIONS: SqlExpressions = {
  mark: "refused",
  body: "body",
  insertedAt: "NULL",
  handledKey: "name",
  handledTime: "$1 * 1000",
  // Broker ids are stored in `muon_outbox_locks`, because `muon_handled` has no text column in MySQL.
  brokerIds: {
    isNotBrokerIdRow: "TRUE",
    select: (
      broker,
    ) => ["SELECT owner AS id FROM muon_outbox_locks WHERE name = SHA2($1, 256)", brokerIdRowNameOf(broker)],
    replace: (broker, id) => [[
      `INSERT INTO muon_outbox_locks VALUES (SHA2($1, 256), ${
        BROKER_ID_ROW_TIME * 1_000
      }, $2) ON DUPLICATE KEY UPDATE owner = $2`,
      ...[brokerIdRowNameOf(broker), id],
    ]],
  },
  indexOf: "instr",
  limit: String,
  // Compare hashes of the keys, because the server cannot cache a subquery's results if they are blobs.
  setKeyAndBody: ({ key, body }, parameter) =>
    `muon_outbox.key = ${parameter(key)}, body = ${parameter(body)}`,
  keyIn: (table) => `SHA2(${table}.key, 256)`,
  isOneOf: (column, texts, parameter) => `${column} IN (${texts.map(parameter).join()})`,
};

/** Stores the events of an outbox in MySQL or MariaDB. */
export class MysqlOutbox extends SqlOutbox implements MysqlWriterHost {
  hasCheckedTables = false;
  /**
   * The database in which the tables were first found. Later statements name it, because a pooled connection may switch
   * to another database.
   */
  database: string | undefined;
  readonly #pool: BorrowedPool<MysqlConnection>;
  readonly #clock: Clock;
  readonly #leaseOwnerId: string;
  readonly #commitPolls: CommitPolls;
  readonly #writeCheck: WriteCheck;
  #tokenCount = 0;

  constructor(pool: MysqlPool, options: SqlOutboxOptions) {
    super(SQL_EXPRESSIONS, options);
    const { clock } = options;
    this.#pool = new BorrowedPool(clock, () => borrowFrom(pool));
    this.#clock = clock;
    this.#leaseOwnerId = options.owner;
    this.#commitPolls = new CommitPolls(clock, () => this.wakeRelays());
    this.#writeCheck = new WriteCheck(this.#pool, { clock, write: () => this.#checkWritable() });
  }

  get wait(): number {
    return this.#pool.wait;
  }

  writerIn(transactionOrOrm: unknown): OutboxWriter {
    const transaction = underlyingClientOf(transactionOrOrm);
    const connection = wrapMysqlTransaction(transaction);
    if (connection !== undefined) return new MysqlWriter(connection, transaction as object, this);
    throw new TypeError(
      "This is no transaction: pass what getConnection of mysql2/promise returns, " +
        "or an open transaction of Drizzle, Kysely, Prisma or TypeORM",
    );
  }

  nextToken(): string {
    return `${this.#leaseOwnerId} ${this.#tokenCount++}`;
  }

  onEventsAdded(events: readonly NewEvent[]): void {
    this.#pool.answered();
    this.expectEvents(events);
    this.#commitPolls.restart();
  }

  ready(): Promise<void> {
    return this.#writeCheck.run();
  }

  async missingTables(connection: MysqlConnection): Promise<readonly string[]> {
    const outboxTableNames = tableNames("mysql");
    const tables = await connection.query([
      `SELECT table_name AS name, table_comment AS comment FROM information_schema.tables
        WHERE table_schema = COALESCE($1, DATABASE()) AND table_name IN ('${outboxTableNames.join("', '")}')`,
      this.database,
    ]);
    const commentsByTable = new Map(tables.map(({ name, comment }) => [name, comment]));
    checkFormat("the table muon_outbox", formatMarkerIn(String(commentsByTable.get("muon_outbox"))));
    return outboxTableNames.filter((name) => !commentsByTable.has(name));
  }

  /**
   * Creates the missing tables on another connection. The wait has a timeout, because the pool may have no connection
   * left.
   */
  async createTablesOnOtherConnection(): Promise<void> {
    const message = "The outbox has no tables yet, and gets no connection to create them. List it in uses";
    const timeoutError = (): MuonError => new MuonError("unavailable", message, { id: "muon.outbox" });
    await rejectAfter(this.#clock, CREATE_TABLES_TIMEOUT, this.repair(), timeoutError);
  }

  async lastChangeOf(timer: EventName): Promise<string | undefined> {
    const [lockRow] = await this.read([
      "SELECT time FROM muon_outbox_locks WHERE name = SHA2($1, 256)",
      timerLockNameOf(timer),
    ]);
    return lockRow && String(lockRow.time);
  }

  noteId(broker: string, id: string): Promise<void> {
    return this.#runWriteStatements(...SQL_EXPRESSIONS.brokerIds.replace(broker, id));
  }

  async recordTimerChange(timer: EventName, dueAt = 0): Promise<void> {
    // Keep the lock row until the timer is due, because a transaction looks for no timer without it.
    await this.#runWriteStatements([
      "UPDATE muon_outbox_locks SET time = GREATEST(time + 1, $2 * 1000) WHERE name = SHA2($1, 256)",
      timerLockNameOf(timer),
      dueAt,
    ]);
  }

  protected take(lease: LaneLease, ms: number): Promise<boolean> {
    return this.#withConnection(
      "take",
      (connection) => takeLease(connection, lease, { owner: this.#leaseOwnerId, ms }),
    );
  }

  protected free(lease: LaneLease): Promise<void> {
    return this.#withConnection("free", (connection) => freeLease(connection, lease, this.#leaseOwnerId));
  }

  protected async remove({ published, refused }: BatchOutcome): Promise<void> {
    // Delete only a few rows with each statement, because MySQL searches the branches of a `CASE` one by one.
    const statements = Array.from(
      { length: Math.ceil(published.length / ROWS_PER_DELETE) },
      (_, chunk): Statement => {
        const chunkRows = published.slice(chunk * ROWS_PER_DELETE, (chunk + 1) * ROWS_PER_DELETE);
        const ids = chunkRows.map(({ position, event }) =>
          `WHEN ${Number(position)} THEN ${literal(event!.id)}`
        );
        return [`${deleteStatementOf(chunkRows)} AND id = CASE position ${ids.join(" ")} END`];
      },
    );
    for (const [entry, refusal] of refused) statements.push(refusalStatementOf(entry, refusal));
    if (statements.length > 0) await this.#runWriteStatements(...statements);
  }

  /**
   * Deletes old records and old locks, but skips rows that the program has locked. Waiting for such a row while holding
   * other rows could deadlock with the program.
   */
  async forget(before: number, signal: AbortSignal): Promise<void> {
    for (const table of ["muon_handled", "muon_outbox_locks"]) {
      const deletePage = async (connection: MysqlConnection): Promise<number> => {
        const expiredRows = await connection.query([
          `SELECT name FROM ${table} WHERE time < $1 LIMIT ${ROWS_PER_STATEMENT}`,
          Math.floor(before * 1_000),
        ]);
        const fromClauseOf = (rows: readonly Row[]): string =>
          `${table} FORCE INDEX (PRIMARY) WHERE name IN (${
            rows.map(({ name }) => literal(String(name))).join() || "NULL"
          })`;
        const unlockedRows = await connection.query([
          `SELECT name FROM ${fromClauseOf(expiredRows)} AND time < $1 FOR UPDATE SKIP LOCKED`,
          Math.floor(before * 1_000),
        ]);
        return await countAffectedRows(connection, [
          `DELETE ${table} FROM ${fromClauseOf(unlockedRows)} AND time < $1`,
          Math.floor(before * 1_000),
        ]);
      };
      while (!signal.aborted && await this.#runTransaction("forget", deletePage) > 0);
    }
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    this.#commitPolls[Symbol.dispose]();
    await super[Symbol.asyncDispose]();
  }

  protected selectTestValues(text: string, bytes: Uint8Array): Promise<unknown> {
    return this.#pool.use(
      "echo",
      (connection) => connection.query(["SELECT $1 AS topic, $2 AS body", text, bytes]),
    );
  }

  protected async repair(): Promise<void> {
    await this.#withConnection("repair", async (connection) => {
      const reportMissing = this.lossDetector.beforeQuery();
      const missingTables = await this.missingTables(connection);
      reportMissing(missingTables);
      for (const statement of createOutboxTablesSql("mysql", missingTables)) {
        await connection.change([statement]).catch((error) => {
          throw error?.code === "ER_TABLEACCESS_DENIED_ERROR"
            ? cannotCreateTablesError("mysql", missingTables)
            : error;
        });
      }
      const [{ name } = {}] = this.database === undefined
        ? await connection.query(["SELECT DATABASE() AS name"])
        : [];
      if (typeof name === "string") this.database ??= name;
    });
    await restoreTimerLocks({
      query: (statement) => this.read(statement),
      change: (statement) => this.#runWriteStatements(statement),
    });
    this.hasCheckedTables = true;
  }

  read(statement: Statement): Promise<readonly Row[]> {
    return this.#withConnection(
      statement[0].slice(0, STATEMENT_KIND_LENGTH),
      (connection) => connection.query(statement),
    );
  }

  /** Does nothing: each statement waits for the server, so other work already gets to run between pages. */
  pause(): void {}

  /** Updates one page of rows with `UPDATE … LIMIT`, because MySQL has neither `RETURNING` nor `LIMIT` in a subquery. */
  async deleteRow(position: string, mark: string): Promise<boolean> {
    const deleteSql = "DELETE FROM muon_outbox WHERE position = $1 AND refused = $2";
    return await this.#runTransaction(
      "update",
      (connection) => countAffectedRows(connection, [deleteSql, Number(position), mark]),
    ) > 0;
  }

  updatePage({ set, where, values }: RowUpdate): Promise<number> {
    const updateSql = `UPDATE muon_outbox FORCE INDEX (marks) SET ${set} WHERE ${where}
      ORDER BY refused, position LIMIT ${ROWS_PER_STATEMENT}`;
    return this.#runTransaction(
      "update",
      (connection) => countAffectedRows(connection, [updateSql, ...values]),
    );
  }

  protected markUnmarkedRows(where: string): Promise<number> {
    return this.updatePage({
      set: `refused = IF(LOCATE($1, header), SUBSTRING_INDEX(SUBSTRING_INDEX(header, $1, -1), '"', 1), $2)`,
      where,
      values: [`"${MARK_HEADER}":"`, waitingMarkOf(ANY_BROKER)],
    });
  }

  /**
   * Moves a batch of due timers to the end of their lane. Locked rows are skipped, because they are being canceled, or
   * moved by another process.
   */
  protected enqueueDueTimers({ lane, after, due }: DueTimerMarks): Promise<number> {
    return this.#runTransaction("admit", async (connection) => {
      const dueTimerRows = await connection.query([
        `SELECT position FROM muon_outbox FORCE INDEX (marks) WHERE refused > $1 AND refused <= $2
          ORDER BY refused, position LIMIT ${OUTBOX_BATCH_SIZE} FOR UPDATE SKIP LOCKED`,
        ...[after, due],
      ]);
      if (dueTimerRows.length === 0) return 0;
      await connection.change([
        `INSERT INTO muon_outbox (${EVENT_COLUMNS_SQL}, refused) SELECT ${EVENT_COLUMNS_SQL}, $1 FROM ${OUTBOX_BY_PRIMARY_KEY}
          WHERE position IN (${positionListSqlOf(dueTimerRows)}) ORDER BY refused, position`,
        lane,
      ]);
      return await countAffectedRows(connection, [
        `${deleteStatementOf(dueTimerRows)} AND refused > $1`,
        after,
      ]);
    });
  }

  /**
   * Tests that the outbox is writable, with an `INSERT` of no rows. The rollback keeps that statement out of the binary
   * log.
   */
  async #checkWritable(): Promise<void> {
    await this.prepare();
    const statements = ["START TRANSACTION", INSERT_NOTHING, `ROLLBACK ${NO_CHAIN_NO_RELEASE}`];
    await this.recheckTablesOnFailure(() =>
      this.#runWriteStatements(...statements.map((sql): Statement => [sql]))
    ).catch(
      (error) => {
        throw notWritableError(error);
      },
    );
  }

  #runWriteStatements(...statements: readonly Statement[]): Promise<void> {
    return this.#withConnection("write", async (connection) => {
      for (const statement of statements) await connection.change(statement);
    });
  }

  /**
   * Runs `work` in a `READ COMMITTED` transaction. That level takes no gap locks, so it does not delay the insertion of
   * new events.
   */
  #runTransaction<T>(kind: string, work: (connection: MysqlConnection) => Promise<T>): Promise<T> {
    return this.#withConnection(kind, async (connection) => {
      await connection.change(["SET TRANSACTION ISOLATION LEVEL READ COMMITTED"]);
      await connection.change(["START TRANSACTION"]);
      const result = await work(connection);
      await connection.change([`COMMIT ${NO_CHAIN_NO_RELEASE}`]);
      return result;
    });
  }

  #withConnection<T>(kind: string, work: (connection: MysqlConnection) => Promise<T>): Promise<T> {
    return this.#pool.use(
      kind,
      (connection) => withAutocommit(connection, () => work(withDatabasePrefix(connection, this.database))),
    );
  }
}

/**
 * Recreates the timers' rows in `muon_outbox_locks` after that table was dropped or emptied, which shows in the oldest
 * timer having no lock row. A timer without a lock row can be neither moved nor canceled. The oldest timers get their
 * rows last, so that an interrupted repair starts again.
 */
async function restoreTimerLocks(
  connection: {
    query(statement: Statement): Promise<readonly Row[]>;
    change(statement: Statement): Promise<void>;
  },
): Promise<void> {
  const selectTimersSql =
    `SELECT position, id, topic, refused FROM ${OUTBOX_BY_PRIMARY_KEY} WHERE ${IS_SCHEDULED}`;
  const lockKeyOf = ({ topic, id }: Row): string =>
    `SHA2(${literal(timerLockNameOf({ topic: String(topic), id: String(id) }))}, 256)`;
  const [oldestRow] = await connection.query([
    `SELECT id, topic FROM (SELECT position, id, topic, refused FROM muon_outbox ORDER BY position LIMIT ${ROWS_PER_STATEMENT}) AS page
      WHERE ${IS_SCHEDULED} ORDER BY position LIMIT 1`,
  ]);
  if (oldestRow === undefined) return;
  if (
    (await connection.query([`SELECT 1 FROM muon_outbox_locks WHERE name = ${lockKeyOf(oldestRow)}`]))
      .length > 0
  ) return;
  for (let beforePosition = Number.MAX_SAFE_INTEGER;;) {
    const page = await connection.query([
      `${selectTimersSql} AND position < $1 ORDER BY position DESC LIMIT ${ROWS_PER_STATEMENT}`,
      beforePosition,
    ]);
    if (page.length === 0) return;
    // Insert one row at a time, because a statement that holds several locks could deadlock with the program.
    for (const timer of page) {
      await connection.change([
        `INSERT INTO muon_outbox_locks (name, time) VALUES (${
          lockKeyOf(timer)
        }, $1) ON DUPLICATE KEY UPDATE owner = NULL`,
        Math.min(dueTimeOfMark(timer.refused) * 1_000, Number.MAX_SAFE_INTEGER),
      ]);
    }
    beforePosition = Number(page.at(-1)!.position);
  }
}

function brokerIdRowNameOf(broker: string): string {
  return JSON.stringify(["broker", broker]);
}

function positionListSqlOf(rows: readonly { readonly position?: unknown }[]): string {
  return rows.map(({ position }) => Number(position)).join();
}

/**
 * Returns a `DELETE` for the rows at these positions. The caller must append a condition on another column. Otherwise
 * MariaDB scans a small table in full, and waits for the rows of open transactions.
 */
function deleteStatementOf(rows: readonly { readonly position?: unknown }[]): string {
  return `DELETE muon_outbox FROM ${OUTBOX_BY_PRIMARY_KEY} WHERE position IN (${positionListSqlOf(rows)})`;
}

async function countAffectedRows(connection: MysqlConnection, statement: Statement): Promise<number> {
  return (await connection.change(statement)).affectedRows;
}
