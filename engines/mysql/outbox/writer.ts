/**
 * Writes to an outbox within a transaction of MySQL.
 *
 * A transaction may end between two statements of the outbox: by a deadlock, or because the program has rolled back after
 * a concurrent failure. MySQL would commit the later statements at once. So each method first inserts a token into
 * `muon_outbox_locks`, which a rollback removes, and writes only while that token exists.
 *
 * A search for a timer's id would lock a gap of the index, and so delay unrelated transactions. So the column `owner` of
 * a timer's lock notes the position of its row.
 *
 * @module
 */

import { NOW } from "../../../runtime/engine_support/mysql_literal.ts";
import type { EventName } from "../../../os/outbox/outbox_entries.ts";
import { type Claim, type HandledRow, type HandledRows, record } from "../../../os/outbox/sql/handled.ts";
import { columnsOf, isTimerOf, type Row, type Statement } from "../../../os/outbox/sql/rows.ts";
import { keysToLock, type NewEvent, noOpenTransaction, type Writer } from "../../../os/outbox/sql/writer.ts";
import { BY_POSITION, type Changed, errorNumberOf, inDatabase, type MysqlConnection } from "./query.ts";

const INSERT_TOKEN = `INSERT INTO muon_outbox_locks (name, time) VALUES (SHA2($1, 256), ${NOW})`;
const DELETE_TOKEN = "DELETE FROM muon_outbox_locks WHERE name = SHA2($1, 256)";
/** Has one row while the transaction of the token $1 is open. */
const TOKEN = "muon_outbox_locks AS token WHERE token.name = SHA2($1, 256)";
/**
 * How the note of a position begins, for the namespace $3. Earlier releases and other namespaces share the lock. If they
 * take it, they change its time or this beginning, and so make the note invalid.
 */
const notePrefix = (time: string): string => `CONCAT(${time}, ' ', LEFT(SHA2($3, 256), 16), ' ')`;

/** The time of a row of `muon_handled` that stands for a missing row. It has expired, so the next cleanup deletes it. */
const PLACEHOLDER_TIME = 0;

/** Numbers of the server's errors. */
const NO_SUCH_TABLE = 1146;
const CANNOT_BE_PREPARED = 1295;

/** The outboxes whose layer prepares each statement, as Prisma does, on a server that cannot prepare a savepoint. */
const withoutSavepoints = new WeakSet<MysqlWriterHost>();

/** The last method that was called for each transaction. Methods take turns, since each has several statements. */
const lastCalls = new WeakMap<object, Promise<unknown>>();

/** What a writer needs of its outbox. */
export interface MysqlWriterHost {
  /** The namespace of the process. */
  readonly namespace: string | undefined;
  /** Whether the relay has checked the tables. */
  readonly hasChecked: boolean;
  /** The database of the tables; `undefined` until the relay has found them. */
  readonly database: string | undefined;
  /** Returns a text that no process has used before. */
  nextToken(): string;
  /** Returns the tables that a connection does not find. */
  missingTables(on: MysqlConnection): Promise<readonly string[]>;
  /** Runs a query on another connection. */
  read(statement: Statement): Promise<readonly Row[]>;
  /** Creates the missing tables on another connection, as that would commit the program's transaction. */
  createTablesAside(): Promise<void>;
  /** Called after events were added. */
  added(events: readonly NewEvent[]): void;
}

/** Returns the name of a timer's lock. */
export function lockNameOf({ topic, id }: EventName): string {
  return JSON.stringify(["event", topic, id]);
}

/** Runs one method within a transaction. */
export class MysqlWriter implements Writer {
  /** Until {@link MysqlWriter.#turnToOutbox}, statements use the tables of the connection's current database. */
  #on: MysqlConnection;
  #hasTurned = false;
  readonly #transaction: object;
  readonly #host: MysqlWriterHost;
  readonly #token: string;

  constructor(on: MysqlConnection, transaction: object, host: MysqlWriterHost) {
    this.#on = on;
    this.#transaction = transaction;
    this.#host = host;
    this.#token = host.nextToken();
  }

  add(events: readonly NewEvent[]): Promise<void> {
    this.#turnToOutbox();
    return this.#withToken(async () => {
      // All transactions take their locks in the same order, so they cannot deadlock here.
      for (const key of keysToLock(events)) await this.#lock(JSON.stringify(["key", key]));
      const timers = events.filter(({ at }) => at !== undefined).sort((a, b) =>
        lockNameOf(a) < lockNameOf(b) ? -1 : 1
      );
      for (const timer of timers) await this.#deleteTimer(timer, timer.at);
      for (const event of events) await this.#insert(event);
      this.#host.added(events);
    });
  }

  cancel(timer: EventName): Promise<boolean> {
    this.#turnToOutbox();
    return this.#withToken(async () => {
      const existed = await this.#deleteTimer(timer);
      await this.#change([
        `UPDATE muon_outbox_locks AS timer, muon_outbox_locks AS token SET timer.owner = CONCAT(${
          notePrefix("timer.time")
        }, 0)
          WHERE token.name = SHA2($1, 256) AND timer.name = SHA2($2, 256)`,
        ...[this.#token, lockNameOf(timer), this.#host.namespace ?? ""],
      ]);
      return existed;
    });
  }

  /** These records need no relay. So the database of a tenant may have tables of its own for them. */
  first(claim: Claim): Promise<boolean> {
    const nameOf = ({ id, handler }: HandledRow): string => JSON.stringify([id, handler]);
    const insert = `INSERT IGNORE INTO muon_handled SELECT SHA2($2, 256), $3 FROM ${TOKEN}`;
    const select =
      "SELECT CAST(time AS CHAR) AS time FROM muon_handled WHERE name = SHA2($1, 256) LOCK IN SHARE MODE";
    const rows: HandledRows = {
      insert: async (row, time) =>
        (await this.#change([insert, this.#token, nameOf(row), time])).affectedRows > 0,
      // Only a read with a lock sees past the snapshot. For a missing row it would lock a gap, so a placeholder comes first.
      timeOf: async (row) => {
        if (await rows.insert(row, PLACEHOLDER_TIME)) return undefined;
        const [found] = await this.#on.query([select, nameOf(row)]);
        const time = found && Number(found.time);
        return time === PLACEHOLDER_TIME ? undefined : time;
      },
    };
    return this.#withToken(() => record(claim, rows));
  }

  /** The token is sent at once, while the transaction is still the caller's. Only the work waits for its turn. */
  #withToken<T>(work: () => Promise<T>): Promise<T> {
    const inTurn = async ([inserted]: [Changed, unknown]): Promise<T> => {
      const inTransaction = inserted.inTransaction && await this.#hasTransaction();
      // This also checks the format of the tables.
      if (!this.#host.hasChecked) await this.#host.missingTables(this.#on);
      const result = inTransaction ? await work() : undefined;
      const { affectedRows } = await this.#change([DELETE_TOKEN, this.#token]);
      if (!inTransaction || affectedRows === 0) {
        throw noOpenTransaction("await connection.beginTransaction()");
      }
      return result as T;
    };
    const inserted = this.#change([INSERT_TOKEN, this.#token]);
    const call = Promise.all([inserted, lastCalls.get(this.#transaction)]).then(inTurn);
    lastCalls.set(this.#transaction, call.catch(() => {}));
    return call;
  }

  /** Lets all further statements name the outbox's database. Returns whether that changes anything. */
  #turnToOutbox(): boolean {
    if (this.#hasTurned || this.#host.database === undefined) return false;
    this.#on = inDatabase(this.#on, this.#host.database);
    return this.#hasTurned = true;
  }

  /** A layer does not notice that the server has ended its transaction, and an old one may not notice its own rollback. */
  async #hasTransaction(): Promise<boolean> {
    if (this.#on.hasTransaction === undefined) return true;
    try {
      if (!withoutSavepoints.has(this.#host)) return await this.#on.hasTransaction();
    } catch (error) {
      if (errorNumberOf(error) !== CANNOT_BE_PREPARED) throw error;
      withoutSavepoints.add(this.#host);
    }
    // Prisma has connections of its own, so this cannot wait for a pool that the program's transactions have filled.
    const committed = await this.#host.read([`SELECT 1 FROM ${TOKEN} FOR UPDATE SKIP LOCKED`, this.#token]);
    return committed.length === 0;
  }

  async #insert(event: NewEvent): Promise<void> {
    const { id, topic, key, header, body, mark } = columnsOf(event);
    await this.#change([
      `INSERT INTO muon_outbox (id, topic, \`key\`, header, body, refused) SELECT $2, $3, $4, $5, $6, $7 FROM ${TOKEN}`,
      ...[this.#token, id, topic, key, header, body, mark],
    ]);
    if (event.at === undefined) return;
    // The join makes sure that the last insert was this event, and not a concurrent statement of the program.
    await this.#change([
      `UPDATE muon_outbox_locks AS timer, ${BY_POSITION} SET timer.owner = CONCAT(${
        notePrefix("timer.time")
      }, position)
        WHERE timer.name = SHA2($2, 256) AND position = LAST_INSERT_ID() AND header = $1`,
      ...[header, lockNameOf(event), this.#host.namespace ?? ""],
    ]);
  }

  /** Locks a timer and deletes its row. Returns whether there was a row. A timer that never had a lock has no row. */
  async #deleteTimer(timer: EventName, keepLockUntil?: number): Promise<boolean> {
    const name = lockNameOf(timer);
    if (!await this.#lock(name, keepLockUntil)) return false;
    const [lock] = await this.#on.query([
      "SELECT owner FROM muon_outbox_locks WHERE name = SHA2($1, 256) FOR UPDATE",
      name,
    ]);
    const position = Number(lock?.owner ?? NaN);
    const values = [this.#token, timer.id, timer.topic, position];
    const remove = async (rows: string): Promise<boolean> => {
      const sql =
        `DELETE muon_outbox FROM ${rows} AND id = $2 AND topic = $3 AND EXISTS (SELECT 1 FROM ${TOKEN})`;
      return (await this.#change([sql, ...values])).affectedRows > 0;
    };
    const isTimer = isTimerOf(this.#host.namespace);
    if (Number.isNaN(position)) return await remove(`muon_outbox FORCE INDEX (ids) WHERE ${isTimer}`);
    if (position === 0) return false;
    // The timer may have fired. Deleting a row that does not exist locks a gap, so a placeholder fills the position first.
    await this.#change([
      `INSERT INTO muon_outbox (position, id, topic, header, body, refused) SELECT $4, $2, $3, '', '', 'placeholder'
        FROM ${TOKEN} ON DUPLICATE KEY UPDATE position = position`,
      ...values,
    ]);
    if (await remove(`${BY_POSITION} WHERE position = $4 AND ${isTimer}`)) return true;
    await remove(`${BY_POSITION} WHERE position = $4 AND refused = 'placeholder'`);
    return false;
  }

  /**
   * Locks a name until the transaction ends. Returns whether it was locked before. Afterwards `owner` is the position
   * that a valid note had, or `NULL`.
   *
   * @param until The lock is remembered at least until then, in ms since the epoch.
   */
  async #lock(name: string, until = 0): Promise<boolean> {
    const time = `GREATEST(${NOW}, $2 * 1000)`;
    const { affectedRows } = await this.#change([
      `INSERT INTO muon_outbox_locks (name, time) VALUES (SHA2($1, 256), ${time}) ON DUPLICATE KEY UPDATE
        owner = IF(LOCATE(${notePrefix("time")}, owner) = 1, SUBSTRING_INDEX(owner, ' ', -1), NULL),
        time = GREATEST(time + 1, ${time})`,
      ...[name, Math.ceil(until), this.#host.namespace ?? ""],
    ]);
    // A row that is changed counts as two.
    return affectedRows > 1;
  }

  /** A missing table fails only its statement, so the statement can be repeated once the table exists. */
  async #change(statement: Statement): Promise<Changed> {
    try {
      return await this.#on.change(statement);
    } catch (error) {
      if (!isMissingTable(error)) throw error;
      if (this.#turnToOutbox()) return await this.#change(statement);
      await this.#host.createTablesAside();
      this.#turnToOutbox();
      return await this.#on.change(statement);
    }
  }
}

function isMissingTable(error: unknown): boolean {
  return Object(error).code === "ER_NO_SUCH_TABLE" || errorNumberOf(error) === NO_SUCH_TABLE;
}
