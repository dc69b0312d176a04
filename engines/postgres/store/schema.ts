/**
 * Creates, checks and migrates the tables of the store `postgres`, and builds their indexes.
 *
 * @module
 */

import type { PostgresLink, PostgresSession } from "../client/postgres.ts";
import { explainDenial, findPlace, type PlaceOptions, SCHEMA_LOCK } from "../client/place.ts";
import { creationAdvice } from "../../../runtime/engine_support/errors.ts";
import { MuonError } from "../../../runtime/model/errors.ts";
import { utf8 } from "../../../runtime/util/bytes.ts";
import { checkFormat } from "../../../runtime/model/stored_format.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import type { System } from "../../../runtime/system/platform.ts";
import { compoundOf } from "../../../os/store/compound_index.ts";
import { longTextsError, MAX_INDEXED, REPORTED_KEYS } from "../../../os/store/long_texts.ts";
import { listOf } from "../../../os/store/names.ts";
import { columnsOf, inTable } from "../../../os/store/sql_search.ts";
import type { KvMigrateOptions, KvMigration, KvStep } from "../../../os/store/kv.ts";
import { compoundDefinition, sortableFunctionSql } from "./compound_index.ts";
import {
  ADD_HEAD,
  APPLY,
  DIALECT,
  dialectIn,
  END_OF_FORMAT_1,
  listFunctionSql,
  NOT_DELETED,
  storeSql,
  VERSION,
  writingSql,
  WRITTEN,
} from "./sql.ts";

/** How long the creation of an index may take, in ms. */
export const INDEXING = 3_600_000;
/** Size of `muon_kv` up to which an index is built at once, while writes wait, in bytes. */
const SMALL = 2 ** 19;
/** Longest pause between two looks at an index that another process builds, in ms. */
const BUILDING = 500;
/** A change of a table that waits for its lock makes all later statements wait, too. */
const LOCK_TIMEOUT = "SET LOCAL lock_timeout = '1s'";
/** A concurrent build waits for older transactions, and delays nobody. A timeout would leave an invalid index each time. */
const NO_TIMEOUTS = `SELECT set_config(name, '0', false) FROM pg_settings
  WHERE name IN ('statement_timeout', 'lock_timeout', 'transaction_timeout')`;
/** The errors of `lock_timeout` and `statement_timeout`. */
const TIMEOUTS: readonly string[] = ["55P03", "57014"];

/** The error for an entry that is too large for an index. */
const PROGRAM_LIMIT_EXCEEDED = "54000";
/** The longest key that fits into an entry of an index without compression, in bytes. */
const MAX_KEY = 2_692;

const HEAD =
  `SELECT version, to_regclass('muon_kv_revisions') IS NOT NULL AND to_regproc('muon_kv_next') IS NOT NULL AND
  to_regproc('muon_kv_write') IS NOT NULL AS writable, to_regproc('muon_kv_apply') IS NOT NULL AS current,
  has_function_privilege(to_regproc('muon_kv_apply'), 'EXECUTE') IS TRUE AS "canApply",
  has_table_privilege('muon_kv'::regclass, 'INSERT') AS writes,
  (SELECT relowner::regrole::text FROM pg_class WHERE oid = 'muon_kv'::regclass
    AND pg_has_role(relowner, 'MEMBER') AND has_schema_privilege(relowner, relnamespace, 'CREATE')) AS owner
  FROM muon_kv_head`;

interface Head {
  readonly version: number;
  /** Whether the sequence and the functions of format 2 exist. */
  readonly writable: boolean;
  /** Whether the functions are those of this release. */
  readonly current: boolean;
  /** As in {@link Tables}. */
  readonly canApply: boolean;
  /** Whether this role may write entries. */
  readonly writes: boolean;
  /** The quoted name of the table's owner, if this role may create functions as that owner. */
  readonly owner: string | null;
}

/** What a process knows of the tables. */
export interface Tables {
  /** Their format. */
  readonly version: number;
  /** The quoted name of their schema. */
  readonly schema: string;
  /** Whether this role can write with `muon_kv_apply`. */
  readonly canApply: boolean;
  /** What the operator should know of the set-up. */
  readonly warnings: readonly string[];
}

/** Connections to the store. */
export type Link = PostgresLink<Tables>;

/**
 * Checks the tables, and creates them in the first schema of the search path if it has none. It checks first, so that a
 * user who may not create tables can use existing ones.
 */
export async function prepareTables(
  session: PostgresSession,
  options: Pick<PlaceOptions, "schema" | "servers">,
): Promise<Tables> {
  const { schema, exists, warnings } = await findPlace(session, {
    ...options,
    tables: ["muon_kv", "muon_kv_head"],
    what: "store",
    holds: "writes and locks",
  });
  const create = (): Promise<unknown> =>
    session.script(`${SCHEMA_LOCK}; SET LOCAL search_path = ${schema}; ${storeSql(schema)}`).catch(
      (error) => {
        throw explainDenial(session, error, { part: "store", schema });
      },
    );
  if (!exists) await create();
  let [head] = await session.query<Head>(HEAD);
  if (head === undefined) {
    await session.query(`${SCHEMA_LOCK}; ${ADD_HEAD}`);
    [head] = await session.query<Head>(HEAD);
  }
  checkFormat("the table muon_kv", String(head?.version), VERSION);
  const { version, writable, current, owner } = head!;
  if (version === 1) return { version, schema, canApply: false, warnings };
  if (!writable) await create();
  else if (!current && owner !== null && !session.readOnly) await updateFunctions(session, { schema, owner });
  if (!writable || !current && owner !== null) [head] = await session.query<Head>(HEAD);
  return {
    version,
    schema,
    canApply: head!.canApply,
    warnings: [...warnings, ...adviceFor(session, head!, schema)],
  };
}

/** The functions must belong to the owner of the table, or that owner could not run the output of `muon sql` again. */
async function updateFunctions(
  session: PostgresSession,
  { schema, owner }: Readonly<Record<"schema" | "owner", string>>,
): Promise<void> {
  await session.script(
    `SET LOCAL ROLE ${owner}; ${LOCK_TIMEOUT}; ${SCHEMA_LOCK}; SET LOCAL search_path = ${schema}; ${APPLY}`,
  )
    // The store works without the update. The caller looks at the functions again, and warns.
    .catch(() => {});
}

/** Returns the warning for a role that must write with the functions of an earlier release. */
function adviceFor(session: PostgresSession, { current, canApply, writes }: Head, schema: string): string[] {
  if (current && canApply || !writes || session.readOnly) return [];
  const cure = current
    ? `Run as the owner: GRANT EXECUTE ON FUNCTION ${schema}.muon_kv_apply TO role`
    : creationAdvice("store", "postgres", schema);
  return [
    `this role cannot use the store's newest functions, so writes get slower between two vacuums. ${cure}`,
  ];
}

/** Returns the store's origin. Its row is a deleted entry that is never removed, since it does not expire. */
export async function readOrigin(session: PostgresSession, create: boolean): Promise<number | undefined> {
  const [found] = await session.query<{ origin: string | null; allowed: boolean }>(
    "SELECT (SELECT revision FROM muon_kv WHERE key = '') AS origin, has_table_privilege('muon_kv'::regclass, 'INSERT') AS allowed",
  );
  if (found!.origin !== null) return Number(found!.origin);
  if (!create || !found!.allowed || session.readOnly) return undefined;
  await session.query(
    "INSERT INTO muon_kv(key, revision) VALUES ('', -1 - random() * 1e15) ON CONFLICT DO NOTHING",
  );
  return await readOrigin(session, false);
}

/** What the functions below need. The link has one connection, which nothing else uses. */
export interface Maintenance {
  /** The connection. */
  readonly link: Link;
  /** Clock and random numbers. */
  readonly system: Pick<System, "clock" | "random">;
}

/** Converts format 1 to 2. Writes wait only for two short transactions. */
export async function migrate(
  maintenance: Maintenance,
  { signal, dryRun, progress }: KvMigrateOptions,
): Promise<KvMigration> {
  const { link } = maintenance;
  const { version, schema } = await link.run((_, tables) => Promise.resolve(tables), { signal });
  if (dryRun) return { from: version, to: VERSION };
  const run = (sql: string) => link.run((session) => session.script(sql), { signal, timeout: INDEXING });
  if (version < VERSION) {
    progress?.("adding a column and its index");
    await run(`${LOCK_TIMEOUT}; ALTER TABLE ${schema}.muon_kv ADD COLUMN IF NOT EXISTS ${WRITTEN.column}`);
    await buildIndex(maintenance, { name: "muon_kv_written", definition: () => WRITTEN.index, signal });
    progress?.("replacing the function that writes");
    await run(
      `${SCHEMA_LOCK}; ${LOCK_TIMEOUT}; SET LOCAL search_path = ${schema}; LOCK muon_kv_head;
      ${writingSql(schema)} ${END_OF_FORMAT_1}`,
    );
  }
  await run(`DROP INDEX CONCURRENTLY IF EXISTS ${schema}.muon_kv_revision`);
  return { from: version, to: VERSION };
}

/** Returns the name of a field's index, or `undefined` if it is complete. */
export async function missingIndex(link: Link, table: string, field: string): Promise<string | undefined> {
  // A name may have only 63 bytes.
  const [missing] = await link.run((session) =>
    session.query<{ name: string }>(
      `SELECT name FROM concat('muon_kv_', md5($1::text)) AS name WHERE (${validity("name")}) IS NOT TRUE`,
      [`${table}/${field}`],
    )
  );
  return missing?.name;
}

/**
 * Creates the index of a field, of a list or of several fields.
 *
 * @throws {MuonError} `failed_precondition`, with the SQL for the owner, if this role may not create the index.
 */
export async function indexField(
  maintenance: Maintenance,
  { name, table, field }: Readonly<Record<"name" | "table" | "field", string>>,
): Promise<void> {
  const list = listOf(field);
  if (list !== undefined) return await indexList(maintenance, { name, table, field: list });
  const fields = compoundOf(field);
  if (fields !== undefined) {
    return await buildIndex(maintenance, {
      name,
      definition: (schema) => compoundDefinition(table, fields, schema),
      needs: await ifMissing(maintenance, "muon_kv_sortable", sortableFunctionSql),
    });
  }
  const definition = (schema: string): string =>
    `(${columnsOf(dialectIn(schema), field).join()}, key) WHERE ${inTable(table)} AND ${NOT_DELETED}`;
  await buildIndex(maintenance, { name, definition }).catch(async (error) => {
    throw await explainLongTexts(maintenance, error, { name, table, field });
  });
}

/** Returns the error of a failed build. If texts are too long for the index, it has their keys, and the index is removed. */
export async function explainLongTexts(
  { link }: Maintenance,
  error: unknown,
  { name, table, field }: Readonly<Record<"name" | "table" | "field", string>>,
): Promise<unknown> {
  if (Object(error).cause?.code !== PROGRAM_LIMIT_EXCEEDED) return error;
  const [, text] = columnsOf(DIALECT, field);
  const rows = await link.run(async (session, { schema }) => {
    // A concurrent build that fails leaves its index, which may go on refusing writes.
    const [state] = await session.query<IndexState>(INDEX_STATE, [name]);
    if (state!.valid === false && !state!.busy) {
      await session.query(`DROP INDEX CONCURRENTLY IF EXISTS ${schema}.${name}`);
    }
    return await session.query<{ key: string }>(
      `SELECT key FROM muon_kv WHERE ${inTable(table)} AND octet_length(value) > ${MAX_INDEXED}
        AND octet_length(${text}) > ${MAX_INDEXED} ORDER BY key LIMIT ${REPORTED_KEYS + 1}`,
    );
  }, { timeout: INDEXING });
  return rows.length === 0 ? error : longTextsError({ table, field }, rows.map(({ key }) => key));
}

/** Returns the error of a failed commit. Only a caller of the service `muon.kv` can send a key that is too long. */
export function explainLongKey(error: unknown, steps: readonly KvStep[]): unknown {
  if (Object(error).cause?.code !== PROGRAM_LIMIT_EXCEEDED) return error;
  if (steps.every(({ key }) => utf8(key).length <= MAX_KEY)) return error;
  const message = `A key in PostgreSQL may have at most ${MAX_KEY} bytes`;
  return new MuonError("invalid_argument", message, { id: "muon.kv", cause: error });
}

/** `jsonb_path_ops` keeps hashes, so an item may have any length. With `fastupdate`, each search would read a backlog. */
async function indexList(
  maintenance: Maintenance,
  { name, table, field }: Readonly<Record<"name" | "table" | "field", string>>,
): Promise<void> {
  const definition = (schema: string): string =>
    ` USING gin (${schema}.muon_kv_list(value, '${field}') jsonb_path_ops) WITH (fastupdate = off) WHERE ${
      inTable(table)
    }`;
  const needs = await ifMissing(maintenance, "muon_kv_list", listFunctionSql);
  await buildIndex(maintenance, { name, definition, needs });
}

/** Returns the statement that creates a function, or `undefined` if the function exists. */
function ifMissing(
  { link }: Maintenance,
  name: string,
  creation: (schema: string) => string,
): Promise<string | undefined> {
  return link.run(async (session, { schema }) => {
    const found = await session.query("SELECT WHERE to_regproc($1) IS NOT NULL", [`${schema}.${name}`]);
    return found.length === 0 ? creation(schema) : undefined;
  });
}

/** Returns a query: whether an index is complete; no row if it does not exist. */
function validity(name: string): string {
  return `SELECT indisvalid FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid
    WHERE indrelid = 'muon_kv'::regclass AND relname = ${name}`;
}

const INDEX_STATE = `
SELECT (${
  validity("$1")
}) AS valid, pg_has_role(relowner, 'USAGE') AS owns, pg_relation_size(oid) < ${SMALL} AS small,
  relowner::regrole::text AS owner, has_schema_privilege(relnamespace, 'CREATE') AS creates,
  has_schema_privilege(relowner, relnamespace, 'CREATE') AS "ownerCreates",
  EXISTS (SELECT FROM pg_stat_progress_create_index
    WHERE datname = current_database() AND coalesce(relid = pg_class.oid, true)) AS busy
FROM pg_class WHERE oid = 'muon_kv'::regclass`;

interface IndexState
  extends Readonly<Record<"owns" | "creates" | "ownerCreates" | "small" | "busy", boolean>> {
  readonly valid: boolean | null;
  /** The quoted name of the table's owner. */
  readonly owner: string;
}

/** Builds an index while writes go on. Two such builds in one table would deadlock, so it waits for any other. */
export async function buildIndex(
  { link, system: { clock, random } }: Maintenance,
  { name, kind = "INDEX", needs, definition, signal }: {
    readonly name: string;
    readonly kind?: "INDEX" | "UNIQUE INDEX";
    /** A statement that must run first. */
    readonly needs?: string | undefined;
    /** Returns what follows the name of the table in `CREATE INDEX`. */
    readonly definition: (schema: string) => string;
    readonly signal?: AbortSignal | undefined;
  },
): Promise<void> {
  const step = async (session: PostgresSession, { schema }: Tables): Promise<boolean> => {
    // Errors show this statement to an operator, whose search path may lack the schema.
    const index = `IF NOT EXISTS ${name} ON ${schema}.muon_kv${definition(schema)}`;
    const create = `CREATE ${kind} CONCURRENTLY ${index}`;
    const atOnce = `${SCHEMA_LOCK}; SET LOCAL lock_timeout = '50ms'; CREATE ${kind} ${index}`;
    const [state] = await session.query<IndexState>(INDEX_STATE, [name]);
    const { valid, owns, creates, owner, ownerCreates, small, busy } = state!;
    if (valid) return true;
    if (!owns || !creates) {
      const grant = ownerCreates ? "" : `, and first needs: GRANT CREATE ON SCHEMA ${schema} TO ${owner}`;
      const statements = needs === undefined ? create : `${needs}; ${create}`;
      throw link.error(
        "denied",
        `only the owner of muon_kv can create an index${grant}. Run as the owner: ${statements}`,
      );
    }
    if (needs !== undefined && !busy) await session.script(`${SCHEMA_LOCK}; ${needs}`);
    if (small && valid === null && !busy && await finishes(session, atOnce)) return false;
    if (busy) {
      await sleep(clock, BUILDING * random.next(), { signal });
      return false;
    }
    // `busy` is newer than `valid`. If another process has finished in between, it relies on the index already.
    if (valid === false && (await session.query<IndexState>(INDEX_STATE, [name]))[0]!.valid) return true;
    // Behind a pooler, the settings would stay in a session that other programs get.
    if (!session.pooled) await session.query(NO_TIMEOUTS);
    // A build that was interrupted leaves an index that is not used.
    const drop = `DROP INDEX CONCURRENTLY IF EXISTS ${schema}.${name}`;
    if (await finishes(session, valid === null ? create : drop)) return false;
    throw link.error(
      "refused",
      `the server has canceled the build of an index. Run without timeouts: ${drop}; ${create}`,
    );
  };
  while (!await link.run(step, { signal, timeout: INDEXING }));
}

/** Runs statements. Returns `false` if a timeout of the server has ended them. */
async function finishes(session: PostgresSession, statements: string): Promise<boolean> {
  try {
    await session.script(statements);
    return true;
  } catch (error) {
    if (TIMEOUTS.includes(Object(error).code)) return false;
    throw error;
  }
}
