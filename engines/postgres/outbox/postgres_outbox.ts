/**
 * The storage of an outbox in PostgreSQL, with the operations that its relay needs.
 *
 * @module
 */

import { ANY_BROKER } from "../../../runtime/base/model/event.ts";
import { waitAtMost } from "../../../runtime/base/system/clock.ts";
import { fromBase64, toBase64 } from "../../../runtime/base/util/bytes.ts";
import {
  BorrowedPool,
  BROKER_ID_ROW_TIME,
  brokerIdStatementsOf,
  CommitPolls,
  type DueTimerMarks,
  hasMethods,
  type LaneLease,
  layerOfTransaction,
  MARK_HEADER,
  type NewEvent,
  notWritableError,
  type OutboxWriter,
  pageUpdateOf,
  type PostgresLayer,
  type PostgresPool,
  refusalStatementOf,
  type Row,
  ROWS_PER_STATEMENT,
  type RowUpdate,
  type SqlExpressions,
  SqlOutbox,
  type SqlOutboxOptions,
  type Statement,
  timerHandlerNameOf,
  underlyingClientOf,
  waitingMarkOf,
  WriteCheck,
} from "../../../os/outbox/driver.ts";
import type { EventName } from "../../../os/outbox/outbox_entries.ts";
import {
  type Backlog,
  type BatchOutcome,
  type LookOptions,
  OUTBOX_BATCH_SIZE,
  type OutboxPollResult,
} from "../../../os/outbox/outbox_store.ts";
import { POSTGRES_MARK as MARK } from "../../../os/outbox/sql/tables.ts";
import { CallOrder } from "./call_order.ts";
import { retryOnSerializationFailure } from "./conflicts.ts";
import { freeLease, takeLease } from "./leases.ts";
import { connectionBorrowerOf, type RunSql } from "./borrowed_connections.ts";
import { SECOND_SET_CODE } from "../client/default_schema.ts";
import { hasSqlState, PostgresConnection } from "./query.ts";
import { findStrandedEvents } from "./stranded_events.ts";
import { addIndexes, advanceSequence, ensureTables, locateTables, type OutboxTables } from "./tables.ts";
import { OUTBOX_CHANNEL, PostgresWriter, type PostgresWriterHost, SELECT_HANDLED_TIME } from "./writer.ts";

/** The relay polls less often once no event has been written or found for this long, in ms. */
const QUIET_AFTER = 10_000;
/**
 * The timeout of two optional waits, in ms: the first transaction waits for the relay to find the tables, and a
 * shutdown waits for `LISTEN` to end.
 */
const BRIEF_WAIT_TIMEOUT = 1_000;
/** How many leading characters of a statement identify its kind. The pool adapts its timeout for each kind. */
const STATEMENT_KIND_LENGTH = 120;

const SQL_EXPRESSIONS: SqlExpressions = {
  mark: MARK,
  body: "replace(encode(body, 'base64'), chr(10), '')",
  insertedAt: "floor(extract(epoch FROM time) * 1000)",
  handledKey: "event",
  indexOf: "strpos",
  handledTime: "to_timestamp($1::float8 / 1000)",
  brokerIds: brokerIdStatementsOf(`to_timestamp(${BROKER_ID_ROW_TIME / 1_000})`),
  // Hide the limit from the planner in a subquery. The statistics of a queue table are always outdated, and if a
  // visible limit exceeded the estimated row count, the plan would sort the whole backlog.
  limit: (count) => `(SELECT ${count})`,
  setKeyAndBody: ({ key, body }, parameter) =>
    `key = ${parameter(key)}, body = decode(${parameter(toBase64(body))}, 'base64')`,
  keyIn: (table) => `${table}.key`,
  isOneOf(column, texts, parameter) {
    const set = parameter(JSON.stringify(Object.fromEntries(texts.map((text) => [text, 1]))));
    return `(SELECT ${set}::jsonb) -> ${column} IS NOT NULL`;
  },
};

/** Returns the statement that sets the mark (the column `refused`) of a page of unmarked rows. */
const markUnmarkedSql = (where: string): string =>
  `UPDATE muon_outbox SET refused = coalesce(substring(header FROM '"${MARK_HEADER}":"([^"]*)"'), $1)
  WHERE position IN (SELECT position FROM muon_outbox WHERE ${where} ORDER BY position LIMIT ${ROWS_PER_STATEMENT})
    AND refused IS NULL
  RETURNING position`;

/** Deletes and returns a batch of due timers. Locked rows are skipped, because they are being canceled. */
const TAKE_DUE_TIMERS = `DELETE FROM muon_outbox WHERE position IN (
  SELECT position FROM muon_outbox WHERE ${MARK} > $1 AND ${MARK} <= $2
  ORDER BY ${MARK}, position LIMIT ${OUTBOX_BATCH_SIZE} FOR UPDATE SKIP LOCKED) RETURNING *`;
const INSERT_DUE_TIMERS = `INSERT INTO muon_outbox (id, topic, key, header, body, refused)
  SELECT id, topic, key, header, body, $3 FROM due ORDER BY ${MARK}, position RETURNING position`;

/**
 * Deletes published rows. $1 is an array of their positions, and $2 is a JSON object that maps each position to the
 * expected event id.
 */
const DELETE_PUBLISHED =
  "DELETE FROM muon_outbox WHERE position = ANY($1::bigint[]) AND id = (SELECT $2::jsonb) ->> position::text";

const INSERT_NOTHING = "INSERT INTO muon_outbox (id, topic, header, body) SELECT '', '', '', '' WHERE false";

/** Options of {@link PostgresOutbox}. */
export interface PostgresOutboxOptions extends SqlOutboxOptions {
  /** The database layer (client library or ORM) that runs statements on the pool. */
  readonly layer: PostgresLayer<never>;
  /** Whether the program supplied `layer` itself. A custom layer also runs the statements of all transactions. */
  readonly isCustomLayer: boolean;
}

/** Stores the events of an outbox in PostgreSQL. */
export class PostgresOutbox extends SqlOutbox implements PostgresWriterHost {
  tables: OutboxTables | undefined;
  readonly usesNotifications: boolean;
  readonly order: CallOrder = new CallOrder();
  readonly #client: unknown;
  readonly #options: PostgresOutboxOptions;
  readonly #borrowedPool: BorrowedPool<RunSql>;
  /** Runs statements on the pool. Once the tables are found, the statements qualify each table with its schema. */
  #pool: PostgresConnection;
  readonly #commitPolls: CommitPolls;
  readonly #writeCheck: WriteCheck;
  #listenerPromise: Promise<{ unlisten(): Promise<void> } | undefined> | undefined;
  /** When an event was last written or found, on the monotonic clock. */
  #lastEventAt: number;

  constructor(pool: unknown, options: PostgresOutboxOptions) {
    super(SQL_EXPRESSIONS, options);
    const { clock, layer } = options;
    // Use `LISTEN` only with the package `postgres`. No other client can listen without occupying a connection of the
    // program's pool.
    refusePostgres3(pool);
    this.usesNotifications = hasMethods(pool, "unsafe", "listen");
    this.#client = pool;
    this.#options = options;
    this.#borrowedPool = new BorrowedPool(clock, connectionBorrowerOf(pool, layer));
    this.#pool = new PostgresConnection((sql, values) =>
      this.#borrowedPool.use(
        sql.slice(0, STATEMENT_KIND_LENGTH),
        (run) => retryOnSerializationFailure(() => run(sql, values)),
      )
    );
    this.#commitPolls = new CommitPolls(clock, () => this.wakeRelays());
    this.#writeCheck = new WriteCheck(this.#borrowedPool, { clock, write: () => this.#checkWritable() });
    this.#lastEventAt = clock.now();
  }

  get wait(): number {
    return this.#borrowedPool.wait;
  }

  writerIn(transactionOrOrm: unknown): OutboxWriter {
    const { isCustomLayer } = this.#options;
    // Unwrap it also for a custom layer, because that refuses an ORM's transaction that has ended.
    const client = underlyingClientOf(transactionOrOrm);
    const transaction = isCustomLayer ? transactionOrOrm : client;
    const layer = isCustomLayer ? this.#options.layer : layerOfTransaction(transaction);
    if (layer !== undefined) return new PostgresWriter(directConnectionOf(layer, transaction), this);
    throw new TypeError(
      "This is no transaction: pass the argument that sql.begin passes to your function, a client of pg after BEGIN, " +
        "or an open transaction of Drizzle, Kysely, Prisma or TypeORM",
    );
  }

  /**
   * Finds or creates the tables within a transaction of the program. The result is not cached in `tables`, because a
   * rollback would remove the tables that the transaction has created. Only the relay may record that all tables exist.
   */
  async ensureTables(connection: PostgresConnection): Promise<OutboxTables> {
    const location = this.tables ?? await locateTables(connection, this.#options.log);
    // A search path that was set for this session may belong to one tenant, while the relay's connection may have the
    // default path.
    const mayDifferFromRelay = this.tables === undefined && location.isOfSession;
    // Wait only briefly for the relay to find the tables, because the pool may have no other connection. Do not wait on
    // a virtual clock, where the timeout would never fire.
    if (mayDifferFromRelay && !this.#options.clock.virtual) await this.#waitBriefly(this.prepare());
    return await ensureTables(connection, this.tables ?? location, this.lossDetector.beforeQuery());
  }

  onEventsAdded(events: readonly NewEvent[]): void {
    this.#lastEventAt = this.#options.clock.now();
    this.#borrowedPool.answered();
    this.expectEvents(events);
    this.#commitPolls.restart();
  }

  ready(): Promise<void> {
    return this.#writeCheck.run();
  }

  override async look(broker: string, options?: LookOptions): Promise<OutboxPollResult> {
    const pollResult = await super.look(broker, options);
    const now = this.#options.clock.now();
    if (pollResult.lanes.length > 0) this.#lastEventAt = now;
    return { ...pollResult, isQuiet: now - this.#lastEventAt >= QUIET_AFTER };
  }

  override async backlog(): Promise<Backlog> {
    const backlog = await super.backlog();
    const { brokerName, clock } = this.#options;
    const eventsInOtherSchemas = await findStrandedEvents(this.#pool, {
      schemas: this.tables!,
      broker: brokerName(),
      now: clock.wall(),
    });
    return eventsInOtherSchemas.length === 0 ? backlog : { ...backlog, stranded: eventsInOtherSchemas };
  }

  async lastChangeOf({ topic, id }: EventName): Promise<string | undefined> {
    const [row] = await this.read([SELECT_HANDLED_TIME, id, timerHandlerNameOf(topic, this.namespace)]);
    return row && String(row.time);
  }

  async noteId(broker: string, id: string): Promise<void> {
    for (const statement of SQL_EXPRESSIONS.brokerIds.replace(broker, id)) await this.#pool.change(statement);
  }

  async recordTimerChange({ topic, id }: EventName): Promise<void> {
    await this.#pool.change([
      "INSERT INTO muon_handled (event, handler) VALUES ($1, $2) ON CONFLICT (event, handler) DO UPDATE SET time = clock_timestamp()",
      ...[id, timerHandlerNameOf(topic, this.namespace)],
    ]);
  }

  override watch(onChange: () => void): void {
    super.watch(onChange);
    if (!this.usesNotifications) return;
    this.#listenerPromise = (this.#client as PostgresPool).listen(OUTBOX_CHANNEL, () => this.wakeRelays())
      .catch(
        (error) => {
          this.#options.log.debug("no notifications of the outbox; it is polled", { error });
          return undefined;
        },
      );
  }

  /**
   * Deletes old records, but skips locked rows, which are the locks of timers. Waiting for such a row while holding
   * other rows could deadlock with the program.
   */
  async forget(before: number): Promise<void> {
    await this.#pool.change([
      `DELETE FROM muon_handled WHERE (event, handler) IN (SELECT event, handler FROM muon_handled
        WHERE time < ${SQL_EXPRESSIONS.handledTime} FOR UPDATE SKIP LOCKED)`,
      before,
    ]);
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    this.#commitPolls[Symbol.dispose]();
    await this.#waitBriefly(
      Promise.resolve(this.#listenerPromise).then((listening) => listening?.unlisten()),
    );
    await super[Symbol.asyncDispose]();
  }

  async read(statement: Statement): Promise<readonly Row[]> {
    const rows = await this.#pool.query(statement);
    return rows.map((row) => typeof row.body === "string" ? { ...row, body: fromBase64(row.body) } : row);
  }

  async deleteRow(position: string, mark: string): Promise<boolean> {
    const deleteSql =
      "DELETE FROM muon_outbox WHERE position = CAST($1 AS bigint) AND refused = $2 RETURNING position";
    return (await this.read([deleteSql, position, mark])).length > 0;
  }

  async updatePage(update: RowUpdate): Promise<number> {
    return (await this.read(pageUpdateOf(update, SQL_EXPRESSIONS))).length;
  }

  /** Does nothing: each statement waits for the server, so other work already gets to run between pages. */
  pause(): void {}

  protected async remove({ published, refused }: BatchOutcome): Promise<void> {
    if (published.length > 0) {
      const ids = Object.fromEntries(published.map(({ position, event }) => [position, event!.id]));
      await this.#pool.change([DELETE_PUBLISHED, `{${Object.keys(ids)}}`, JSON.stringify(ids)]);
    }
    for (const [entry, refusal] of refused) await this.#pool.change(refusalStatementOf(entry, refusal));
  }

  protected take(lease: LaneLease, ms: number): Promise<boolean> {
    return takeLease(this.#pool, lease, { owner: this.#options.owner, ms });
  }

  protected free(lease: LaneLease): Promise<void> {
    return freeLease(this.#pool, lease, this.#options.owner);
  }

  protected selectTestValues(text: string, bytes: Uint8Array): Promise<unknown> {
    const selectRowSql = "SELECT $1 AS topic, decode($2, 'base64') AS body";
    return this.read([
      `SELECT topic, ${SQL_EXPRESSIONS.body} AS body FROM (${selectRowSql}) AS given`,
      text,
      toBase64(bytes),
    ]);
  }

  /**
   * Finds, creates and repairs the tables. The search path is consulted only until the tables have been found once,
   * because the pool's connections may get any other path later.
   */
  protected async repair(): Promise<void> {
    const { log, layer } = this.#options;
    const isFirstRepair = this.tables === undefined;
    const findOrCreate = async (): Promise<OutboxTables> =>
      await ensureTables(
        this.#pool,
        this.tables ?? await locateTables(this.#pool, log),
        this.lossDetector.beforeQuery(),
      );
    // Look again if another process has just created the tables in the other schema.
    const tables = await findOrCreate().catch((error) =>
      hasSqlState(error, SECOND_SET_CODE) ? findOrCreate() : Promise.reject(error)
    );
    this.#pool = this.#pool.withSchemas(tables);
    await advanceSequence(this.#pool, tables, log);
    this.tables = tables;
    if (isFirstRepair && !tables.indexed) {
      await addIndexes(this.#pool, {
        tables,
        poolWithoutTimeout: directConnectionOf(layer, this.#client).withSchemas(tables),
        log,
      });
    }
  }

  protected async markUnmarkedRows(where: string): Promise<number> {
    return (await this.read([markUnmarkedSql(where), waitingMarkOf(ANY_BROKER)]))
      .length;
  }

  protected async enqueueDueTimers({ lane, after, due }: DueTimerMarks): Promise<number> {
    return (await this.#pool.query([INSERT_DUE_TIMERS, after, due, lane], { due: TAKE_DUE_TIMERS })).length;
  }

  async #checkWritable(): Promise<void> {
    await this.prepare();
    await this.recheckTablesOnFailure(() => this.#pool.runUnwrapped(INSERT_NOTHING)).catch((error) => {
      throw notWritableError(error);
    });
  }

  /**
   * Waits a short time for `work`, and ignores its failure. The wait is limited because the work may need a connection
   * that is not free, or that no longer responds.
   */
  async #waitBriefly(work: Promise<unknown>): Promise<void> {
    await waitAtMost(this.#options.clock, BRIEF_WAIT_TIMEOUT, work.catch(() => {}), { background: false });
  }
}

/** Returns a connection that runs statements directly on a transaction or a pool, without a timeout. */
function directConnectionOf(layer: PostgresLayer<never>, target: unknown): PostgresConnection {
  return new PostgresConnection((sql, values) => layer.run(target as never, sql, values));
}

/**
 * Refuses a pool of version 3 of the package `postgres`, which lacks `stats`. After a lost connection, that version
 * sends the rest of a transaction over the next connection, where it is committed at once.
 */
function refusePostgres3(pool: unknown): void {
  if (typeof pool !== "function" || !("largeObject" in pool) || "stats" in pool) return;
  throw new TypeError(
    "An outbox cannot use version 3 of the package postgres, which may commit your rows without their events after a " +
      "lost connection. Install postgres@4",
  );
}
