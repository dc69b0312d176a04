/**
 * Creates, checks, repairs and updates the tables and functions of the `postgres` broker.
 *
 * @module
 */

import type { PostgresSession } from "../client/postgres.ts";
import { tableCreationAdvice } from "../../../runtime/base/system/server_errors.ts";
import {
  createRefusalError,
  explainDenial,
  findTablesLocation,
  type TablesLocation,
  type TablesLocationOptions,
} from "../client/tables_location.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import { checkFormat } from "../../../runtime/base/model/stored_format.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { delayedEventsSql } from "./delayed_events.ts";
import { queueSql } from "./queue_sql.ts";
import { isSequenceBehind, sequencesSql } from "./sequences.ts";
import type { TablesOrigin } from "./server.ts";
import { publishSql } from "./sql_publish.ts";
import { sweeperSql } from "./sweeper.ts";
import { takeSql } from "./take_sql.ts";
import {
  ADD_ORIGIN_SQL,
  BROKER_FORMAT_VERSION,
  BROKER_RELATIONS,
  eventsSql,
  tablesSql,
  truncateTriggersSql,
} from "./tables.ts";

/**
 * The revision of the SQL functions, which increases with each change within one format. A process of any revision can
 * use the functions of any other revision.
 */
const FUNCTIONS_REVISION = 6;
/** The first revision that has `muon_broker_catch_up`. */
const CATCH_UP_REVISION = 2;
/** The relations without which muon can publish and subscribe. Dropping them loses no event. */
const OPTIONAL_RELATIONS: readonly string[] = ["muon_broker_outgoing", "muon_events", "muon_broker_relayed"];
/**
 * A short lock timeout for schema changes, because other statements queue behind a change that waits for its lock.
 * Failing early also keeps those statements out of a deadlock.
 */
const SET_LOCK_TIMEOUT_SQL = "SET LOCAL lock_timeout = '200ms'";
/** The error codes that only postpone an update of the functions: a missing privilege, and a table that is in use. */
const POSTPONING_ERROR_CODES: readonly string[] = ["42501", "55P03", "40P01"];
const SEQUENCES_ADVANCED_WARNING = "the broker's sequences were behind its rows, and are advanced";

/**
 * An extra column for the query of {@link findTablesLocation}. It lists the broker's relations on the search path and in the
 * namespace's schema.
 */
const RELATIONS_COLUMN_SQL = `(SELECT coalesce(json_agg(relation), '[]') FROM (
  SELECT relnamespace::regnamespace::text AS schema, relname AS name, relowner::regrole::text AS owner,
    substring(obj_description(oid, 'pg_class') FROM '^muon_revision_([0-9]+)$')::int AS revision
  FROM pg_class WHERE relname = ANY ('{${BROKER_RELATIONS}}')
    AND relnamespace IN (SELECT oid FROM pg_namespace WHERE nspname = ANY (current_schemas(false)) OR nspname = $3::text)
) relation) AS relations`;
const SETTINGS_COLUMNS_SQL =
  `current_setting('server_version_num') AS version, current_setting('server_encoding') AS encoding,
  current_setting('transaction_isolation') AS isolation`;
// Use the newest `muon_broker_take` that exists, even if the role may not run it. The others stay as they were stored,
// and would ignore a pause.
const hasTakeSql = (types: string): string =>
  `to_regprocedure('muon_broker_take(bigint, bigint, int, float8, bigint, ${types})') IS NOT NULL`;
const ORIGIN_COLUMNS_SQL = `origin AS id, pg_relation_filenode('muon_broker_event'::regclass)::text AS file,
  CASE WHEN ${hasTakeSql("bool, int")} THEN 7 WHEN ${
  hasTakeSql("bool")
} THEN 6 ELSE 5 END AS "takeParameterCount"`;
const SELECT_ORIGIN_SQL = `SELECT ${ORIGIN_COLUMNS_SQL} FROM muon_broker`;
/**
 * The only query that is needed if the tables are complete and have the current format. It returns no row for another
 * format.
 */
const FAST_PATH_SQL = `SELECT ${ORIGIN_COLUMNS_SQL}, muon_broker_catch_up(NULL) AS moved FROM muon_broker
  WHERE (SELECT bool_and(version = ${BROKER_FORMAT_VERSION}) FROM muon_broker)`;

interface Catalog extends Readonly<Record<"version" | "encoding" | "isolation", string>> {
  readonly relations: readonly Relation[];
}

/** The broker's schema, with the relations that it has. */
interface BrokerLocation extends Pick<TablesLocation, "schema" | "lockSql"> {
  readonly found: readonly Relation[];
}

interface Relation {
  readonly schema: string;
  readonly name: string;
  readonly owner: string;
  readonly revision: number | null;
}

/**
 * Returns the statements that create the broker's missing objects and update its functions. The statements keep all
 * rows.
 *
 * @param schema The quoted name of the schema, which must be the first of the search path.
 */
export function brokerSql(schema: string): string {
  const sqlBuilders = [
    tablesSql,
    sequencesSql,
    eventsSql,
    publishSql,
    truncateTriggersSql,
    queueSql,
    takeSql,
    delayedEventsSql,
    sweeperSql,
  ];
  return `${sqlBuilders.map((sql) => sql(schema)).join("\n")}
COMMENT ON TABLE muon_broker IS 'muon_revision_${FUNCTIONS_REVISION}';`;
}

/** Options of {@link BrokerSchema}. */
export interface BrokerSchemaOptions extends Pick<TablesLocationOptions, "schema" | "servers" | "dataLoss"> {
  /** Receives an error when data was lost, and one warning for each weakness in the server's configuration. */
  readonly log: Logger;
}

/** Prepares the database for each of a broker's connections. */
export class BrokerSchema {
  readonly #options: BrokerSchemaOptions;
  readonly #loggedWarnings = new Set<string>();
  #originId: string | undefined;

  constructor(options: BrokerSchemaOptions) {
    this.#options = options;
  }

  /**
   * Creates, updates or repairs the tables as needed, and returns their origin. If the tables exist, the role needs no
   * permission to change the schema.
   *
   * @throws {MuonError} `failed_precondition` if the server is unsuitable for a broker, or this role cannot repair the
   *   tables.
   */
  async prepare(session: PostgresSession): Promise<TablesOrigin> {
    if (session.readOnly) {
      throw createRefusalError(session, "it takes no writes, and a broker needs them: name the primary");
    }
    const location = await this.#findRelations(session);
    const { schema, found } = location;
    const [fastPathRow] = found.length === BROKER_RELATIONS.length && revisionOf(found) >= FUNCTIONS_REVISION
      // Ignore an undefined column or function, which a newer format may lack. The steps below then report what is
      // wrong.
      ? await session.query<TablesOrigin & { moved: boolean }>(FAST_PATH_SQL).catch(ignoreUndefinedObject)
      : [];
    if (fastPathRow !== undefined) {
      if (fastPathRow.moved) this.#warnOnce(session, SEQUENCES_ADVANCED_WARNING);
      return this.#recordOrigin(session, fastPathRow, { isAdded: false });
    }
    if (await this.#updateSchema(session, location) >= CATCH_UP_REVISION) {
      const [row] = await session.query<{ moved: boolean }>("SELECT muon_broker_catch_up(NULL) AS moved");
      if (row!.moved) this.#warnOnce(session, SEQUENCES_ADVANCED_WARNING);
    } else if (await isSequenceBehind(session)) {
      throw createRefusalError(
        session,
        `the sequence of muon_broker_event is behind its rows, so new events would not be delivered. ${
          tableCreationAdvice("broker", "postgres", schema)
        }`,
      );
    }
    return await this.#readOrigin(session);
  }

  /** Checks the server, and returns the broker's schema with the relations that it has. */
  async #findRelations(
    session: PostgresSession,
  ): Promise<BrokerLocation> {
    const { schema, lockSql, warnings, more: catalog } = await findTablesLocation<Catalog>(session, {
      ...this.#options,
      tables: ["muon_broker", "muon_broker_event"],
      component: "broker",
      contentDescription: "events",
      more: {
        columns: `${SETTINGS_COLUMNS_SQL}, ${RELATIONS_COLUMN_SQL}`,
        check: (settings) => checkServer(session, settings),
      },
    });
    for (const warning of warnings) this.#warnOnce(session, warning);
    return { schema, lockSql, found: catalog.relations.filter((relation) => relation.schema === schema) };
  }

  /**
   * Creates the missing relations and updates the functions, if necessary. Returns the revision that the functions have
   * afterwards.
   */
  async #updateSchema(session: PostgresSession, { schema, lockSql, found }: BrokerLocation): Promise<number> {
    if (found.some(({ name }) => name === "muon_broker")) {
      for (const { version } of await session.query<{ version: number }>("SELECT version FROM muon_broker")) {
        checkFormat("the table muon_broker", version, BROKER_FORMAT_VERSION);
      }
    }
    const missingRelations = BROKER_RELATIONS.filter((relation) =>
      !found.some(({ name }) => name === relation)
    );
    if (revisionOf(found) >= FUNCTIONS_REVISION && missingRelations.length === 0) return FUNCTIONS_REVISION;

    const lostTables = missingRelations.filter((name) => !OPTIONAL_RELATIONS.includes(name));
    // Create the functions as the owner of the tables, because some functions run with the privileges of their owner.
    const setOwnerRoleSql = found.length === 0 ? "" : `SET LOCAL ROLE ${found[0]!.owner};`;
    try {
      await session.script(
        `${setOwnerRoleSql} ${lockSql}; ${SET_LOCK_TIMEOUT_SQL}; SET LOCAL search_path = ${schema}; ${
          brokerSql(schema)
        }`,
      );
    } catch (error) {
      // Check whether another process has created the relations in the meantime.
      const latestRelations = await this.#findRelations(session);
      if (latestRelations.found.length > found.length) {
        return await this.#updateSchema(session, latestRelations);
      }
      if (lostTables.length > 0) throw explainDenial(session, error, { part: "broker", schema });
      if (!POSTPONING_ERROR_CODES.includes(Object(error).code)) throw error;
      const advice = tableCreationAdvice("broker", "postgres", schema);
      this.#warnOnce(session, `the broker's functions could not be updated (${messageOf(error)}). ${advice}`);
      return revisionOf(found);
    }
    if (lostTables.length > 0 && found.length > 0) {
      this.#options.log.error(
        "tables of the broker were dropped, and are created again: their rows are lost",
        {
          tables: lostTables,
          server: session.server,
        },
      );
    }
    return FUNCTIONS_REVISION;
  }

  async #readOrigin(session: PostgresSession): Promise<TablesOrigin> {
    const [originRow] = await session.query<TablesOrigin>(SELECT_ORIGIN_SQL);
    if (originRow === undefined) await session.query(ADD_ORIGIN_SQL);
    const tablesOrigin = originRow ?? (await session.query<TablesOrigin>(SELECT_ORIGIN_SQL))[0]!;
    return this.#recordOrigin(session, tablesOrigin, { isAdded: originRow === undefined });
  }

  #recordOrigin(
    session: PostgresSession,
    origin: TablesOrigin,
    { isAdded }: { readonly isAdded: boolean },
  ): TablesOrigin {
    if (this.#originId === undefined ? isAdded : this.#originId !== origin.id) {
      this.#options.log.error(
        "the broker's tables were emptied or dropped: their events, queues and dead letters are lost",
        { server: session.server },
      );
    }
    this.#originId = origin.id;
    return origin;
  }

  #warnOnce({ server }: PostgresSession, warning: string): void {
    if (this.#loggedWarnings.has(warning)) return;
    this.#loggedWarnings.add(warning);
    this.#options.log.warn(warning, { broker: "postgres", server });
  }
}

function revisionOf(found: readonly Relation[]): number {
  return found.find(({ name }) => name === "muon_broker")?.revision ?? 1;
}

/** Returns an empty result if the error is about a missing column or function. Rethrows any other error. */
function ignoreUndefinedObject(error: unknown): never[] {
  if (["42703", "42883"].includes(Object(error).code)) return [];
  throw error;
}

function checkServer(session: PostgresSession, { version, encoding, isolation }: Catalog): void {
  if (Number(version) < 130_000) throw createRefusalError(session, "the broker needs PostgreSQL 13 or later");
  if (encoding !== "UTF8") {
    throw createRefusalError(
      session,
      `the broker needs a database with the encoding UTF8, and this one has ${encoding}`,
    );
  }
  if (isolation !== "read committed") {
    throw createRefusalError(
      session,
      `transactions are ${isolation}. Run: ALTER ROLE name SET default_transaction_isolation = 'read committed'`,
    );
  }
}
