/**
 * An outbox in MySQL or MariaDB, as its relay uses it.
 *
 * A named lock would outlast a transaction, so the rows of `muon_outbox_locks` serve as locks and as leases.
 *
 * @module
 */

import { BINLOG_ADVICE, needsRowLogging } from "../../runtime/engine/mysql_errors.ts";
import { literal, NOW } from "../../runtime/engine/mysql_literal.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { ANY_BROKER } from "../../runtime/model/event.ts";
import { checkFormat, markerIn } from "../../runtime/model/stored_format.ts";
import type { Clock } from "../../runtime/system/clock.ts";
import { CommitPolls } from "./commit_polls.ts";
import type { MysqlPool } from "./layer_types.ts";
import { clientOf } from "./layers.ts";
import { BY_POSITION, type MysqlConnection, onClient, onTransaction } from "./mysql_query.ts";
import { lockNameOf, MysqlWriter, type MysqlWriterHost } from "./mysql_writer.ts";
import type { EventName } from "./outbox_entries.ts";
import { BATCH, LEASE, type Relayed } from "./outbox_store.ts";
import {
  dueOf,
  type Expressions,
  MARK_HEADER,
  markOf,
  PAGE,
  refusalOf,
  type Row,
  SqlOutbox,
  type SqlOutboxOptions,
  type Statement,
  type Update,
} from "./sql_outbox.ts";
import { IS_SCHEDULED, mayNotCreate, outboxTables, tableNames } from "./tables.ts";
import type { Writer } from "./writer.ts";

/** Ends a transaction, whatever the session's `completion_type`. */
const ONLY = "AND NO CHAIN NO RELEASE";
/** How long a transaction waits for tables that another connection must create, in ms. */
const PATIENCE = 5_000;
/** The longest reason of a refusal, in characters. It must fit into an index. */
const REASON = 900;

const COLUMNS = "id, topic, `key`, header, body";
const EXPRESSIONS: Expressions = {
  mark: "refused",
  body: "body",
  inserted: "NULL",
  handledKey: "name",
  handledTime: "$1 * 1000",
};

/** Keeps the events of an outbox in MySQL or MariaDB. */
export class MysqlOutbox extends SqlOutbox implements MysqlWriterHost {
  hasChecked = false;
  readonly #pool: MysqlPool;
  readonly #clock: Clock;
  readonly #owner: string;
  readonly #polls: CommitPolls;
  #tokens = 0;

  constructor(pool: MysqlPool, options: SqlOutboxOptions) {
    super(EXPRESSIONS, options);
    this.#pool = pool;
    this.#clock = options.clock;
    this.#owner = options.owner;
    this.#polls = new CommitPolls(options.clock);
  }

  writerIn(given: unknown): Writer {
    const transaction = clientOf(given);
    const connection = onTransaction(transaction);
    if (connection !== undefined) return new MysqlWriter(connection, transaction as object, this);
    throw new TypeError(
      "This is no transaction: pass what getConnection of mysql2/promise returns, " +
        "or an open transaction of Drizzle, Kysely, Prisma 7 or TypeORM",
    );
  }

  nextToken(): string {
    return `${this.#owner} ${this.#tokens++}`;
  }

  added(): void {
    this.#polls.restart();
  }

  async missingTables(on: MysqlConnection): Promise<readonly string[]> {
    const names = tableNames("mysql");
    const tables = await on.query([
      `SELECT table_name AS name, table_comment AS comment FROM information_schema.tables
        WHERE table_schema = DATABASE() AND table_name IN ('${names.join("', '")}')`,
    ]);
    const comments = new Map(tables.map(({ name, comment }) => [name, comment]));
    checkFormat("the table muon_outbox", markerIn(String(comments.get("muon_outbox"))));
    return names.filter((name) => !comments.has(name));
  }

  /** The pool may have no connection left. */
  async createTablesAside(): Promise<void> {
    const late = Promise.withResolvers<never>();
    const message = "The outbox has no tables yet, and gets no connection to create them. List it in uses";
    const timer = this.#clock.after(
      PATIENCE,
      () => late.reject(new MuonError("unavailable", message, { id: "muon.outbox" })),
    );
    await Promise.race([this.repair(), late.promise]).finally(() => timer.cancel());
  }

  async lastChangeOf(timer: EventName): Promise<string | undefined> {
    const [lock] = await this.read([
      "SELECT time FROM muon_outbox_locks WHERE name = SHA2($1, 256)",
      lockNameOf(timer),
    ]);
    return lock && String(lock.time);
  }

  protected async noteChangeOf(timer: EventName): Promise<void> {
    await this.write([
      "UPDATE muon_outbox_locks SET time = time + 1 WHERE name = SHA2($1, 256)",
      lockNameOf(timer),
    ]);
  }

  /** One that ends too far in the future is of a clock that was set back. */
  async lease(lane: string): Promise<boolean> {
    const [values, until] = [[JSON.stringify(["lane", lane]), this.#owner], `${NOW} + ${LEASE * 1_000}`];
    const take = `UPDATE muon_outbox_locks SET owner = $2, time = ${until} WHERE name = SHA2($1, 256)
      AND (owner = $2 OR time NOT BETWEEN ${NOW} AND ${until} + ${LEASE * 1_000})`;
    const add = `INSERT IGNORE INTO muon_outbox_locks VALUES (SHA2($1, 256), ${until}, $2)`;
    return await this.#borrow(async (on) =>
      await changed(on, [take, ...values]) > 0 || await changed(on, [add, ...values]) > 0
    );
  }

  async release(lane: string): Promise<void> {
    await this.write([
      "UPDATE muon_outbox_locks SET time = 0 WHERE name = SHA2($1, 256) AND owner = $2",
      ...[JSON.stringify(["lane", lane]), this.#owner],
    ]);
  }

  async settle({ published, refused }: Relayed): Promise<void> {
    if (published.length > 0) {
      const ids = published.map(({ position, event }) =>
        `WHEN ${Number(position)} THEN ${literal(event!.id)}`
      );
      await this.write([`${deletion(published)} AND id = CASE position ${ids.join(" ")} END`]);
    }
    for (const [entry, reason] of refused) await this.write(refusalOf(entry, reason.slice(0, REASON)));
  }

  watch(changed: () => void): void {
    this.#polls.poll = changed;
  }

  /** Waiting for a row that the program has locked, while other rows are held, could deadlock with the program. */
  async forget(before: number): Promise<void> {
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
        return await changed(on, [`DELETE ${table} FROM ${named(free)}`]);
      };
      while (await this.#transact(deletePage) > 0);
    }
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    this.#polls[Symbol.dispose]();
    await super[Symbol.asyncDispose]();
  }

  protected async repair(): Promise<void> {
    await this.#borrow(async (on) => {
      const missing = await this.missingTables(on);
      this.losses.found(missing);
      for (const statement of outboxTables("mysql", missing)) {
        await on.change([statement]).catch((error) => {
          throw error?.code === "ER_TABLEACCESS_DENIED_ERROR" ? mayNotCreate("mysql", missing) : error;
        });
      }
      await restoreTimerLocks(on);
    });
    this.hasChecked = true;
  }

  protected read(statement: Statement): Promise<readonly Row[]> {
    return this.#borrow((on) => on.query(statement));
  }

  protected async write(...statements: readonly Statement[]): Promise<readonly Row[]> {
    for (const statement of statements) await this.#borrow((on) => on.change(statement));
    return [];
  }

  /** Each statement waits for the server. */
  protected pause(): void {}

  /** MySQL has no `RETURNING`, and no `LIMIT` in a subquery. */
  protected override updatePage({ set, where, values }: Update): Promise<number> {
    const update = `UPDATE muon_outbox FORCE INDEX (marks) SET ${set} WHERE ${where}
      ORDER BY refused, position LIMIT ${PAGE}`;
    return this.#transact((on) => changed(on, [update, ...values]));
  }

  protected adopt(where: string): Promise<number> {
    return this.updatePage({
      set: `refused = IF(LOCATE($1, header), SUBSTRING_INDEX(SUBSTRING_INDEX(header, $1, -1), '"', 1), $2)`,
      where,
      values: [`"${MARK_HEADER}":"`, markOf(ANY_BROKER)],
    });
  }

  /** A locked row is being canceled, or moved by another process. */
  protected admit(
    { lane, after, due }: Readonly<Record<"lane" | "after" | "due", string>>,
  ): Promise<unknown> {
    return this.#transact(async (on) => {
      const rows = await on.query([
        `SELECT position FROM muon_outbox FORCE INDEX (marks) WHERE refused > $1 AND refused <= $2
          ORDER BY refused, position LIMIT ${BATCH} FOR UPDATE SKIP LOCKED`,
        ...[after, due],
      ]);
      if (rows.length === 0) return;
      await on.change([
        `INSERT INTO muon_outbox (${COLUMNS}, refused) SELECT ${COLUMNS}, $1 FROM ${BY_POSITION}
          WHERE position IN (${positionsOf(rows)}) ORDER BY refused, position`,
        lane,
      ]);
      await on.change([deletion(rows)]);
    });
  }

  /** A transaction that locks no gaps, and so delays no new event. */
  #transact<T>(work: (on: MysqlConnection) => Promise<T>): Promise<T> {
    return this.#borrow(async (on) => {
      await on.change(["SET TRANSACTION ISOLATION LEVEL READ COMMITTED"]);
      await on.change(["START TRANSACTION"]);
      const result = await work(on);
      await on.change([`COMMIT ${ONLY}`]);
      return result;
    });
  }

  /** Works on a connection where each statement sees all commits and is committed at once. It keeps its settings. */
  async #borrow<T>(work: (on: MysqlConnection) => Promise<T>): Promise<T> {
    const connection = await this.#pool.getConnection();
    const on = onClient(connection);
    try {
      // Its last user may have left a transaction, with an old snapshot. The outbox must not commit that.
      await on.change([`ROLLBACK ${ONLY}`]);
      const isManual = !await commitsItself(on);
      if (isManual) await on.change(["SET autocommit = 1"]);
      const result = await work(on);
      if (isManual) await on.change(["SET autocommit = 0"]);
      connection.release();
      return result;
    } catch (error) {
      connection.destroy();
      if (!needsRowLogging(error)) throw error;
      throw new MuonError("failed_precondition", BINLOG_ADVICE, { id: "muon.outbox" });
    }
  }
}

/**
 * A timer without a lock can be neither moved nor canceled. If the oldest timer has none, the table of locks was dropped or
 * emptied. The oldest timers get their locks last, so an interrupted repair begins again.
 */
async function restoreTimerLocks(on: MysqlConnection): Promise<void> {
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

/** MySQL sets the bit for autocommit in `serverStatus` of a new connection even if the server has turned it off. */
async function commitsItself(on: MysqlConnection): Promise<boolean> {
  return (await on.query(["SELECT 1 FROM DUAL WHERE @@autocommit"])).length > 0;
}

function positionsOf(rows: readonly { readonly position?: unknown }[]): string {
  return rows.map(({ position }) => Number(position)).join();
}

function deletion(rows: readonly { readonly position?: unknown }[]): string {
  return `DELETE muon_outbox FROM ${BY_POSITION} WHERE position IN (${positionsOf(rows)})`;
}

async function changed(on: MysqlConnection, statement: Statement): Promise<number> {
  return (await on.change(statement)).affectedRows;
}
