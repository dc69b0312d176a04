/**
 * Decides whether muon's tables are in the schema `muon` or in `public`, if the user has named no schema. A new
 * installation gets `muon`, because schema tools such as `drizzle-kit push` drop the unknown tables of `public`.
 *
 * muon never creates a schema that has the name of a role. The default search path begins with the role's own name, so
 * that role's statements would go to the new schema.
 *
 * The SQL has no `$` and no `?`, which the database layers of an outbox may take for parameters.
 *
 * @module
 */

/** The schema of a new installation. */
export const DEFAULT_SCHEMA = "muon";

/** The tables by which each component is recognized. */
const TABLES_BY_COMPONENT = {
  store: "'muon_kv', 'muon_kv_head'",
  broker: "'muon_broker', 'muon_broker_event'",
  outbox: "'muon_outbox', 'muon_handled'",
} as const;

/** A part of muon that has tables, by its name in `muon sql`. */
export type TablesComponent = keyof typeof TABLES_BY_COMPONENT;

/**
 * Where a component's tables belong.
 *
 * - `in muon`: they exist in the schema `muon`.
 * - `in both`: they exist in `muon` and in `public`, and the session has named neither.
 * - `new in muon`, `new in public`: they exist nowhere, and are to be created there.
 * - `null`: the search path decides, because it has the tables, or selects a schema of the user.
 */
export type SchemaChoice = "in muon" | "in both" | "new in muon" | "new in public" | null;

/** PL/pgSQL that creates the schema `muon` if it is missing. It needs no lock, and no privilege if the schema exists. */
export const CREATE_DEFAULT_SCHEMA_SQL: string = `IF to_regnamespace('${DEFAULT_SCHEMA}') IS NULL THEN
  BEGIN CREATE SCHEMA ${DEFAULT_SCHEMA}; EXCEPTION WHEN duplicate_schema OR unique_violation THEN NULL; END; END IF`;

/** The SQLSTATE with which {@link refuseSecondSetSql} fails: `duplicate_table`. */
export const SECOND_SET_CODE = "42P07";

/**
 * Returns the SQL expression for a component's {@link SchemaChoice}. The schema `muon` stands in for `public`: it is used
 * only by a session that would use the tables of `public`, so that environments with their own schemas stay apart.
 *
 * @param options `isPathMuons`: whether a search path that the client has sent names the schema for muon's tables. The
 *   path of a program's own connection does not. @default {false}
 */
export function schemaChoiceSql(
  component: TablesComponent,
  { isPathMuons = false }: { readonly isPathMuons?: boolean } = {},
): string {
  const [own, all] = [TABLES_BY_COMPONENT[component], Object.values(TABLES_BY_COMPONENT).join(", ")];
  const inDefault = `nspname = '${DEFAULT_SCHEMA}'`;
  // Leave out the schema `muon` if the search path lists it, so that a further component joins the others there.
  const inPath = `(nspname = 'public' OR nspname = ANY (current_schemas(false))) AND NOT ${inDefault}`;
  const beginsWithPublic = "coalesce(current_schema(), 'public') = 'public'";
  return `(SELECT CASE
  WHEN ${isPathMuons ? "source = 'client' OR " : ""}strpos(setting, 'public') = 0
    OR source <> 'session' AND btrim(split_part(setting, ',', 1), ' "') NOT IN ('public', chr(36) || 'user')
    THEN NULL
  WHEN ${beginsWithPublic} AND ${hasTableSql(own, "nspname = 'public'")} AND ${
    hasTableSql(own, inDefault)
  } THEN 'in both'
  WHEN ${hasTableSql(own, inPath)} THEN NULL
  WHEN ${
    hasTableSql(own, `${inDefault} AND (${beginsWithPublic} OR has_table_privilege(pg_class.oid, 'SELECT'))`)
  } THEN 'in muon'
  WHEN NOT ${beginsWithPublic} THEN NULL
  WHEN NOT ${
    hasTableSql(all, inPath)
  } AND coalesce(has_schema_privilege(to_regnamespace('${DEFAULT_SCHEMA}'), 'CREATE'),
    has_database_privilege(current_database(), 'CREATE') AND to_regrole('${DEFAULT_SCHEMA}') IS NULL) THEN 'new in muon'
  ELSE 'new in public' END FROM pg_settings WHERE name = 'search_path')`;
}

/** Returns why the choice `in both` is refused. Either set may be the one with the data. */
export function twoSetsReason(component: TablesComponent): string {
  return `the ${component} has tables in the schemas ${DEFAULT_SCHEMA} and public. Drop the set that is not in use` +
    (component === "outbox" ? "" : ", or name the schema with ?schema= in the address");
}

/** Whether a choice is for the schema `muon`. */
export function choosesDefaultSchema(choice: unknown): boolean {
  return choice === "in muon" || choice === "new in muon";
}

/**
 * Returns PL/pgSQL that fails if a component's new tables have meanwhile been created in the other schema, as by a role
 * with other privileges. Run it under the lock with which the tables are created.
 */
export function refuseSecondSetSql(component: TablesComponent, choice: SchemaChoice | undefined): string {
  if (choice !== "new in muon" && choice !== "new in public") return "NULL";
  const otherSchema = choice === "new in muon" ? "public" : DEFAULT_SCHEMA;
  return `IF ${hasTableSql(TABLES_BY_COMPONENT[component], `nspname = '${otherSchema}'`)} THEN
  RAISE EXCEPTION 'Another process has just created the ${component} in the schema ${otherSchema}: try again'
  USING ERRCODE = '${SECOND_SET_CODE}'; END IF`;
}

/** The SQLSTATE with which {@link refuseRoleSchemaSql} fails: `reserved_name`. */
export const ROLE_SCHEMA_CODE = "42939";

/**
 * Returns PL/pgSQL that fails if a schema is missing, and a role has its name.
 *
 * @param schema The quoted name of the schema.
 */
export function refuseRoleSchemaSql(schema: string): string {
  return `IF to_regnamespace('${schema}') IS NULL AND to_regrole('${schema}') IS NOT NULL THEN
  RAISE EXCEPTION 'a new schema ${schema} would come first in the search path of the role ${schema}. Run: ALTER ROLE ${schema} SET search_path = public; CREATE SCHEMA ${schema} AUTHORIZATION %', quote_ident(current_user)
  USING ERRCODE = '${ROLE_SCHEMA_CODE}'; END IF`;
}

/** Looks in the catalog, because that also shows the tables of a schema that the role may not use. */
function hasTableSql(names: string, condition: string): string {
  return `EXISTS (SELECT FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
    WHERE relname IN (${names}) AND ${condition})`;
}
