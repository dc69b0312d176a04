/**
 * An outbox in PostgreSQL, as its relay uses it.
 *
 * @module
 */

import { ANY_BROKER } from "../../../runtime/model/event.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import { fromBase64, toBase64 } from "../../../runtime/util/bytes.ts";
import type { PostgresLayer, PostgresPool } from "../../../os/outbox/orm/layer_types.ts";
import { clientOf, hasMethods, layerOfTransaction } from "../../../os/outbox/orm/layers.ts";
import type { EventName } from "../../../os/outbox/outbox_entries.ts";
import { type Backlog, BATCH, type Found, type Relayed } from "../../../os/outbox/outbox_store.ts";
import { BorrowedPool } from "../../../os/outbox/sql/borrowed_pool.ts";
import { NOTE_TIME, notesInHandled } from "../../../os/outbox/sql/broker_notes.ts";
import { CommitPolls } from "../../../os/outbox/sql/commit_polls.ts";
import { timersOf } from "../../../os/outbox/sql/handled.ts";
import {
  isOddRows,
  MARK_HEADER,
  markOf,
  refusalOf,
  type Row,
  type Statement,
} from "../../../os/outbox/sql/rows.ts";
import {
  type AdmittedMarks,
  type LaneLease,
  SqlOutbox,
  type SqlOutboxOptions,
} from "../../../os/outbox/sql/sql_outbox.ts";
import { type Expressions, PAGE, pageUpdateOf, type Update } from "../../../os/outbox/sql/sql_table.ts";
import { POSTGRES_MARK as MARK } from "../../../os/outbox/sql/tables.ts";
import { notWritable, WriteCheck } from "../../../os/outbox/sql/write_check.ts";
import type { NewEvent, Writer } from "../../../os/outbox/sql/writer.ts";
import { CallOrder } from "./call_order.ts";
import { repeatConflicts } from "./conflicts.ts";
import { freeLease, takeLease } from "./leases.ts";
import { lenderOf, type RunSql } from "./loans.ts";
import { isPostgres3, trackTransactions } from "../../../os/outbox/orm/postgres_3.ts";
import { LOCKS, PostgresConnection } from "./query.ts";
import { findStranded } from "./strays.ts";
import { addIndexes, advanceSequence, ensureTables, locate, type Tables } from "./tables.ts";
import { CHANNEL, HANDLED_TIME, PostgresWriter, type PostgresWriterHost } from "./writer.ts";

/** How long no event must have been written or found before the relay polls less often, in ms. */
const QUIET = 10_000;
/** How long the first transaction waits for the relay to find the tables, and a stop for the end of `LISTEN`, in ms. */
const PATIENCE = 1_000;
/** Number of characters at the start of a statement that tell its kind. */
const KIND = 120;

const EXPRESSIONS: Expressions = {
  mark: MARK,
  body: "replace(encode(body, 'base64'), chr(10), '')",
  inserted: "floor(extract(epoch FROM time) * 1000)",
  handledKey: "event",
  indexOf: "strpos",
  handledTime: "to_timestamp($1::float8 / 1000)",
  notes: notesInHandled(`to_timestamp(${NOTE_TIME / 1_000})`),
  // The statistics of a queue are always outdated. If a known limit exceeded them, the plan would sort the whole backlog.
  limit: (count) => `(SELECT ${count})`,
  keyIn: (table) => `${table}.key`,
  isOneOf(column, texts, parameter) {
    const set = parameter(JSON.stringify(Object.fromEntries(texts.map((text) => [text, 1]))));
    return `(SELECT ${set}::jsonb) -> ${column} IS NOT NULL`;
  },
};

/** Earlier releases hold the lock with the name $2 while they publish. */
const adoption = (where: string): string =>
  `UPDATE muon_outbox SET refused = coalesce(substring(header FROM '"${MARK_HEADER}":"([^"]*)"'), $1)
  WHERE position IN (SELECT position FROM muon_outbox WHERE ${where} ORDER BY position LIMIT ${PAGE})
    AND refused IS NULL AND (SELECT pg_try_advisory_xact_lock(${LOCKS.relay}, hashtext($2)))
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

const INSERT_NOTHING = "INSERT INTO muon_outbox (id, topic, header, body) SELECT '', '', '', '' WHERE false";

/** Options of {@link PostgresOutbox}. */
export interface PostgresOutboxOptions extends SqlOutboxOptions {
  /** Runs statements on the pool. */
  readonly layer: PostgresLayer<never>;
  /** Whether the program has given that layer. Then it also gets all transactions. */
  readonly isCustom: boolean;
}

/** Keeps the events of an outbox in PostgreSQL. */
export class PostgresOutbox extends SqlOutbox implements PostgresWriterHost {
  tables: Tables | undefined;
  readonly listens: boolean;
  readonly order: CallOrder = new CallOrder();
  readonly #client: unknown;
  readonly #options: PostgresOutboxOptions;
  readonly #borrowed: BorrowedPool<RunSql>;
  /** Once the tables are found, its statements name their schemas. */
  #pool: PostgresConnection;
  readonly #polls: CommitPolls;
  readonly #check: WriteCheck;
  #listening: Promise<{ unlisten(): Promise<void> } | undefined> | undefined;
  /** When an event was last written or found, on the steady clock. */
  #lastEvent: number;

  constructor(pool: unknown, options: PostgresOutboxOptions) {
    super(EXPRESSIONS, options);
    const { clock, layer, log } = options;
    // Only the package `postgres` listens without taking a connection from the program's pool.
    this.listens = hasMethods(pool, "unsafe", "listen");
    this.#client = pool;
    this.#options = options;
    this.#borrowed = new BorrowedPool(clock, lenderOf(pool, layer));
    this.#pool = new PostgresConnection((sql, values) =>
      this.#borrowed.use(sql.slice(0, KIND), (run) => repeatConflicts(() => run(sql, values)))
    );
    this.#polls = new CommitPolls(clock, () => this.changed());
    this.#check = new WriteCheck(this.#borrowed, { clock, write: () => this.#writeNothing() });
    this.#lastEvent = clock.now();
    if (isPostgres3(pool)) {
      trackTransactions(pool, options.platform);
      log.warn(
        "after a lost connection, the package postgres 3 may commit your rows without their events, or end the process; " +
          "install postgres 4",
      );
    }
  }

  get wait(): number {
    return this.#borrowed.wait;
  }

  writerIn(given: unknown): Writer {
    const { isCustom } = this.#options;
    const transaction = isCustom ? given : clientOf(given);
    const layer = isCustom ? this.#options.layer : layerOfTransaction(transaction);
    if (layer !== undefined) return new PostgresWriter(directly(layer, transaction), this);
    throw new TypeError(
      "This is no transaction: pass the argument that sql.begin passes to your function, a client of pg after BEGIN, " +
        "or an open transaction of Drizzle, Kysely, Prisma or TypeORM",
    );
  }

  /** Tables that a transaction has created are gone after its rollback, so only the relay may report that all exist. */
  async ensureTables(on: PostgresConnection): Promise<Tables> {
    const location = this.tables ?? await locate(on, this.#options.log);
    // This may be the path of one tenant, and the relay's connection may have the usual path.
    const mayDiffer = this.tables === undefined && location.isOfSession;
    // The pool may have no other connection, and a virtual clock would never end the wait.
    if (mayDiffer && !this.#options.clock.virtual) await this.#briefly(this.prepare());
    return await ensureTables(on, this.tables ?? location, this.losses.beforeQuery());
  }

  added(events: readonly NewEvent[]): void {
    this.#lastEvent = this.#options.clock.now();
    this.#borrowed.answered();
    this.expect(events);
    this.#polls.restart();
  }

  ready(): Promise<void> {
    return this.#check.run();
  }

  override async look(broker: string): Promise<Found> {
    const found = await super.look(broker);
    const now = this.#options.clock.now();
    if (found.lanes.length > 0) this.#lastEvent = now;
    return { ...found, isQuiet: now - this.#lastEvent >= QUIET };
  }

  override async backlog(): Promise<Backlog> {
    const backlog = await super.backlog();
    const { brokerName, clock } = this.#options;
    const stranded = await findStranded(this.#pool, {
      place: this.tables!,
      broker: brokerName(),
      now: clock.wall(),
    });
    return stranded.length === 0 ? backlog : { ...backlog, stranded };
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

  async noteId(broker: string, id: string): Promise<void> {
    for (const statement of EXPRESSIONS.notes.replace(broker, id)) await this.#pool.change(statement);
  }

  async noteChangeOf({ topic, id }: EventName): Promise<void> {
    if (!this.tables?.mayLockRows) return;
    await this.#pool.change([
      "INSERT INTO muon_handled (event, handler) VALUES ($1, $2) ON CONFLICT (event, handler) DO UPDATE SET time = clock_timestamp()",
      ...[id, timersOf(topic, this.namespace)],
    ]);
  }

  override watch(changed: () => void): void {
    super.watch(changed);
    if (!this.listens) return;
    this.#listening = (this.#client as PostgresPool).listen(CHANNEL, () => this.changed()).catch((error) => {
      this.#options.log.debug("no notifications of the outbox; it is polled", { error });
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
    await this.#briefly(Promise.resolve(this.#listening).then((listening) => listening?.unlisten()));
    await super[Symbol.asyncDispose]();
  }

  async read(statement: Statement): Promise<readonly Row[]> {
    const rows = await this.#pool.query(statement);
    return rows.map((row) => typeof row.body === "string" ? { ...row, body: fromBase64(row.body) } : row);
  }

  async updatePage(update: Update): Promise<number> {
    return (await this.read(pageUpdateOf(update, EXPRESSIONS))).length;
  }

  /** Each statement waits for the server. */
  pause(): void {}

  protected async remove({ published, refused }: Relayed): Promise<void> {
    if (published.length > 0) {
      const ids = Object.fromEntries(published.map(({ position, event }) => [position, event!.id]));
      await this.#pool.change([DELETE_PUBLISHED, `{${Object.keys(ids)}}`, JSON.stringify(ids)]);
    }
    for (const [entry, refusal] of refused) await this.#pool.change(refusalOf(entry, refusal));
  }

  protected take(lease: LaneLease, ms: number): Promise<boolean> {
    return takeLease(this.#pool, lease, { owner: this.#options.owner, ms });
  }

  protected free(lease: LaneLease): Promise<void> {
    return freeLease(this.#pool, lease, this.#options.owner);
  }

  protected echo(text: string, bytes: Uint8Array): Promise<unknown> {
    const row = "SELECT $1 AS topic, decode($2, 'base64') AS body";
    return this.read([
      `SELECT topic, ${EXPRESSIONS.body} AS body FROM (${row}) AS given`,
      text,
      toBase64(bytes),
    ])
      .catch((error) => isOddRows(error) ? undefined : Promise.reject(error));
  }

  /** The search path counts only until the tables were found once. The pool's connections may get any other path later. */
  protected async repair(): Promise<void> {
    const { log, layer } = this.#options;
    const isFirst = this.tables === undefined;
    const location = this.tables ?? await locate(this.#pool, log);
    const tables = await ensureTables(this.#pool, location, this.losses.beforeQuery());
    this.#pool = this.#pool.in(tables);
    await advanceSequence(this.#pool, tables, log);
    this.tables = tables;
    if (isFirst && !tables.indexed) {
      await addIndexes(this.#pool, { tables, patient: directly(layer, this.#client).in(tables), log });
    }
    if (isFirst && !tables.mayLockRows) {
      log.warn(
        "grant UPDATE on muon_handled to this role; without it, transactions above READ COMMITTED that move the same timer may leave two",
      );
    }
  }

  protected async adopt(where: string): Promise<number> {
    return (await this.read([adoption(where), markOf(ANY_BROKER), this.tables!.lockName])).length;
  }

  protected async admit({ lane, after, due }: AdmittedMarks): Promise<number> {
    return (await this.#pool.query([ADMIT, after, due, lane], { due: TAKE_DUE })).length;
  }

  async #writeNothing(): Promise<void> {
    await this.prepare();
    await this.needingTables(() => this.#pool.alone(INSERT_NOTHING)).catch((error) => {
      throw notWritable(error);
    });
  }

  /** Waits for work that may need a connection which is not free, or has fallen silent. Ignores its failure. */
  async #briefly(work: Promise<unknown>): Promise<void> {
    const { clock } = this.#options;
    const over = new AbortController();
    await Promise.race([work, sleep(clock, PATIENCE, { signal: over.signal })]).catch(() => {});
    over.abort();
  }
}

/** Runs statements on a transaction or a pool, without a deadline. */
function directly(layer: PostgresLayer<never>, on: unknown): PostgresConnection {
  return new PostgresConnection((sql, values) => layer.run(on as never, sql, values));
}
