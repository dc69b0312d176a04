/**
 * An outbox in SQLite, for `node:sqlite`.
 *
 * @module
 */

import { ANY_BROKER } from "../../runtime/model/event.ts";
import { type Clock, sleep } from "../../runtime/system/clock.ts";
import { sqlFailure } from "../../runtime/system/database.ts";
import type { Platform } from "../../runtime/system/platform.ts";
import { BATCH, LEASE, type OutboxEntry } from "./outbox_store.ts";
import {
  cancellation,
  insertion,
  IS_SCHEDULED,
  MARK_HEADER,
  markOf,
  PAGE,
  type Row,
  SqlOutbox,
  type Statement,
} from "./sql_outbox.ts";
import type { WaitingEvent } from "./waiting_event.ts";
import { checkFormat } from "../../runtime/model/stored_format.ts";

/** A database of `node:sqlite`: a `DatabaseSync`. */
export interface SqliteDatabase {
  /** Runs statements that return nothing. */
  exec(sql: string): void;
  /** Prepares a statement. */
  prepare(sql: string): {
    run(...values: never[]): { readonly changes: number | bigint };
    all(...values: never[]): readonly unknown[];
  };
  /** Whether a transaction is open. */
  readonly isTransaction: boolean;
}

/** How long to wait for another transaction, in ms, and how often. */
const PAUSE = 10;
const ATTEMPTS = 500;

const TABLES = `
  CREATE TABLE IF NOT EXISTS muon_outbox (
    position INTEGER PRIMARY KEY AUTOINCREMENT,
    id TEXT NOT NULL, topic TEXT NOT NULL, key TEXT, header TEXT NOT NULL, body BLOB NOT NULL, refused TEXT);
  CREATE TABLE IF NOT EXISTS muon_handled (
    event TEXT, handler TEXT, time REAL NOT NULL, PRIMARY KEY (event, handler)) WITHOUT ROWID;
  CREATE TABLE IF NOT EXISTS muon_relay (
    one INTEGER PRIMARY KEY CHECK (one = 1), owner TEXT NOT NULL, until REAL NOT NULL);
  CREATE TABLE IF NOT EXISTS muon_lease (lane TEXT PRIMARY KEY, owner TEXT NOT NULL, until REAL NOT NULL) WITHOUT ROWID;
  CREATE INDEX IF NOT EXISTS muon_outbox_marks ON muon_outbox (refused);
  CREATE INDEX IF NOT EXISTS muon_outbox_scheduled ON muon_outbox (id) WHERE ${IS_SCHEDULED};`;

/** Takes a lease if it is free or has expired. One that ends too far in the future is of a clock that was set back. */
const TAKE = `INSERT INTO muon_lease VALUES ($1, $2, $3 + ${LEASE})
  ON CONFLICT (lane) DO UPDATE SET owner = $2, until = $3 + ${LEASE}
  WHERE owner = $2 OR until < $3 OR until > $3 + ${2 * LEASE} RETURNING lane`;

/** `muon_relay` has the lease of earlier releases. */
const adoption = (where: string): string =>
  `UPDATE muon_outbox
  SET refused = coalesce(CASE WHEN json_valid(header) THEN json_extract(header, '$."${MARK_HEADER}"') END, $1)
  WHERE position IN (SELECT position FROM muon_outbox WHERE ${where} ORDER BY position LIMIT ${PAGE})
    AND NOT EXISTS (SELECT 1 FROM muon_relay WHERE until BETWEEN $2 AND $2 + ${2 * LEASE})
  RETURNING position`;

const DUE = `FROM muon_outbox WHERE refused > $1 AND refused <= $2 ORDER BY refused, position LIMIT ${BATCH}`;

type Prepared = ReturnType<SqliteDatabase["prepare"]>;

/** Keeps the events of an outbox in SQLite. */
export class SqliteOutbox extends SqlOutbox {
  readonly #database: SqliteDatabase;
  readonly #clock: Clock;
  readonly #owner: string;
  readonly #platform: Pick<Platform, "endOfTurn">;
  readonly #statements = new Map<string, Prepared>();
  /** For each lane: up to which position it has only events of which skipped topics. */
  readonly #skipped = new Map<string, { readonly topics: string; position: number }>();
  #prepared = false;
  #changed: () => void = () => {};

  /** @param how `owner`: any text that no other process uses. */
  constructor(
    database: SqliteDatabase,
    how: {
      readonly clock: Clock;
      readonly owner: string;
      readonly namespace?: string | undefined;
      readonly platform: Pick<Platform, "endOfTurn">;
    },
  ) {
    super(how.clock, "refused", how.namespace);
    this.#database = database;
    this.#clock = how.clock;
    this.#owner = how.owner;
    this.#platform = how.platform;
  }

  async prepare(): Promise<void> {
    if (this.#prepared) return;
    await this.#write(() => this.#createTables());
    this.#prepared = true;
  }

  /** Adds an event to the open transaction. */
  add(event: WaitingEvent): void {
    this.#prepareIn();
    if (event.at !== undefined) this.cancel(event.topic, event.id);
    this.#run(insertion(event));
    // `node:sqlite` is synchronous, so the transaction is usually committed by then.
    this.#platform.endOfTurn(this.#changed);
  }

  /** Deletes an event that is not due yet, in the open transaction. Returns whether there was one. */
  cancel(topic: string, id: string): boolean {
    this.#prepareIn();
    return this.#run(cancellation(topic, id, this.namespace)).length > 0;
  }

  /** Notes that an event is handled. Returns `false` if that was noted before. */
  first(event: string, handler: string): boolean {
    this.#prepareIn();
    const insert = "INSERT OR IGNORE INTO muon_handled VALUES ($1, $2, $3) RETURNING event";
    return this.#run([insert, event, handler, this.#clock.wall()]).length > 0;
  }

  async lease(lane: string): Promise<boolean> {
    return (await this.#write(() => this.#run([TAKE, lane, this.#owner, this.#clock.wall()]))).length > 0;
  }

  async release(lane: string): Promise<void> {
    await this.write(["DELETE FROM muon_lease WHERE lane = $1 AND owner = $2", lane, this.#owner]);
  }

  /** Passes the events of skipped topics only once, and a page at a time. */
  override async oldest(lane: string, skip: ReadonlySet<string>): Promise<readonly OutboxEntry[]> {
    const topics = [...skip].join(" ");
    if (this.#skipped.get(lane)?.topics !== topics) this.#skipped.set(lane, { topics, position: 0 });
    const skipped = this.#skipped.get(lane)!;
    for (let passing = skip.size > 0; passing; await this.pause()) {
      const rows = await this.read([
        `SELECT position, topic FROM muon_outbox WHERE refused = $1 AND position > $2 ORDER BY position LIMIT ${PAGE}`,
        ...[markOf(lane), skipped.position],
      ]);
      const wanted = rows.findIndex(({ topic }) => !skip.has(String(topic)));
      skipped.position = Number(rows[(wanted < 0 ? rows.length : wanted) - 1]?.position ?? skipped.position);
      passing = wanted < 0 && rows.length === PAGE;
    }
    const entries = await super.oldest(lane, new Set(), skipped.position);
    return entries.filter(({ event }) => event === undefined || !skip.has(event.topic));
  }

  watch(changed: () => void): void {
    this.#changed = changed;
  }

  async forget(before: number): Promise<void> {
    for (let after: unknown = "";; await this.pause()) {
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

  override async [Symbol.asyncDispose](): Promise<void> {
    this.#changed = () => {};
    await super[Symbol.asyncDispose]();
  }

  protected async read(statement: Statement): Promise<readonly Row[]> {
    // The program and the outbox share a connection, and a program may wait within its transaction.
    while (this.#database.isTransaction) await sleep(this.#clock, PAUSE);
    return this.#run(statement);
  }

  protected write(...statements: readonly Statement[]): Promise<readonly Row[]> {
    return this.#write(() => statements.map((statement) => this.#run(statement)).at(-1)!);
  }

  protected pause(): Promise<void> {
    return new Promise((resolve) => this.#platform.endOfTurn(resolve));
  }

  protected async adopt(where: string): Promise<number> {
    return (await this.write([adoption(where), markOf(ANY_BROKER), this.#clock.wall()])).length;
  }

  protected admit(
    { lane, after, due }: Readonly<Record<"lane" | "after" | "due", string>>,
  ): Promise<unknown> {
    const columns = "id, topic, key, header, body";
    return this.write(
      [`INSERT INTO muon_outbox (${columns}, refused) SELECT ${columns}, $3 ${DUE}`, after, due, lane],
      [`DELETE FROM muon_outbox WHERE position IN (SELECT position ${DUE})`, after, due],
    );
  }

  /** The tables may be missing if the outbox was opened by this call. Then they belong to its transaction. */
  #prepareIn(): void {
    if (!this.#prepared) this.#createTables();
  }

  #createTables(): void {
    // Not `user_version`: the database is the program's.
    if (this.#run(["SELECT 1 FROM sqlite_master WHERE name = 'muon_outbox_format'"]).length > 0) {
      const rows = this.#run(["SELECT version FROM muon_outbox_format"]);
      for (const { version } of rows) checkFormat("the table muon_outbox", String(version));
    }
    this.#database.exec(TABLES);
  }

  /** Runs a transaction of its own. Waits while the program's transaction is open, or another process writes. */
  async #write<T>(work: () => T): Promise<T> {
    for (let attempt = 1;; attempt++) {
      while (this.#database.isTransaction) await sleep(this.#clock, PAUSE);
      try {
        this.#database.exec("BEGIN IMMEDIATE");
      } catch (error) {
        if (sqlFailure(error) !== "locked" || attempt >= ATTEMPTS) throw error;
        await sleep(this.#clock, PAUSE);
        continue;
      }
      try {
        const result = work();
        this.#database.exec("COMMIT");
        return result;
      } catch (error) {
        // After some errors, such as a full disk, SQLite has rolled back already.
        if (this.#database.isTransaction) this.#database.exec("ROLLBACK");
        throw error;
      }
    }
  }

  #run([sql, ...values]: Statement): readonly Row[] {
    let prepared = this.#statements.get(sql);
    if (prepared === undefined) {
      this.#statements.set(sql, prepared = this.#database.prepare(sql.replaceAll(/\$(?=\d)/g, "?")));
      // The program may have opened the database with `returnArrays`.
      (prepared as { setReturnArrays?(enabled: boolean): void }).setReturnArrays?.(false);
    }
    return prepared.all(...values as never[]) as readonly Row[];
  }
}
