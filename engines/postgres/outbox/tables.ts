/**
 * Finds, creates and repairs the tables of an outbox in PostgreSQL.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { checkFormat, formatMarkerIn } from "../../../runtime/base/model/stored_format.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { unexpectedRowsError } from "../../../os/outbox/driver.ts";
import {
  cannotCreateTablesError,
  createOutboxTablesSql,
  OUTBOX_INDEXES,
  postgresIndexes,
  tableNames,
} from "../../../os/outbox/sql/tables.ts";
import {
  choosesDefaultSchema,
  CREATE_DEFAULT_SCHEMA_SQL,
  DEFAULT_SCHEMA,
  refuseSecondSetSql,
  type SchemaChoice,
  schemaChoiceSql,
  twoSetsReason,
} from "../client/default_schema.ts";
import {
  ADVISORY_LOCK_KEYS,
  type PostgresConnection,
  qualifiedTableName,
  type TableSchemas,
} from "./query.ts";

const schemaSqlOf = (table: string): string =>
  `(pg_identify_object('pg_class'::regclass, to_regclass('${table}'), 0)).schema`;

/**
 * Selects the schemas in which the search path finds the tables. The column `shared` is set if the tables are in a
 * later schema of the path, which may belong to another environment. `shared` is not set if the path begins with the
 * role's own schema, as it does by default, or if the program has set the path.
 */
const SELECT_LOCATION = `SELECT current_database() AS database, current_schema() AS "lockName",
  quote_ident(current_schema()) AS first, ${schemaSqlOf("muon_outbox")} AS outbox, ${
  schemaSqlOf("muon_handled")
} AS handled,
  source = 'session' AS "isOfSession", ${schemaChoiceSql("outbox")} AS choice,
  has_schema_privilege(to_regnamespace('${DEFAULT_SCHEMA}'), 'USAGE') AS "mayUseDefault",
  (SELECT relnamespace::regnamespace::text FROM pg_class
    WHERE oid = to_regclass('muon_outbox') AND relnamespace <> quote_ident(current_schema())::regnamespace
      AND source <> 'session' AND setting NOT LIKE concat('"', chr(36), 'user"%')
      AND has_schema_privilege(current_schema(), 'CREATE')) AS shared
  FROM pg_settings WHERE name = 'search_path'`;

/** A `FROM` clause for the outbox's two indexes on the table $1. */
const OWN_INDEXES = `pg_index JOIN pg_class ON oid = indexrelid
  WHERE indrelid = to_regclass($1) AND relname IN ('muon_outbox_marks', 'muon_outbox_scheduled')`;
/** Below this size of `muon_outbox`, in bytes, its indexes are built with a plain `CREATE INDEX`, which blocks writers. */
const SMALL_TABLE_BYTES = 2 ** 19;
/**
 * Selects the state of the indexes. `invalid` lists the indexes that an interrupted build left behind. `busy` says
 * whether another process is building an index.
 */
const SELECT_INDEX_STATE = `SELECT pg_relation_size(to_regclass($1)) < ${SMALL_TABLE_BYTES} AS small,
  ARRAY(SELECT format('%s.%I', relnamespace::regnamespace, relname) FROM ${OWN_INDEXES} AND NOT indisvalid) AS invalid,
  EXISTS (SELECT FROM pg_stat_progress_create_index WHERE relid = to_regclass($1)) AS busy`;

/**
 * Selects whether the tables $1 and $2 exist, and what the role may do in their schema $3. Unlike a statement that uses
 * a missing table, this query never aborts the transaction.
 */
const SELECT_TABLE_STATE =
  `SELECT to_regclass($1) IS NOT NULL AS muon_outbox, to_regclass($2) IS NOT NULL AS muon_handled,
  obj_description(to_regclass($1), 'pg_class') AS comment,
  (SELECT count(*) = 2 FROM ${OWN_INDEXES} AND indisvalid) AS indexed,
  coalesce(has_schema_privilege(to_regnamespace($3), 'CREATE'),
    $3 = '${DEFAULT_SCHEMA}' AND has_database_privilege(current_database(), 'CREATE')) AS "mayCreate",
  has_table_privilege(to_regclass($2), 'UPDATE') AS "mayLockRows"`;

const POSITION_SEQUENCE_SQL = "pg_get_serial_sequence($1, 'position')";
/**
 * Moves the sequence past the highest position. The margin keeps the sequence from moving backwards if other
 * transactions draw values from it at the same time.
 */
const ADVANCE_SEQUENCE = `SELECT setval(${POSITION_SEQUENCE_SQL}, max(position) + 100000) FROM muon_outbox`;
const ADVANCE_IF_BEHIND = `${ADVANCE_SEQUENCE} HAVING CASE
  WHEN has_sequence_privilege(${POSITION_SEQUENCE_SQL}, 'UPDATE') AND has_sequence_privilege(${POSITION_SEQUENCE_SQL}, 'SELECT, USAGE')
  THEN max(position) > coalesce(pg_sequence_last_value(${POSITION_SEQUENCE_SQL}), 0) END`;

/** Where a connection's search path finds the outbox tables, or would create them. */
export interface OutboxLocation extends TableSchemas {
  /** The name of the database. */
  readonly database: string;
  /** The first schema of the search path. It names the advisory lock under which the tables are created. */
  readonly lockName: string;
  /** Whether the program has set the search path with `SET`. Other connections may then have a different path. */
  readonly isOfSession: boolean;
  /** How the schema was chosen. @default {the tables have been seen} */
  readonly choice?: SchemaChoice | undefined;
}

/** The location of the outbox tables, and what the database role may do with them. */
export interface OutboxTables extends OutboxLocation {
  /** Whether `muon_outbox` has its indexes. */
  readonly indexed: boolean;
}

/**
 * Returns where a connection finds the tables, or would create them.
 *
 * @throws {MuonError} If the search path has no schema.
 */
export async function locateTables(connection: PostgresConnection, log: Logger): Promise<OutboxLocation> {
  const [row] = await connection.query([SELECT_LOCATION]);
  if (typeof row?.database !== "string") throw unexpectedRowsError();
  const { first, outbox, handled, shared } = row as Readonly<Record<string, string | null>>;
  const choice = row.choice as SchemaChoice;
  const session = {
    database: row.database,
    lockName: String(row.lockName),
    isOfSession: row.isOfSession === true,
    choice,
  };
  if (choice === "in both") {
    throw new MuonError("failed_precondition", `PostgreSQL: ${twoSetsReason("outbox")}`, {
      id: "muon.outbox",
    });
  }
  if (choice === "in muon" && row.mayUseDefault === false) {
    const detail =
      `The outbox is in the schema ${DEFAULT_SCHEMA}, which this role may not use. Run as the owner: ` +
      `GRANT USAGE ON SCHEMA ${DEFAULT_SCHEMA} TO role, and grant the privileges for its tables`;
    throw new MuonError("failed_precondition", detail, { id: "muon.outbox" });
  }
  if (choosesDefaultSchema(choice)) {
    return { ...session, muon_outbox: DEFAULT_SCHEMA, muon_handled: DEFAULT_SCHEMA };
  }
  if (first === null) throw cannotCreateTablesError("postgres", tableNames("postgres"));
  if (shared !== null) {
    log.warn("the first schema of the search path gets an outbox of its own", {
      unused: `${shared}.muon_outbox`,
    });
  }
  const schema = shared === null ? outbox ?? handled ?? first! : first!;
  return {
    ...session,
    muon_outbox: schema,
    muon_handled: shared === null ? handled ?? schema : schema,
  };
}

/**
 * Creates the tables that are missing in `location`, and returns the state of the tables afterwards.
 *
 * @param onMissing Called with the names of the missing tables before they are created.
 * @throws {MuonError} If the tables have a newer format, or the role may not create them, or may not update
 *   `muon_handled`.
 */
export async function ensureTables(
  connection: PostgresConnection,
  location: OutboxLocation,
  onMissing: (missing: readonly string[]) => void,
): Promise<OutboxTables> {
  const initialState = await readTableState(connection, location);
  const { missing, mayCreate } = initialState;
  if (missing.length === 0) return initialState.tables;
  onMissing(missing);
  if (!mayCreate) throw cannotCreateTablesError("postgres", missing, location.muon_outbox);
  await connection.withSchemas(location).runBlock([
    `PERFORM pg_advisory_xact_lock(${ADVISORY_LOCK_KEYS.tables}, ${initialState.lock})`,
    refuseSecondSetSql("outbox", location.choice),
    ...location.muon_outbox === DEFAULT_SCHEMA ? [CREATE_DEFAULT_SCHEMA_SQL] : [],
    ...missing.map(createTableSql),
  ]);
  return (await readTableState(connection, location)).tables;
}

/**
 * Returns the PL/pgSQL that creates a table with its indexes. If another process has just created the table, the
 * indexes are skipped too: even with `IF NOT EXISTS`, they would wait for running writers and block new writers.
 */
function createTableSql(table: string): string {
  const statementsSql = createOutboxTablesSql("postgres", [table]).join("; ").replace(
    "TABLE IF NOT EXISTS",
    "TABLE",
  );
  return `BEGIN ${statementsSql}; EXCEPTION WHEN duplicate_table THEN NULL; END`;
}

/**
 * Adds the indexes to a table that lacks them, as those of d510b07 do. Only the table's owner may do that. If the table is
 * large or in use, the indexes are built concurrently: the build continues after this function returns, and does not
 * block writers.
 *
 * @param poolWithoutTimeout The same pool as `pool`, but without a statement timeout.
 */
export async function addIndexes(
  pool: PostgresConnection,
  { tables, poolWithoutTimeout, log }: {
    readonly tables: OutboxTables;
    readonly poolWithoutTimeout: PostgresConnection;
    readonly log: Logger;
  },
): Promise<void> {
  const [indexState] = await pool.query([SELECT_INDEX_STATE, qualifiedTableName(tables, "muon_outbox")]);
  if (indexState!.busy) return;
  const invalidIndexes = indexState!.invalid as readonly string[];
  const buildInBackground = (): void => {
    buildIndexesConcurrently(poolWithoutTimeout, invalidIndexes).catch((error) =>
      log.debug("the outbox has no indexes yet", { error })
    );
  };
  if (!indexState!.small || invalidIndexes.length > 0) return buildInBackground();
  await pool.runBlock(["SET LOCAL lock_timeout = 50", ...OUTBOX_INDEXES.postgres]).catch(buildInBackground);
}

async function buildIndexesConcurrently(
  pool: PostgresConnection,
  invalidIndexes: readonly string[],
): Promise<void> {
  for (const name of invalidIndexes) await pool.runUnwrapped(`DROP INDEX CONCURRENTLY IF EXISTS ${name}`);
  for (const statement of postgresIndexes("CREATE INDEX CONCURRENTLY")) await pool.runUnwrapped(statement);
}

/**
 * Advances the sequence of `position` past the existing rows, if it is behind and the role may change it. The sequence
 * can be behind because logical replication copies rows, but not sequences.
 */
export async function advanceSequence(
  pool: PostgresConnection,
  schemas: TableSchemas,
  log: Logger,
): Promise<void> {
  if ((await pool.query([ADVANCE_IF_BEHIND, qualifiedTableName(schemas, "muon_outbox")])).length === 0) {
    return;
  }
  log.warn(
    "the sequence of muon_outbox was behind its rows, as after logical replication, and was moved past them",
  );
}

/** Returns the error for a new event that was given the position of an existing event, because the sequence is behind. */
export function sequenceBehindError(schemas: TableSchemas): MuonError {
  const table = qualifiedTableName(schemas, "muon_outbox");
  const statement = ADVANCE_SEQUENCE.replace("muon_outbox", () => table).replace("$1", () => `'${table}'`);
  return new MuonError(
    "failed_precondition",
    `The sequence of muon_outbox is behind its rows, as after logical replication. Run as the table's owner: ${statement}`,
    { id: "muon.outbox" },
  );
}

/** The result of {@link SELECT_TABLE_STATE}. */
interface TableState {
  readonly tables: OutboxTables;
  readonly missing: readonly string[];
  readonly mayCreate: boolean;
  /** The second key of the advisory lock that is held while tables are created. */
  readonly lock: number;
}

function cannotLockRowsError(location: OutboxLocation): MuonError {
  const detail =
    "The outbox locks its timers through rows of muon_handled, which this role may not do. Run as the " +
    `owner: GRANT UPDATE ON ${qualifiedTableName(location, "muon_handled")} TO role`;
  return new MuonError("failed_precondition", detail, { id: "muon.outbox" });
}

async function readTableState(connection: PostgresConnection, location: OutboxLocation): Promise<TableState> {
  const [row] = await connection.query([
    `${SELECT_TABLE_STATE}, hashtext($4) AS lock`,
    ...[qualifiedTableName(location, "muon_outbox"), qualifiedTableName(location, "muon_handled")],
    ...[location.muon_outbox, location.lockName],
  ]);
  if (typeof row?.indexed !== "boolean") throw unexpectedRowsError();
  // The format version is stored in the table's comment, which every role may read.
  checkFormat("the table muon_outbox", formatMarkerIn(String(row.comment)));
  if (row.mayLockRows === false) throw cannotLockRowsError(location);
  return {
    tables: { ...location, choice: undefined, indexed: row.indexed },
    missing: tableNames("postgres").filter((name) => !row[name]),
    mayCreate: row.mayCreate === true,
    lock: Number(row.lock),
  };
}
