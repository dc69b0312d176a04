/**
 * An outbox in PostgreSQL, for the package `postgres`.
 *
 * @module
 */

import { ANY_BROKER } from "../../runtime/model/event.ts";
import type { Clock } from "../../runtime/system/clock.ts";
import type { Logger } from "../../runtime/system/log.ts";
import { BATCH, LEASE } from "./outbox_store.ts";
import {
  cancellation,
  insertion,
  IS_SCHEDULED,
  LEASE_MARK,
  MARK_HEADER,
  markOf,
  oddRows,
  PAGE,
  type Row,
  SqlOutbox,
  type Statement,
} from "./sql_outbox.ts";
import type { WaitingEvent } from "./waiting_event.ts";
import { checkFormat, markerIn } from "../../runtime/model/stored_format.ts";

/** What a query of the package `postgres` runs on. */
interface Queries {
  unsafe(query: string, parameters?: never[], options?: { readonly prepare?: boolean }): PromiseLike<unknown>;
}

/** A connection pool of the package `postgres`: what `postgres(url)` returns. */
export interface PostgresPool extends Queries {
  /** Runs a function in a transaction. */
  begin(...work: never[]): Promise<unknown>;
  /** Listens for notifications. */
  listen(channel: string, notified: () => void): Promise<{ unlisten(): Promise<void> }>;
}

/** A transaction of the package `postgres`: what `sql.begin` passes on. */
export interface PostgresTransaction extends Queries {
  /** Only a transaction has savepoints. */
  savepoint: unknown;
}

const MARK = 'refused COLLATE "C"';
const CHANNEL = "muon_outbox";
/** First keys of the advisory locks. Any numbers that nobody else uses. */
const LOCKS = { tables: 1_836_412_001, relay: 1_836_412_002, key: 1_836_412_003 };

/**
 * `shared`: the tables are in a later schema of the search path, which may belong to another environment. That does not
 * hold for a role's own schema, which is first by default, or for one that the program chose for a transaction.
 */
const EXIST =
  `SELECT to_regclass('muon_outbox') IS NOT NULL AND to_regclass('muon_handled') IS NOT NULL AS exist,
  obj_description(to_regclass('muon_outbox'), 'pg_class') AS comment,
  to_regclass('muon_outbox_marks') IS NOT NULL AS indexed,
  (SELECT relnamespace::regnamespace::text FROM pg_class, pg_settings
    WHERE oid = to_regclass('muon_outbox') AND relnamespace <> quote_ident(current_schema())::regnamespace
      AND name = 'search_path' AND source <> 'session' AND setting NOT LIKE '"$user"%'
      AND has_schema_privilege(current_schema(), 'CREATE')) AS shared`;
const INDEXES = `
  CREATE INDEX IF NOT EXISTS muon_outbox_marks ON muon_outbox (${MARK}, position);
  CREATE INDEX IF NOT EXISTS muon_outbox_scheduled ON muon_outbox (id) WHERE ${IS_SCHEDULED};`;
const TABLES = `
  SELECT pg_advisory_xact_lock(${LOCKS.tables}, hashtext(current_schema()));
  CREATE TABLE IF NOT EXISTS muon_outbox (
    position bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    id text NOT NULL, topic text NOT NULL, key text, header text NOT NULL, body bytea NOT NULL,
    time timestamptz NOT NULL DEFAULT now(), refused text);
  CREATE TABLE IF NOT EXISTS muon_handled (
    event text, handler text, time timestamptz NOT NULL DEFAULT now(), PRIMARY KEY (event, handler));
  ${INDEXES}`;

/**
 * A lease is a row with a negative position, which expires by the server's clock. A lock would last as long as the
 * connection of a process that is frozen or cut off. No statement of the relay needs a transaction or a session.
 */
const LEASE_POSITION = "-1 - abs(hashtext($1)::bigint)";
const TAKE =
  `INSERT INTO muon_outbox (position, id, topic, header, body, time, refused) OVERRIDING SYSTEM VALUE
  VALUES (${LEASE_POSITION}, $2, $1, '{"${MARK_HEADER}":"${LEASE_MARK}"}', '', now() + interval '${LEASE} ms', '${LEASE_MARK}')
  ON CONFLICT (position) DO UPDATE SET id = excluded.id, time = excluded.time
  WHERE muon_outbox.id = excluded.id OR muon_outbox.time NOT BETWEEN now() AND now() + interval '${
    2 * LEASE
  } ms'
  RETURNING position`;

/** Earlier releases hold the lock while they publish. */
const adoption = (where: string): string =>
  `UPDATE muon_outbox SET refused = coalesce(substring(header FROM '"${MARK_HEADER}":"([^"]*)"'), $1)
  WHERE position IN (SELECT position FROM muon_outbox WHERE ${where} ORDER BY position LIMIT ${PAGE})
    AND refused IS NULL AND (SELECT pg_try_advisory_xact_lock(${LOCKS.relay}, hashtext(current_schema())))
  RETURNING position`;

/** A locked row is being canceled. */
const ADMIT = `WITH due AS (DELETE FROM muon_outbox WHERE position IN (
    SELECT position FROM muon_outbox WHERE ${MARK} > $1 AND ${MARK} <= $2
    ORDER BY ${MARK}, position LIMIT ${BATCH} FOR UPDATE SKIP LOCKED) RETURNING *)
  INSERT INTO muon_outbox (id, topic, key, header, body, refused)
  SELECT id, topic, key, header, body, $3 FROM due ORDER BY ${MARK}, position`;

/** Keeps the events of an outbox in PostgreSQL. */
export class PostgresOutbox extends SqlOutbox {
  readonly #pool: Promise<PostgresPool>;
  readonly #log: Logger;
  readonly #owner: string;
  #prepared = false;
  #listening: Promise<{ unlisten(): Promise<void> } | undefined> | undefined;

  /** @param how `owner`: any text that no other process uses. */
  constructor(
    pool: Promise<PostgresPool>,
    how: {
      readonly clock: Clock;
      readonly log: Logger;
      readonly owner: string;
      readonly namespace?: string | undefined;
    },
  ) {
    super(how.clock, MARK, how.namespace);
    this.#pool = pool;
    this.#log = how.log;
    this.#owner = how.owner;
  }

  async prepare(): Promise<void> {
    if (this.#prepared) return;
    const pool = await this.#pool;
    const { exist, indexed } = await tablesIn(pool, this.#log);
    if (!exist) await inTransaction(pool, TABLES);
    else if (!indexed) {
      // Only the table's owner may add them, and writers must not wait long for that.
      await inTransaction(pool, `SET LOCAL lock_timeout = 500; ${INDEXES}`).catch((error) =>
        this.#log.debug("the outbox has no indexes yet", { error })
      );
    }
    this.#prepared = true;
  }

  /** Adds an event to a transaction. Events with the same key are published in the order of their commits. */
  async add(transaction: PostgresTransaction, event: WaitingEvent): Promise<void> {
    await this.#prepareIn(transaction);
    const { id, topic, key, at } = event;
    const [insert, ...values] = insertion(event);
    const statements: Statement[] = [[
      `WITH event AS (${insert}) SELECT pg_notify('${CHANNEL}', '')`,
      ...values,
    ]];
    if (at !== undefined) statements.unshift(cancellation(topic, id, this.namespace));
    if (key !== undefined) {
      statements.unshift([`SELECT pg_advisory_xact_lock(${LOCKS.key}, hashtext($1))`, key]);
    }
    // All are sent at once, and run in this order.
    await Promise.all(statements.map((statement) => query(transaction, statement)));
  }

  /** Deletes an event that is not due yet, in a transaction. Returns whether there was one. */
  async cancel(transaction: PostgresTransaction, topic: string, id: string): Promise<boolean> {
    await this.#prepareIn(transaction);
    return (await query(transaction, cancellation(topic, id, this.namespace))).length > 0;
  }

  /** Notes that an event is handled. Returns `false` if that was noted before. */
  async first(transaction: PostgresTransaction, event: string, handler: string): Promise<boolean> {
    await this.#prepareIn(transaction);
    const insert =
      "INSERT INTO muon_handled (event, handler) VALUES ($1, $2) ON CONFLICT DO NOTHING RETURNING event";
    return (await query(transaction, [insert, event, handler])).length > 0;
  }

  async lease(lane: string): Promise<boolean> {
    return (await this.write([TAKE, lane, this.#owner])).length > 0;
  }

  async release(lane: string): Promise<void> {
    await this.write([
      `DELETE FROM muon_outbox WHERE position = ${LEASE_POSITION} AND id = $2`,
      lane,
      this.#owner,
    ]);
  }

  watch(changed: () => void): void {
    this.#listening = this.#pool.then((pool) => pool.listen(CHANNEL, changed)).catch((error) => {
      this.#log.debug("no notifications of the outbox; it is polled", { error });
      return undefined;
    });
  }

  async forget(before: number): Promise<void> {
    await this.write([
      "DELETE FROM muon_handled WHERE time < to_timestamp($1::float8)",
      String(before / 1_000),
    ]);
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    await (await this.#listening)?.unlisten();
    await super[Symbol.asyncDispose]();
  }

  protected async read(statement: Statement): Promise<readonly Row[]> {
    return await query(await this.#pool, statement);
  }

  protected async write(...statements: readonly Statement[]): Promise<readonly Row[]> {
    let rows: readonly Row[] = [];
    for (const statement of statements) rows = await this.read(statement);
    return rows;
  }

  /** Each statement waits for the server. */
  protected pause(): void {}

  protected async adopt(where: string): Promise<number> {
    return (await this.write([adoption(where), markOf(ANY_BROKER)])).length;
  }

  protected admit(
    { lane, after, due }: Readonly<Record<"lane" | "after" | "due", string>>,
  ): Promise<unknown> {
    return this.write([ADMIT, after, due, lane]);
  }

  /** The tables may be missing if the outbox was opened by this call. Then they belong to its transaction. */
  async #prepareIn(transaction: PostgresTransaction): Promise<void> {
    if (!this.#prepared && !(await tablesIn(transaction, this.#log)).exist) await transaction.unsafe(TABLES);
  }
}

/** The option `transform` of the program's pool may change the case of names, and `null`. */
async function query(on: Queries, [text, ...values]: Statement): Promise<readonly Row[]> {
  const rows = await on.unsafe(text, values as never[], { prepare: true }) as readonly Row[];
  return Array.from(
    rows,
    (row) =>
      Object.fromEntries(Object.entries(row).map(([name, value]) => [name.toLowerCase(), value ?? null])),
  );
}

async function inTransaction(pool: PostgresPool, statements: string): Promise<void> {
  await pool.begin((async (transaction: Queries) => void await transaction.unsafe(statements)) as never);
}

async function tablesIn(
  on: Queries,
  log: Logger,
): Promise<{ readonly exist: boolean; readonly indexed: boolean }> {
  const [row] = await query(on, [EXIST]);
  if (typeof row?.exist !== "boolean") throw oddRows();
  if (row!.shared !== null) {
    log.warn("the first schema of the search path gets an outbox of its own", {
      unused: `${row!.shared}.muon_outbox`,
    });
    return { exist: false, indexed: false };
  }
  // The marker is a comment, which every role may read.
  checkFormat("the table muon_outbox", markerIn(String(row!.comment)));
  return { exist: row!.exist === true, indexed: row!.indexed === true };
}
