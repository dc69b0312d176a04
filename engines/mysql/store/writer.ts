/**
 * The writes of the store `mysql`. Each takes one round trip, and locks only the rows of its keys.
 *
 * @module
 */

import { byUtf8, type KvOptions, type KvStep } from "../../../os/store/kv.ts";
import { bytesIn } from "../../../os/store/ranges.ts";
import { isTransient } from "../../../os/store/transient_keys.ts";
import { failureOf } from "../../../runtime/engine_support/errors.ts";
import { codeOf } from "../../../runtime/engine_support/mysql_errors.ts";
import { literal, NOW } from "../../../runtime/engine_support/mysql_literal.ts";
import { messageOf } from "../../../runtime/model/errors.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import type { Query } from "../client/connection.ts";
import type { MysqlLink } from "../client/mysql.ts";
import { DUPLICATE } from "./constraints.ts";
import { fieldsOf } from "./search.ts";
import { ALIVE, KEY, type Limits, positionsIn, REMEMBERED } from "./table.ts";

/** The remainder of a revision by this number is that of its writer, so that writers differ within one µs. */
const STRIDE = 64;
/** How often a process that writes removes old rows, in ms, and how many at a time. */
const SWEEP = { every: 10_000, rows: 1_000 } as const;
/** The errors of a simple write that meets another row in a unique index: NULL as `writer`, or that of a trigger. */
const OTHER_ROW: readonly string[] = ["1048", DUPLICATE];

/** A connection that writes. */
export interface Writer extends Limits {
  /** Its number, which no other connection has at the same time. */
  readonly number: number;
  /** The highest revision in the store when it got that number. */
  readonly floor: number;
}

/** What a statement without rows returns. */
interface Done {
  readonly insertId: number;
  readonly affectedRows: number;
}

/** Gives a connection the lowest free number. The server holds its lock until the session and its transaction are over. */
export async function becomeWriter(query: Query, table: string): Promise<Omit<Writer, keyof Limits>> {
  for (let first = 0;; first += STRIDE) {
    const tries = Array.from(
      { length: STRIDE },
      (_, n) => `WHEN GET_LOCK(CONCAT('${table}.', CRC32(DATABASE()), '.${first + n}'), 0) THEN ${first + n}`,
    );
    const [row] = await query<{ number: number | null }[]>(`SELECT CASE ${tries.join(" ")} END AS number`);
    if (row!.number !== null) return { number: row!.number, floor: await highestIn(query, table) };
  }
}

async function highestIn(query: Query, table: string): Promise<number> {
  return Math.max(0, ...(await positionsIn(query, table)).values());
}

/** Performs commits. */
export class MysqlWriter {
  readonly #table: string;
  readonly #link: MysqlLink<Writer>;
  readonly #clock: Clock;
  readonly #warn: (warning: string) => void;
  /** By the number of a connection. */
  readonly #statements: Statements[] = [];
  /** The highest revision of this process. */
  #last = 0;
  #sweepAt = -Infinity;

  constructor(
    table: string,
    link: MysqlLink<Writer>,
    { clock, warn }: { readonly clock: Clock; readonly warn: (warning: string) => void },
  ) {
    this.#table = table;
    this.#link = link;
    this.#clock = clock;
    this.#warn = warn;
  }

  /** As `Kv.commit`. */
  async commit(
    steps: readonly KvStep[],
    { signal, progressed }: KvOptions = {},
  ): Promise<number | undefined> {
    const sends = bytesIn(steps);
    const result = await this.#link.run(async (query, { number, floor, packet }) => {
      const last = this.#last = Math.max(this.#last, floor);
      if (steps.length === 0) return last;
      const [{ value, revision, keepTtl }] = steps as [KvStep];
      const isSimple = steps.length === 1 && value && revision !== 0 && !keepTtl && value.length < packet / 8;
      const inTransaction = async (): Promise<number | undefined> => {
        const sql = this.#many(steps, { number, last });
        if (sql.length >= packet) {
          throw this.#link.error(
            "full",
            `a commit needs ${sql.length} bytes, and max_allowed_packet is ${packet}`,
          );
        }
        const [{ revision }] = (await query<[{ revision: number | string | null }][]>(sql)).at(-1)!;
        return revision === null ? undefined : Number(revision);
      };
      // Only the error of the transaction names the unique index.
      const explain = (error: unknown): Promise<number | undefined> =>
        OTHER_ROW.includes(codeOf(error)) ? inTransaction() : Promise.reject(error);
      try {
        const written =
          await (isSimple ? this.#one(query, steps[0]!, { number, last }).catch(explain) : inTransaction());
        this.#last = Math.max(this.#last, written ?? 0);
        return written;
      } catch (error) {
        if (codeOf(error) !== DUPLICATE) throw error;
        // A duplicate is an ordinary result, and throwing here would close the connection.
        await query("ROLLBACK");
        return this.#link.error(undefined, messageOf(error), error);
      }
    }, { signal, progressed, sends, writes: true });
    if (this.#clock.now() >= this.#sweepAt) void this.#sweep();
    if (typeof result === "object") throw result;
    return result;
  }

  /** Writes one value with a prepared statement. */
  async #one(
    query: Query,
    { key, value, revision, ttl }: KvStep,
    { number, last }: Turn,
  ): Promise<number | undefined> {
    const statements = this.#statements[number] ??= statementsOf(this.#table, number);
    const values = [last, ttl === undefined ? null : Math.ceil(ttl * 1_000), value!, fieldsOf(value!), key];
    const { affectedRows, insertId } =
      await (revision
        ? query<Done>(statements.update, [...values, revision])
        : query<Done>(statements.upsert, [...values, last]));
    if (affectedRows === 0) return undefined;
    // The response has the argument of the last `LAST_INSERT_ID`, unless somebody has given the table a trigger.
    return insertId || (await query<[{ id: number }]>("SELECT LAST_INSERT_ID() AS id"))[0].id;
  }

  /**
   * Locks the rows of all keys in order, and adds a deleted entry for a missing one. The transaction is one request, so a
   * process that freezes holds no lock.
   */
  #many(steps: readonly KvStep[], { number: writer, last }: Turn): string {
    const keys = [...new Set(steps.map(({ key }) => key))].sort(byUtf8).map(literal);
    const differs = steps.filter(({ revision }) => revision !== undefined).map(({ key, revision }) =>
      `${KEY} = ${literal(key)} AND IF(${ALIVE}, revision, 0) <> ${literal(revision)}`
    );
    const updates = steps.flatMap((step): string[] => {
      const where = `WHERE ${KEY} = ${literal(step.key)} AND @revision IS NOT NULL`;
      if (step.value === undefined) {
        // If its revision was checked, it was alive then.
        const alive = step.revision ? "" : ` AND ${ALIVE}`;
        return step.ttl === undefined ? [] : [`SET expires = ${expiryOf(step.ttl)} ${where}${alive}`];
      }
      const exists = step.value === null ? " AND value IS NOT NULL" : "";
      return [`SET ${changeOf(step)}, writer = ${writer}, revision = @revision ${where}${exists}`];
    });
    return `START TRANSACTION;
      INSERT INTO ${this.#table} (${KEY}, expires) VALUES ${keys.map((key) => `(${key}, ${NOW})`).join()}
        ON DUPLICATE KEY UPDATE writer = writer;
      SELECT IF(MAX(${differs.join(" OR ") || "0"}), NULL, ${
      nextSql(`${last}, MAX(revision)`, writer)
    }) INTO @revision
        FROM ${this.#table} WHERE ${KEY} IN (${keys.join()});
      ${
      updates.map((update) => `UPDATE ${this.#table} ${update};`).join("")
    } COMMIT; SELECT @revision AS revision`;
  }

  /** Keeps the row with the highest revision: the next writer begins there, even if the clock was set back. */
  async #sweep(): Promise<void> {
    this.#sweepAt = Infinity;
    const page = async (query: Query): Promise<boolean> => {
      const old = `expires < ${NOW} - ${REMEMBERED * 1_000} AND revision < ${await highestIn(
        query,
        this.#table,
      )}`;
      const rows = await query<{ key: Uint8Array }[]>(
        `SELECT ${KEY} FROM ${this.#table} WHERE ${old} ORDER BY expires LIMIT ${SWEEP.rows}`,
      );
      // By the primary key, so that it locks rows in the order in which commits do.
      const keys = rows.map(({ key }) => literal(key)).join();
      const only = `${this.#table} FROM ${this.#table} FORCE INDEX (PRIMARY)`;
      if (rows.length > 0) await query(`DELETE ${only} WHERE ${KEY} IN (${keys}) AND ${old}`);
      return rows.length === SWEEP.rows;
    };
    try {
      while (await this.#link.run(page));
    } catch (error) {
      // After any other failure, the next sweep removes the rows.
      if (failureOf(error) === "denied") {
        this.#warn(`deleted entries cannot be removed: grant DELETE on ${this.#table}`);
      }
    }
    this.#sweepAt = this.#clock.now() + SWEEP.every;
  }
}

/** The number of a connection, and the highest revision of its process. */
type Turn = Readonly<Record<"number" | "last", number>>;
type Statements = Readonly<Record<"update" | "upsert", string>>;

/**
 * Returns the expression of a revision that is higher than some others. It follows the server's clock, so that a store that
 * has lost writes does not use their revisions again.
 */
function nextSql(others: string, writer: number): string {
  return `(GREATEST(${NOW}, ${others}) DIV ${STRIDE} + 1) * ${STRIDE} + ${writer % STRIDE}`;
}

/** Both take the last revision, the ttl in µs, the value, its fields and the key. */
function statementsOf(table: string, writer: number): Statements {
  // A unique index can lead an upsert to the row of another key. NULL makes that update fail.
  const ifSameKey = `IF(${KEY} = VALUES(${KEY}), ${writer}, NULL)`;
  const stamp = (others: string, by: string | number = writer) =>
    `writer = ${by}, revision = LAST_INSERT_ID(${nextSql(others, writer)})`;
  const [integer, content] = [
    "CAST(? AS SIGNED)",
    `expires = ${NOW} + CAST(? AS SIGNED), value = ?, fields = ?`,
  ];
  return {
    update: `UPDATE ${table} SET ${stamp(`${integer}, revision`)}, ${content}
      WHERE ${KEY} = ? AND revision = ${integer} AND ${ALIVE}`,
    upsert: `INSERT INTO ${table} SET ${stamp(integer)}, ${content}, ${KEY} = ?
      ON DUPLICATE KEY UPDATE ${stamp(`${integer}, revision`, ifSameKey)},
        expires = VALUES(expires), value = VALUES(value), fields = VALUES(fields)`,
  };
}

function expiryOf(ttl: number | undefined): string {
  return ttl === undefined ? "NULL" : `${NOW} + ${Math.ceil(ttl * 1_000)}`;
}

/** `expires` comes first: an assignment sees those before it. */
function changeOf({ key, value, ttl, keepTtl }: KvStep): string {
  // The next sweep removes an entry that seems to be deleted long ago.
  if (!value) return `expires = ${isTransient(key) ? 0 : NOW}, value = NULL, fields = NULL`;
  const expires = keepTtl ? `IF(${ALIVE}, expires, ${expiryOf(ttl)})` : expiryOf(ttl);
  return `expires = ${expires}, value = ${literal(value)}, fields = ${literal(fieldsOf(value))}`;
}
