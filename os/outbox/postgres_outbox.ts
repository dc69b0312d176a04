/**
 * An outbox in PostgreSQL, as its relay uses it.
 *
 * @module
 */

import { ANY_BROKER } from "../../runtime/model/event.ts";
import type { Logger } from "../../runtime/system/log.ts";
import { fromBase64 } from "../../runtime/util/bytes.ts";
import { CommitPolls } from "./commit_polls.ts";
import { timersOf } from "./handled.ts";
import type { PostgresLayer, PostgresPool } from "./layer_types.ts";
import { clientOf, hasMethods, layerOfTransaction } from "./layers.ts";
import type { EventName } from "./outbox_entries.ts";
import { BATCH, LEASE, type Relayed } from "./outbox_store.ts";
import { isPostgres3, trackTransactions } from "./postgres_3.ts";
import { LOCKS, PostgresConnection } from "./postgres_query.ts";
import { addIndexes, advanceSequence, ensureTables, type Survey } from "./postgres_tables.ts";
import { CHANNEL, HANDLED_TIME, PostgresWriter, type PostgresWriterHost } from "./postgres_writer.ts";
import {
  type Expressions,
  LEASE_MARK,
  MARK_HEADER,
  markOf,
  PAGE,
  refusalOf,
  type Row,
  SqlOutbox,
  type SqlOutboxOptions,
  type Statement,
} from "./sql_outbox.ts";
import { POSTGRES_MARK as MARK } from "./tables.ts";
import type { Writer } from "./writer.ts";

const EXPRESSIONS: Expressions = {
  mark: MARK,
  body: "replace(encode(body, 'base64'), chr(10), '')",
  inserted: "floor(extract(epoch FROM time) * 1000)",
  handledKey: "event",
  handledTime: "to_timestamp($1::float8 / 1000)",
};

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
const TAKE_DUE = `DELETE FROM muon_outbox WHERE position IN (
  SELECT position FROM muon_outbox WHERE ${MARK} > $1 AND ${MARK} <= $2
  ORDER BY ${MARK}, position LIMIT ${BATCH} FOR UPDATE SKIP LOCKED) RETURNING *`;
const ADMIT = `INSERT INTO muon_outbox (id, topic, key, header, body, refused)
  SELECT id, topic, key, header, body, $3 FROM due ORDER BY ${MARK}, position RETURNING position`;

/** $1: an array of positions. $2: an object of JSON with the id for each position. */
const DELETE_PUBLISHED =
  "DELETE FROM muon_outbox WHERE position = ANY($1::bigint[]) AND id = (SELECT $2::jsonb) ->> position::text";

/** Options of {@link PostgresOutbox}. */
export interface PostgresOutboxOptions extends SqlOutboxOptions {
  /** Runs statements on the pool. */
  readonly layer: PostgresLayer<never>;
  /** Whether the program has given that layer. Then it also gets all transactions. */
  readonly isCustom: boolean;
}

/** Keeps the events of an outbox in PostgreSQL. */
export class PostgresOutbox extends SqlOutbox implements PostgresWriterHost {
  tables: Survey | undefined;
  readonly listens: boolean;
  readonly #client: unknown;
  readonly #pool: PostgresConnection;
  readonly #customLayer: PostgresLayer<never> | undefined;
  readonly #polls: CommitPolls;
  readonly #log: Logger;
  readonly #owner: string;
  #listening: Promise<{ unlisten(): Promise<void> } | undefined> | undefined;

  constructor(pool: unknown, options: PostgresOutboxOptions) {
    super(EXPRESSIONS, options);
    // Only the package `postgres` listens without taking a connection from the program's pool.
    this.listens = hasMethods(pool, "unsafe", "listen");
    this.#client = pool;
    this.#pool = new PostgresConnection(options.layer, pool);
    this.#customLayer = options.isCustom ? options.layer : undefined;
    this.#polls = new CommitPolls(options.clock);
    this.#log = options.log;
    this.#owner = options.owner;
    if (isPostgres3(pool)) {
      trackTransactions(pool, options.platform);
      this.#log.warn(
        "after a lost connection, the package postgres 3 may commit your rows without their events, or end the process; " +
          "install postgres 4",
      );
    }
  }

  writerIn(given: unknown): Writer {
    const transaction = this.#customLayer === undefined ? clientOf(given) : given;
    const layer = this.#customLayer ?? layerOfTransaction(transaction);
    if (layer !== undefined) return new PostgresWriter(new PostgresConnection(layer, transaction), this);
    throw new TypeError(
      "This is no transaction: pass the argument that sql.begin passes to your function, a client of pg after BEGIN, " +
        "or an open transaction of Drizzle, Kysely, Prisma or TypeORM",
    );
  }

  ensureTables(on: PostgresConnection): Promise<Survey> {
    // Tables that a transaction has created are gone after its rollback, so only the relay may report that all exist.
    return ensureTables(on, {
      lastSchema: this.tables?.schema ?? "",
      log: this.#log,
      onMissing: (missing) => this.losses.found(missing),
    });
  }

  added(): void {
    this.#polls.restart();
  }

  async settle({ published, refused }: Relayed): Promise<void> {
    if (published.length > 0) {
      const ids = Object.fromEntries(published.map(({ position, event }) => [position, event!.id]));
      await this.#pool.change([DELETE_PUBLISHED, `{${Object.keys(ids)}}`, JSON.stringify(ids)]);
    }
    for (const [entry, reason] of refused) await this.#pool.change(refusalOf(entry, reason));
  }

  async lastChangeOf({ topic, id }: EventName): Promise<string | undefined> {
    // A role without that privilege leaves no note, so any timer may have been canceled at any time.
    const [row] = await this.read(
      this.tables?.mayLockRows
        ? [HANDLED_TIME, id, timersOf(topic, this.namespace)]
        : ["SELECT now() AS time"],
    );
    return row && String(row.time);
  }

  protected async noteChangeOf({ topic, id }: EventName): Promise<void> {
    if (!this.tables?.mayLockRows) return;
    await this.#pool.change([
      "INSERT INTO muon_handled (event, handler) VALUES ($1, $2) ON CONFLICT (event, handler) DO UPDATE SET time = clock_timestamp()",
      ...[id, timersOf(topic, this.namespace)],
    ]);
  }

  async lease(lane: string): Promise<boolean> {
    return (await this.write([TAKE, lane, this.#owner])).length > 0;
  }

  async release(lane: string): Promise<void> {
    await this.#pool.change([
      `DELETE FROM muon_outbox WHERE position = ${LEASE_POSITION} AND id = $2`,
      lane,
      this.#owner,
    ]);
  }

  watch(changed: () => void): void {
    this.#polls.poll = changed;
    if (!this.listens) return;
    this.#listening = (this.#client as PostgresPool).listen(CHANNEL, changed).catch((error) => {
      this.#log.debug("no notifications of the outbox; it is polled", { error });
      return undefined;
    });
  }

  /** A locked row is the lock of a timer. Waiting for it while other rows are held could deadlock with the program. */
  async forget(before: number): Promise<void> {
    await this.#pool.change([
      `DELETE FROM muon_handled WHERE (event, handler) IN (SELECT event, handler FROM muon_handled
        WHERE time < ${EXPRESSIONS.handledTime} ${this.tables?.mayLockRows ? "FOR UPDATE SKIP LOCKED" : ""})`,
      before,
    ]);
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    this.#polls[Symbol.dispose]();
    await (await this.#listening)?.unlisten();
    await super[Symbol.asyncDispose]();
  }

  protected async repair(): Promise<void> {
    const tables = await this.ensureTables(this.#pool);
    await advanceSequence(this.#pool, this.#log);
    const isFirst = this.tables === undefined;
    this.tables = tables;
    if (isFirst && !tables.indexed) await addIndexes(this.#pool, this.#log);
    if (isFirst && !tables.mayLockRows) {
      this.#log.warn(
        "grant UPDATE on muon_handled to this role; without it, transactions above READ COMMITTED that move the same timer may leave two",
      );
    }
  }

  protected async read(statement: Statement): Promise<readonly Row[]> {
    const rows = await this.#pool.query(statement);
    return rows.map((row) => typeof row.body === "string" ? { ...row, body: fromBase64(row.body) } : row);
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
    return this.#pool.query([ADMIT, after, due, lane], { due: TAKE_DUE });
  }
}
