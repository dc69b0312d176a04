/**
 * An outbox in MySQL or MariaDB, as its relay uses it.
 *
 * A named lock would outlast a transaction, so the rows of `muon_outbox_locks` serve as locks and as leases.
 *
 * @module
 */

import { literal } from "../../../runtime/engine_support/mysql_literal.ts";
import { MuonError } from "../../../runtime/model/errors.ts";
import { ANY_BROKER } from "../../../runtime/model/event.ts";
import { checkFormat, markerIn } from "../../../runtime/model/stored_format.ts";
import { type Clock, rejectAfter } from "../../../runtime/system/clock.ts";
import type { MysqlPool } from "../../../os/outbox/orm/layer_types.ts";
import { clientOf } from "../../../os/outbox/orm/layers.ts";
import type { EventName } from "../../../os/outbox/outbox_entries.ts";
import { BATCH, type Relayed } from "../../../os/outbox/outbox_store.ts";
import { BorrowedPool } from "../../../os/outbox/sql/borrowed_pool.ts";
import { NOTE_TIME } from "../../../os/outbox/sql/broker_notes.ts";
import { CommitPolls } from "../../../os/outbox/sql/commit_polls.ts";
import {
  dueOf,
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
import { type Expressions, PAGE, type Update } from "../../../os/outbox/sql/sql_table.ts";
import { IS_SCHEDULED, mayNotCreate, outboxTables, tableNames } from "../../../os/outbox/sql/tables.ts";
import { notWritable, WriteCheck } from "../../../os/outbox/sql/write_check.ts";
import type { NewEvent, Writer } from "../../../os/outbox/sql/writer.ts";
import { freeLease, takeLease } from "./leases.ts";
import { borrowFrom, ONLY, withAutocommit } from "./loans.ts";
import { BY_POSITION, inDatabase, type MysqlConnection, onTransaction } from "./query.ts";
import { lockNameOf, MysqlWriter, type MysqlWriterHost } from "./writer.ts";

/** How long a transaction waits for tables that another connection must create, in ms. */
const PATIENCE = 5_000;
/** Number of published rows that one statement deletes. */
const DELETED = 400;
/** Number of characters at the start of a statement that tell its kind. */
const KIND = 80;

const INSERT_NOTHING =
  "INSERT INTO muon_outbox (id, topic, header, body) SELECT '', '', '', '' FROM DUAL WHERE FALSE";
const COLUMNS = "id, topic, `key`, header, body";
const EXPRESSIONS: Expressions = {
  mark: "refused",
  body: "body",
  inserted: "NULL",
  handledKey: "name",
  handledTime: "$1 * 1000",
  // `muon_handled` has no column for a text.
  notes: {
    isNoNote: "TRUE",
    select: (
      broker,
    ) => ["SELECT owner AS id FROM muon_outbox_locks WHERE name = SHA2($1, 256)", noteNameOf(broker)],
    replace: (broker, id) => [[
      `INSERT INTO muon_outbox_locks VALUES (SHA2($1, 256), ${
        NOTE_TIME * 1_000
      }, $2) ON DUPLICATE KEY UPDATE owner = $2`,
      ...[noteNameOf(broker), id],
    ]],
  },
  indexOf: "instr",
  limit: String,
  // The server cannot keep the results of a subquery that are blobs.
  keyIn: (table) => `SHA2(${table}.key, 256)`,
  isOneOf: (column, texts, parameter) => `${column} IN (${texts.map(parameter).join()})`,
};

/** Keeps the events of an outbox in MySQL or MariaDB. */
export class MysqlOutbox extends SqlOutbox implements MysqlWriterHost {
  hasChecked = false;
  /** The database in which the tables were first found. A connection of the pool may later use another. */
  database: string | undefined;
  readonly #pool: BorrowedPool<MysqlConnection>;
  readonly #clock: Clock;
  readonly #owner: string;
  readonly #polls: CommitPolls;
  readonly #check: WriteCheck;
  #tokens = 0;

  constructor(pool: MysqlPool, options: SqlOutboxOptions) {
    super(EXPRESSIONS, options);
    const { clock } = options;
    this.#pool = new BorrowedPool(clock, () => borrowFrom(pool));
    this.#clock = clock;
    this.#owner = options.owner;
    this.#polls = new CommitPolls(clock, () => this.changed());
    this.#check = new WriteCheck(this.#pool, { clock, write: () => this.#writeNothing() });
  }

  get wait(): number {
    return this.#pool.wait;
  }

  writerIn(given: unknown): Writer {
    const transaction = clientOf(given);
    const connection = onTransaction(transaction);
    if (connection !== undefined) return new MysqlWriter(connection, transaction as object, this);
    throw new TypeError(
      "This is no transaction: pass what getConnection of mysql2/promise returns, " +
        "or an open transaction of Drizzle, Kysely, Prisma or TypeORM",
    );
  }

  nextToken(): string {
    return `${this.#owner} ${this.#tokens++}`;
  }

  added(events: readonly NewEvent[]): void {
    this.#pool.answered();
    this.expect(events);
    this.#polls.restart();
  }

  ready(): Promise<void> {
    return this.#check.run();
  }

  async missingTables(on: MysqlConnection): Promise<readonly string[]> {
    const names = tableNames("mysql");
    const tables = await on.query([
      `SELECT table_name AS name, table_comment AS comment FROM information_schema.tables
        WHERE table_schema = COALESCE($1, DATABASE()) AND table_name IN ('${names.join("', '")}')`,
      this.database,
    ]);
    const comments = new Map(tables.map(({ name, comment }) => [name, comment]));
    checkFormat("the table muon_outbox", markerIn(String(comments.get("muon_outbox"))));
    return names.filter((name) => !comments.has(name));
  }

  /** The pool may have no connection left. */
  async createTablesAside(): Promise<void> {
    const message = "The outbox has no tables yet, and gets no connection to create them. List it in uses";
    const late = (): MuonError => new MuonError("unavailable", message, { id: "muon.outbox" });
    await rejectAfter(this.#clock, PATIENCE, this.repair(), late);
  }

  async lastChangeOf(timer: EventName): Promise<string | undefined> {
    const [lock] = await this.read([
      "SELECT time FROM muon_outbox_locks WHERE name = SHA2($1, 256)",
      lockNameOf(timer),
    ]);
    return lock && String(lock.time);
  }

  noteId(broker: string, id: string): Promise<void> {
    return this.#write(...EXPRESSIONS.notes.replace(broker, id));
  }

  async noteChangeOf(timer: EventName): Promise<void> {
    await this.#write([
      "UPDATE muon_outbox_locks SET time = time + 1 WHERE name = SHA2($1, 256)",
      lockNameOf(timer),
    ]);
  }

  protected take(lease: LaneLease, ms: number): Promise<boolean> {
    return this.#borrow("take", (on) => takeLease(on, lease, { owner: this.#owner, ms }));
  }

  protected free(lease: LaneLease): Promise<void> {
    return this.#borrow("free", (on) => freeLease(on, lease, this.#owner));
  }

  protected async remove({ published, refused }: Relayed): Promise<void> {
    // MySQL searches the branches of a `CASE` one by one, so each statement gets few rows.
    const statements = Array.from({ length: Math.ceil(published.length / DELETED) }, (_, at): Statement => {
      const rows = published.slice(at * DELETED, (at + 1) * DELETED);
      const ids = rows.map(({ position, event }) => `WHEN ${Number(position)} THEN ${literal(event!.id)}`);
      return [`${deletion(rows)} AND id = CASE position ${ids.join(" ")} END`];
    });
    for (const [entry, refusal] of refused) statements.push(refusalOf(entry, refusal));
    if (statements.length > 0) await this.#write(...statements);
  }

  /** Waiting for a row that the program has locked, while other rows are held, could deadlock with the program. */
  async forget(before: number, signal: AbortSignal): Promise<void> {
    for (const table of ["muon_handled", "muon_outbox_locks"]) {
      const deletePage = async (on: MysqlConnection): Promise<number> => {
        const old = await on.query([
          `SELECT name FROM ${table} WHERE time < $1 LIMIT ${PAGE}`,
          Math.floor(before * 1_000),
        ]);
        const named = (rows: readonly Row[]): string =>
          `${table} FORCE INDEX (PRIMARY) WHERE name IN (${
            rows.map(({ name }) => literal(String(name))).join() || "NULL"
          })`;
        const free = await on.query([
          `SELECT name FROM ${named(old)} AND time < $1 FOR UPDATE SKIP LOCKED`,
          Math.floor(before * 1_000),
        ]);
        return await changed(on, [
          `DELETE ${table} FROM ${named(free)} AND time < $1`,
          Math.floor(before * 1_000),
        ]);
      };
      while (!signal.aborted && await this.#transact("forget", deletePage) > 0);
    }
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    this.#polls[Symbol.dispose]();
    await super[Symbol.asyncDispose]();
  }

  protected echo(text: string, bytes: Uint8Array): Promise<unknown> {
    return this.#pool.use("echo", (on) => on.query(["SELECT $1 AS topic, $2 AS body", text, bytes]));
  }

  protected async repair(): Promise<void> {
    await this.#borrow("repair", async (on) => {
      const found = this.losses.beforeQuery();
      const missing = await this.missingTables(on);
      found(missing);
      for (const statement of outboxTables("mysql", missing)) {
        await on.change([statement]).catch((error) => {
          throw error?.code === "ER_TABLEACCESS_DENIED_ERROR" ? mayNotCreate("mysql", missing) : error;
        });
      }
      const [{ name } = {}] = this.database === undefined
        ? await on.query(["SELECT DATABASE() AS name"])
        : [];
      if (typeof name === "string") this.database ??= name;
    });
    await restoreTimerLocks({
      query: (statement) => this.read(statement),
      change: (statement) => this.#write(statement),
    });
    this.hasChecked = true;
  }

  read(statement: Statement): Promise<readonly Row[]> {
    return this.#borrow(statement[0].slice(0, KIND), (on) => on.query(statement));
  }

  /** Each statement waits for the server. */
  pause(): void {}

  /** MySQL has no `RETURNING`, and no `LIMIT` in a subquery. */
  updatePage({ set, where, values }: Update): Promise<number> {
    const update = `UPDATE muon_outbox FORCE INDEX (marks) SET ${set} WHERE ${where}
      ORDER BY refused, position LIMIT ${PAGE}`;
    return this.#transact("update", (on) => changed(on, [update, ...values]));
  }

  protected adopt(where: string): Promise<number> {
    return this.updatePage({
      set: `refused = IF(LOCATE($1, header), SUBSTRING_INDEX(SUBSTRING_INDEX(header, $1, -1), '"', 1), $2)`,
      where,
      values: [`"${MARK_HEADER}":"`, markOf(ANY_BROKER)],
    });
  }

  /** A locked row is being canceled, or moved by another process. */
  protected admit({ lane, after, due }: AdmittedMarks): Promise<number> {
    return this.#transact("admit", async (on) => {
      const rows = await on.query([
        `SELECT position FROM muon_outbox FORCE INDEX (marks) WHERE refused > $1 AND refused <= $2
          ORDER BY refused, position LIMIT ${BATCH} FOR UPDATE SKIP LOCKED`,
        ...[after, due],
      ]);
      if (rows.length === 0) return 0;
      await on.change([
        `INSERT INTO muon_outbox (${COLUMNS}, refused) SELECT ${COLUMNS}, $1 FROM ${BY_POSITION}
          WHERE position IN (${positionsOf(rows)}) ORDER BY refused, position`,
        lane,
      ]);
      return await changed(on, [`${deletion(rows)} AND refused > $1`, after]);
    });
  }

  /** The rollback keeps the statement out of the binary log. */
  async #writeNothing(): Promise<void> {
    await this.prepare();
    const statements = ["START TRANSACTION", INSERT_NOTHING, `ROLLBACK ${ONLY}`];
    await this.needingTables(() => this.#write(...statements.map((sql): Statement => [sql]))).catch(
      (error) => {
        throw notWritable(error);
      },
    );
  }

  #write(...statements: readonly Statement[]): Promise<void> {
    return this.#borrow("write", async (on) => {
      for (const statement of statements) await on.change(statement);
    });
  }

  /** A transaction that locks no gaps, and so delays no new event. */
  #transact<T>(kind: string, work: (on: MysqlConnection) => Promise<T>): Promise<T> {
    return this.#borrow(kind, async (on) => {
      await on.change(["SET TRANSACTION ISOLATION LEVEL READ COMMITTED"]);
      await on.change(["START TRANSACTION"]);
      const result = await work(on);
      await on.change([`COMMIT ${ONLY}`]);
      return result;
    });
  }

  #borrow<T>(kind: string, work: (on: MysqlConnection) => Promise<T>): Promise<T> {
    return this.#pool.use(kind, (on) => withAutocommit(on, () => work(inDatabase(on, this.database))));
  }
}

/**
 * A timer without a lock can be neither moved nor canceled. If the oldest timer has none, the table of locks was dropped or
 * emptied. The oldest timers get their locks last, so an interrupted repair begins again.
 */
async function restoreTimerLocks(
  on: { query(statement: Statement): Promise<readonly Row[]>; change(statement: Statement): Promise<void> },
): Promise<void> {
  const timers = `SELECT position, id, topic, refused FROM ${BY_POSITION} WHERE ${IS_SCHEDULED}`;
  const lockOf = ({ topic, id }: Row): string =>
    `SHA2(${literal(lockNameOf({ topic: String(topic), id: String(id) }))}, 256)`;
  const [oldest] = await on.query([
    `SELECT id, topic FROM (SELECT position, id, topic, refused FROM muon_outbox ORDER BY position LIMIT ${PAGE}) AS page
      WHERE ${IS_SCHEDULED} ORDER BY position LIMIT 1`,
  ]);
  if (oldest === undefined) return;
  if ((await on.query([`SELECT 1 FROM muon_outbox_locks WHERE name = ${lockOf(oldest)}`])).length > 0) return;
  for (let before = Number.MAX_SAFE_INTEGER;;) {
    const page = await on.query([`${timers} AND position < $1 ORDER BY position DESC LIMIT ${PAGE}`, before]);
    if (page.length === 0) return;
    // One row at a time, as a statement that holds several locks could deadlock with the program.
    for (const timer of page) {
      await on.change([
        `INSERT INTO muon_outbox_locks (name, time) VALUES (${
          lockOf(timer)
        }, $1) ON DUPLICATE KEY UPDATE owner = NULL`,
        Math.min(dueOf(timer.refused) * 1_000, Number.MAX_SAFE_INTEGER),
      ]);
    }
    before = Number(page.at(-1)!.position);
  }
}

function noteNameOf(broker: string): string {
  return JSON.stringify(["broker", broker]);
}

function positionsOf(rows: readonly { readonly position?: unknown }[]): string {
  return rows.map(({ position }) => Number(position)).join();
}

/** Add a condition on another column. Without it, MariaDB scans a small table, and waits for the rows of open transactions. */
function deletion(rows: readonly { readonly position?: unknown }[]): string {
  return `DELETE muon_outbox FROM ${BY_POSITION} WHERE position IN (${positionsOf(rows)})`;
}

async function changed(on: MysqlConnection, statement: Statement): Promise<number> {
  return (await on.change(statement)).affectedRows;
}
