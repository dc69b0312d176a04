/**
 * Writes to an outbox within a transaction of MySQL.
 *
 * A transaction may end between two statements of the outbox: through a deadlock, or because the program rolled back
 * after a concurrent failure. MySQL would then commit the later statements at once. To prevent that, each method first
 * inserts a token row into `muon_outbox_locks`, which a rollback removes, and writes only while that row exists.
 *
 * A timer is an event with a delay. The column `owner` of a timer's lock row records the position of the timer's row in
 * `muon_outbox`. Searching by the timer's id instead would lock a gap of the index, and so delay unrelated
 * transactions.
 *
 * @module
 */

import { MYSQL_NOW_MICROS } from "../client/literal.ts";
import type { EventName } from "../../../os/outbox/outbox_entries.ts";
import {
  type Claim,
  columnsOf,
  type HandledRow,
  type HandledRows,
  isTimerInNamespaceSql,
  keysToLock,
  type NewEvent,
  noOpenTransactionError,
  type OutboxWriter,
  recordClaim,
  type Row,
  type Statement,
} from "../../../os/outbox/driver.ts";
import {
  type ChangeResult,
  errorNumberOf,
  type MysqlConnection,
  OUTBOX_BY_PRIMARY_KEY,
  withDatabasePrefix,
} from "./query.ts";

const INSERT_TOKEN = `INSERT INTO muon_outbox_locks (name, time) VALUES (SHA2($1, 256), ${MYSQL_NOW_MICROS})`;
const DELETE_TOKEN = "DELETE FROM muon_outbox_locks WHERE name = SHA2($1, 256)";
/**
 * A `FROM` clause that yields one row while the transaction that inserted the token $1 is open, and no row after a
 * rollback.
 */
const TOKEN_ROW = "muon_outbox_locks AS token WHERE token.name = SHA2($1, 256)";
/**
 * A lock's `owner` column also stores a position, after a prefix. Returns the SQL for that prefix: the lock's time and
 * a hash of the namespace $3. Other namespaces share the lock row. When they take the lock, they change its time or
 * this prefix, so the stored position is ignored.
 */
const positionRecordPrefix = (time: string): string => `CONCAT(${time}, ' ', LEFT(SHA2($3, 256), 16), ' ')`;

/**
 * The time of a placeholder row in `muon_handled`, which readers treat as a missing row. The time is long past, so the
 * next cleanup deletes the placeholder.
 */
const PLACEHOLDER_TIME = 0;

/** MySQL's error numbers. */
const NO_SUCH_TABLE = 1146;
const CANNOT_BE_PREPARED = 1295;

/**
 * The promise of the last outbox call in each transaction. Calls run one after another, because each call consists of
 * several statements.
 */
const lastCallByTransaction = new WeakMap<object, Promise<unknown>>();

/** What a {@link MysqlWriter} needs from its outbox. */
export interface MysqlWriterHost {
  /** Whether the ORM prepares every statement (as Prisma does), and the server cannot prepare `SAVEPOINT`. @default {false} */
  lacksSavepoints?: boolean;
  /** The namespace of the process. */
  readonly namespace: string | undefined;
  /** Whether the relay has checked the tables. */
  readonly hasCheckedTables: boolean;
  /** The database that contains the tables; `undefined` until the relay has found them. */
  readonly database: string | undefined;
  /** Returns a new token: a string that no process has used before. */
  nextToken(): string;
  /** Returns the names of the outbox tables that do not exist for this connection. */
  missingTables(connection: MysqlConnection): Promise<readonly string[]>;
  /** Runs a query on another connection, outside the program's transaction. */
  read(statement: Statement): Promise<readonly Row[]>;
  /** Creates the missing tables on another connection, because `CREATE TABLE` would commit the program's transaction. */
  createTablesOnOtherConnection(): Promise<void>;
  /** Called after events were added. */
  onEventsAdded(events: readonly NewEvent[]): void;
}

/** Returns the name of a timer's lock row in `muon_outbox_locks`. */
export function timerLockNameOf({ topic, id }: EventName): string {
  return JSON.stringify(["event", topic, id]);
}

/** Performs one outbox call (`add`, `cancel` or `first`) within a transaction of the program. */
export class MysqlWriter implements OutboxWriter {
  /**
   * The transaction's connection. Its statements use the tables of the connection's current database until
   * {@link MysqlWriter.#useOutboxDatabase} is called.
   */
  #connection: MysqlConnection;
  #usesOutboxDatabase = false;
  readonly #transaction: object;
  readonly #owningOutbox: MysqlWriterHost;
  readonly #token: string;

  constructor(connection: MysqlConnection, transaction: object, host: MysqlWriterHost) {
    this.#connection = connection;
    this.#transaction = transaction;
    this.#owningOutbox = host;
    this.#token = host.nextToken();
  }

  add(events: readonly NewEvent[]): Promise<void> {
    this.#useOutboxDatabase();
    return this.#withToken(async () => {
      // All transactions take their locks in the same order, so they cannot deadlock here.
      for (const key of keysToLock(events)) await this.#lockName(JSON.stringify(["key", key]));
      const timerEvents = events.filter(({ at }) => at !== undefined).sort((a, b) =>
        timerLockNameOf(a) < timerLockNameOf(b) ? -1 : 1
      );
      for (const timer of timerEvents) await this.#deleteTimer(timer, timer.at);
      for (const event of events) await this.#insertEvent(event);
      this.#owningOutbox.onEventsAdded(events);
    });
  }

  cancel(timer: EventName): Promise<boolean> {
    this.#useOutboxDatabase();
    return this.#withToken(async () => {
      const didTimerExist = await this.#deleteTimer(timer);
      await this.#runChangeStatement([
        `UPDATE muon_outbox_locks AS timer, muon_outbox_locks AS token SET timer.owner = CONCAT(${
          positionRecordPrefix("timer.time")
        }, 0)
          WHERE token.name = SHA2($1, 256) AND timer.name = SHA2($2, 256)`,
        ...[this.#token, timerLockNameOf(timer), this.#owningOutbox.namespace ?? ""],
      ]);
      return didTimerExist;
    });
  }

  /**
   * Records a claim in the connection's current database. The relay does not read these records, so a tenant's database
   * may have its own tables for them.
   */
  first(claim: Claim): Promise<boolean> {
    const nameOf = ({ id, handler }: HandledRow): string => JSON.stringify([id, handler]);
    const insertSql = `INSERT IGNORE INTO muon_handled SELECT SHA2($2, 256), $3 FROM ${TOKEN_ROW}`;
    const selectSql =
      "SELECT CAST(time AS CHAR) AS time FROM muon_handled WHERE name = SHA2($1, 256) LOCK IN SHARE MODE";
    const handledRowOperations: HandledRows = {
      readsOnlyExistingRows: true,
      insert: async (row, time) =>
        (await this.#runChangeStatement([insertSql, this.#token, nameOf(row), time])).affectedRows > 0,
      // Use a locking read, because only that sees commits after the snapshot. Insert a placeholder first, because a
      // locking read of a missing row would lock a gap.
      timeOf: async (row) => {
        if (await handledRowOperations.insert(row, PLACEHOLDER_TIME)) return undefined;
        const [storedRow] = await this.#connection.query([selectSql, nameOf(row)]);
        const time = storedRow && Number(storedRow.time);
        return time === PLACEHOLDER_TIME ? undefined : time;
      },
    };
    return this.#withToken(() => recordClaim(claim, handledRowOperations));
  }

  /**
   * Runs `work` after the transaction's earlier outbox calls, and guards it with a token row. The token is inserted
   * without waiting, while the connection certainly still runs the caller's transaction.
   */
  #withToken<T>(work: () => Promise<T>): Promise<T> {
    const runGuarded = async ([insertResult]: [ChangeResult, unknown]): Promise<T> => {
      const inTransaction = insertResult.inTransaction && await this.#hasTransaction();
      // The call is made for its side effect: it throws if the tables have an unknown format.
      if (!this.#owningOutbox.hasCheckedTables) await this.#owningOutbox.missingTables(this.#connection);
      const result = inTransaction ? await work() : undefined;
      const { affectedRows } = await this.#runChangeStatement([DELETE_TOKEN, this.#token]);
      if (!inTransaction || affectedRows === 0) {
        throw noOpenTransactionError("await connection.beginTransaction()");
      }
      return result as T;
    };
    const tokenInsertion = this.#runChangeStatement([INSERT_TOKEN, this.#token]);
    const pendingCall = Promise.all([tokenInsertion, lastCallByTransaction.get(this.#transaction)]).then(
      runGuarded,
    );
    lastCallByTransaction.set(this.#transaction, pendingCall.catch(() => {}));
    return pendingCall;
  }

  /**
   * Makes all further statements qualify their tables with the outbox's database. Returns `false` if they already do,
   * or if that database is not known yet.
   */
  #useOutboxDatabase(): boolean {
    if (this.#usesOutboxDatabase || this.#owningOutbox.database === undefined) return false;
    this.#connection = withDatabasePrefix(this.#connection, this.#owningOutbox.database);
    return this.#usesOutboxDatabase = true;
  }

  /**
   * Asks the server whether the transaction is still open. An ORM does not notice when the server ends its transaction,
   * and an old ORM may not even notice its own rollback.
   */
  async #hasTransaction(): Promise<boolean> {
    if (this.#connection.hasTransaction === undefined) return true;
    try {
      if (!this.#owningOutbox.lacksSavepoints) return await this.#connection.hasTransaction();
    } catch (error) {
      if (errorNumberOf(error) !== CANNOT_BE_PREPARED) throw error;
      this.#owningOutbox.lacksSavepoints = true;
    }
    // Without savepoints, check from another connection whether the token was committed, which means that no
    // transaction is open. Prisma has its own connections, so this query cannot be blocked by a pool that the program's
    // transactions have filled.
    const committedRows = await this.#owningOutbox.read([
      `SELECT 1 FROM ${TOKEN_ROW} FOR UPDATE SKIP LOCKED`,
      this.#token,
    ]);
    return committedRows.length === 0;
  }

  async #insertEvent(event: NewEvent): Promise<void> {
    const { id, topic, key, header, body, mark } = columnsOf(event);
    await this.#runChangeStatement([
      `INSERT INTO muon_outbox (id, topic, \`key\`, header, body, refused) SELECT $2, $3, $4, $5, $6, $7 FROM ${TOKEN_ROW}`,
      ...[this.#token, id, topic, key, header, body, mark],
    ]);
    if (event.at === undefined) return;
    // Record the new row's position in the timer's lock row. The join checks that `LAST_INSERT_ID()` belongs to this
    // event, and not to a concurrent statement of the program.
    await this.#runChangeStatement([
      `UPDATE muon_outbox_locks AS timer, ${OUTBOX_BY_PRIMARY_KEY} SET timer.owner = CONCAT(${
        positionRecordPrefix("timer.time")
      }, position)
        WHERE timer.name = SHA2($2, 256) AND position = LAST_INSERT_ID() AND header = $1`,
      ...[header, timerLockNameOf(event), this.#owningOutbox.namespace ?? ""],
    ]);
  }

  /**
   * Locks a timer and deletes its row from `muon_outbox`. Returns whether that row existed. If the timer had no lock
   * row yet, it cannot have a row in `muon_outbox` either.
   */
  async #deleteTimer(timer: EventName, keepLockUntil?: number): Promise<boolean> {
    const lockName = timerLockNameOf(timer);
    if (!await this.#lockName(lockName, keepLockUntil)) return false;
    const [lockRow] = await this.#connection.query([
      "SELECT owner FROM muon_outbox_locks WHERE name = SHA2($1, 256) FOR UPDATE",
      lockName,
    ]);
    const position = Number(lockRow?.owner ?? NaN);
    const sqlParameters = [this.#token, timer.id, timer.topic, position];
    const deleteRows = async (rows: string): Promise<boolean> => {
      const sql =
        `DELETE muon_outbox FROM ${rows} AND id = $2 AND topic = $3 AND EXISTS (SELECT 1 FROM ${TOKEN_ROW})`;
      return (await this.#runChangeStatement([sql, ...sqlParameters])).affectedRows > 0;
    };
    const isTimer = isTimerInNamespaceSql(this.#owningOutbox.namespace);
    if (Number.isNaN(position)) return await deleteRows(`muon_outbox FORCE INDEX (ids) WHERE ${isTimer}`);
    if (position === 0) return false;
    // Fill the position with a placeholder first. The timer may have fired already, and deleting a row that does not
    // exist would lock a gap.
    await this.#runChangeStatement([
      `INSERT INTO muon_outbox (position, id, topic, header, body, refused) SELECT $4, $2, $3, '', '', 'placeholder'
        FROM ${TOKEN_ROW} ON DUPLICATE KEY UPDATE position = position`,
      ...sqlParameters,
    ]);
    if (await deleteRows(`${OUTBOX_BY_PRIMARY_KEY} WHERE position = $4 AND ${isTimer}`)) return true;
    await deleteRows(`${OUTBOX_BY_PRIMARY_KEY} WHERE position = $4 AND refused = 'placeholder'`);
    return false;
  }

  /**
   * Locks a name until the transaction ends, and returns whether its lock row already existed. Afterwards the row's
   * `owner` is the recorded position of the timer if that record was valid, and otherwise `NULL`.
   *
   * @param keepUntil The lock row is retained at least until this time, in ms since the epoch.
   */
  async #lockName(name: string, keepUntil = 0): Promise<boolean> {
    const timeSql = `GREATEST(${MYSQL_NOW_MICROS}, $2 * 1000)`;
    const { affectedRows } = await this.#runChangeStatement([
      `INSERT INTO muon_outbox_locks (name, time) VALUES (SHA2($1, 256), ${timeSql}) ON DUPLICATE KEY UPDATE
        owner = IF(LOCATE(${positionRecordPrefix("time")}, owner) = 1, SUBSTRING_INDEX(owner, ' ', -1), NULL),
        time = GREATEST(time + 1, ${timeSql})`,
      ...[name, Math.ceil(keepUntil), this.#owningOutbox.namespace ?? ""],
    ]);
    // MySQL reports 1 affected row if it inserted the row, and 2 if it updated an existing row.
    return affectedRows > 1;
  }

  /**
   * Runs a statement, and repeats it if a table was missing, after switching to the outbox's database or creating the
   * table. That is safe, because a missing table fails only the statement, and not the transaction.
   */
  async #runChangeStatement(statement: Statement): Promise<ChangeResult> {
    try {
      return await this.#connection.change(statement);
    } catch (error) {
      if (!isMissingTable(error)) throw error;
      if (this.#useOutboxDatabase()) return await this.#runChangeStatement(statement);
      await this.#owningOutbox.createTablesOnOtherConnection();
      this.#useOutboxDatabase();
      return await this.#connection.change(statement);
    }
  }
}

function isMissingTable(error: unknown): boolean {
  return Object(error).code === "ER_NO_SUCH_TABLE" || errorNumberOf(error) === NO_SUCH_TABLE;
}
