/**
 * Creates, checks, repairs and updates the tables and functions of the `postgres` broker.
 *
 * @module
 */

import type { PostgresSession } from "../client/postgres.ts";
import { creationAdvice } from "../../../runtime/engine_support/errors.ts";
import { explainDenial, findPlace, type PlaceOptions, refusal, SCHEMA_LOCK } from "../client/place.ts";
import { messageOf } from "../../../runtime/model/errors.ts";
import { checkFormat } from "../../../runtime/model/stored_format.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import { laterSql } from "./later.ts";
import { queueSql } from "./queue_sql.ts";
import { isSequenceBehind, sequencesSql } from "./sequences.ts";
import type { Origin } from "./server.ts";
import { publishSql } from "./sql_publish.ts";
import { sweeperSql } from "./sweeper.ts";
import { takeSql } from "./take_sql.ts";
import { ADD_ORIGIN, emptiedSql, eventsSql, RELATIONS, tablesSql, VERSION } from "./tables.ts";

/** Counts the changes of the functions within one format. Processes of every revision can use those of every other. */
const REVISION = 3;
/** The first revision that has `muon_broker_catch_up`. */
const CATCH_UP_REVISION = 2;
/** Only other programs use these relations, and no event is lost with them. */
const FOR_OTHERS: readonly string[] = ["muon_broker_outgoing", "muon_events"];
/** Statements wait behind a change that waits for its lock. Giving up early also spares them a deadlock. */
const LOCK_TIMEOUT = "SET LOCAL lock_timeout = '200ms'";
/** The errors that only postpone an update: a missing privilege, and a table that is in use. */
const POSTPONING: readonly string[] = ["42501", "55P03", "40P01"];
const SEQUENCES_MOVED = "the broker's sequences were behind its rows, and are advanced";

/** A column for {@link findPlace}: the broker's relations on the search path, and in the schema of the namespace. */
const FOUND = `(SELECT coalesce(json_agg(relation), '[]') FROM (
  SELECT relnamespace::regnamespace::text AS schema, relname AS name, relowner::regrole::text AS owner,
    substring(obj_description(oid, 'pg_class') FROM '^muon_revision_([0-9]+)$')::int AS revision
  FROM pg_class WHERE relname = ANY ('{${RELATIONS}}')
    AND relnamespace IN (SELECT oid FROM pg_namespace WHERE nspname = ANY (current_schemas(false)) OR nspname = $3::text)
) relation) AS relations`;
const SETTINGS =
  `current_setting('server_version_num') AS version, current_setting('server_encoding') AS encoding,
  current_setting('transaction_isolation') AS isolation`;
const ORIGIN = `origin AS id, pg_relation_filenode('muon_broker_event'::regclass)::text AS file,
  has_function_privilege(to_regprocedure('muon_broker_take(bigint, bigint, int, float8, bigint, bool)'), 'EXECUTE') IS TRUE
  AS "sharesRetries"`;
const HEAD = `SELECT ${ORIGIN} FROM muon_broker`;
/** All that is left to do if the tables are complete and have this format. Otherwise it has no row. */
const USUAL = `SELECT ${ORIGIN}, muon_broker_catch_up(NULL) AS moved FROM muon_broker
  WHERE (SELECT bool_and(version = ${VERSION}) FROM muon_broker)`;

interface Catalog extends Readonly<Record<"version" | "encoding" | "isolation", string>> {
  readonly relations: readonly Relation[];
}

interface Relation {
  readonly schema: string;
  readonly name: string;
  readonly owner: string;
  readonly revision: number | null;
}

/**
 * Returns the statements that create what is missing of the broker, and update its functions. They keep all rows.
 *
 * @param schema The quoted name of the schema, which must be the first of the search path.
 */
export function brokerSql(schema: string): string {
  const parts = [
    tablesSql,
    sequencesSql,
    eventsSql,
    publishSql,
    emptiedSql,
    queueSql,
    takeSql,
    laterSql,
    sweeperSql,
  ];
  return `${parts.map((sql) => sql(schema)).join("\n")}
COMMENT ON TABLE muon_broker IS 'muon_revision_${REVISION}';`;
}

/** Options of {@link BrokerSchema}. */
export interface BrokerSchemaOptions extends Pick<PlaceOptions, "schema" | "servers"> {
  /** Logs what was lost, and warns once of each weakness of the set-up. */
  readonly log: Logger;
}

/** Prepares the database for each of a broker's connections. */
export class BrokerSchema {
  readonly #options: BrokerSchemaOptions;
  readonly #warned = new Set<string>();
  #originId: string | undefined;

  constructor(options: BrokerSchemaOptions) {
    this.#options = options;
  }

  /**
   * Makes the tables usable. It needs no right to change the schema if they exist.
   *
   * @throws {MuonError} `failed_precondition`, if the server cannot serve, or this role cannot repair the tables.
   */
  async prepare(session: PostgresSession): Promise<Origin> {
    if (session.readOnly) {
      throw refusal(session, "it takes no writes, and a broker needs them: name the primary");
    }
    const { schema, found } = await this.#find(session);
    const [usual] = found.length === RELATIONS.length && revisionOf(found) >= REVISION
      // A newer format may lack a column or the function. The steps below say what is wrong.
      ? await session.query<Origin & { moved: boolean }>(USUAL).catch(ifUndefined)
      : [];
    if (usual !== undefined) {
      if (usual.moved) this.#warn(session, SEQUENCES_MOVED);
      return this.#noteOrigin(session, usual, { isAdded: false });
    }
    if (await this.#update(session, schema, found) >= CATCH_UP_REVISION) {
      const [row] = await session.query<{ moved: boolean }>("SELECT muon_broker_catch_up(NULL) AS moved");
      if (row!.moved) this.#warn(session, SEQUENCES_MOVED);
    } else if (await isSequenceBehind(session)) {
      throw refusal(
        session,
        `the sequence of muon_broker_event is behind its rows, so new events would not be delivered. ${
          creationAdvice("broker", "postgres", schema)
        }`,
      );
    }
    return await this.#origin(session);
  }

  /** Checks the server, and returns the broker's schema with the relations that it has. */
  async #find(session: PostgresSession): Promise<{ readonly schema: string; readonly found: Relation[] }> {
    const { schema, warnings, more } = await findPlace<Catalog>(session, {
      ...this.#options,
      tables: ["muon_broker", "muon_broker_event"],
      what: "broker",
      holds: "events",
      more: { columns: `${SETTINGS}, ${FOUND}`, check: (settings) => checkServer(session, settings) },
    });
    for (const warning of warnings) this.#warn(session, warning);
    return { schema, found: more.relations.filter((relation) => relation.schema === schema) };
  }

  /** Returns the revision that the functions have afterwards. */
  async #update(session: PostgresSession, schema: string, found: readonly Relation[]): Promise<number> {
    if (found.some(({ name }) => name === "muon_broker")) {
      for (const { version } of await session.query<{ version: number }>("SELECT version FROM muon_broker")) {
        checkFormat("the table muon_broker", version, VERSION);
      }
    }
    const missing = RELATIONS.filter((relation) => !found.some(({ name }) => name === relation));
    if (revisionOf(found) >= REVISION && missing.length === 0) return REVISION;

    const lost = missing.filter((name) => !FOR_OTHERS.includes(name));
    // Some functions run as their owner, who must be the owner of the tables.
    const asOwner = found.length === 0 ? "" : `SET LOCAL ROLE ${found[0]!.owner};`;
    try {
      await session.script(
        `${asOwner} ${SCHEMA_LOCK}; ${LOCK_TIMEOUT}; SET LOCAL search_path = ${schema}; ${brokerSql(schema)}`,
      );
    } catch (error) {
      // Another process was faster.
      const now = await this.#find(session);
      if (now.found.length > found.length) return await this.#update(session, now.schema, now.found);
      if (lost.length > 0) throw explainDenial(session, error, { part: "broker", schema });
      if (!POSTPONING.includes(Object(error).code)) throw error;
      const advice = creationAdvice("broker", "postgres", schema);
      this.#warn(session, `the broker's functions could not be updated (${messageOf(error)}). ${advice}`);
      return revisionOf(found);
    }
    if (lost.length > 0 && found.length > 0) {
      this.#options.log.error(
        "tables of the broker were dropped, and are created again: their rows are lost",
        {
          tables: lost,
          server: session.server,
        },
      );
    }
    return REVISION;
  }

  async #origin(session: PostgresSession): Promise<Origin> {
    const [found] = await session.query<Origin>(HEAD);
    if (found === undefined) await session.query(ADD_ORIGIN);
    const origin = found ?? (await session.query<Origin>(HEAD))[0]!;
    return this.#noteOrigin(session, origin, { isAdded: found === undefined });
  }

  #noteOrigin(session: PostgresSession, origin: Origin, { isAdded }: { readonly isAdded: boolean }): Origin {
    if (this.#originId === undefined ? isAdded : this.#originId !== origin.id) {
      this.#options.log.error(
        "the broker's tables were emptied or dropped: their events, queues and dead letters are lost",
        { server: session.server },
      );
    }
    this.#originId = origin.id;
    return origin;
  }

  #warn({ server }: PostgresSession, warning: string): void {
    if (this.#warned.has(warning)) return;
    this.#warned.add(warning);
    this.#options.log.warn(warning, { broker: "postgres", server });
  }
}

function revisionOf(found: readonly Relation[]): number {
  return found.find(({ name }) => name === "muon_broker")?.revision ?? 1;
}

/** Returns no rows for the error of a missing column or function, and throws any other. */
function ifUndefined(error: unknown): never[] {
  if (["42703", "42883"].includes(Object(error).code)) return [];
  throw error;
}

function checkServer(session: PostgresSession, { version, encoding, isolation }: Catalog): void {
  if (Number(version) < 130_000) throw refusal(session, "the broker needs PostgreSQL 13 or later");
  if (encoding !== "UTF8") {
    throw refusal(
      session,
      `the broker needs a database with the encoding UTF8, and this one has ${encoding}`,
    );
  }
  if (isolation !== "read committed") {
    throw refusal(
      session,
      `transactions are ${isolation}. Run: ALTER ROLE name SET default_transaction_isolation = 'read committed'`,
    );
  }
}
