/**
 * An outbox in SQLite, for `node:sqlite`, `bun:sqlite` and `better-sqlite3`.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import { ANY_BROKER } from "../../runtime/model/event.ts";
import { type Clock, sleep } from "../../runtime/system/clock.ts";
import { bindable, sqlFailure } from "../../runtime/system/database.ts";
import type { Platform } from "../../runtime/system/platform.ts";
import { checkFormat } from "../../runtime/model/stored_format.ts";
import { isPromise } from "../../runtime/util/async.ts";
import { type Claim, recordSync, timersOf } from "./sql/handled.ts";
import type { SqliteDatabase } from "./orm/layer_types.ts";
import { clientOf, hasMethods, layerOfTransaction } from "./orm/layers.ts";
import type { EventName } from "./outbox_entries.ts";
import { BATCH, LEASE, type OutboxEntry, type Relayed } from "./outbox_store.ts";
import {
  type AdmittedMarks,
  ALL_LANES,
  type LaneLease,
  SqlOutbox,
  type SqlOutboxOptions,
} from "./sql/sql_outbox.ts";
import { NOTE_TIME, notesInHandled } from "./sql/broker_notes.ts";
import type { PageQuery } from "./sql/pages.ts";
import {
  columnsOf,
  isLeft,
  isTimerOf,
  MARK_HEADER,
  markOf,
  refusalOf,
  type Row,
  type Statement,
} from "./sql/rows.ts";
import { type Expressions, PAGE, pageUpdateOf, type Update } from "./sql/sql_table.ts";
import { outboxTables, tableNames } from "./sql/tables.ts";
import { notWritable } from "./sql/write_check.ts";
import type { NewEvent, Writer } from "./sql/writer.ts";

/** What the three clients share. */
type Client = Omit<SqliteDatabase, "isTransaction">;

/** Whether a value is a database of one of the three clients. */
export function isSqlite(given: unknown): given is Client {
  return hasMethods(given, "prepare", "exec");
}

function hasTransaction(database: unknown): boolean {
  const { isTransaction, inTransaction } = Object(database);
  return isTransaction === true || inTransaction === true;
}

/** How long to wait for another transaction, in ms, and how often. */
const PAUSE = 10;
const ATTEMPTS = 500;

const EXPRESSIONS: Expressions = {
  mark: "refused",
  body: "body",
  inserted: "NULL",
  handledKey: "event",
  indexOf: "instr",
  handledTime: "$1",
  notes: notesInHandled(String(NOTE_TIME)),
  limit: String,
  keyIn: (table) => `${table}.key`,
  isOneOf: (column, texts, parameter) =>
    `${column} IN (SELECT value FROM json_each(${parameter(JSON.stringify(texts))}))`,
};

const HANDLED_TIME = "SELECT time FROM muon_handled WHERE event = $1 AND handler = $2";

/** Takes a lease if it is free or has expired. One that ends too far in the future is of a clock that was set back. */
const TAKE = `INSERT INTO muon_lease VALUES ($1, $2, $3 + ${LEASE})
  ON CONFLICT (lane) DO UPDATE SET owner = $2, until = $3 + ${LEASE}
  WHERE owner = $2 OR until < $3 OR until > $3 + ${2 * LEASE} RETURNING lane`;

/** Ends the shared lease $1, unless one of its lanes has a lease at the time $2. */
const FREE_SHARED = `DELETE FROM muon_lease WHERE lane = $1 AND owner = '${ALL_LANES}'
  AND NOT EXISTS (SELECT 1 FROM muon_lease WHERE lane > $1 || ' ' AND lane < $1 || '!' AND until >= $2)`;

/** Needs the space of a few events, and leaves no row. */
const TRIAL_WRITE = [
  "INSERT OR REPLACE INTO muon_lease VALUES ('', zeroblob(32768), 0)",
  "DELETE FROM muon_lease WHERE lane = ''",
];

/** `muon_relay` has the lease of earlier releases. */
const adoption = (where: string): string =>
  `UPDATE muon_outbox
  SET refused = coalesce(CASE WHEN json_valid(header) THEN json_extract(header, '$."${MARK_HEADER}"') END, $1)
  WHERE position IN (SELECT position FROM muon_outbox WHERE ${where} ORDER BY position LIMIT ${PAGE})
    AND NOT EXISTS (SELECT 1 FROM muon_relay WHERE until BETWEEN $2 AND $2 + ${2 * LEASE})
  RETURNING position`;

const DUE = `FROM muon_outbox WHERE refused > $1 AND refused <= $2 ORDER BY refused, position LIMIT ${BATCH}`;

/** Runs a prepared statement with the values of `$1`, `$2`… */
type Prepared = (values: readonly unknown[]) => readonly Row[];

/** Keeps the events of an outbox in SQLite. */
export class SqliteOutbox extends SqlOutbox implements Writer {
  /** The outbox shares the program's connection, and waits for no pool. */
  readonly wait: undefined;
  readonly #database: Client;
  readonly #clock: Clock;
  readonly #owner: string;
  readonly #platform: Pick<Platform, "endOfTurn">;
  readonly #statements = new Map<string, Prepared>();
  /** For each lane: up to which position it has only events of which skipped topics. */
  readonly #skipped = new Map<string, { readonly topics: string; position: number }>();
  #hasChecked = false;
  /** Whether the outbox has written since the last readiness check that was committed. */
  #hasWritten = false;

  constructor(database: Client, options: SqlOutboxOptions) {
    super(EXPRESSIONS, options);
    this.#database = database;
    this.#clock = options.clock;
    this.#owner = options.owner;
    this.#platform = options.platform;
  }

  /** The outbox writes through its own database, so the transaction must be open there. */
  writerIn(given: unknown): Writer {
    const isTransaction = hasTransaction(clientOf(given)) || layerOfTransaction(given) !== undefined;
    if (isTransaction && hasTransaction(this.#database)) return this;
    throw new TypeError(
      'The database has no open transaction: write database.exec("BEGIN IMMEDIATE") before. ' +
        "A transaction of Drizzle on SQLite ends at its first await",
    );
  }

  add(events: readonly NewEvent[]): void {
    for (const event of events) {
      const { id, topic, key, header, body, mark } = columnsOf(event);
      if (event.isNamedTimer) this.cancel(event);
      this.#runInTransaction([
        "INSERT INTO muon_outbox (id, topic, key, header, body, refused) VALUES ($1, $2, $3, $4, $5, $6)",
        ...[id, topic, key, header, body, mark],
      ]);
    }
    this.expect(events);
    // The clients are synchronous, so the transaction is usually committed by then.
    this.#platform.endOfTurn(() => this.changed());
  }

  cancel({ topic, id }: EventName): boolean {
    const remove = `DELETE FROM muon_outbox WHERE id = $1 AND topic = $2 AND ${
      isTimerOf(this.namespace)
    } RETURNING position`;
    if (this.#runInTransaction([remove, id, topic]).length === 0) return false;
    this.#runInTransaction(this.#noteOf({ topic, id }));
    return true;
  }

  first(claim: Claim): boolean {
    const sql = "INSERT OR IGNORE INTO muon_handled VALUES ($1, $2, $3) RETURNING event";
    return recordSync(claim, {
      insert: ({ id, handler }, time) => this.#runInTransaction([sql, id, handler, time / 1_000]).length > 0,
      timeOf: ({ id, handler }) => {
        const [found] = this.#run([HANDLED_TIME, id, handler]);
        return found && Math.round(Number(found.time) * 1_000);
      },
    });
  }

  /**
   * A transaction of the program or of another process shows that the file can be written.
   *
   * With WAL, only a commit notices a full disk, and the outbox does not see the commits of the program. So the check
   * commits, too, but not while the outbox is idle: an idle process must not change the file.
   */
  async ready(): Promise<void> {
    await this.prepare();
    if (hasTransaction(this.#database)) return;
    try {
      this.#database.exec("BEGIN");
      this.#finish(
        () => TRIAL_WRITE.map((sql) => this.#run([sql])),
        this.#hasWritten ? "COMMIT" : "ROLLBACK",
      );
      this.#hasWritten = false;
    } catch (error) {
      if (sqlFailure(error) !== "locked") throw notWritable(error);
    }
  }

  protected async remove({ published, refused }: Relayed): Promise<void> {
    const remove = "DELETE FROM muon_outbox WHERE position = CAST($1 AS bigint) AND id = $2";
    const statements = [
      ...published.map(({ position, event }): Statement => [remove, position, event!.id]),
      ...Array.from(refused, ([entry, refusal]) => refusalOf(entry, refusal)),
    ];
    if (statements.length > 0) await this.write(...statements);
  }

  async lastChangeOf({ topic, id }: EventName): Promise<string | undefined> {
    const [row] = await this.read([HANDLED_TIME, id, timersOf(topic, this.namespace)]);
    return row && String(row.time);
  }

  async noteId(broker: string, id: string): Promise<void> {
    await this.write(...EXPRESSIONS.notes.replace(broker, id));
  }

  async noteChangeOf(timer: EventName): Promise<void> {
    await this.write(this.#noteOf(timer));
  }

  #noteOf({ topic, id }: EventName): Statement {
    return [
      "INSERT INTO muon_handled VALUES ($1, $2, $3) ON CONFLICT (event, handler) DO UPDATE SET time = max(time + 1, $3)",
      ...[id, timersOf(topic, this.namespace), this.#clock.wall()],
    ];
  }

  protected take({ own, shared }: LaneLease): Promise<boolean> {
    const take = (name: string, owner: string): boolean =>
      this.#run([TAKE, name, owner, this.#clock.wall()]).length > 0;
    return this.#write(() => (shared === undefined || take(shared, ALL_LANES)) && take(own, this.#owner));
  }

  protected async free({ own, shared }: LaneLease): Promise<void> {
    await this.write(
      ["DELETE FROM muon_lease WHERE lane = $1 AND owner = $2", own, this.#owner],
      ...shared === undefined ? [] : [[FREE_SHARED, shared, this.#clock.wall()] as const],
    );
  }

  /** Passes the events of skipped topics only once, and a page at a time. */
  protected override async page(query: PageQuery): Promise<readonly OutboxEntry[]> {
    const { broker, lane, skip, skippedBrokers } = query;
    const skips = skip.size > 0 || skippedBrokers !== undefined;
    // An event that is left to its service comes back at its old position, which must not have been passed.
    const anyLeft = `SELECT 1 FROM muon_outbox WHERE ${isLeft("refused")} LIMIT 1`;
    if (skips && (await this.read([anyLeft])).length > 0) return await super.page(query);
    const topics = JSON.stringify([[...skip], skippedBrokers]);
    if (this.#skipped.get(lane)?.topics !== topics) this.#skipped.set(lane, { topics, position: 0 });
    const skipped = this.#skipped.get(lane)!;
    for (let passing = skips; passing; await this.pause()) {
      const rows = await this.read([
        `SELECT position, topic FROM muon_outbox WHERE refused = $1 AND position > $2 ORDER BY position LIMIT ${PAGE}`,
        ...[markOf(lane === ANY_BROKER ? lane : broker), skipped.position],
      ]);
      const wanted = rows.findIndex(({ topic }) =>
        !skip.has(String(topic)) && !skippedBrokers?.has(String(topic))
      );
      skipped.position = Number(rows[(wanted < 0 ? rows.length : wanted) - 1]?.position ?? skipped.position);
      passing = wanted < 0 && rows.length === PAGE;
    }
    return await super.page({ ...query, after: skipped.position });
  }

  async forget(before: number, signal: AbortSignal): Promise<void> {
    for (let after: unknown = ""; !signal.aborted; await this.pause()) {
      const [{ last } = {}] = await this.read([
        `SELECT max(event) AS last FROM (SELECT event FROM muon_handled WHERE event > $1 ORDER BY event LIMIT ${PAGE})`,
        after,
      ]);
      if (last === null) return;
      await this.write([
        "DELETE FROM muon_handled WHERE event > $1 AND event <= $2 AND time < $3",
        after,
        last,
        before,
      ]);
      after = last;
    }
  }

  /** The outbox cannot await a client within the program's transaction, so a promise does not count as rows. */
  protected echo(text: string, bytes: Uint8Array, pauses = 0): unknown {
    if (hasTransaction(this.#database)) {
      return this.#waitForProgram(pauses).then(() => this.echo(text, bytes, pauses + 1));
    }
    const rows: unknown = this.#run(["SELECT $1 AS topic, $2 AS body", text, bytes]);
    if (!isPromise(rows)) return rows;
    rows.then(undefined, () => {});
    return undefined;
  }

  protected async repair(): Promise<void> {
    if (!this.#hasChecked || this.#missingTables().length > 0) await this.#write(() => this.#createTables());
    this.#hasChecked = true;
  }

  async read(statement: Statement): Promise<readonly Row[]> {
    for (let pauses = 0; hasTransaction(this.#database); pauses++) await this.#waitForProgram(pauses);
    return this.#run(statement);
  }

  protected write(...statements: readonly Statement[]): Promise<readonly Row[]> {
    return this.#write(() => statements.map((statement) => this.#run(statement)).at(-1)!);
  }

  async updatePage(update: Update): Promise<number> {
    return (await this.write(pageUpdateOf(update, EXPRESSIONS))).length;
  }

  pause(): Promise<void> {
    return new Promise((resolve) => this.#platform.endOfTurn(resolve));
  }

  protected async adopt(where: string): Promise<number> {
    return (await this.write([adoption(where), markOf(ANY_BROKER), this.#clock.wall()])).length;
  }

  protected async admit({ lane, after, due }: AdmittedMarks): Promise<number> {
    const columns = "id, topic, key, header, body";
    const moved = await this.write(
      [`INSERT INTO muon_outbox (${columns}, refused) SELECT ${columns}, $3 ${DUE}`, after, due, lane],
      [`DELETE FROM muon_outbox WHERE position IN (SELECT position ${DUE}) RETURNING position`, after, due],
    );
    return moved.length;
  }

  /** Tables may be missing if the outbox was opened by this call, or if they were dropped. Then this transaction creates them. */
  #runInTransaction(statement: Statement): readonly Row[] {
    this.#hasWritten = true;
    if (!this.#hasChecked) this.#createTables();
    try {
      return this.#run(statement);
    } catch (error) {
      if (!hasTransaction(this.#database) || this.#missingTables().length === 0) throw error;
      this.#createTables();
      return this.#run(statement);
    }
  }

  #missingTables(): readonly string[] {
    return tableNames("sqlite").filter((name) => !this.#hasTable(name));
  }

  #hasTable(name: string): boolean {
    return this.#run(["SELECT 1 FROM sqlite_master WHERE name = $1", name]).length > 0;
  }

  #createTables(): void {
    // Not `user_version`: the database is the program's.
    if (this.#hasTable("muon_outbox_format")) {
      const rows = this.#run(["SELECT version FROM muon_outbox_format"]);
      for (const { version } of rows) checkFormat("the table muon_outbox", String(version));
    }
    const missing = this.#missingTables();
    if (missing.length > 0) this.losses.found(missing);
    // The positions of a new table begin at 1 again.
    this.#skipped.clear();
    this.#database.exec(outboxTables("sqlite").join(";"));
  }

  /** The program and the outbox share a connection, and a program may wait within its transaction, or forget to end it. */
  #waitForProgram(pauses: number): Promise<void> {
    if (pauses < ATTEMPTS || this.#clock.virtual) return sleep(this.#clock, PAUSE);
    const detail = "The outbox cannot use the database, because a transaction of the program stays open";
    return Promise.reject(new MuonError("deadline_exceeded", detail, { id: "muon.outbox" }));
  }

  /** Runs a transaction of its own. Waits while the program's transaction is open, or another process writes. */
  async #write<T>(work: () => T): Promise<T> {
    for (let attempt = 1;; attempt++) {
      for (let pauses = 0; hasTransaction(this.#database); pauses++) await this.#waitForProgram(pauses);
      try {
        this.#database.exec("BEGIN IMMEDIATE");
      } catch (error) {
        if (sqlFailure(error) !== "locked" || attempt >= ATTEMPTS) throw error;
        await sleep(this.#clock, PAUSE);
        continue;
      }
      this.#hasWritten = true;
      return this.#finish(work, "COMMIT");
    }
  }

  /** Runs the statements of a transaction that has begun, and ends it. */
  #finish<T>(work: () => T, end: "COMMIT" | "ROLLBACK"): T {
    try {
      const result = work();
      this.#database.exec(end);
      return result;
    } catch (error) {
      // After some errors, such as a full disk, SQLite has rolled back already.
      if (hasTransaction(this.#database)) this.#database.exec("ROLLBACK");
      throw error;
    }
  }

  #run([sql, ...values]: Statement): readonly Row[] {
    let prepared = this.#statements.get(sql);
    if (prepared === undefined) this.#statements.set(sql, prepared = prepare(this.#database, sql));
    return prepared(values);
  }
}

/** `better-sqlite3` binds a list only to parameters without numbers, and has `all` only for a statement that is a `reader`. */
function prepare(database: Client, sql: string): Prepared {
  const order = Array.from(sql.matchAll(/\$(\d+)/g), ([, number]) => Number(number) - 1);
  const statement: ReturnType<Client["prepare"]> & {
    reader?: boolean;
    setReturnArrays?(enabled: boolean): void;
  } = database.prepare(sql.replaceAll(/\$\d+/g, "?"));
  // The program may have opened the database with `returnArrays`.
  statement.setReturnArrays?.(false);
  return (values) => {
    const bound = order.map((at) => bindable(values[at]) as never);
    if (statement.reader !== false) return statement.all(...bound) as readonly Row[];
    statement.run(...bound);
    return [];
  };
}
