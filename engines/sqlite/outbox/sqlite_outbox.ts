/**
 * An outbox in SQLite, for `node:sqlite`, `bun:sqlite` and `better-sqlite3`.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { ANY_BROKER } from "../../../runtime/base/model/event.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import { sqlFailure } from "../../../runtime/base/system/database.ts";
import type { Platform } from "../../../runtime/base/system/platform.ts";
import { checkFormat } from "../../../runtime/base/model/stored_format.ts";
import { isPromise } from "../../../runtime/base/util/async.ts";
import {
  BROKER_ID_ROW_TIME,
  brokerIdStatementsOf,
  type Claim,
  columnsOf,
  type DueTimerMarks,
  hasMethods,
  isLeftForServiceSql,
  isTimerInNamespaceSql,
  type LaneLease,
  layerOfTransaction,
  MARK_HEADER,
  type NewEvent,
  notWritableError,
  type OutboxWriter,
  type PageQuery,
  pageUpdateOf,
  recordClaimSync,
  refusalStatementOf,
  type Row,
  ROWS_PER_STATEMENT,
  type RowUpdate,
  SHARED_LEASE_OWNER,
  type SqlExpressions,
  type SqliteDatabase,
  SqlOutbox,
  type SqlOutboxOptions,
  type Statement,
  timerHandlerNameOf,
  underlyingClientOf,
  waitingMarkOf,
} from "../../../os/outbox/driver.ts";
import type { EventName } from "../../../os/outbox/outbox_entries.ts";
import {
  type BatchOutcome,
  MIN_LEASE_DURATION,
  OUTBOX_BATCH_SIZE,
  type OutboxEntry,
} from "../../../os/outbox/outbox_store.ts";
import { createOutboxTablesSql, tableNames } from "../../../os/outbox/sql/tables.ts";

/** The methods that `node:sqlite`, `bun:sqlite` and `better-sqlite3` have in common. */
type SqliteClient = Omit<SqliteDatabase, "isTransaction">;

/** Whether a value is a database of `node:sqlite`, `bun:sqlite` or `better-sqlite3`. */
export function isSqlite(candidate: unknown): candidate is SqliteClient {
  return hasMethods(candidate, "prepare", "exec");
}

function hasTransaction(database: unknown): boolean {
  const { isTransaction, inTransaction } = Object(database);
  return isTransaction === true || inTransaction === true;
}

/** While another transaction is open, the outbox retries after this delay, in ms, up to `MAX_BUSY_ATTEMPTS` times. */
const BUSY_RETRY_DELAY = 10;
const MAX_BUSY_ATTEMPTS = 500;

const SQL_EXPRESSIONS: SqlExpressions = {
  mark: "refused",
  body: "body",
  insertedAt: "NULL",
  handledKey: "event",
  indexOf: "instr",
  handledTime: "$1",
  brokerIds: brokerIdStatementsOf(String(BROKER_ID_ROW_TIME)),
  limit: String,
  setKeyAndBody: ({ key, body }, parameter) => `key = ${parameter(key)}, body = ${parameter(body)}`,
  keyIn: (table) => `${table}.key`,
  isOneOf: (column, texts, parameter) =>
    `${column} IN (SELECT value FROM json_each(${parameter(JSON.stringify(texts))}))`,
};

const SELECT_HANDLED_TIME = "SELECT time FROM muon_handled WHERE event = $1 AND handler = $2";

/**
 * Takes or renews a lease, unless another owner holds it. It also takes over a lease that ends too far in the future,
 * because that lease was written before the clock was set back.
 */
const TAKE_LEASE = `INSERT INTO muon_lease VALUES ($1, $2, $3 + ${MIN_LEASE_DURATION})
  ON CONFLICT (lane) DO UPDATE SET owner = $2, until = $3 + ${MIN_LEASE_DURATION}
  WHERE owner = $2 OR until < $3 OR until > $3 + ${2 * MIN_LEASE_DURATION} RETURNING lane`;

/** Releases the shared lease $1, unless one of the broker's lanes still has a valid lease at the time $2. */
const RELEASE_SHARED_LEASE = `DELETE FROM muon_lease WHERE lane = $1 AND owner = '${SHARED_LEASE_OWNER}'
  AND NOT EXISTS (SELECT 1 FROM muon_lease WHERE lane > $1 || ' ' AND lane < $1 || '!' AND until >= $2)`;

/** The statements of the readiness check. They need as much disk space as a few events, and leave no row behind. */
const TRIAL_WRITE = [
  "INSERT OR REPLACE INTO muon_lease VALUES ('', zeroblob(32768), 0)",
  "DELETE FROM muon_lease WHERE lane = ''",
];

/** Returns the statement that sets the mark (the column `refused`) of a page of unmarked rows. */
const markUnmarkedSql = (where: string): string =>
  `UPDATE muon_outbox
  SET refused = coalesce(CASE WHEN json_valid(header) THEN json_extract(header, '$."${MARK_HEADER}"') END, $1)
  WHERE position IN (SELECT position FROM muon_outbox WHERE ${where} ORDER BY position LIMIT ${ROWS_PER_STATEMENT})
  RETURNING position`;

const FROM_DUE_TIMERS =
  `FROM muon_outbox WHERE refused > $1 AND refused <= $2 ORDER BY refused, position LIMIT ${OUTBOX_BATCH_SIZE}`;

/** Runs a prepared statement with the values of `$1`, `$2`… */
type PreparedStatement = (values: readonly unknown[]) => readonly Row[];

/** Stores the events of an outbox in SQLite. */
export class SqliteOutbox extends SqlOutbox implements OutboxWriter {
  /** The transactions of SQLite cannot await. */
  readonly isSynchronous: boolean = true;
  /** Always `undefined`: the outbox shares the program's connection, so it never waits for a pool. */
  readonly wait: undefined;
  readonly #database: SqliteClient;
  readonly #clock: Clock;
  readonly #leaseOwnerId: string;
  readonly #platform: Pick<Platform, "endOfTurn">;
  readonly #statementsBySql = new Map<string, PreparedStatement>();
  /**
   * For each lane: the position up to which it has only events of skipped topics, and the set of skipped topics for
   * which that position is valid.
   */
  readonly #skippedUpTo = new Map<string, { readonly topics: string; position: number }>();
  #hasCheckedTables = false;
  /** Whether the outbox has written since the last readiness check that was committed. */
  #hasWritten = false;

  constructor(database: SqliteClient, options: SqlOutboxOptions) {
    super(SQL_EXPRESSIONS, options);
    this.#database = database;
    this.#clock = options.clock;
    this.#leaseOwnerId = options.owner;
    this.#platform = options.platform;
  }

  /**
   * Returns the writer for a transaction. The outbox writes through its own database object, so the transaction must be
   * open on that object.
   */
  writerIn(candidate: unknown): OutboxWriter {
    const isTransaction = hasTransaction(underlyingClientOf(candidate)) ||
      layerOfTransaction(candidate) !== undefined;
    if (isTransaction && hasTransaction(this.#database)) return this;
    throw new TypeError(
      'The database has no open transaction: write database.exec("BEGIN IMMEDIATE") before. ' +
        "A transaction of Drizzle on SQLite ends at its first await",
    );
  }

  add(events: readonly NewEvent[]): void {
    for (const event of events) {
      const { id, topic, key, header, body, mark } = columnsOf(event);
      if (event.isNamedTimer) this.cancel(event);
      this.#runInTransaction([
        "INSERT INTO muon_outbox (id, topic, key, header, body, refused) VALUES ($1, $2, $3, $4, $5, $6)",
        ...[id, topic, key, header, body, mark],
      ]);
    }
    this.expectEvents(events);
    // Wake the relays at the end of this tick. The SQLite clients are synchronous, so the transaction is usually
    // committed by then.
    this.#platform.endOfTurn(() => this.wakeRelays());
  }

  cancel({ topic, id }: EventName): boolean {
    const deleteSql = `DELETE FROM muon_outbox WHERE id = $1 AND topic = $2 AND ${
      isTimerInNamespaceSql(this.namespace)
    } RETURNING position`;
    if (this.#runInTransaction([deleteSql, id, topic]).length === 0) return false;
    this.#runInTransaction(this.#timerChangeStatementOf({ topic, id }));
    return true;
  }

  first(claim: Claim): boolean {
    const sql = "INSERT OR IGNORE INTO muon_handled VALUES ($1, $2, $3) RETURNING event";
    return recordClaimSync(claim, {
      insert: ({ id, handler }, time) => this.#runInTransaction([sql, id, handler, time / 1_000]).length > 0,
      timeOf: ({ id, handler }) => {
        const [storedRow] = this.#run([SELECT_HANDLED_TIME, id, handler]);
        return storedRow && Math.round(Number(storedRow.time) * 1_000);
      },
    });
  }

  /**
   * Checks that the database file can be written. The check also passes if the program or another process has a
   * transaction open, which shows that the file is writable.
   *
   * With WAL, a full disk is noticed only at a commit, and the outbox does not see the program's commits. So the check
   * commits its own test write. It rolls back instead while the outbox is idle, because an idle process must not change
   * the file.
   */
  async ready(): Promise<void> {
    await this.prepare();
    if (hasTransaction(this.#database)) return;
    try {
      this.#database.exec("BEGIN");
      this.#runAndEndTransaction(
        () => TRIAL_WRITE.map((sql) => this.#run([sql])),
        this.#hasWritten ? "COMMIT" : "ROLLBACK",
      );
      this.#hasWritten = false;
    } catch (error) {
      if (sqlFailure(error) !== "locked") throw notWritableError(error);
    }
  }

  protected async remove({ published, refused }: BatchOutcome): Promise<void> {
    const deleteSql = "DELETE FROM muon_outbox WHERE position = CAST($1 AS bigint) AND id = $2";
    const statements = [
      ...published.map(({ position, event }): Statement => [deleteSql, position, event!.id]),
      ...Array.from(refused, ([entry, refusal]) => refusalStatementOf(entry, refusal)),
    ];
    if (statements.length > 0) await this.write(...statements);
  }

  async lastChangeOf({ topic, id }: EventName): Promise<string | undefined> {
    const [row] = await this.read([SELECT_HANDLED_TIME, id, timerHandlerNameOf(topic, this.namespace)]);
    return row && String(row.time);
  }

  async noteId(broker: string, id: string): Promise<void> {
    await this.write(...SQL_EXPRESSIONS.brokerIds.replace(broker, id));
  }

  async recordTimerChange(timer: EventName): Promise<void> {
    await this.write(this.#timerChangeStatementOf(timer));
  }

  #timerChangeStatementOf({ topic, id }: EventName): Statement {
    return [
      "INSERT INTO muon_handled VALUES ($1, $2, $3) ON CONFLICT (event, handler) DO UPDATE SET time = max(time + 1, $3)",
      ...[id, timerHandlerNameOf(topic, this.namespace), this.#clock.wall()],
    ];
  }

  protected take({ own: exclusive, shared }: LaneLease): Promise<boolean> {
    const takeNamedLease = (name: string, owner: string): boolean =>
      this.#run([TAKE_LEASE, name, owner, this.#clock.wall()]).length > 0;
    return this.#runInWriteTransaction(() =>
      (shared === undefined || takeNamedLease(shared, SHARED_LEASE_OWNER)) &&
      takeNamedLease(exclusive, this.#leaseOwnerId)
    );
  }

  protected async free({ own: exclusive, shared }: LaneLease): Promise<void> {
    await this.write(
      ["DELETE FROM muon_lease WHERE lane = $1 AND owner = $2", exclusive, this.#leaseOwnerId],
      ...shared === undefined ? [] : [[RELEASE_SHARED_LEASE, shared, this.#clock.wall()] as const],
    );
  }

  /**
   * Returns the oldest events of a lane. Events of skipped topics are scanned only once, one page at a time, and later
   * reads start after them.
   */
  protected override async page(query: PageQuery): Promise<readonly OutboxEntry[]> {
    const { broker, lane, skip, skippedBrokers } = query;
    const hasSkips = skip.size > 0 || skippedBrokers !== undefined;
    // Do not use the remembered position while any event is left for its service. Such an event returns at its old
    // position, which a read after the remembered position would miss.
    const selectAnyLeftEvent = `SELECT 1 FROM muon_outbox WHERE ${isLeftForServiceSql("refused")} LIMIT 1`;
    if (hasSkips && (await this.read([selectAnyLeftEvent])).length > 0) return await super.page(query);
    const skippedTopicsJson = JSON.stringify([[...skip], skippedBrokers]);
    if (this.#skippedUpTo.get(lane)?.topics !== skippedTopicsJson) {
      this.#skippedUpTo.set(lane, { topics: skippedTopicsJson, position: 0 });
    }
    const skippedUpTo = this.#skippedUpTo.get(lane)!;
    for (let hasMoreToSkip = hasSkips; hasMoreToSkip; await this.pause()) {
      const rows = await this.read([
        `SELECT position, topic FROM muon_outbox WHERE refused = $1 AND position > $2 ORDER BY position LIMIT ${ROWS_PER_STATEMENT}`,
        ...[waitingMarkOf(lane === ANY_BROKER ? lane : broker), skippedUpTo.position],
      ]);
      const firstWantedIndex = rows.findIndex(({ topic }) =>
        !skip.has(String(topic)) && !skippedBrokers?.has(String(topic))
      );
      skippedUpTo.position = Number(
        rows[(firstWantedIndex < 0 ? rows.length : firstWantedIndex) - 1]?.position ?? skippedUpTo.position,
      );
      hasMoreToSkip = firstWantedIndex < 0 && rows.length === ROWS_PER_STATEMENT;
    }
    return await super.page({ ...query, after: skippedUpTo.position });
  }

  async forget(before: number, signal: AbortSignal): Promise<void> {
    for (let after: unknown = ""; !signal.aborted; await this.pause()) {
      const [{ last } = {}] = await this.read([
        `SELECT max(event) AS last FROM (SELECT event FROM muon_handled WHERE event > $1 ORDER BY event LIMIT ${ROWS_PER_STATEMENT})`,
        after,
      ]);
      if (last === null) return;
      await this.write([
        "DELETE FROM muon_handled WHERE event > $1 AND event <= $2 AND time < $3",
        after,
        last,
        before,
      ]);
      after = last;
    }
  }

  /**
   * Selects the text and bytes back, to test the client. A client that returns a promise fails the test, because the
   * outbox cannot await results within the program's transaction.
   */
  protected selectTestValues(text: string, bytes: Uint8Array, pauses = 0): unknown {
    if (hasTransaction(this.#database)) {
      return this.#waitForProgram(pauses).then(() => this.selectTestValues(text, bytes, pauses + 1));
    }
    const rows: unknown = this.#run(["SELECT $1 AS topic, $2 AS body", text, bytes]);
    if (!isPromise(rows)) return rows;
    rows.then(undefined, () => {});
    return undefined;
  }

  protected async repair(): Promise<void> {
    if (!this.#hasCheckedTables || this.#missingTables().length > 0) {
      await this.#runInWriteTransaction(() => this.#createTables());
    }
    this.#hasCheckedTables = true;
  }

  async read(statement: Statement): Promise<readonly Row[]> {
    for (let pauseCount = 0; hasTransaction(this.#database); pauseCount++) {
      await this.#waitForProgram(pauseCount);
    }
    return this.#run(statement);
  }

  protected write(...statements: readonly Statement[]): Promise<readonly Row[]> {
    return this.#runInWriteTransaction(() => statements.map((statement) => this.#run(statement)).at(-1)!);
  }

  async deleteRow(position: string, mark: string): Promise<boolean> {
    const deleteSql =
      "DELETE FROM muon_outbox WHERE position = CAST($1 AS bigint) AND refused = $2 RETURNING position";
    return (await this.write([deleteSql, position, mark])).length > 0;
  }

  async updatePage(update: RowUpdate): Promise<number> {
    return (await this.write(pageUpdateOf(update, SQL_EXPRESSIONS))).length;
  }

  pause(): Promise<void> {
    return new Promise((resolve) => this.#platform.endOfTurn(resolve));
  }

  protected async markUnmarkedRows(where: string): Promise<number> {
    return (await this.write([markUnmarkedSql(where), waitingMarkOf(ANY_BROKER)])).length;
  }

  protected async enqueueDueTimers({ lane, after, due }: DueTimerMarks): Promise<number> {
    const columnListSql = "id, topic, key, header, body";
    const movedRows = await this.write(
      [
        `INSERT INTO muon_outbox (${columnListSql}, refused) SELECT ${columnListSql}, $3 ${FROM_DUE_TIMERS}`,
        after,
        due,
        lane,
      ],
      [
        `DELETE FROM muon_outbox WHERE position IN (SELECT position ${FROM_DUE_TIMERS}) RETURNING position`,
        after,
        due,
      ],
    );
    return movedRows.length;
  }

  /**
   * Runs a statement in the program's transaction, and creates missing tables in that transaction. Tables may be
   * missing because this call has just opened the outbox, or because they were dropped.
   */
  #runInTransaction(statement: Statement): readonly Row[] {
    this.#hasWritten = true;
    if (!this.#hasCheckedTables) this.#createTables();
    try {
      return this.#run(statement);
    } catch (error) {
      if (!hasTransaction(this.#database) || this.#missingTables().length === 0) throw error;
      this.#createTables();
      return this.#run(statement);
    }
  }

  #missingTables(): readonly string[] {
    return tableNames("sqlite").filter((name) => !this.#hasTable(name));
  }

  #hasTable(name: string): boolean {
    return this.#run(["SELECT 1 FROM sqlite_master WHERE name = $1", name]).length > 0;
  }

  #createTables(): void {
    // Read the format version from a table of the outbox. SQLite's `user_version` is not used, because it belongs to
    // the program.
    if (this.#hasTable("muon_outbox_format")) {
      const versionRows = this.#run(["SELECT version FROM muon_outbox_format"]);
      for (const { version } of versionRows) checkFormat("the table muon_outbox", String(version));
    }
    const missingTables = this.#missingTables();
    if (missingTables.length > 0) this.lossDetector.recordMissingTables(missingTables);
    // Forget the remembered positions, because the positions of a new table begin at 1 again.
    this.#skippedUpTo.clear();
    this.#database.exec(createOutboxTablesSql("sqlite").join(";"));
  }

  /**
   * Pauses while the program's transaction is open, and fails after too many pauses. The program and the outbox share
   * one connection, and a program may await something within its transaction, or forget to end it.
   */
  #waitForProgram(pauses: number): Promise<void> {
    if (pauses < MAX_BUSY_ATTEMPTS || this.#clock.virtual) return sleep(this.#clock, BUSY_RETRY_DELAY);
    const detail = "The outbox cannot use the database, because a transaction of the program stays open";
    return Promise.reject(new MuonError("deadline_exceeded", detail, { id: "muon.outbox" }));
  }

  /**
   * Runs `work` in a transaction of the outbox. It first waits while the program has a transaction open, or another
   * process is writing.
   */
  async #runInWriteTransaction<T>(work: () => T): Promise<T> {
    for (let attempt = 1;; attempt++) {
      for (let pauseCount = 0; hasTransaction(this.#database); pauseCount++) {
        await this.#waitForProgram(pauseCount);
      }
      try {
        this.#database.exec("BEGIN IMMEDIATE");
      } catch (error) {
        if (sqlFailure(error) !== "locked" || attempt >= MAX_BUSY_ATTEMPTS) throw error;
        await sleep(this.#clock, BUSY_RETRY_DELAY);
        continue;
      }
      this.#hasWritten = true;
      return this.#runAndEndTransaction(work, "COMMIT");
    }
  }

  /** Runs `work` in a transaction that has already begun, and then ends the transaction with `end`. */
  #runAndEndTransaction<T>(work: () => T, end: "COMMIT" | "ROLLBACK"): T {
    try {
      const result = work();
      this.#database.exec(end);
      return result;
    } catch (error) {
      // After some errors, such as a full disk, SQLite has rolled back already.
      if (hasTransaction(this.#database)) this.#database.exec("ROLLBACK");
      throw error;
    }
  }

  #run([sql, ...values]: Statement): readonly Row[] {
    let preparedStatement = this.#statementsBySql.get(sql);
    if (preparedStatement === undefined) {
      this.#statementsBySql.set(sql, preparedStatement = prepareStatement(this.#database, sql));
    }
    return preparedStatement(values);
  }
}

/**
 * Prepares a statement in a way that works with all three clients. `better-sqlite3` binds a list of values only to
 * unnumbered parameters, and allows `all` only on a statement whose `reader` is true.
 */
function prepareStatement(database: SqliteClient, sql: string): PreparedStatement {
  const valueIndexes = Array.from(sql.matchAll(/\$(\d+)/g), ([, number]) => Number(number) - 1);
  const statement: ReturnType<SqliteClient["prepare"]> & {
    reader?: boolean;
    setReturnArrays?(enabled: boolean): void;
  } = database.prepare(sql.replaceAll(/\$\d+/g, "?"));
  // Request rows as objects, because the program may have opened the database with `returnArrays`.
  statement.setReturnArrays?.(false);
  return (values) => {
    const boundValues = valueIndexes.map((at) => values[at] as never);
    if (statement.reader !== false) return statement.all(...boundValues) as readonly Row[];
    statement.run(...boundValues);
    return [];
  };
}
