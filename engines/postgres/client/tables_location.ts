/**
 * Finds the schema in which muon stores its tables in PostgreSQL.
 *
 * @module
 */

import { type DataLossCheck } from "../../shared/data_loss.ts";
import {
  EngineError,
  MissingTablesError,
  tableCreationAdvice,
} from "../../../runtime/base/system/server_errors.ts";
import {
  choosesDefaultSchema,
  CREATE_DEFAULT_SCHEMA_SQL,
  DEFAULT_SCHEMA,
  refuseRoleSchemaSql,
  refuseSecondSetSql,
  ROLE_SCHEMA_CODE,
  type SchemaChoice,
  schemaChoiceSql,
  type TablesComponent,
  twoSetsReason,
} from "./default_schema.ts";
import { type PostgresServers, readFailoverRisks, WAITS_FOR_NO_STANDBY_SQL } from "./failover_risk.ts";
import type { PostgresSession } from "./postgres.ts";

/**
 * Takes a lock, so that processes change the schema one after another. `IF NOT EXISTS` alone fails in a race. The
 * lock's number is "muon" in ASCII.
 *
 * The second statement locks a catalog table, to refresh the session's catalog cache. A session caches the names that
 * it has not found, and sees new objects only after it locks a table. An advisory lock does not have that effect.
 */
export const SCHEMA_LOCK_SQL =
  "SELECT pg_advisory_xact_lock(1836412782); SELECT FROM pg_catalog.pg_class LIMIT 0";

/** Options of {@link findTablesLocation}. */
export interface TablesLocationOptions<ExtraColumns = unknown> {
  /** The schema of a namespace. The schema is created if it is missing. @default {`muon`, or the first of the search path} */
  readonly schema?: string | undefined;
  /** Two tables that must both exist. Any role that uses them is allowed to read the first. */
  readonly tables: readonly [string, string];
  /** The servers of the address. */
  readonly servers: PostgresServers;
  /** The component that the tables belong to, by its name in `muon sql`, such as `store`. */
  readonly component: TablesComponent;
  /** Refuses a new installation whose data a failover can lose. */
  readonly dataLoss: DataLossCheck;
  /** A description of the tables' data for errors, such as `writes and locks`. */
  readonly contentDescription: string;
  /**
   * Extra columns to select in the same statement, and a function that checks them before anything is created.
   * @default {none}
   */
  readonly more?: { readonly columns: string; readonly check: (row: ExtraColumns) => void };
}

/** The schema in which the tables are, or in which they should be created. */
export interface TablesLocation<ExtraColumns = unknown> {
  /** The quoted name of the schema. */
  readonly schema: string;
  /** Whether the tables exist in the schema. */
  readonly exists: boolean;
  /** The statements that must run first in the transaction that creates the tables. */
  readonly lockSql: string;
  /** Warnings for the operator about the server's configuration. */
  readonly warnings: readonly string[];
  /** The values of the extra columns. */
  readonly more: ExtraColumns;
}

/**
 * Returns the query that locates the tables $1 and $2, and the schema $3 of a namespace. Its column `found` is the
 * schema in which the session's queries find the tables. The query tests the `USAGE` privilege first, because the
 * server refuses to look into a schema that the role may not use. `missing` reads the catalog in the query's
 * snapshot, as `name` does, because `to_regnamespace` would also see a schema that another process has just created.
 */
function locationSql({ qualifier }: PostgresSession, columns = "NULL"): string {
  const [schemaNameSql, schemaPrefixSql] = qualifier === undefined ? ["current_schema()", "''"] : [
    "(SELECT nspname FROM pg_namespace WHERE nspname = $3::text AND has_schema_privilege(oid, 'USAGE'))",
    "name || '.'",
  ];
  return `
SELECT quote_ident(name) AS first, name, current_setting('search_path') AS path,
  NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = $3::text) AS missing,
  (SELECT relnamespace::regnamespace::text FROM pg_class WHERE oid = one AND other IS NOT NULL) AS found,
  has_table_privilege(one, 'SELECT') AS readable,
  ${WAITS_FOR_NO_STANDBY_SQL} AS alone, ${columns}
FROM (SELECT ${schemaNameSql} AS name) own, to_regclass(${schemaPrefixSql} || $1::text) one, to_regclass(${schemaPrefixSql} || $2::text) other`;
}

interface LocationRow
  extends
    Readonly<Record<"first" | "found" | "name", string | null>>,
    Readonly<Record<"missing" | "readable" | "alone", boolean>> {
  readonly path: string;
}

/** Returns the schema of a namespace. */
export function schemaOf(namespace: string | undefined): string | undefined {
  return namespace && `muon_${namespace.replaceAll("-", "_")}`;
}

/**
 * Looks for the tables in the schema of the namespace, or else in the schema `muon` or the first schema of the search
 * path. If they exist, this needs no privilege to create anything.
 *
 * @throws {MuonError} `failed_precondition` if the first schema of the search path is missing, or is not the schema of
 *   the namespace.
 */
export async function findTablesLocation<ExtraColumns>(
  session: PostgresSession,
  options: TablesLocationOptions<ExtraColumns>,
): Promise<TablesLocation<ExtraColumns>> {
  const { tables, servers, component, contentDescription, more: extra } = options;
  const choice = options.schema === undefined ? await chooseSchema(session, component) : null;
  const queryLocation = async (): Promise<LocationRow & ExtraColumns> => {
    const parameters = [...tables, options.schema ?? session.qualifier ?? null];
    return (await session.query<LocationRow & ExtraColumns>(
      locationSql(session, extra?.columns),
      parameters,
    ))[0]!;
  };
  let location = await queryLocation();
  extra?.check(location);
  await options.dataLoss.check({
    place: servers.address.servers.map(({ text }) => text).join(),
    state: servers.address.servers.length === 1 || !location.alone ? undefined : {
      hasData: () => location.found !== null,
      read: () => readFailoverRisks(servers, contentDescription),
    },
  });
  const path = session.qualifier ?? location.path;
  const wantedSchema = firstSchemaOf(path);
  if (options.schema !== undefined && wantedSchema !== options.schema) {
    const reason = `the namespace needs the schema ${options.schema}, and the search path is ${path}`;
    throw createRefusalError(session, `${reason}. Leave it out of the URL`);
  }
  if (options.schema !== undefined && location.missing) {
    await createSchema(session, options.schema, component);
    location = await queryLocation();
  }
  if (options.schema === undefined && session.qualifier !== undefined && location.missing) {
    await session.script(`DO $$ BEGIN ${CREATE_DEFAULT_SCHEMA_SQL}; END $$`).catch((error) => {
      throw explainDenial(session, error, { part: component, schema: DEFAULT_SCHEMA });
    });
    location = await queryLocation();
  }
  const {
    first: firstSchema,
    found: schemaOfTables,
    name,
    readable,
  } = location;
  if (firstSchema === null && choice === "in muon") {
    const reason = `the ${component} is in the schema ${DEFAULT_SCHEMA}, which this role may not use`;
    throw createRefusalError(
      session,
      `${reason}. Run as the owner: GRANT USAGE ON SCHEMA ${DEFAULT_SCHEMA} TO role, and grant the privileges for its tables`,
    );
  }
  if (firstSchema === null || wantedSchema !== "$user" && wantedSchema !== name) {
    // Refuse this, because PostgreSQL would fall back to the next schema, which may belong to another environment.
    const reason = `the first schema of the search path ${path} does not exist, or this role may not use it`;
    const advice = tableCreationAdvice(
      component,
      "postgres",
      wantedSchema === "$user" ? "public" : wantedSchema,
    );
    throw createRefusalError(session, `${reason}. ${advice}. The role also needs USAGE on the schema`);
  }
  // With the default search path, prefer existing tables that the role may read. The role's own schema comes first only
  // by default, which does not mean that the operator wants new tables there.
  const schema = wantedSchema === "$user" && readable ? schemaOfTables ?? firstSchema : firstSchema;
  const warnings = [
    schemaOfTables !== null && schema !== schemaOfTables &&
    `the schema ${schema} gets a ${component} of its own; that in ${schemaOfTables} is not used`,
  ];
  session.placement.isFinal ||= schema === schemaOfTables;
  return {
    schema,
    exists: schema === schemaOfTables,
    lockSql: `${SCHEMA_LOCK_SQL}; DO $$ BEGIN ${refuseSecondSetSql(component, choice)}; END $$`,
    warnings: warnings.filter((warning) => typeof warning === "string"),
    more: location,
  };
}

/** Decides between the schema `muon` and the search path, unless the tables have been seen already. */
async function chooseSchema(session: PostgresSession, component: TablesComponent): Promise<SchemaChoice> {
  const { placement } = session;
  if (placement.isFinal) return null;
  const [row] = await session.query<{ readonly choice: SchemaChoice }>(
    `SELECT ${schemaChoiceSql(component, { isPathMuons: true })} AS choice`,
  );
  if (row!.choice === "in both") throw createRefusalError(session, twoSetsReason(component));
  if (!placement.isFinal) placement.schema = choosesDefaultSchema(row!.choice) ? DEFAULT_SCHEMA : undefined;
  return row!.choice;
}

/** Returns the error for a server whose configuration is unsuitable. */
export function createRefusalError({ server }: PostgresSession, reason: string): EngineError {
  return new EngineError("refused", reason, { engine: "PostgreSQL", servers: server });
}

/** Returns the error of a statement that creates tables, with advice if the role lacks the privilege. */
export function explainDenial(
  { server }: PostgresSession,
  cause: unknown,
  { part, schema }: Readonly<Record<"part" | "schema", string>>,
): unknown {
  if (Object(cause).code !== "42501") return cause;
  return new MissingTablesError(tableCreationAdvice(part, "postgres", schema), {
    engine: "PostgreSQL",
    servers: server,
    cause,
  });
}

async function createSchema(session: PostgresSession, schema: string, part: string): Promise<void> {
  await session.script(
    `${SCHEMA_LOCK_SQL}; DO $$ BEGIN ${
      refuseRoleSchemaSql(schema)
    }; END $$; CREATE SCHEMA IF NOT EXISTS ${schema}`,
  ).catch((error) => {
    if (error?.code === ROLE_SCHEMA_CODE) throw createRefusalError(session, error.message);
    if (error?.code !== "42501") throw error;
    throw new MissingTablesError(
      `${tableCreationAdvice(part, "postgres", schema)}, or: CREATE SCHEMA ${schema} AUTHORIZATION role`,
      { engine: "PostgreSQL", servers: session.server, cause: error },
    );
  });
}

function firstSchemaOf(searchPath: string): string {
  const [, quotedName, unquotedName = ""] = /^\s*(?:"((?:[^"]|"")*)"|([^,\s]*))/.exec(searchPath)!;
  return quotedName?.replaceAll('""', '"') ?? unquotedName.toLowerCase();
}
