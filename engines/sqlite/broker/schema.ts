/**
 * The tables of the `sqlite` broker.
 *
 * @module
 */

import {
  createTables,
  type SqlDatabase,
  type SqlStatement,
  type SqlValue,
  writeAtomically,
} from "../../../runtime/base/system/database.ts";
import type { Message } from "../../../runtime/broker/broker.ts";
import { parseStoredHeader } from "../../../runtime/broker/create_broker.ts";

/**
 * Maximum number of rows, and maximum total size of bodies, that one step of a long task processes before it yields to
 * the event loop.
 */
export const STEP_LIMITS = { rows: 1_024, bytes: 16_777_216 } as const;
/** Maximum number of index entries that are counted in one step. */
export const COUNT_PAGE_SIZE = 50_000;

/**
 * The condition of the index `work_postponed`, whose events have a due time, but have used no attempt. A query must
 * repeat the condition to use that index.
 */
export const IS_POSTPONED_SQL = "attempt=0 AND due>=0";

/** Returns the prepared statement for an SQL text. Each statement is prepared only once. */
export type StatementCache = (text: string) => SqlStatement;

/** Version of the tables, stored in the file's `user_version`. */
const SCHEMA_VERSION = 1;

/*
 * event: published events, in commit order.
 * queue: the queues. A subscription without a queue gets a row of its own, which has no name.
 * member: the current consumers. Each expires when its process stops renewing it.
 * work: events that a queue has started on but not handled. `due`: when to deliver it (again), or when its reservation
 * ends. `due` is NULL while the event waits for an earlier event with the same key, and negative once that wait is over.
 * `owner`: the consumer that has reserved the event, or 0 after a result.
 * dead: dead letters.
 * deleted: the last event of each topic that retention has deleted.
 */
const ORIGINAL_TABLES = `
CREATE TABLE IF NOT EXISTS event(position INTEGER PRIMARY KEY AUTOINCREMENT, topic TEXT NOT NULL, id TEXT NOT NULL, key TEXT,
  header TEXT NOT NULL, body BLOB NOT NULL, time INTEGER NOT NULL);
CREATE INDEX IF NOT EXISTS event_topic ON event(topic, position);
CREATE TABLE IF NOT EXISTS queue(id INTEGER PRIMARY KEY AUTOINCREMENT, topic TEXT NOT NULL, name TEXT, next INTEGER NOT NULL,
  last INTEGER NOT NULL DEFAULT 0, seen INTEGER NOT NULL, UNIQUE(topic, name));
CREATE TABLE IF NOT EXISTS member(id INTEGER PRIMARY KEY, queue INTEGER NOT NULL, until INTEGER NOT NULL);
CREATE INDEX IF NOT EXISTS member_queue ON member(queue);
CREATE TABLE IF NOT EXISTS work(queue INTEGER NOT NULL, position INTEGER NOT NULL, key TEXT, due INTEGER, attempt INTEGER NOT NULL,
  owner INTEGER NOT NULL, PRIMARY KEY(queue, position)) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS work_due ON work(queue, due) WHERE due IS NOT NULL;
CREATE INDEX IF NOT EXISTS work_key ON work(queue, key, position) WHERE key IS NOT NULL;
CREATE TABLE IF NOT EXISTS dead(id INTEGER PRIMARY KEY AUTOINCREMENT, queue INTEGER NOT NULL, topic TEXT NOT NULL, name TEXT,
  position INTEGER NOT NULL, attempts INTEGER NOT NULL, reason TEXT NOT NULL, time INTEGER NOT NULL);
CREATE INDEX IF NOT EXISTS dead_position ON dead(position);
CREATE TABLE IF NOT EXISTS deleted(topic TEXT PRIMARY KEY, position INTEGER NOT NULL, time INTEGER NOT NULL) WITHOUT ROWID;`;

/*
 * Tables that a file of this version may lack. Releases that do not know these tables ignore them.
 *
 * topic: how long the events of a topic are kept. The events of a topic without a row are never deleted.
 * later: delayed events that are not due yet.
 * relayed: the deduplication ids of the latest events from outboxes.
 */
const ADDED_TABLES = `
CREATE TABLE IF NOT EXISTS topic(name TEXT PRIMARY KEY, retention INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS later(number INTEGER PRIMARY KEY, topic TEXT NOT NULL, id TEXT NOT NULL, key TEXT,
  at INTEGER NOT NULL, header TEXT NOT NULL, body BLOB NOT NULL, UNIQUE(topic, id));
CREATE INDEX IF NOT EXISTS later_at ON later(at);
CREATE TABLE IF NOT EXISTS relayed(number INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, time INTEGER NOT NULL);`;

/**
 * Columns that a file of this version may lack. Releases that do not know these columns ignore them.
 *
 * queue.paused: 1 while an operator has paused the queue.
 * queue.service: the service that owns the queue.
 * queue.redrives: how many dead letters the queue has got again.
 * work.last_error: why the last failed attempt has failed.
 * work.redrive: for a dead letter that is delivered again, `redrives` of its queue at that time. Otherwise 0.
 */
const ADDED_COLUMNS = [
  { table: "queue", column: "paused", type: "INTEGER NOT NULL DEFAULT 0" },
  { table: "queue", column: "service", type: "TEXT" },
  { table: "queue", column: "redrives", type: "INTEGER NOT NULL DEFAULT 0" },
  { table: "work", column: "last_error", type: "TEXT" },
  { table: "work", column: "redrive", type: "INTEGER NOT NULL DEFAULT 0" },
] as const;

/** Adds the columns and the index that the tables lack. Returns whether they lacked a column. */
export function addMissingColumns(database: SqlDatabase): boolean {
  let hasAdded = false;
  writeAtomically(database, () => {
    for (const { table, column, type } of ADDED_COLUMNS) {
      if (database.prepare("SELECT 1 FROM pragma_table_info(?) WHERE name=?").get(table, column)) continue;
      database.exec(`ALTER TABLE ${table} ADD COLUMN ${column} ${type}`);
      hasAdded = true;
    }
    database.exec(`CREATE INDEX IF NOT EXISTS work_postponed ON work(queue, due) WHERE ${IS_POSTPONED_SQL}`);
  });
  return hasAdded;
}

/** SQL that creates the tables that a file lacks. */
export const EVENT_TABLES_SQL: string = ORIGINAL_TABLES + ADDED_TABLES;
/** SQL that creates the missing tables, and also stores the format version in the file. */
export const EVENTS_FILE_SQL: string = `${EVENT_TABLES_SQL}\nPRAGMA user_version=${SCHEMA_VERSION};`;

/**
 * Creates the tables if the file is new.
 *
 * @throws {MuonError} `failed_precondition`, if a later version of muon has created the tables.
 */
export function prepareTables(database: SqlDatabase, path: string): void {
  // `auto_vacuum` can be set only before the first page is written.
  if (database.prepare("PRAGMA page_count").get()!.page_count === 0) {
    database.exec("PRAGMA auto_vacuum=INCREMENTAL");
  }
  createTables(database, {
    create: EVENTS_FILE_SQL,
    version: SCHEMA_VERSION,
    what: `the events in "${path}"`,
  });
  database.exec(ADDED_TABLES);
}

/** Returns a function that prepares statements for a database, and caches them. */
export function statementsOf(database: SqlDatabase): StatementCache {
  const statementsBySql = new Map<string, SqlStatement>();
  return (text) => {
    let statement = statementsBySql.get(text);
    if (statement === undefined) statementsBySql.set(text, statement = database.prepare(text));
    return statement;
  };
}

/** Converts a row of the table `event` to a message. */
export function messageOf({ id, key, header, body }: Readonly<Record<string, SqlValue>>): Message {
  return {
    id: String(id),
    header: parseStoredHeader(String(header)),
    body: body as Uint8Array,
    ...(key === null ? {} : { key: String(key) }),
  };
}
