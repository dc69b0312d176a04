/**
 * An outbox in MySQL or MariaDB, for the package `mysql2`.
 *
 * A named lock would outlast a transaction, so the rows of `muon_outbox_locks` serve as locks and as leases.
 *
 * @module
 */

import { literal, NOW } from "../../runtime/engine/mysql_literal.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { ANY_BROKER } from "../../runtime/model/event.ts";
import { checkFormat, markerIn } from "../../runtime/model/stored_format.ts";
import type { Clock, Timer } from "../../runtime/system/clock.ts";
import { isBytes, looseText } from "../../runtime/util/bytes.ts";
import { BATCH, LEASE, type Relayed } from "./outbox_store.ts";
import {
  cancellation,
  insertion,
  MARK_HEADER,
  markOf,
  PAGE,
  type Row,
  SqlOutbox,
  type Statement,
  type Update,
} from "./sql_outbox.ts";
import type { WaitingEvent } from "./waiting_event.ts";

/** What a query of `mysql2/promise` runs on. */
interface Queries {
  query(options: { sql: string; rowsAsArray: boolean }): Promise<unknown>;
}

/** A connection of `mysql2/promise` with an open transaction. */
export interface MysqlTransaction extends Queries {
  /** Begins a transaction. */
  beginTransaction(): Promise<void>;
}

/** A connection pool of the package `mysql2`: what `createPool` of `mysql2/promise` returns. */
export interface MysqlPool extends Queries {
  /** Takes a connection. */
  getConnection(): Promise<Queries & { release(): void; destroy(): void }>;
}

/** What a statement without rows returns. */
interface Done {
  readonly affectedRows: number;
  readonly serverStatus: number;
}

/** The pool is the program's. These undo its settings that change statements or rows. */
const PLAIN = {
  rowsAsArray: false,
  nestTables: false,
  namedPlaceholders: false,
  // Only a function overrides a function.
  typeCast: (_: unknown, usual: () => unknown): unknown => usual(),
} as const;
/** Ends a transaction, whatever the session's `completion_type`. */
const ONLY = "AND NO CHAIN NO RELEASE";
/** A bit of `serverStatus`. */
const IN_TRANSACTION = 1;
/** How long a transaction waits for tables that another connection must create, in ms. */
const PATIENCE = 5_000;
/** MySQL announces no commit. These are the pauses between the looks for an event that was just added, in ms. */
const LOOKS = [5, 10, 20, 40, 80, 160, 320] as const;
/** The longest reason of a refusal, in characters. It must fit into an index. */
const REASON = 900;

const OPTIONS = "ENGINE = InnoDB ROW_FORMAT = DYNAMIC";
/** `muon_outbox` comes last, so that all exist if it does. */
const TABLES = [
  `muon_handled (name BINARY(64) PRIMARY KEY, time BIGINT NOT NULL, INDEX (time)) ${OPTIONS}`,
  `muon_outbox_locks (name BINARY(64) PRIMARY KEY, time BIGINT NOT NULL, owner VARBINARY(64), INDEX (time)) ${OPTIONS}`,
  `muon_outbox (position BIGINT AUTO_INCREMENT PRIMARY KEY, id BLOB NOT NULL, topic BLOB NOT NULL, \`key\` BLOB,
    header LONGBLOB NOT NULL, body LONGBLOB NOT NULL, refused VARBINARY(3000),
    INDEX marks (refused, position), INDEX ids (id(255))) ${OPTIONS} COMMENT = 'muon_format_1'`,
];
const COLUMNS = "id, topic, `key`, header, body";
/** A scan of a small table would wait for the rows of open transactions. */
const BY_POSITION = "muon_outbox FORCE INDEX (PRIMARY)";

/** Keeps the events of an outbox in MySQL or MariaDB. */
export class MysqlOutbox extends SqlOutbox {
  readonly #pool: MysqlPool;
  readonly #clock: Clock;
  readonly #owner: string;
  #prepared = false;
  #changed: () => void = () => {};
  #looking: { readonly timer: Timer; readonly step: number } | undefined;

  /** @param how `owner`: any text that no other process uses. */
  constructor(
    pool: MysqlPool,
    how: { readonly clock: Clock; readonly owner: string; readonly namespace?: string | undefined },
  ) {
    super(how.clock, "refused", how.namespace);
    this.#pool = pool;
    this.#clock = how.clock;
    this.#owner = how.owner;
  }

  async prepare(): Promise<void> {
    if (this.#prepared) return;
    await this.#borrow(async (on) => {
      if (await hasTables(on)) return;
      for (const table of TABLES) await run(on, [`CREATE TABLE IF NOT EXISTS ${table}`]);
    });
    this.#prepared = true;
  }

  /** Adds an event to a transaction. Events with the same key are published in the order of their commits. */
  async add(transaction: MysqlTransaction, event: WaitingEvent): Promise<void> {
    await this.#prepareIn(transaction);
    const { id, topic, key, at } = event;
    if (key !== undefined) await lock(transaction, ["key", key]);
    if (at !== undefined) await this.#cancel(transaction, { topic, id, at });
    const [sql, ...values] = insertion(event);
    await run(transaction, [sql.replace(" key,", " `key`,"), ...values]);
    if (this.#looking?.step !== 0) this.#look(0);
  }

  /** Deletes an event that is not due yet, in a transaction. Returns whether there was one. */
  async cancel(transaction: MysqlTransaction, topic: string, id: string): Promise<boolean> {
    await this.#prepareIn(transaction);
    return await this.#cancel(transaction, { topic, id });
  }

  /** Notes that an event is handled. Returns `false` if that was noted before. */
  async first(transaction: MysqlTransaction, event: string, handler: string): Promise<boolean> {
    await this.#prepareIn(transaction);
    const insert = "INSERT IGNORE INTO muon_handled VALUES (SHA2($1, 256), $2)";
    return await changed(transaction, [insert, JSON.stringify([event, handler]), this.#micros()]) > 0;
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

  override async settle({ published, refused }: Relayed): Promise<void> {
    if (published.length > 0) await this.write(deletion(published));
    for (const [{ position }, reason] of refused) {
      const update = "UPDATE muon_outbox SET refused = $1 WHERE position = CAST($2 AS bigint)";
      await this.write([update, reason.slice(0, REASON), position]);
    }
  }

  watch(changed: () => void): void {
    this.#changed = changed;
  }

  async forget(before: number): Promise<void> {
    for (const table of ["muon_handled", "muon_outbox_locks"]) {
      const statement: Statement = [
        `DELETE FROM ${table} WHERE time < $1 ORDER BY time LIMIT ${PAGE}`,
        Math.floor(before * 1_000),
      ];
      while (await this.#transact((on) => changed(on, statement)) === PAGE);
    }
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    this.#looking?.timer.cancel();
    await super[Symbol.asyncDispose]();
  }

  protected read(statement: Statement): Promise<readonly Row[]> {
    return this.#borrow((on) => rowsOf(on, statement));
  }

  protected async write(...statements: readonly Statement[]): Promise<readonly Row[]> {
    for (const statement of statements) await this.#borrow((on) => run(on, statement));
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
      const rows = await rowsOf(on, [
        `SELECT position FROM muon_outbox FORCE INDEX (marks) WHERE refused > $1 AND refused <= $2
          ORDER BY refused, position LIMIT ${BATCH} FOR UPDATE SKIP LOCKED`,
        ...[after, due],
      ]);
      if (rows.length === 0) return;
      await run(on, [
        `INSERT INTO muon_outbox (${COLUMNS}, refused) SELECT ${COLUMNS}, $1 FROM ${BY_POSITION}
          WHERE position IN (${positionsOf(rows)}) ORDER BY refused, position`,
        lane,
      ]);
      await run(on, deletion(rows));
    });
  }

  /**
   * Deleting what does not exist locks a gap of the index, and two transactions that then insert into it deadlock. So it
   * deletes only if the id has a lock from before, which is kept until after the event is due.
   */
  async #cancel(
    transaction: MysqlTransaction,
    { topic, id, at }: Pick<WaitingEvent, "topic" | "id" | "at">,
  ): Promise<boolean> {
    if (!await lock(transaction, ["event", topic, id], at)) return false;
    const [sql, ...values] = cancellation(topic, id, this.namespace);
    const condition = sql.slice(sql.indexOf("WHERE"), sql.indexOf("RETURNING"));
    const remove = `DELETE muon_outbox FROM muon_outbox FORCE INDEX (ids) ${condition}`;
    return await changed(transaction, [remove, ...values]) > 0;
  }

  #micros(): number {
    return Math.floor(this.#clock.wall() * 1_000);
  }

  #look(step: number): void {
    this.#looking?.timer.cancel();
    const next = (): void => {
      this.#changed();
      this.#look(step + 1);
    };
    this.#looking = step < LOOKS.length ? { step, timer: this.#clock.after(LOOKS[step]!, next) } : undefined;
  }

  /** A transaction that locks no gaps, and so delays no new event. */
  #transact<T>(work: (on: Queries) => Promise<T>): Promise<T> {
    return this.#borrow(async (on) => {
      await run(on, ["SET TRANSACTION ISOLATION LEVEL READ COMMITTED"]);
      await run(on, ["START TRANSACTION"]);
      const result = await work(on);
      await run(on, [`COMMIT ${ONLY}`]);
      return result;
    });
  }

  /** Works on a connection where each statement sees all commits and is committed at once. It keeps its settings. */
  async #borrow<T>(work: (on: Queries) => Promise<T>): Promise<T> {
    const connection = await this.#pool.getConnection();
    try {
      // Its last user may have left a transaction, with an old snapshot. The outbox must not commit that.
      await run(connection, [`ROLLBACK ${ONLY}`]);
      const isManual = !await commitsItself(connection);
      if (isManual) await run(connection, ["SET autocommit = 1"]);
      const result = await work(connection);
      if (isManual) await run(connection, ["SET autocommit = 0"]);
      connection.release();
      return result;
    } catch (error) {
      connection.destroy();
      throw error;
    }
  }

  /** Creating a table would commit the transaction, so another connection must do it. The pool may have none left. */
  async #prepareIn(transaction: MysqlTransaction): Promise<void> {
    const { serverStatus } = await run<Done>(transaction, ["DO 0"]);
    if (!(serverStatus & IN_TRANSACTION) && await commitsItself(transaction)) {
      throw new TypeError(
        "The connection has no open transaction: write await connection.beginTransaction() before",
      );
    }
    if (this.#prepared || await hasTables(transaction)) return;
    const late = Promise.withResolvers<never>();
    const message = "The outbox has no tables yet, and gets no connection to create them. List it in uses";
    const timer = this.#clock.after(
      PATIENCE,
      () => late.reject(new MuonError("unavailable", message, { id: "muon.outbox" })),
    );
    await Promise.race([this.prepare(), late.promise]).finally(() => timer.cancel());
  }
}

/**
 * Locks a name until the transaction ends. Returns whether it was locked before.
 *
 * @param until It is remembered at least until then, in ms since the epoch.
 */
async function lock(transaction: Queries, name: readonly string[], until = 0): Promise<boolean> {
  const time = `GREATEST(${NOW}, ${Math.ceil(until)} * 1000)`;
  // A row that is changed counts as two.
  return await changed(transaction, [
    `INSERT INTO muon_outbox_locks (name, time) VALUES (SHA2($1, 256), ${time})
      ON DUPLICATE KEY UPDATE time = GREATEST(time + 1, ${time})`,
    JSON.stringify(name),
  ]) > 1;
}

/** MySQL sets the bit for autocommit in `serverStatus` of a new connection even if the server has turned it off. */
async function commitsItself(on: Queries): Promise<boolean> {
  return (await rowsOf(on, ["SELECT 1 FROM DUAL WHERE @@autocommit"])).length > 0;
}

async function hasTables(on: Queries): Promise<boolean> {
  const [table] = await rowsOf(on, [
    `SELECT table_comment AS comment FROM information_schema.tables
      WHERE table_schema = DATABASE() AND table_name = 'muon_outbox'`,
  ]);
  checkFormat("the table muon_outbox", markerIn(String(table?.comment)));
  return table !== undefined;
}

function positionsOf(rows: readonly { readonly position?: unknown }[]): string {
  return rows.map(({ position }) => Number(position)).join();
}

function deletion(rows: readonly { readonly position?: unknown }[]): Statement {
  return [`DELETE muon_outbox FROM ${BY_POSITION} WHERE position IN (${positionsOf(rows)})`];
}

async function run<Result>(on: Queries, [text, ...values]: Statement): Promise<Result> {
  const sql = text.replaceAll(
    /CAST\(\$(\d+) AS bigint\)|\$(\d+)/g,
    (_, number, other) =>
      literal(number === undefined ? values[other - 1] as string : Number(values[number - 1])),
  );
  return (await on.query({ sql, ...PLAIN }) as [Result])[0];
}

async function changed(on: Queries, statement: Statement): Promise<number> {
  return (await run<Done>(on, statement)).affectedRows;
}

/** Texts are stored as bytes, so that no collation takes two for the same. */
async function rowsOf(on: Queries, statement: Statement): Promise<Row[]> {
  return (await run<Row[]>(on, statement)).map((row) =>
    Object.fromEntries(
      Object.entries(row).map((
        [name, value],
      ) => [name, isBytes(value) && name !== "body" ? looseText(value) : value]),
    )
  );
}
