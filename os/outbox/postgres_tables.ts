/**
 * Finds, creates and repairs the tables of an outbox in PostgreSQL.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import { checkFormat, markerIn } from "../../runtime/model/stored_format.ts";
import type { Logger } from "../../runtime/system/log.ts";
import { LOCKS, type PostgresConnection } from "./postgres_query.ts";
import { oddRows } from "./sql_outbox.ts";
import { INDEXES, mayNotCreate, outboxTables, postgresIndexes, tableNames } from "./tables.ts";

const schemaOf = (table: string): string =>
  `(pg_identify_object('pg_class'::regclass, to_regclass('${table}'), 0)).schema`;
const NAMES = `'{${tableNames("postgres")}}'::text[]`;
const OWN_INDEXES =
  "pg_index WHERE indexrelid IN (to_regclass('muon_outbox_marks'), to_regclass('muon_outbox_scheduled'))";
/** Size of `muon_outbox` up to which its indexes are built at once, while writers wait, in bytes. */
const SMALL = 2 ** 19;
/** `invalid`: what an interrupted build has left. `busy`: another process builds an index. */
const INDEX_STATE = `SELECT pg_relation_size('muon_outbox') < ${SMALL} AS small,
  ARRAY(SELECT indexrelid::regclass::text FROM ${OWN_INDEXES} AND NOT indisvalid) AS invalid,
  EXISTS (SELECT FROM pg_stat_progress_create_index WHERE relid = 'muon_outbox'::regclass) AS busy`;

/**
 * The columns of a {@link TableLocation}. Unlike a statement that uses a missing table, they never end a transaction. $1 is the
 * schema in which the tables were last seen, or empty. Dropped tables return there if it is still in the search path.
 */
export const LOCATION = `current_database() AS database, coalesce(${schemaOf("muon_outbox")},
    (SELECT $1 FROM unnest(current_schemas(false)) AS name WHERE quote_ident(name) = $1),
    ${schemaOf("muon_handled")}, quote_ident(current_schema())) AS schema,
  ARRAY(SELECT name FROM unnest(${NAMES}) AS name WHERE to_regclass(name) IS NULL) AS missing`;

/** Where a connection finds the tables. */
export interface TableLocation {
  /** The name of the database. */
  readonly database: string;
  /** The quoted schema of `muon_outbox`, or where that table would be created. */
  readonly schema: string | null;
  /** The tables that do not exist. */
  readonly missing: readonly string[];
}

/** The state of the tables, and what the role may do with them. */
export interface Survey extends TableLocation {
  /** Whether `muon_outbox` has its indexes. */
  readonly indexed: boolean;
  /** Whether the role may create tables. */
  readonly mayCreate: boolean | null;
  /** Whether the role may lock rows of `muon_handled`, which earlier releases did not need. */
  readonly mayLockRows: boolean | null;
}

/**
 * `shared`: the tables are in a later schema of the search path, which may belong to another environment. That does not
 * hold for a role's own schema, which is first by default, or for one that the program chose for a transaction.
 */
const SURVEY = `SELECT location.*, quote_ident(current_schema()) AS first,
  obj_description(to_regclass('muon_outbox'), 'pg_class') AS comment,
  (SELECT count(*) = 2 FROM ${OWN_INDEXES} AND indisvalid) AS indexed,
  has_schema_privilege(to_regnamespace(location.schema), 'CREATE') AS "mayCreate",
  has_table_privilege(to_regclass('muon_handled'), 'UPDATE') AS "mayLockRows",
  (SELECT relnamespace::regnamespace::text FROM pg_class, pg_settings
    WHERE oid = to_regclass('muon_outbox') AND relnamespace <> quote_ident(current_schema())::regnamespace
      AND name = 'search_path' AND source <> 'session' AND setting NOT LIKE concat('"', chr(36), 'user"%')
      AND has_schema_privilege(current_schema(), 'CREATE')) AS shared
  FROM (SELECT ${LOCATION}) AS location`;

const SEQUENCE = "pg_get_serial_sequence('muon_outbox', 'position')";
/** The margin keeps the sequence from going back if other transactions draw from it meanwhile. */
const ADVANCE = `SELECT setval(${SEQUENCE}, max(position) + 100000) FROM muon_outbox`;
const ADVANCE_IF_BEHIND = `${ADVANCE} HAVING CASE
  WHEN has_sequence_privilege(${SEQUENCE}, 'UPDATE') AND has_sequence_privilege(${SEQUENCE}, 'SELECT, USAGE')
  THEN max(position) > coalesce(pg_sequence_last_value(${SEQUENCE}), 0) END`;

/** Options of {@link ensureTables}. */
export interface EnsureOptions {
  /** The schema in which the tables were last seen, or an empty text. */
  readonly lastSchema: string;
  /** Gets warnings about the search path. */
  readonly log: Logger;
  /** Gets the names of the missing tables before they are created. */
  onMissing(missing: readonly string[]): void;
}

/**
 * Creates the tables that a connection does not find, and returns their state after that.
 *
 * @throws {MuonError} If the tables have a later format, or the role may not create them.
 */
export async function ensureTables(
  on: PostgresConnection,
  options: EnsureOptions,
): Promise<Survey> {
  const before = await survey(on, options);
  const { missing, mayCreate, schema } = before;
  if (missing.length === 0) return before;
  options.onMissing(missing);
  if (!mayCreate) throw mayNotCreate("postgres", missing, schema ?? undefined);
  await on.block([
    `PERFORM pg_advisory_xact_lock(${LOCKS.tables}, hashtext(current_schema()))`,
    ...outboxTables("postgres", missing, `${schema}.`),
  ]);
  return await survey(on, options);
}

/**
 * Adds the indexes to a table of an earlier release. Only its owner may. If the table is large or in use, the build goes on
 * after this function has returned, and so do writers.
 */
export async function addIndexes(pool: PostgresConnection, log: Logger): Promise<void> {
  const [state] = await pool.query([INDEX_STATE]);
  if (state!.busy) return;
  const invalid = state!.invalid as readonly string[];
  const inBackground = (): void => {
    buildConcurrently(pool, invalid).catch((error) => log.debug("the outbox has no indexes yet", { error }));
  };
  if (!state!.small || invalid.length > 0) return inBackground();
  await pool.block(["SET LOCAL lock_timeout = 50", ...INDEXES.postgres]).catch(inBackground);
}

async function buildConcurrently(pool: PostgresConnection, invalid: readonly string[]): Promise<void> {
  for (const name of invalid) await pool.alone(`DROP INDEX CONCURRENTLY IF EXISTS ${name}`);
  for (const statement of postgresIndexes("CREATE INDEX CONCURRENTLY")) await pool.alone(statement);
}

/** Moves the sequence of positions past the rows, if the role may. Logical replication copies rows, but no sequences. */
export async function advanceSequence(pool: PostgresConnection, log: Logger): Promise<void> {
  if ((await pool.query([ADVANCE_IF_BEHIND])).length === 0) return;
  log.warn(
    "the sequence of muon_outbox was behind its rows, as after logical replication, and was moved past them",
  );
}

/** Returns the error for a new event whose position another event has. */
export function sequenceIsBehind(): MuonError {
  return new MuonError(
    "failed_precondition",
    `The sequence of muon_outbox is behind its rows, as after logical replication. Run as the table's owner: ${ADVANCE}`,
    { id: "muon.outbox" },
  );
}

async function survey(on: PostgresConnection, { lastSchema, log }: EnsureOptions): Promise<Survey> {
  const [row] = await on.query([SURVEY, lastSchema]);
  if (!Array.isArray(row?.missing)) throw oddRows();
  const found = row as unknown as Survey;
  if (row.shared !== null) {
    log.warn("the first schema of the search path gets an outbox of its own", {
      unused: `${row.shared}.muon_outbox`,
    });
    return { ...found, schema: String(row.first), mayCreate: true, missing: tableNames("postgres") };
  }
  // The marker is a comment, which every role may read.
  checkFormat("the table muon_outbox", markerIn(String(row.comment)));
  return found;
}
