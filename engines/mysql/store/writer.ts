/**
 * The writes of the `mysql` store. Each write takes one round trip, and locks only the rows of its keys.
 *
 * @module
 */

import { byUtf8, type KvOptions, type KvStep } from "../../../os/store/kv.ts";
import { valueBytesOf } from "../../../os/store/search.ts";
import { isTransientKey } from "../../../os/store/driver.ts";
import { failureOf } from "../../../runtime/base/system/server_errors.ts";
import { codeOf } from "../client/errors.ts";
import { literal, MYSQL_NOW_MICROS } from "../client/literal.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { Query } from "../client/connection.ts";
import type { MysqlClient } from "../client/mysql.ts";
import { DUPLICATE_ENTRY_CODE } from "./constraints.ts";
import { fieldsOf } from "./search.ts";
import {
  IS_ALIVE_SQL,
  KEY_COLUMN,
  readWriterRevisions,
  type ServerSettings,
  TOMBSTONE_RETENTION,
} from "./table.ts";

/**
 * A revision modulo this number equals its writer's number modulo this number, so that writers get different revisions
 * within the same µs.
 */
const REVISION_STRIDE = 64;
/** How often a writing process removes old deleted and expired rows, in ms, and how many rows it removes at a time. */
const SWEEP_SETTINGS = { every: 10_000, rows: 1_000 } as const;
/**
 * The error codes of a single-statement write that conflicts with another row in a unique index: the error for NULL in
 * `writer`, and the error of the trigger `muon_kv_guard`, which a store of 0.1.0 may have.
 */
const UNIQUE_CONFLICT_CODES: readonly string[] = ["1048", DUPLICATE_ENTRY_CODE];

/** The state of a connection that writes. */
export interface WriterState extends ServerSettings {
  /** The connection's writer number, which no other connection has at the same time. */
  readonly number: number;
  /** The highest revision in the store at the time when the connection got its writer number. */
  readonly revisionFloor: number;
}

/** The result of a statement that returns no rows. */
interface WriteResult {
  readonly insertId: number;
  readonly affectedRows: number;
}

/**
 * Assigns the lowest free writer number to a connection, by taking a named lock. The server holds that lock until the
 * session and its transaction have ended.
 */
export async function acquireWriterNumber(
  query: Query,
  table: string,
): Promise<Omit<WriterState, keyof ServerSettings>> {
  for (let firstNumber = 0;; firstNumber += REVISION_STRIDE) {
    const lockAttemptClauses = Array.from(
      { length: REVISION_STRIDE },
      (_, n) =>
        `WHEN GET_LOCK(CONCAT('${table}.', CRC32(DATABASE()), '.${firstNumber + n}'), 0) THEN ${
          firstNumber + n
        }`,
    );
    const [row] = await query<{ number: number | null }[]>(
      `SELECT CASE ${lockAttemptClauses.join(" ")} END AS number`,
    );
    if (row!.number !== null) {
      return { number: row!.number, revisionFloor: await readHighestRevision(query, table) };
    }
  }
}

async function readHighestRevision(query: Query, table: string): Promise<number> {
  return Math.max(0, ...(await readWriterRevisions(query, table)).values());
}

/** Performs the commits of the `mysql` store. */
export class MysqlWriter {
  readonly #table: string;
  readonly #client: MysqlClient<WriterState>;
  readonly #clock: Clock;
  readonly #warn: (warning: string) => void;
  /** The SQL of the prepared statements, indexed by writer number. */
  readonly #statementsByWriter: WriteStatements[] = [];
  /** The highest revision that this process knows. */
  #lastRevision = 0;
  #sweepAt = -Infinity;

  constructor(
    table: string,
    client: MysqlClient<WriterState>,
    { clock, warn }: { readonly clock: Clock; readonly warn: (warning: string) => void },
  ) {
    this.#table = table;
    this.#client = client;
    this.#clock = clock;
    this.#warn = warn;
  }

  /** Implements `Kv.commit`. */
  async commit(
    steps: readonly KvStep[],
    { signal, progressed }: KvOptions = {},
  ): Promise<number | undefined> {
    const bytesToSend = valueBytesOf(steps);
    const result = await this.#client.run(async (query, { number, revisionFloor, packet }) => {
      const lastRevision = this.#lastRevision = Math.max(this.#lastRevision, revisionFloor);
      if (steps.length === 0) return lastRevision;
      const [{ value, revision, keepTtl }] = steps as [KvStep];
      const isSimple = steps.length === 1 && value && revision !== 0 && !keepTtl && value.length < packet / 8;
      const writeInTransaction = async (): Promise<number | undefined> => {
        const sql = this.#transactionSqlOf(steps, { number, last: lastRevision });
        if (sql.length >= packet) {
          throw this.#client.error(
            "full",
            `a commit needs ${sql.length} bytes, and max_allowed_packet is ${packet}`,
          );
        }
        const [{ revision }] = (await query<[{ revision: number | string | null }][]>(sql)).at(-1)!;
        return revision === null ? undefined : Number(revision);
      };
      // After a conflict in a unique index, repeat the write as a transaction, because only the transaction's error
      // names the index.
      const retryIfUniqueConflict = (error: unknown): Promise<number | undefined> =>
        UNIQUE_CONFLICT_CODES.includes(codeOf(error)) ? writeInTransaction() : Promise.reject(error);
      try {
        const writeResult = await (isSimple
          ? this.#writeSingleValue(query, steps[0]!, { number, last: lastRevision }).catch(
            retryIfUniqueConflict,
          )
          : writeInTransaction());
        this.#lastRevision = Math.max(this.#lastRevision, writeResult ?? 0);
        return writeResult;
      } catch (error) {
        if (codeOf(error) !== DUPLICATE_ENTRY_CODE) throw error;
        // Return the error instead of throwing it. A duplicate is an ordinary result, and throwing here would close the
        // connection.
        await query("ROLLBACK");
        return this.#client.error(undefined, messageOf(error), error);
      }
    }, { signal, progressed, sends: bytesToSend, writes: true });
    if (this.#clock.now() >= this.#sweepAt) void this.#sweepOldRows();
    if (typeof result === "object") throw result;
    return result;
  }

  /** Writes one value with a prepared statement. */
  async #writeSingleValue(
    query: Query,
    { key, value, revision, ttl }: KvStep,
    { number, last: lastRevision }: WriterPosition,
  ): Promise<number | undefined> {
    const statements = this.#statementsByWriter[number] ??= statementsOf(this.#table, number);
    const sqlParameters = [
      lastRevision,
      ttl === undefined ? null : Math.ceil(ttl * 1_000),
      value!,
      fieldsOf(value!),
      key,
    ];
    const { affectedRows, insertId } =
      await (revision
        ? query<WriteResult>(statements.update, [...sqlParameters, revision])
        : query<WriteResult>(statements.upsert, [...sqlParameters, lastRevision]));
    if (affectedRows === 0) return undefined;
    // `insertId` normally holds the revision that was passed to `LAST_INSERT_ID`. If the table has a trigger,
    // it does not, and the revision must be queried.
    return insertId || (await query<[{ id: number }]>("SELECT LAST_INSERT_ID() AS id"))[0].id;
  }

  /**
   * Returns the SQL of a transaction for the steps. It locks the rows of all keys in sorted order, and inserts a
   * deleted entry for each missing key. The whole transaction is one request, so that a process that freezes holds no
   * lock.
   */
  #transactionSqlOf(
    steps: readonly KvStep[],
    { number: writer, last: lastRevision }: WriterPosition,
  ): string {
    const keys = [...new Set(steps.map(({ key }) => key))].sort(byUtf8).map(literal);
    const mismatchConditions = steps.filter(({ revision }) => revision !== undefined).map((
      { key, revision },
    ) => `${KEY_COLUMN} = ${literal(key)} AND IF(${IS_ALIVE_SQL}, revision, 0) <> ${literal(revision)}`);
    const updateStatements = steps.flatMap((step): string[] => {
      const whereClause = `WHERE ${KEY_COLUMN} = ${literal(step.key)} AND @revision IS NOT NULL`;
      if (step.value === undefined) {
        // A step with a revision needs no test for expiry here: the entry was alive when its revision was checked.
        const aliveCondition = step.revision ? "" : ` AND ${IS_ALIVE_SQL}`;
        return step.ttl === undefined
          ? []
          : [`SET expires = ${expirySqlOf(step.ttl)} ${whereClause}${aliveCondition}`];
      }
      const existsCondition = step.value === null ? " AND value IS NOT NULL" : "";
      return [
        `SET ${
          assignmentsOf(step)
        }, writer = ${writer}, revision = @revision ${whereClause}${existsCondition}`,
      ];
    });
    return `START TRANSACTION;
      INSERT INTO ${this.#table} (${KEY_COLUMN}, expires) VALUES ${
      keys.map((key) => `(${key}, ${MYSQL_NOW_MICROS})`).join()
    }
        ON DUPLICATE KEY UPDATE writer = writer;
      SELECT IF(MAX(${mismatchConditions.join(" OR ") || "0"}), NULL, ${
      nextRevisionSql(`${lastRevision}, MAX(revision)`, writer)
    }) INTO @revision
        FROM ${this.#table} WHERE ${KEY_COLUMN} IN (${keys.join()});
      ${
      updateStatements.map((update) => `UPDATE ${this.#table} ${update};`).join("")
    } COMMIT; SELECT @revision AS revision`;
  }

  /**
   * Removes old deleted and expired rows. Always keeps the row with the highest revision, so that the next writer
   * continues from it even if the clock was set back.
   */
  async #sweepOldRows(): Promise<void> {
    this.#sweepAt = Infinity;
    const deletePage = async (query: Query): Promise<boolean> => {
      const isOldSql = `expires < ${MYSQL_NOW_MICROS} - ${
        TOMBSTONE_RETENTION * 1_000
      } AND revision < ${await readHighestRevision(
        query,
        this.#table,
      )}`;
      const rows = await query<{ key: Uint8Array }[]>(
        `SELECT ${KEY_COLUMN} FROM ${this.#table} WHERE ${isOldSql} ORDER BY expires LIMIT ${SWEEP_SETTINGS.rows}`,
      );
      // Delete through the primary key, so that rows are locked in the same order as in commits.
      const keys = rows.map(({ key }) => literal(key)).join();
      const deleteTargetSql = `${this.#table} FROM ${this.#table} FORCE INDEX (PRIMARY)`;
      if (rows.length > 0) {
        await query(`DELETE ${deleteTargetSql} WHERE ${KEY_COLUMN} IN (${keys}) AND ${isOldSql}`);
      }
      return rows.length === SWEEP_SETTINGS.rows;
    };
    try {
      while (await this.#client.run(deletePage));
    } catch (error) {
      // Ignore any other failure: the next sweep removes the rows.
      if (failureOf(error) === "denied") {
        this.#warn(`deleted entries cannot be removed: grant DELETE on ${this.#table}`);
      }
    }
    this.#sweepAt = this.#clock.now() + SWEEP_SETTINGS.every;
  }
}

/** The writer number of a connection, and the highest revision that its process knows. */
type WriterPosition = Readonly<Record<"number" | "last", number>>;
type WriteStatements = Readonly<Record<"update" | "upsert", string>>;

/**
 * Returns the SQL expression for a new revision that is higher than `others`. Revisions follow the server's clock, so
 * that a store that has lost writes does not reuse their revisions.
 */
function nextRevisionSql(others: string, writer: number): string {
  return `(GREATEST(${MYSQL_NOW_MICROS}, ${others}) DIV ${REVISION_STRIDE} + 1) * ${REVISION_STRIDE} + ${
    writer % REVISION_STRIDE
  }`;
}

/**
 * Returns the statements that write a single value. The first parameters of both are the last revision, the TTL in µs,
 * the value, its fields and the key.
 */
function statementsOf(table: string, writer: number): WriteStatements {
  // A unique index can make an upsert update the row of another key. In that case, set `writer` to NULL, which makes
  // the update fail.
  const ifSameKey = `IF(${KEY_COLUMN} = VALUES(${KEY_COLUMN}), ${writer}, NULL)`;
  const revisionAssignmentsOf = (others: string, writerSql: string | number = writer) =>
    `writer = ${writerSql}, revision = LAST_INSERT_ID(${nextRevisionSql(others, writer)})`;
  const [integerPlaceholder, contentAssignments] = [
    "CAST(? AS SIGNED)",
    `expires = ${MYSQL_NOW_MICROS} + CAST(? AS SIGNED), value = ?, fields = ?`,
  ];
  return {
    update: `UPDATE ${table} SET ${
      revisionAssignmentsOf(`${integerPlaceholder}, revision`)
    }, ${contentAssignments}
      WHERE ${KEY_COLUMN} = ? AND revision = ${integerPlaceholder} AND ${IS_ALIVE_SQL}`,
    upsert: `INSERT INTO ${table} SET ${
      revisionAssignmentsOf(integerPlaceholder)
    }, ${contentAssignments}, ${KEY_COLUMN} = ?
      ON DUPLICATE KEY UPDATE ${revisionAssignmentsOf(`${integerPlaceholder}, revision`, ifSameKey)},
        expires = VALUES(expires), value = VALUES(value), fields = VALUES(fields)`,
  };
}

function expirySqlOf(ttl: number | undefined): string {
  return ttl === undefined ? "NULL" : `${MYSQL_NOW_MICROS} + ${Math.ceil(ttl * 1_000)}`;
}

/**
 * Returns the `SET` assignments for a step. `expires` comes first because it depends on the old value, and in MySQL an
 * assignment sees the results of those before it.
 */
function assignmentsOf({ key, value, ttl, keepTtl }: KvStep): string {
  // Mark a transient entry as deleted long ago, so that the next sweep removes it.
  if (!value) return `expires = ${isTransientKey(key) ? 0 : MYSQL_NOW_MICROS}, value = NULL, fields = NULL`;
  const expirySql = keepTtl ? `IF(${IS_ALIVE_SQL}, expires, ${expirySqlOf(ttl)})` : expirySqlOf(ttl);
  return `expires = ${expirySql}, value = ${literal(value)}, fields = ${literal(fieldsOf(value))}`;
}
