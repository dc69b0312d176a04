/**
 * The table of the `mysql` store, and the view through which other programs can read it.
 *
 * A deleted entry is a row without a value. Deleted and expired entries are retained for a while, so that watches find
 * them. The column `writer` holds the number of the connection that wrote the row. Each connection commits its
 * revisions in increasing order.
 *
 * @module
 */

import { type DataLossCheck } from "../../shared/data_loss.ts";
import type { KvEntry } from "../../../os/store/kv.ts";
import { MissingTablesError, tableCreationAdvice } from "../../../runtime/base/system/server_errors.ts";
import { BINLOG_ADVICE, codeOf } from "../client/errors.ts";
import { MYSQL_NOW_MICROS } from "../client/literal.ts";
import { checkFormat, formatMarkerIn } from "../../../runtime/base/model/stored_format.ts";
import { plainBytes, text } from "../../../runtime/base/util/bytes.ts";
import type { Query } from "../client/connection.ts";

/** The newest version of the table's format. */
export const TABLE_FORMAT_VERSION = 1;
/** How long a deleted or expired entry is retained, in ms. */
export const TOMBSTONE_RETENTION = 600_000;
/** The name of the key column, in quotes because it is a reserved word. */
export const KEY_COLUMN = "`key`";
/** The SQL condition for entries that are neither deleted nor expired. */
export const IS_ALIVE_SQL: string =
  `value IS NOT NULL AND (expires IS NULL OR expires > ${MYSQL_NOW_MICROS})`;
/** The SQL for the column `remaining` of a {@link Row}. */
export const REMAINING_TTL_SQL: string = `expires - ${MYSQL_NOW_MICROS} AS remaining`;
/** The columns of a {@link Row}. */
export const ROW_COLUMNS: string = `${KEY_COLUMN}, value, revision, ${REMAINING_TTL_SQL}`;

/**
 * The error codes of an insert that lost a race with another process, or that failed because the account or the server
 * is read-only.
 */
const IGNORED_INSERT_CODES: readonly string[] = ["1062", "1142", "1290", "1792", "1836"];

/** The row of an entry that is neither deleted nor expired. */
export interface Row {
  /** The entry's key, in UTF-8. */
  readonly key: Uint8Array;
  /** The entry's value. */
  readonly value: Uint8Array;
  /** The entry's revision. */
  readonly revision: number;
  /** The remaining time to live, in µs, or `null` if the entry does not expire. */
  readonly remaining: number | null;
}

/** What a connection has found out about the server's settings. */
export interface ServerSettings {
  /** Maximum size of a request, in bytes. */
  readonly packet: number;
  /** Warnings for the operator about the server's configuration. */
  readonly warnings: readonly string[];
}

/** Returns the name of a namespace's table. */
export function tableOf(namespace: string | undefined): string {
  return namespace === undefined ? "muon_kv" : `muon_${namespace.replaceAll("-", "_")}_kv`;
}

/** Returns the entry of a row. */
export function entryOf({ key, value, revision }: Row): KvEntry {
  return { key: text(key), value: plainBytes(value), revision };
}

/** The values of `innodb_flush_log_at_trx_commit` with which each commit waits for the disk. Only MariaDB has 3. */
const DURABLE_FLUSH_MODES: readonly number[] = [1, 3];

/** Returns the highest revision of each writer. The query reads only one index entry for each writer. */
export async function readWriterRevisions(query: Query, table: string): Promise<Map<number, number>> {
  const rows = await query<Record<"writer" | "revision", number>[]>(
    `SELECT writer, MAX(revision) AS revision FROM ${table} GROUP BY writer`,
  );
  return new Map(rows.map(({ writer, revision }) => [writer, revision]));
}

/**
 * Checks the table, and creates it if it is missing. Checking first means that an account needs no `CREATE` permission
 * for an existing table.
 */
export async function prepareTable(
  query: Query,
  table: string,
  { server, dataLoss }: { readonly server: string; readonly dataLoss: DataLossCheck },
): Promise<ServerSettings> {
  const [settingsRow] = await query<
    { comment: string | null; packet: number; flush: number; statements: number }[]
  >(
    `SELECT @@max_allowed_packet AS packet, @@innodb_flush_log_at_trx_commit AS flush,
      @@log_bin AND @@binlog_format = 'STATEMENT' AS statements, (SELECT table_comment
      FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = '${table}') AS comment`,
  );
  const { comment, packet, flush, statements: logsStatements } = settingsRow!;
  await dataLoss.check({
    settings: DURABLE_FLUSH_MODES.includes(flush) ? [] : [
      `MySQL has innodb_flush_log_at_trx_commit=${flush}, so a crash can lose confirmed writes and locks: set it to 1`,
    ],
  });
  const warnings = logsStatements ? [BINLOG_ADVICE] : [];
  if (comment !== null) {
    checkFormat(`the table ${table}`, formatMarkerIn(comment), TABLE_FORMAT_VERSION);
    return { packet, warnings };
  }
  await query(createTableSql(table)).catch((cause) => {
    if (codeOf(cause) !== "1142") throw cause;
    throw new MissingTablesError(tableCreationAdvice("store", "mysql"), {
      engine: "MySQL",
      servers: server,
      cause,
    });
  });
  await query(createViewSql(table)).catch((error) => {
    if (codeOf(error) === "1142") {
      warnings.push(`this account may not create a view. Run: ${createViewSql(table)}`);
    } else if (codeOf(error) !== "1050") throw error;
  });
  return { packet, warnings };
}

/**
 * Returns the store's origin: a random number that identifies this store. It is the revision of a deleted entry with an
 * empty key, which is never removed because it does not expire.
 */
export async function readOrigin(query: Query, table: string, create: boolean): Promise<number | undefined> {
  const [originRow] = await query<Pick<Row, "revision">[]>(
    `SELECT revision FROM ${table} WHERE ${KEY_COLUMN} = ''`,
  );
  if (originRow !== undefined || !create) return originRow?.revision;
  await query(`INSERT INTO ${table} (${KEY_COLUMN}, revision) VALUES ('', -1 - FLOOR(RAND() * 1e15))`).catch(
    (error) => {
      if (!IGNORED_INSERT_CODES.includes(codeOf(error))) throw error;
    },
  );
  return await readOrigin(query, table, false);
}

/** Returns the statements that create the table if it is missing, and the view. */
export function storeSql(table: string): string {
  return `${createTableSql(table)};\n${createViewSql(table, "CREATE OR REPLACE")};`;
}

/**
 * Returns the statement that creates the table. Keys and values are binary, because every text collation treats some
 * different keys as equal, and the type JSON rewrites values.
 */
function createTableSql(table: string): string {
  return `CREATE TABLE IF NOT EXISTS ${table} (
  ${KEY_COLUMN} VARBINARY(1536) NOT NULL PRIMARY KEY, writer INT NOT NULL DEFAULT 0, revision BIGINT NOT NULL DEFAULT 0,
  expires BIGINT, value LONGBLOB, fields LONGBLOB, INDEX changes (writer, revision), INDEX expires (expires)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC COMMENT = 'muon_format_${TABLE_FORMAT_VERSION}'`;
}

/** Returns the statement that creates the view. The view omits muon's own entries, because some of them are secrets. */
function createViewSql(table: string, verb = "CREATE"): string {
  return `${verb} VIEW ${table}_entries AS SELECT ${KEY_COLUMN}, ` +
    `CONVERT(SUBSTRING_INDEX(${KEY_COLUMN}, '/', 1) USING utf8mb4) AS bucket, ` +
    `CONVERT(SUBSTRING(${KEY_COLUMN}, LOCATE('/', ${KEY_COLUMN}) + 1) USING utf8mb4) AS name, ` +
    "CONVERT(value USING utf8mb4) AS value, revision, " +
    "TIMESTAMP '1970-01-01 00:00:00' + INTERVAL expires MICROSECOND AS expires " +
    `FROM ${table} WHERE ${IS_ALIVE_SQL} AND ${KEY_COLUMN} NOT LIKE 'muon.%'`;
}
