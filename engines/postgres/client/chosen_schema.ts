/**
 * Makes a script, such as a migration, create muon's tables where muon itself would.
 *
 * @module
 */

import {
  CREATE_DEFAULT_SCHEMA_SQL,
  DEFAULT_SCHEMA,
  schemaChoiceSql,
  type TablesComponent,
} from "./default_schema.ts";

/** Stands for the name of the schema in SQL that finds its schema when it runs. */
const CHOSEN_SCHEMA = '"chosen schema"';

/**
 * Wraps SQL so that it runs in the schema in which a service would look. Only the database knows that schema, and a fixed
 * one could get a second, empty set of tables.
 */
export function wrapInChosenSchema(
  component: TablesComponent,
  buildSqlForSchema: (quotedSchemaName: string) => string,
): string {
  const otherSchemaSql = component === "outbox" ? "quote_ident(current_schema())" : "'public'";
  return `DO $muon_choice$ DECLARE
  path text := current_setting('search_path');
  chosen text := ${otherSchemaSql};
BEGIN
IF ${schemaChoiceSql(component)} IN ('in muon', 'new in muon') THEN
  chosen := '${DEFAULT_SCHEMA}';
  ${CREATE_DEFAULT_SCHEMA_SQL};
END IF;
PERFORM set_config('search_path', chosen, true);
EXECUTE replace($muon_tables$
${buildSqlForSchema(CHOSEN_SCHEMA).trim()}
$muon_tables$, '${CHOSEN_SCHEMA}', chosen);
PERFORM set_config('search_path', path, true);
END $muon_choice$;`;
}
