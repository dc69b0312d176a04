/**
 * Creates, checks and migrates the tables of the `postgres` store, and builds their indexes.
 *
 * @module
 */

import type { PostgresClient, PostgresSession } from "../client/postgres.ts";
import {
  explainDenial,
  findTablesLocation,
  SCHEMA_LOCK_SQL,
  type TablesLocationOptions,
} from "../client/tables_location.ts";
import { tableCreationAdvice } from "../../../runtime/base/system/server_errors.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { checkFormat } from "../../../runtime/base/model/stored_format.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { compoundFieldsOf } from "../../../os/store/search.ts";
import {
  fieldExpressionsOf,
  keyInTableSql,
  longTextsError,
  MAX_INDEXED_BYTES,
  MAX_REPORTED_KEYS,
  unreadableTextsError,
} from "../../../os/store/sql.ts";
import { listFieldOf } from "../../../os/store/names.ts";
import type { DbField } from "../../../os/store/db.ts";
import type { KvMigrateOptions, KvMigration, KvStep } from "../../../os/store/kv.ts";
import { SECOND_SET_CODE } from "../client/default_schema.ts";
import { compoundIndexDefinition, sortableFunctionSql } from "./compound_index.ts";
import {
  ADD_HEAD_ROW_SQL,
  CREATE_APPLY_FUNCTION_SQL,
  DIALECT,
  dialectIn,
  IS_ALIVE_SQL,
  LEAVE_FORMAT_1_SQL,
  listFunctionSql,
  NOT_DELETED_SQL,
  STORE_FORMAT_VERSION,
  storeSql,
  writeFunctionsSql,
  WRITTEN_COLUMN,
} from "./sql.ts";

/** How long the creation of an index may take, in ms. */
export const INDEX_BUILD_TIMEOUT = 3_600_000;
/** The size of `muon_kv` up to which an index is built without `CONCURRENTLY`, which blocks writes meanwhile, in bytes. */
const SMALL_TABLE_BYTES = 2 ** 19;
/** The maximum pause between two checks of an index that another process is building, in ms. */
const MAX_BUILD_POLL_DELAY = 500;
/** A short lock timeout for schema changes, because all later statements queue behind a change that waits for its lock. */
const SET_LOCK_TIMEOUT_SQL = "SET LOCAL lock_timeout = '1s'";
/**
 * Turns off the timeouts for a concurrent index build, which waits for older transactions but blocks no other
 * statement. A timeout would leave an invalid index behind at each attempt.
 */
const DISABLE_TIMEOUTS_SQL = `SELECT set_config(name, '0', false) FROM pg_settings
  WHERE name IN ('statement_timeout', 'lock_timeout', 'transaction_timeout')`;
/** The error codes of `lock_timeout` and `statement_timeout`. */
const TIMEOUT_CODES: readonly string[] = ["55P03", "57014"];

/** The error code for an entry that is too large for an index. */
const PROGRAM_LIMIT_EXCEEDED = "54000";
/** The maximum size of a key that fits into an index entry without compression, in bytes. */
const MAX_KEY_BYTES = 2_692;

const STORE_STATE_SQL =
  `SELECT version, to_regclass('muon_kv_revisions') IS NOT NULL AND to_regproc('muon_kv_next') IS NOT NULL AND
  to_regproc('muon_kv_write') IS NOT NULL AS writable, to_regproc('muon_kv_apply') IS NOT NULL AS current,
  has_function_privilege(to_regproc('muon_kv_apply'), 'EXECUTE') IS TRUE AS "canApply",
  has_table_privilege('muon_kv'::regclass, 'INSERT') AS writes,
  (SELECT relowner::regrole::text FROM pg_class WHERE oid = 'muon_kv'::regclass
    AND pg_has_role(relowner, 'MEMBER') AND has_schema_privilege(relowner, relnamespace, 'CREATE')) AS owner
  FROM muon_kv_head`;

interface StoreState {
  readonly version: number;
  /** Whether the sequence and the functions of format 2 exist. */
  readonly writable: boolean;
  /** Whether the SQL functions are those of this release of muon. */
  readonly current: boolean;
  /** Whether this role may execute `muon_kv_apply`. */
  readonly canApply: boolean;
  /** Whether this role may write entries. */
  readonly writes: boolean;
  /** The quoted name of the table's owner, if this role may create functions as that owner. */
  readonly owner: string | null;
}

/** What a process has found out about the store's tables. */
export interface StoreTables {
  /** The version of the tables' format. */
  readonly version: number;
  /** The quoted name of the tables' schema. */
  readonly schema: string;
  /** The quoted name of the table's owner, if this role may change the tables as that owner, on this server. */
  readonly owner: string | undefined;
  /** Whether this role can write with `muon_kv_apply`. */
  readonly canApply: boolean;
  /** Warnings for the operator about the server's configuration. */
  readonly warnings: readonly string[];
}

/** A client for the store's database. */
export type PostgresStoreClient = PostgresClient<StoreTables>;

/**
 * Checks the tables, and creates them if they are missing. Checking first means
 * that a role that may not create tables can use existing ones.
 */
export async function prepareTables(
  session: PostgresSession,
  options: Pick<TablesLocationOptions, "schema" | "servers" | "dataLoss">,
  isSecondTry = false,
): Promise<StoreTables> {
  const { schema, exists, lockSql, warnings } = await findTablesLocation(session, {
    ...options,
    tables: ["muon_kv", "muon_kv_head"],
    component: "store",
    contentDescription: "writes and locks",
  });
  const createTables = (): Promise<unknown> =>
    session.script(`${lockSql}; SET LOCAL search_path = ${schema}; ${storeSql(schema)}`).catch(
      (error) => {
        throw explainDenial(session, error, { part: "store", schema });
      },
    );
  try {
    if (!exists) await createTables();
  } catch (error) {
    if (Object(error).code !== SECOND_SET_CODE || isSecondTry) throw error;
    return await prepareTables(session, options, true);
  }
  let [storeState] = await session.query<StoreState>(STORE_STATE_SQL);
  if (storeState === undefined) {
    await session.query(`${SCHEMA_LOCK_SQL}; ${ADD_HEAD_ROW_SQL}`);
    [storeState] = await session.query<StoreState>(STORE_STATE_SQL);
  }
  checkFormat("the table muon_kv", String(storeState?.version), STORE_FORMAT_VERSION);
  const { version, writable, current } = storeState!;
  const owner = session.readOnly ? undefined : storeState!.owner ?? undefined;
  if (version === 1) return { version, schema, owner, canApply: false, warnings };
  if (!writable) await createTables();
  else if (!current && owner !== undefined) await updateFunctions(session, { schema, owner });
  if (!writable || !current && owner !== undefined) {
    [storeState] = await session.query<StoreState>(STORE_STATE_SQL);
  }
  return {
    version,
    schema,
    owner,
    canApply: storeState!.canApply,
    warnings: [...warnings, ...adviceFor(session, storeState!, schema)],
  };
}

/**
 * Updates the SQL functions, acting as the owner of the table. If the functions belonged to another role, the owner
 * could not run the output of `muon sql` again.
 */
async function updateFunctions(
  session: PostgresSession,
  { schema, owner }: Readonly<Record<"schema" | "owner", string>>,
): Promise<void> {
  await session.script(
    `SET LOCAL ROLE ${owner}; ${SET_LOCK_TIMEOUT_SQL}; ${SCHEMA_LOCK_SQL}; SET LOCAL search_path = ${schema}; ${CREATE_APPLY_FUNCTION_SQL}`,
  )
    // Ignore a failure, because the store works without the update. The caller checks the functions again, and warns.
    .catch(() => {});
}

/** Returns the warning for a role that must write without `muon_kv_apply`. */
function adviceFor(
  session: PostgresSession,
  { current, canApply, writes }: StoreState,
  schema: string,
): string[] {
  if (current && canApply || !writes || session.readOnly) return [];
  const advice = current
    ? `Run as the owner: GRANT EXECUTE ON FUNCTION ${schema}.muon_kv_apply TO role`
    : tableCreationAdvice("store", "postgres", schema);
  return [
    `this role cannot use the store's newest functions, so writes get slower between two vacuums. ${advice}`,
  ];
}

/**
 * Returns the store's origin: a random number that identifies this store. It is the revision of a deleted entry with an
 * empty key, which is never removed because it does not expire.
 */
export async function readOrigin(session: PostgresSession, create: boolean): Promise<number | undefined> {
  const [originRow] = await session.query<{ origin: string | null; allowed: boolean }>(
    "SELECT (SELECT revision FROM muon_kv WHERE key = '') AS origin, has_table_privilege('muon_kv'::regclass, 'INSERT') AS allowed",
  );
  if (originRow!.origin !== null) return Number(originRow!.origin);
  if (!create || !originRow!.allowed || session.readOnly) return undefined;
  await session.query(
    "INSERT INTO muon_kv(key, revision) VALUES ('', -1 - random() * 1e15) ON CONFLICT DO NOTHING",
  );
  return await readOrigin(session, false);
}

/** The dependencies of the functions that migrate the tables and build indexes. */
export interface MaintenanceDependencies {
  /** A client with one connection, which nothing else uses. */
  readonly client: PostgresStoreClient;
  /** Provides the clock and random numbers. */
  readonly system: Pick<System, "clock" | "random">;
}

/**
 * Migrates the tables from format 1 to format 2. Writes are blocked only during two short transactions. Several
 * processes may do this at once.
 *
 * @throws {MuonError} `failed_precondition`, if this role may not act as the owner of the tables.
 */
export async function migrate(
  maintenance: MaintenanceDependencies,
  { signal, dryRun, progress }: KvMigrateOptions,
): Promise<KvMigration> {
  const { client } = maintenance;
  const { version, schema, owner } = await client.run((_, tables) => Promise.resolve(tables), { signal });
  if (dryRun) return { from: version, to: STORE_FORMAT_VERSION };
  const run = (sql: string) =>
    client.run((session) => session.script(sql), { signal, timeout: INDEX_BUILD_TIMEOUT });
  if (version < STORE_FORMAT_VERSION) {
    if (owner === undefined) throw notMigratableError();
    progress?.("adding a column and its index");
    // Test for the column first, because ALTER TABLE would wait for the index that another process is building.
    await run(
      `SET LOCAL ROLE ${owner}; ${SCHEMA_LOCK_SQL}; ${SET_LOCK_TIMEOUT_SQL}; SET LOCAL search_path = ${schema};
      DO $$ BEGIN
        IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = 'muon_kv'::regclass AND attname = 'written') THEN
          ALTER TABLE muon_kv ADD COLUMN ${WRITTEN_COLUMN.column};
        END IF;
      END $$`,
    );
    await buildIndex(maintenance, {
      name: "muon_kv_written",
      definition: () => WRITTEN_COLUMN.index,
      signal,
    });
    progress?.("replacing the function that writes");
    await run(
      `SET LOCAL ROLE ${owner}; ${SCHEMA_LOCK_SQL}; ${SET_LOCK_TIMEOUT_SQL}; SET LOCAL search_path = ${schema}; LOCK muon_kv_head;
      ${writeFunctionsSql(schema)} ${LEAVE_FORMAT_1_SQL}`,
    );
  }
  await run(`DROP INDEX CONCURRENTLY IF EXISTS ${schema}.muon_kv_revision`);
  return { from: version, to: STORE_FORMAT_VERSION };
}

function notMigratableError(): MuonError {
  const detail =
    "The store postgres has format 1, and this role cannot migrate it. Run muon store migrate as the " +
    "owner of muon_kv, on the primary server. The owner needs CREATE on the table's schema";
  return new MuonError("failed_precondition", detail, { id: "muon.kv" });
}

/** Returns the name for a field's index if that index still has to be built, or `undefined` if it is complete. */
export async function findMissingIndex(
  client: PostgresStoreClient,
  table: string,
  field: string,
): Promise<string | undefined> {
  // Name the index by a hash, because a name may have only 63 bytes.
  const [missingIndex] = await client.run((session) =>
    session.query<{ name: string }>(
      `SELECT name FROM concat('muon_kv_', md5($1::text)) AS name WHERE (${
        indexValiditySql("name")
      }) IS NOT TRUE`,
      [`${table}/${field}`],
    )
  );
  return missingIndex?.name;
}

/**
 * Creates the index for a field, for a list field, or for a combination of fields.
 *
 * @throws {MuonError} `failed_precondition` if this role may not create the index. The message has the SQL for the
 *   owner to run.
 */
export async function indexField(
  maintenance: MaintenanceDependencies,
  { name, table, field }: Readonly<Record<"name" | "table" | "field", string>>,
): Promise<void> {
  await refuseUnreadableRows(maintenance, { table, field });
  const listField = listFieldOf(field);
  if (listField !== undefined) return await indexListField(maintenance, { name, table, field: listField });
  const fields = compoundFieldsOf(field);
  if (fields !== undefined) {
    return await buildIndex(maintenance, {
      name,
      definition: (schema) => compoundIndexDefinition(table, fields, schema),
      needs: await createFunctionSqlIfMissing(maintenance, "muon_kv_sortable", sortableFunctionSql),
    });
  }
  const definitionSqlIn = (schema: string): string =>
    `(${fieldExpressionsOf(dialectIn(schema), field).join()}, key) WHERE ${
      keyInTableSql(table)
    } AND ${NOT_DELETED_SQL}`;
  await buildIndex(maintenance, { name, definition: definitionSqlIn }).catch(async (error) => {
    throw await explainLongTexts(maintenance, error, { name, table, field });
  });
}

/**
 * Throws if a table has rows that `jsonb` refuses, because an index would take all their fields for missing. These rows
 * have the escape of U+0000, or of a surrogate without its partner.
 *
 * @throws {MuonError} `failed_precondition`, with the keys of these rows.
 */
export async function refuseUnreadableRows(
  { client }: MaintenanceDependencies,
  field: DbField,
): Promise<void> {
  // `encode` doubles each backslash. Escaped backslashes and whole pairs are replaced first, from left to right.
  const validEscapes = String.raw`\\{4}|\\{2}ud[89ab]..\\{2}ud[c-f]..`;
  const rows = await client.run((session) =>
    session.query<{ key: string }>(
      `SELECT key FROM muon_kv WHERE ${keyInTableSql(field.table)} AND ${IS_ALIVE_SQL}
        AND position(decode('5c75', 'hex') IN value) > 0
        AND regexp_replace(encode(value, 'escape'), $1::text, '_', 'gi') ~* $2::text
        ORDER BY key LIMIT ${MAX_REPORTED_KEYS + 1}`,
      [validEscapes, String.raw`\\{2}u(0000|d[89a-f])`],
    ), { timeout: INDEX_BUILD_TIMEOUT });
  if (rows.length > 0) throw unreadableTextsError(field, rows.map(({ key }) => key));
}

/**
 * Returns the error to report for a failed index build. If the cause is texts that are too long for the index, the
 * error lists their keys, and the invalid index is dropped.
 */
export async function explainLongTexts(
  { client }: MaintenanceDependencies,
  error: unknown,
  { name, table, field }: Readonly<Record<"name" | "table" | "field", string>>,
): Promise<unknown> {
  if (Object(error).cause?.code !== PROGRAM_LIMIT_EXCEEDED) return error;
  const [, textSql] = fieldExpressionsOf(DIALECT, field);
  const rows = await client.run(async (session, { schema }) => {
    // Drop the invalid index that a failed concurrent build leaves behind, because it may go on refusing writes.
    const [indexState] = await session.query<IndexState>(INDEX_STATE_SQL, [name]);
    if (indexState!.valid === false && !indexState!.busy) {
      await session.query(`DROP INDEX CONCURRENTLY IF EXISTS ${schema}.${name}`);
    }
    return await session.query<{ key: string }>(
      `SELECT key FROM muon_kv WHERE ${keyInTableSql(table)} AND octet_length(value) > ${MAX_INDEXED_BYTES}
        AND octet_length(${textSql}) > ${MAX_INDEXED_BYTES} ORDER BY key LIMIT ${MAX_REPORTED_KEYS + 1}`,
    );
  }, { timeout: INDEX_BUILD_TIMEOUT });
  return rows.length === 0 ? error : longTextsError({ table, field }, rows.map(({ key }) => key));
}

/**
 * Returns the error to report for a failed commit, which is clearer if a key was too long. Only a caller of the service
 * `muon.kv` can send such a key.
 */
export function explainLongKey(error: unknown, steps: readonly KvStep[]): unknown {
  if (Object(error).cause?.code !== PROGRAM_LIMIT_EXCEEDED) return error;
  if (steps.every(({ key }) => utf8(key).length <= MAX_KEY_BYTES)) return error;
  const message = `A key in PostgreSQL may have at most ${MAX_KEY_BYTES} bytes`;
  return new MuonError("invalid_argument", message, { id: "muon.kv", cause: error });
}

/**
 * Creates the GIN index of a list field. `jsonb_path_ops` stores hashes, so an item may have any length. `fastupdate`
 * is off, because each search would have to read its list of pending entries.
 */
async function indexListField(
  maintenance: MaintenanceDependencies,
  { name, table, field }: Readonly<Record<"name" | "table" | "field", string>>,
): Promise<void> {
  const definitionSqlIn = (schema: string): string =>
    ` USING gin (${schema}.muon_kv_list(value, '${field}') jsonb_path_ops) WITH (fastupdate = off) WHERE ${
      keyInTableSql(table)
    }`;
  const prerequisiteSql = await createFunctionSqlIfMissing(maintenance, "muon_kv_list", listFunctionSql);
  await buildIndex(maintenance, { name, definition: definitionSqlIn, needs: prerequisiteSql });
}

/** Returns the statement that creates a function, or `undefined` if the function exists. */
function createFunctionSqlIfMissing(
  { client }: MaintenanceDependencies,
  name: string,
  creation: (schema: string) => string,
): Promise<string | undefined> {
  return client.run(async (session, { schema }) => {
    const functionRows = await session.query("SELECT WHERE to_regproc($1) IS NOT NULL", [
      `${schema}.${name}`,
    ]);
    return functionRows.length === 0 ? creation(schema) : undefined;
  });
}

/** Returns a query for whether an index is complete. The query returns no row if the index does not exist. */
function indexValiditySql(name: string): string {
  return `SELECT indisvalid FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid
    WHERE indrelid = 'muon_kv'::regclass AND relname = ${name}`;
}

/**
 * A build counts as `busy` until it has committed. It stops reporting its progress a moment earlier, while its index
 * still looks invalid.
 */
const INDEX_STATE_SQL = `
SELECT (${
  indexValiditySql("$1")
}) AS valid, pg_has_role(relowner, 'USAGE') AS owns, pg_relation_size(oid) < ${SMALL_TABLE_BYTES} AS small,
  relowner::regrole::text AS owner, has_schema_privilege(relnamespace, 'CREATE') AS creates,
  has_schema_privilege(relowner, relnamespace, 'CREATE') AS "ownerCreates",
  EXISTS (SELECT FROM pg_stat_progress_create_index
    WHERE datname = current_database() AND coalesce(relid = pg_class.oid, true))
  OR EXISTS (SELECT FROM pg_index JOIN pg_locks ON transactionid = pg_index.xmax WHERE indrelid = pg_class.oid) AS busy
FROM pg_class WHERE oid = 'muon_kv'::regclass`;

interface IndexState
  extends Readonly<Record<"owns" | "creates" | "ownerCreates" | "small" | "busy", boolean>> {
  readonly valid: boolean | null;
  /** The quoted name of the table's owner. */
  readonly owner: string;
}

/**
 * Builds an index without blocking writes for long. It first waits for any other build on the table, because two
 * concurrent builds would deadlock.
 */
export async function buildIndex(
  { client, system: { clock, random } }: MaintenanceDependencies,
  { name, kind = "INDEX", needs: prerequisiteSql, definition, signal }: {
    readonly name: string;
    readonly kind?: "INDEX" | "UNIQUE INDEX";
    /** A statement that must run before the index is created. */
    readonly needs?: string | undefined;
    /** Returns the part of `CREATE INDEX` that follows the table's name. */
    readonly definition: (schema: string) => string;
    readonly signal?: AbortSignal | undefined;
  },
): Promise<void> {
  const tryBuild = async (session: PostgresSession, { schema }: StoreTables): Promise<boolean> => {
    // Name the schema explicitly, because errors show this statement to an operator, whose search path may lack the
    // schema.
    const indexDefinitionSql = `IF NOT EXISTS ${name} ON ${schema}.muon_kv${definition(schema)}`;
    const createSql = `CREATE ${kind} CONCURRENTLY ${indexDefinitionSql}`;
    const blockingCreateSql =
      `${SCHEMA_LOCK_SQL}; SET LOCAL lock_timeout = '50ms'; CREATE ${kind} ${indexDefinitionSql}`;
    const [indexState] = await session.query<IndexState>(INDEX_STATE_SQL, [name]);
    const {
      valid,
      owns: isOwner,
      creates: mayCreate,
      owner,
      ownerCreates,
      small: isSmall,
      busy: isBuildRunning,
    } = indexState!;
    if (valid) return true;
    if (!isOwner || !mayCreate) {
      const grantAdvice = ownerCreates
        ? ""
        : `, and first needs: GRANT CREATE ON SCHEMA ${schema} TO ${owner}`;
      const statementsSql = prerequisiteSql === undefined ? createSql : `${prerequisiteSql}; ${createSql}`;
      throw client.error(
        "denied",
        `only the owner of muon_kv can create an index${grantAdvice}. Run as the owner: ${statementsSql}`,
      );
    }
    if (prerequisiteSql !== undefined && !isBuildRunning) {
      await session.script(`${SCHEMA_LOCK_SQL}; ${prerequisiteSql}`);
    }
    if (isSmall && valid === null && !isBuildRunning && await runUnlessTimedOut(session, blockingCreateSql)) {
      return false;
    }
    if (isBuildRunning) {
      await sleep(clock, MAX_BUILD_POLL_DELAY * random.next(), { signal });
      return false;
    }
    // Check again before dropping the index, because `busy` is read later than `valid`. If another process has finished
    // the build in between, it already relies on the index.
    if (valid === false && (await session.query<IndexState>(INDEX_STATE_SQL, [name]))[0]!.valid) return true;
    // Keep the timeouts behind a pooler, where the changed settings would stay in a session that other programs get.
    if (!session.pooled) await session.query(DISABLE_TIMEOUTS_SQL);
    // An interrupted build leaves an invalid index behind, which is not used and must be dropped first.
    const dropSql = `DROP INDEX CONCURRENTLY IF EXISTS ${schema}.${name}`;
    if (await runUnlessTimedOut(session, valid === null ? createSql : dropSql)) return false;
    throw client.error(
      "refused",
      `the server has canceled the build of an index. Run without timeouts: ${dropSql}; ${createSql}`,
    );
  };
  while (!await client.run(tryBuild, { signal, timeout: INDEX_BUILD_TIMEOUT }));
}

/** Runs statements. Returns `false` if a timeout of the server has canceled them. */
async function runUnlessTimedOut(session: PostgresSession, statements: string): Promise<boolean> {
  try {
    await session.script(statements);
    return true;
  } catch (error) {
    if (TIMEOUT_CODES.includes(Object(error).code)) return false;
    throw error;
  }
}
