/**
 * Finds the schema in which muon keeps its tables in PostgreSQL.
 *
 * @module
 */

import { creationAdvice, EngineError, MissingTablesError } from "../../../runtime/engine_support/errors.ts";
import type { PostgresSession } from "./postgres.ts";

/**
 * Makes processes change the schema one after another: `IF NOT EXISTS` alone fails in a race. The number is "muon".
 *
 * A session remembers which names it has not found, and learns of new objects only when it locks a table. An advisory lock does
 * not count, so the second statement locks a table of the catalog.
 */
export const SCHEMA_LOCK =
  "SELECT pg_advisory_xact_lock(1836412782); SELECT FROM pg_catalog.pg_class LIMIT 0";

/** Options of {@link findPlace}. */
export interface PlaceOptions<More = unknown> {
  /** The schema of a namespace. It is created if it is missing. @default {the first of the search path} */
  readonly schema?: string | undefined;
  /** Two tables that must both exist. A role that uses them may read the first. */
  readonly tables: readonly [string, string];
  /** The number of servers in the address. */
  readonly servers: number;
  /** What the tables are, as `muon sql` names it: `store`. */
  readonly what: string;
  /** For warnings: what they hold, such as `writes and locks`. */
  readonly holds: string;
  /** Further columns for the same statement, and their check. It runs before anything is created. @default {none} */
  readonly more?: { readonly columns: string; readonly check: (row: More) => void };
}

/** Where tables are, or belong. */
export interface Place<More = unknown> {
  /** The quoted name of the schema. */
  readonly schema: string;
  /** Whether it has the tables. */
  readonly exists: boolean;
  /** What the operator should know of the set-up. */
  readonly warnings: readonly string[];
  /** The further columns. */
  readonly more: More;
}

/**
 * Returns the query for the tables $1 and $2, and the schema $3 of a namespace. `found` is the schema of the tables that the
 * session's queries find. The server refuses to look into a schema that the role may not use.
 */
function placeSql({ qualifier }: PostgresSession, columns = "NULL"): string {
  const [name, prefix] = qualifier === undefined ? ["current_schema()", "''"] : [
    "(SELECT nspname FROM pg_namespace WHERE nspname = $3::text AND has_schema_privilege(oid, 'USAGE'))",
    "name || '.'",
  ];
  return `
SELECT quote_ident(name) AS first, name, current_setting('search_path') AS path, to_regnamespace($3::text) IS NULL AS missing,
  (SELECT relnamespace::regnamespace::text FROM pg_class WHERE oid = one AND other IS NOT NULL) AS found,
  has_table_privilege(one, 'SELECT') AS readable,
  current_setting('fsync') = 'off' OR current_setting('synchronous_commit') = 'off' AS volatile,
  current_setting('synchronous_standby_names') = '' OR current_setting('synchronous_commit') = 'local' AS alone, ${columns}
FROM (SELECT ${name} AS name) own, to_regclass(${prefix} || $1::text) one, to_regclass(${prefix} || $2::text) other`;
}

interface Found
  extends
    Readonly<Record<"first" | "found" | "name", string | null>>,
    Readonly<Record<"missing" | "readable" | "volatile" | "alone", boolean>> {
  readonly path: string;
}

/** Returns the schema of a namespace. */
export function schemaOf(namespace: string | undefined): string | undefined {
  return namespace && `muon_${namespace.replaceAll("-", "_")}`;
}

/**
 * Looks for tables in the schema of the namespace, or else in the first schema of the search path. If they exist, it needs one
 * statement, and no right to create anything.
 *
 * @throws {MuonError} `failed_precondition`, if that schema is missing, or is not that of the namespace.
 */
export async function findPlace<More>(
  session: PostgresSession,
  options: PlaceOptions<More>,
): Promise<Place<More>> {
  const { tables, servers, what, holds, more } = options;
  const look = async (): Promise<Found & More> => {
    const parameters = [...tables, options.schema ?? null];
    return (await session.query<Found & More>(placeSql(session, more?.columns), parameters))[0]!;
  };
  let place = await look();
  more?.check(place);
  const path = session.qualifier ?? place.path;
  const wanted = firstOf(path);
  if (options.schema !== undefined && wanted !== options.schema) {
    const reason = `the namespace needs the schema ${options.schema}, and the search path is ${path}`;
    throw refusal(session, `${reason}. Leave it out of the URL`);
  }
  if (options.schema !== undefined && place.missing) {
    await createSchema(session, options.schema, what);
    place = await look();
  }
  const { first, found, name, readable, volatile, alone } = place;
  if (first === null || wanted !== "$user" && wanted !== name) {
    // PostgreSQL would go on to the next schema, which may belong to another environment.
    const reason = `the first schema of the search path ${path} does not exist, or this role may not use it`;
    const advice = creationAdvice(what, "postgres", wanted === "$user" ? "public" : wanted);
    throw refusal(session, `${reason}. ${advice}. The role also needs USAGE on the schema`);
  }
  // By default, a role's own schema comes first. That is no wish to leave the tables that it was given rights on.
  const schema = wanted === "$user" && readable ? found ?? first : first;
  const warnings = [
    found !== null && schema !== found &&
    `the schema ${schema} gets a ${what} of its own; that in ${found} is not used`,
    volatile && `fsync or synchronous_commit is off: a crash can lose confirmed ${holds}`,
    servers > 1 && alone && `no standby is synchronous: a failover can lose confirmed ${holds}`,
  ];
  return {
    schema,
    exists: schema === found,
    warnings: warnings.filter((warning) => typeof warning === "string"),
    more: place,
  };
}

/** Returns the error for a server whose set-up does not do. */
export function refusal({ server }: PostgresSession, reason: string): EngineError {
  return new EngineError("refused", reason, { engine: "PostgreSQL", servers: server });
}

/** Returns the error of a statement that creates tables, with advice if the role lacks the privilege. */
export function explainDenial(
  { server }: PostgresSession,
  cause: unknown,
  { part, schema }: Readonly<Record<"part" | "schema", string>>,
): unknown {
  if (Object(cause).code !== "42501") return cause;
  return new MissingTablesError(creationAdvice(part, "postgres", schema), {
    engine: "PostgreSQL",
    servers: server,
    cause,
  });
}

async function createSchema(session: PostgresSession, schema: string, part: string): Promise<void> {
  await session.script(`${SCHEMA_LOCK}; CREATE SCHEMA IF NOT EXISTS ${schema}`).catch((error) => {
    if (error?.code !== "42501") throw error;
    throw new MissingTablesError(
      `${creationAdvice(part, "postgres", schema)}, or: CREATE SCHEMA ${schema} AUTHORIZATION role`,
      { engine: "PostgreSQL", servers: session.server, cause: error },
    );
  });
}

function firstOf(searchPath: string): string {
  const [, quoted, bare = ""] = /^\s*(?:"((?:[^"]|"")*)"|([^,\s]*))/.exec(searchPath)!;
  return quoted?.replaceAll('""', '"') ?? bare.toLowerCase();
}
