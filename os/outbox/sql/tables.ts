/**
 * The statements that create the tables of an outbox.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";

/** A kind of SQL database. */
export type Dialect = "postgres" | "mysql" | "sqlite";

/**
 * The SQL condition that a row is a delayed event. Queries and the partial index must use exactly the same text, or the
 * database does not use the index.
 */
export const IS_SCHEDULED = "refused LIKE 'waits for % until %'";
/** The column `refused` in PostgreSQL, compared byte by byte. */
export const POSTGRES_MARK = 'refused COLLATE "C"';

const MYSQL_OPTIONS = "ENGINE = InnoDB ROW_FORMAT = DYNAMIC";
const SCHEDULED_INDEX = `IF NOT EXISTS muon_outbox_scheduled ON muon_outbox (id) WHERE ${IS_SCHEDULED}`;

/** The definition of each table, by its name. */
const TABLE_DEFINITIONS: Readonly<Record<Dialect, Readonly<Record<string, string>>>> = {
  postgres: {
    muon_outbox: `(
  position bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  id text NOT NULL, topic text NOT NULL, key text, header text NOT NULL, body bytea NOT NULL,
  time timestamptz NOT NULL DEFAULT now(), refused text)`,
    muon_handled: `(
  event text, handler text, time timestamptz NOT NULL DEFAULT now(), PRIMARY KEY (event, handler))`,
  },
  mysql: {
    muon_handled: `(
  name BINARY(64) PRIMARY KEY, time BIGINT NOT NULL, INDEX (time)) ${MYSQL_OPTIONS}`,
    muon_outbox_locks: `(
  name BINARY(64) PRIMARY KEY, time BIGINT NOT NULL, owner VARBINARY(64), INDEX (time)) ${MYSQL_OPTIONS}`,
    muon_outbox: `(
  position BIGINT AUTO_INCREMENT PRIMARY KEY, id BLOB NOT NULL, topic BLOB NOT NULL, \`key\` BLOB,
  header LONGBLOB NOT NULL, body LONGBLOB NOT NULL, refused VARBINARY(3000),
  INDEX marks (refused, position), INDEX ids (id(255))) ${MYSQL_OPTIONS} COMMENT = 'muon_format_1'`,
  },
  sqlite: {
    muon_outbox: `(
  position INTEGER PRIMARY KEY AUTOINCREMENT,
  id TEXT NOT NULL, topic TEXT NOT NULL, key TEXT, header TEXT NOT NULL, body BLOB NOT NULL, refused TEXT)`,
    muon_handled:
      "(event TEXT, handler TEXT, time REAL NOT NULL, PRIMARY KEY (event, handler)) WITHOUT ROWID",
    muon_lease: "(lane TEXT PRIMARY KEY, owner TEXT NOT NULL, until REAL NOT NULL) WITHOUT ROWID",
  },
};

/** The statements for the indexes of `muon_outbox` that are not part of its `CREATE TABLE`. */
export const OUTBOX_INDEXES: Readonly<Record<Dialect, readonly string[]>> = {
  postgres: postgresIndexes("CREATE INDEX"),
  mysql: [],
  sqlite: [
    "CREATE INDEX IF NOT EXISTS muon_outbox_marks ON muon_outbox (refused)",
    `CREATE INDEX ${SCHEDULED_INDEX}`,
  ],
};

/** Returns the statements that create the indexes of `muon_outbox` in PostgreSQL. */
export function postgresIndexes(verb: "CREATE INDEX" | "CREATE INDEX CONCURRENTLY"): readonly string[] {
  return [
    `${verb} IF NOT EXISTS muon_outbox_marks ON muon_outbox (${POSTGRES_MARK}, position)`,
    `${verb} ${SCHEDULED_INDEX}`,
  ];
}

/** Returns the names of an outbox's tables. */
export function tableNames(dialect: Dialect): readonly string[] {
  return Object.keys(TABLE_DEFINITIONS[dialect]);
}

/**
 * Returns the statements that create an outbox's tables and their indexes, unless they exist.
 *
 * @param names The tables to create. By default, all tables.
 * @param prefix The schema name followed by a dot, to put before each table name.
 */
export function createOutboxTablesSql(
  dialect: Dialect,
  names: readonly string[] = tableNames(dialect),
  prefix = "",
): readonly string[] {
  const tables = names.map((name) =>
    `CREATE TABLE IF NOT EXISTS ${prefix}${name} ${TABLE_DEFINITIONS[dialect][name]}`
  );
  return names.includes("muon_outbox") ? [...tables, ...OUTBOX_INDEXES[dialect]] : tables;
}

/**
 * Returns the error for missing tables that the database account may not create. Its status is `unavailable`, because a
 * migration may still create them.
 */
export function cannotCreateTablesError(
  dialect: Dialect,
  missing: readonly string[],
  schema = "public",
): MuonError {
  const schemaFlag = dialect !== "postgres" ? "" : ` --schema ${schema}`;
  return new MuonError(
    "unavailable",
    `The outbox lacks ${missing.join(" and ")}, and this account may not create tables. ` +
      `Add the output of "muon sql outbox --dialect ${dialect}${schemaFlag}" to your migrations`,
    { id: "muon.outbox" },
  );
}
