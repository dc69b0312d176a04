/**
 * Finds, creates and repairs the tables of an outbox in PostgreSQL.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import { checkFormat, markerIn } from "../../../runtime/model/stored_format.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import { oddRows } from "../../../os/outbox/sql/rows.ts";
import {
  INDEXES,
  mayNotCreate,
  outboxTables,
  postgresIndexes,
  tableNames,
} from "../../../os/outbox/sql/tables.ts";
import { LOCKS, type Place, type PostgresConnection, qualified } from "./query.ts";

const schemaOf = (table: string): string =>
  `(pg_identify_object('pg_class'::regclass, to_regclass('${table}'), 0)).schema`;

/**
 * Where the search path leads. `shared`: the tables are in a later schema of the path, which may belong to another
 * environment. That does not hold for a role's own schema, which is first by default, or for a path that the program has set.
 */
const LOCATION = `SELECT current_database() AS database, current_schema() AS "lockName",
  quote_ident(current_schema()) AS first, ${schemaOf("muon_outbox")} AS outbox, ${
  schemaOf("muon_handled")
} AS handled,
  source = 'session' AS "isOfSession",
  (SELECT relnamespace::regnamespace::text FROM pg_class
    WHERE oid = to_regclass('muon_outbox') AND relnamespace <> quote_ident(current_schema())::regnamespace
      AND source <> 'session' AND setting NOT LIKE concat('"', chr(36), 'user"%')
      AND has_schema_privilege(current_schema(), 'CREATE')) AS shared
  FROM pg_settings WHERE name = 'search_path'`;

/** The indexes of the table $1. */
const OWN_INDEXES = `pg_index JOIN pg_class ON oid = indexrelid
  WHERE indrelid = to_regclass($1) AND relname IN ('muon_outbox_marks', 'muon_outbox_scheduled')`;
/** Size of `muon_outbox` up to which its indexes are built at once, while writers wait, in bytes. */
const SMALL = 2 ** 19;
/** `invalid`: what an interrupted build has left. `busy`: another process builds an index. */
const INDEX_STATE = `SELECT pg_relation_size(to_regclass($1)) < ${SMALL} AS small,
  ARRAY(SELECT format('%s.%I', relnamespace::regnamespace, relname) FROM ${OWN_INDEXES} AND NOT indisvalid) AS invalid,
  EXISTS (SELECT FROM pg_stat_progress_create_index WHERE relid = to_regclass($1)) AS busy`;

/** $1 and $2 are the tables, and $3 is their schema. Unlike a statement that uses a missing table, it ends no transaction. */
const SURVEY =
  `SELECT to_regclass($1) IS NOT NULL AS muon_outbox, to_regclass($2) IS NOT NULL AS muon_handled,
  obj_description(to_regclass($1), 'pg_class') AS comment,
  (SELECT count(*) = 2 FROM ${OWN_INDEXES} AND indisvalid) AS indexed,
  has_schema_privilege(to_regnamespace($3), 'CREATE') AS "mayCreate",
  has_table_privilege(to_regclass($2), 'UPDATE') AS "mayLockRows"`;

const SEQUENCE = "pg_get_serial_sequence($1, 'position')";
/** The margin keeps the sequence from going back if other transactions draw from it meanwhile. */
const ADVANCE = `SELECT setval(${SEQUENCE}, max(position) + 100000) FROM muon_outbox`;
const ADVANCE_IF_BEHIND = `${ADVANCE} HAVING CASE
  WHEN has_sequence_privilege(${SEQUENCE}, 'UPDATE') AND has_sequence_privilege(${SEQUENCE}, 'SELECT, USAGE')
  THEN max(position) > coalesce(pg_sequence_last_value(${SEQUENCE}), 0) END`;

/** Where a connection's search path leads. */
export interface Location extends Place {
  /** The name of the database. */
  readonly database: string;
  /** The first schema of the path, by which earlier releases name their advisory locks. */
  readonly lockName: string;
  /** Whether the program has set the path with `SET`. Other connections may then have another path. */
  readonly isOfSession: boolean;
}

/** The tables, and what the role may do with them. */
export interface Tables extends Location {
  /** Whether `muon_outbox` has its indexes. */
  readonly indexed: boolean;
  /** Whether the role may lock rows of `muon_handled`, which earlier releases did not need. */
  readonly mayLockRows: boolean;
}

/**
 * Returns where a connection finds the tables, or would create them.
 *
 * @throws {MuonError} If the search path has no schema.
 */
export async function locate(on: PostgresConnection, log: Logger): Promise<Location> {
  const [row] = await on.query([LOCATION]);
  if (typeof row?.database !== "string") throw oddRows();
  const { first, outbox, handled, shared } = row as Readonly<Record<string, string | null>>;
  if (first === null) throw mayNotCreate("postgres", tableNames("postgres"));
  if (shared !== null) {
    log.warn("the first schema of the search path gets an outbox of its own", {
      unused: `${shared}.muon_outbox`,
    });
  }
  const schema = shared === null ? outbox ?? handled ?? first! : first!;
  return {
    database: row.database,
    lockName: String(row.lockName),
    isOfSession: row.isOfSession === true,
    muon_outbox: schema,
    muon_handled: shared === null ? handled ?? schema : schema,
  };
}

/**
 * Creates the tables that are missing in a location, and returns their state after that.
 *
 * @param onMissing Gets the names of the missing tables before they are created.
 * @throws {MuonError} If the tables have a later format, or the role may not create them.
 */
export async function ensureTables(
  on: PostgresConnection,
  location: Location,
  onMissing: (missing: readonly string[]) => void,
): Promise<Tables> {
  const before = await survey(on, location);
  const { missing, mayCreate } = before;
  if (missing.length === 0) return before.tables;
  onMissing(missing);
  if (!mayCreate) throw mayNotCreate("postgres", missing, location.muon_outbox);
  await on.in(location).block([
    `PERFORM pg_advisory_xact_lock(${LOCKS.tables}, ${before.lock})`,
    ...missing.map(creationOf),
  ]);
  return (await survey(on, location)).tables;
}

/** Skips the indexes if another process was faster. Even with `IF NOT EXISTS`, they would wait for writers, and block others. */
function creationOf(table: string): string {
  const statements = outboxTables("postgres", [table]).join("; ").replace("TABLE IF NOT EXISTS", "TABLE");
  return `BEGIN ${statements}; EXCEPTION WHEN duplicate_table THEN NULL; END`;
}

/**
 * Adds the indexes to a table of an earlier release. Only its owner may. If the table is large or in use, the build goes on
 * after this function has returned, and so do writers.
 *
 * @param patient The same pool, without a deadline.
 */
export async function addIndexes(
  pool: PostgresConnection,
  { tables, patient, log }: {
    readonly tables: Tables;
    readonly patient: PostgresConnection;
    readonly log: Logger;
  },
): Promise<void> {
  const [state] = await pool.query([INDEX_STATE, qualified(tables, "muon_outbox")]);
  if (state!.busy) return;
  const invalid = state!.invalid as readonly string[];
  const inBackground = (): void => {
    buildConcurrently(patient, invalid).catch((error) =>
      log.debug("the outbox has no indexes yet", { error })
    );
  };
  if (!state!.small || invalid.length > 0) return inBackground();
  await pool.block(["SET LOCAL lock_timeout = 50", ...INDEXES.postgres]).catch(inBackground);
}

async function buildConcurrently(pool: PostgresConnection, invalid: readonly string[]): Promise<void> {
  for (const name of invalid) await pool.alone(`DROP INDEX CONCURRENTLY IF EXISTS ${name}`);
  for (const statement of postgresIndexes("CREATE INDEX CONCURRENTLY")) await pool.alone(statement);
}

/** Moves the sequence of positions past the rows, if the role may. Logical replication copies rows, but no sequences. */
export async function advanceSequence(pool: PostgresConnection, place: Place, log: Logger): Promise<void> {
  if ((await pool.query([ADVANCE_IF_BEHIND, qualified(place, "muon_outbox")])).length === 0) return;
  log.warn(
    "the sequence of muon_outbox was behind its rows, as after logical replication, and was moved past them",
  );
}

/** Returns the error for a new event whose position another event has. */
export function sequenceIsBehind(place: Place): MuonError {
  const table = qualified(place, "muon_outbox");
  const statement = ADVANCE.replace("muon_outbox", () => table).replace("$1", () => `'${table}'`);
  return new MuonError(
    "failed_precondition",
    `The sequence of muon_outbox is behind its rows, as after logical replication. Run as the table's owner: ${statement}`,
    { id: "muon.outbox" },
  );
}

/** What {@link SURVEY} finds. */
interface Survey {
  readonly tables: Tables;
  readonly missing: readonly string[];
  readonly mayCreate: boolean;
  /** The second key of the lock under which tables are created. */
  readonly lock: number;
}

async function survey(on: PostgresConnection, location: Location): Promise<Survey> {
  const [row] = await on.query([
    `${SURVEY}, hashtext($4) AS lock`,
    ...[qualified(location, "muon_outbox"), qualified(location, "muon_handled")],
    ...[location.muon_outbox, location.lockName],
  ]);
  if (typeof row?.indexed !== "boolean") throw oddRows();
  // The marker is a comment, which every role may read.
  checkFormat("the table muon_outbox", markerIn(String(row.comment)));
  return {
    tables: { ...location, indexed: row.indexed, mayLockRows: row.mayLockRows === true },
    missing: tableNames("postgres").filter((name) => !row[name]),
    mayCreate: row.mayCreate === true,
    lock: Number(row.lock),
  };
}
