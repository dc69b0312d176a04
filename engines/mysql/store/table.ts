/**
 * The table of the store `mysql`, and the view for other programs.
 *
 * A deleted entry has no value. It is kept for a while, as an expired one is, so that watches find it. `writer` is the
 * number of the connection that wrote a row. Each connection commits its revisions in order.
 *
 * @module
 */

import type { KvEntry } from "../../../os/store/kv.ts";
import { creationAdvice, MissingTablesError } from "../../../runtime/engine_support/errors.ts";
import { BINLOG_ADVICE, codeOf } from "../../../runtime/engine_support/mysql_errors.ts";
import { NOW } from "../../../runtime/engine_support/mysql_literal.ts";
import { checkFormat, markerIn } from "../../../runtime/model/stored_format.ts";
import { plainBytes, text } from "../../../runtime/util/bytes.ts";
import type { Query } from "../client/connection.ts";

/** The newest format. */
export const VERSION = 1;
/** How long a deleted or expired entry is kept, in ms. */
export const REMEMBERED = 600_000;
/** The column of the keys. Its name is a reserved word. */
export const KEY = "`key`";
/** The condition for entries that are neither deleted nor expired. */
export const ALIVE: string = `value IS NOT NULL AND (expires IS NULL OR expires > ${NOW})`;
/** The column `remaining` of a {@link Row}. */
export const REMAINING: string = `expires - ${NOW} AS remaining`;
/** The columns of a {@link Row}. */
export const COLUMNS: string = `${KEY}, value, revision, ${REMAINING}`;

/** The errors of an insert if another process was faster, or if the account or the server only reads. */
const NOT_ADDED: readonly string[] = ["1062", "1142", "1290", "1792", "1836"];

/** An entry that is alive. */
export interface Row {
  /** Its key. */
  readonly key: Uint8Array;
  /** Its value. */
  readonly value: Uint8Array;
  /** Its revision. */
  readonly revision: number;
  /** The time that it has left, in µs; `null`: it does not expire. */
  readonly remaining: number | null;
}

/** What a connection knows of its server. */
export interface Limits {
  /** Maximum size of a request, in bytes. */
  readonly packet: number;
  /** What the operator should know of the set-up. */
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

/** Returns the highest revision of each writer. It reads one entry of an index for each. */
export async function positionsIn(query: Query, table: string): Promise<Map<number, number>> {
  const rows = await query<Record<"writer" | "revision", number>[]>(
    `SELECT writer, MAX(revision) AS revision FROM ${table} GROUP BY writer`,
  );
  return new Map(rows.map(({ writer, revision }) => [writer, revision]));
}

/** Checks the table, and creates it if it is missing. It checks first, so that an account needs no right to create. */
export async function prepareTable(query: Query, table: string, server: string): Promise<Limits> {
  const [found] = await query<
    { comment: string | null; packet: number; flush: number; statements: number }[]
  >(
    `SELECT @@max_allowed_packet AS packet, @@innodb_flush_log_at_trx_commit AS flush,
      @@log_bin AND @@binlog_format = 'STATEMENT' AS statements, (SELECT table_comment
      FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = '${table}') AS comment`,
  );
  const { comment, packet, flush, statements } = found!;
  const warnings = flush === 1
    ? []
    : ["innodb_flush_log_at_trx_commit is not 1: a crash can lose confirmed writes and locks"];
  if (statements) warnings.push(BINLOG_ADVICE);
  if (comment !== null) {
    checkFormat(`the table ${table}`, markerIn(comment), VERSION);
    return { packet, warnings };
  }
  await query(tableSql(table)).catch((cause) => {
    if (codeOf(cause) !== "1142") throw cause;
    throw new MissingTablesError(creationAdvice("store", "mysql"), {
      engine: "MySQL",
      servers: server,
      cause,
    });
  });
  await query(viewSql(table)).catch((error) => {
    if (codeOf(error) === "1142") warnings.push(`this account may not create a view. Run: ${viewSql(table)}`);
    else if (codeOf(error) !== "1050") throw error;
  });
  return { packet, warnings };
}

/** Returns the store's origin. Its row is a deleted entry that is never removed, since it does not expire. */
export async function readOrigin(query: Query, table: string, create: boolean): Promise<number | undefined> {
  const [found] = await query<Pick<Row, "revision">[]>(`SELECT revision FROM ${table} WHERE ${KEY} = ''`);
  if (found !== undefined || !create) return found?.revision;
  await query(`INSERT INTO ${table} (${KEY}, revision) VALUES ('', -1 - FLOOR(RAND() * 1e15))`).catch(
    (error) => {
      if (!NOT_ADDED.includes(codeOf(error))) throw error;
    },
  );
  return await readOrigin(query, table, false);
}

/** Returns the statements that create the table if it is missing, and the view. */
export function storeSql(table: string): string {
  return `${tableSql(table)};\n${viewSql(table, "CREATE OR REPLACE")};`;
}

/** Every collation of texts takes some different keys for the same, and the type JSON rewrites values. */
function tableSql(table: string): string {
  return `CREATE TABLE IF NOT EXISTS ${table} (
  ${KEY} VARBINARY(1536) NOT NULL PRIMARY KEY, writer INT NOT NULL DEFAULT 0, revision BIGINT NOT NULL DEFAULT 0,
  expires BIGINT, value LONGBLOB, fields LONGBLOB, INDEX changes (writer, revision), INDEX expires (expires)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC COMMENT = 'muon_format_${VERSION}'`;
}

/** muon's own entries are left out: some are secrets. */
function viewSql(table: string, verb = "CREATE"): string {
  return `${verb} VIEW ${table}_entries AS SELECT ${KEY}, ` +
    `CONVERT(SUBSTRING_INDEX(${KEY}, '/', 1) USING utf8mb4) AS bucket, ` +
    `CONVERT(SUBSTRING(${KEY}, LOCATE('/', ${KEY}) + 1) USING utf8mb4) AS name, ` +
    "CONVERT(value USING utf8mb4) AS value, revision, " +
    "TIMESTAMP '1970-01-01 00:00:00' + INTERVAL expires MICROSECOND AS expires " +
    `FROM ${table} WHERE ${ALIVE} AND ${KEY} NOT LIKE 'muon.%'`;
}
