/** `muon sql` */
import { createOutboxTablesSql, type Dialect } from "../../../os/outbox/sql/tables.ts";
import { defineCommand, wrongUse } from "../command.ts";
import { jsonLine } from "../view/json.ts";

const COMPONENTS: readonly string[] = ["outbox", "broker", "store"];
const DIALECTS: readonly Dialect[] = ["postgres", "mysql", "sqlite"];
const EXAMPLE_COMMAND = "sql outbox broker store --dialect postgres";

/** Stands for the name of the schema in SQL that finds its schema when it runs. */
const CHOSEN_SCHEMA = '"chosen schema"';

/** The SQL dialect, schema and namespace for which the tables are created. */
/** The database for which a script is written. */
export interface SqlTarget {
  readonly dialect: Dialect;
  readonly schema: string | undefined;
  readonly namespace: string | undefined;
}

export default defineCommand({
  summary: "Prints the SQL that creates muon's tables",
  usage: "outbox|broker|store...",
  words: [],
  examples: [
    EXAMPLE_COMMAND,
    "sql broker store --dialect postgres --schema shop",
    "sql outbox --dialect mysql",
  ],
  flags: {
    dialect: { type: "string", help: "The database: postgres, mysql or sqlite" },
    schema: {
      type: "string",
      help:
        "The schema in PostgreSQL (default: that of --namespace, else muon, or public if it has muon's tables)",
    },
  },
  details:
    "It needs no connection. Let the owner of the database run the SQL, or add it to your migrations.\n" +
    "The SQL keeps tables that exist, and their rows.",
  needs: "nothing",
  async run(io, { words: positionalArgs, flags, options: { namespace } }) {
    const componentNames = [...new Set(positionalArgs)];
    if (
      componentNames.length === 0 ||
      !componentNames.every((componentName) => COMPONENTS.includes(componentName))
    ) {
      throw wrongUse("Write outbox, broker or store after sql", `muon ${EXAMPLE_COMMAND}`);
    }
    const dialect = DIALECTS.find((name) => name === flags.dialect);
    if (dialect === undefined) {
      throw wrongUse(
        "--dialect must be postgres, mysql or sqlite",
        `muon sql ${componentNames.join(" ")} --dialect postgres`,
      );
    }
    const sqlTarget = { dialect, schema: flags.schema, namespace: namespace || undefined };
    checkTarget(componentNames, sqlTarget);
    const componentScripts = await Promise.all(
      componentNames.map(async (componentName) => ({
        part: componentName,
        sql: (await sqlOf(componentName, sqlTarget)).trim(),
      })),
    );
    io.out(
      io.json
        ? componentScripts.map((script) => `${jsonLine(script)}\n`).join("")
        : componentScripts.map(({ part: componentName, sql }) => `-- muon's ${componentName}\n${sql}\n`).join(
          "\n",
        ),
    );
    return 0;
  },
});

function checkTarget(componentNames: readonly string[], { dialect, schema: schemaName }: SqlTarget): void {
  if (schemaName !== undefined && (dialect !== "postgres" || !/^[\p{L}\p{N}_ .-]{1,63}$/u.test(schemaName))) {
    throw wrongUse(
      "--schema needs --dialect postgres, and a name of letters, digits, spaces, _, . and -",
      "--dialect postgres --schema shop",
    );
  }
  if (dialect === "mysql" && componentNames.includes("broker")) {
    throw wrongUse("There is no broker for MySQL", "muon sql outbox store --dialect mysql");
  }
  if (dialect === "sqlite" && componentNames.length > 1) {
    throw wrongUse(
      "In SQLite, each part has a file of its own: name one",
      "muon sql outbox --dialect sqlite",
    );
  }
}

/** Returns the script that creates the tables of one part. */
export async function sqlOf(
  componentName: string,
  { dialect, schema: schemaName, namespace }: SqlTarget,
): Promise<string> {
  if (componentName === "outbox") {
    // Ignore the namespace for the outbox: all namespaces share one outbox, which sits among the program's own tables.
    const sql = createOutboxTablesSql(dialect).map((statement) => `${statement};`).join("\n");
    if (dialect !== "postgres") return sql;
    return schemaName === undefined
      ? wrapInChosenSchema("outbox", () => sql)
      : wrapInSchema(schemaName, () => sql);
  }
  switch (dialect) {
    case "postgres": {
      const { schemaOf } = await import("../../../engines/postgres/client/tables_location.ts");
      const { storeSql } = await import("../../../engines/postgres/store/sql.ts");
      const { brokerSql } = await import("../../../engines/postgres/broker/schema.ts");
      const [component, buildSql] = componentName === "store"
        ? ["store", storeSql] as const
        : ["broker", brokerSql] as const;
      const namedSchema = schemaName ?? schemaOf(namespace);
      return namedSchema === undefined
        ? wrapInChosenSchema(component, buildSql)
        : wrapInSchema(namedSchema, buildSql);
    }
    case "mysql": {
      const { storeSql, tableOf } = await import("../../../engines/mysql/store/table.ts");
      return storeSql(tableOf(namespace));
    }
    case "sqlite":
      return componentName === "store"
        ? (await import("../../../engines/sqlite/store/table.ts")).CREATE_FILE_TABLES_SQL
        : (await import("../../../engines/sqlite/broker/schema.ts")).EVENTS_FILE_SQL;
  }
}

/**
 * Wraps SQL so that it runs in a PostgreSQL schema, which is created if it is missing. It avoids `CREATE SCHEMA IF NOT
 * EXISTS`, which would need a privilege on the database even if the schema exists.
 */
async function wrapInSchema(
  schemaName: string,
  buildSqlForSchema: (quotedSchemaName: string) => string,
): Promise<string> {
  const { refuseRoleSchemaSql } = await import("../../../engines/postgres/client/default_schema.ts");
  const quotedSchemaName = `"${schemaName}"`;
  return `DO $$ BEGIN ${refuseRoleSchemaSql(quotedSchemaName)};
IF to_regnamespace('${quotedSchemaName}') IS NULL THEN CREATE SCHEMA ${quotedSchemaName}; END IF; END $$;
SELECT set_config('muon.search_path', current_setting('search_path'), false);
SET search_path = ${quotedSchemaName};
${buildSqlForSchema(quotedSchemaName).trim()}
SELECT set_config('search_path', current_setting('muon.search_path'), false);`;
}

/**
 * Wraps SQL so that it runs in the schema in which a service would look. Only the database knows that schema, and a fixed
 * one could get a second, empty set of tables.
 */
async function wrapInChosenSchema(
  component: "outbox" | "broker" | "store",
  buildSqlForSchema: (quotedSchemaName: string) => string,
): Promise<string> {
  const { CREATE_DEFAULT_SCHEMA_SQL, DEFAULT_SCHEMA, schemaChoiceSql } = await import(
    "../../../engines/postgres/client/default_schema.ts"
  );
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
