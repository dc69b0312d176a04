/**
 * Writes to an outbox within a transaction of PostgreSQL.
 *
 * The first statement of each method asks for the id of the transaction, and the later statements write only within the
 * transaction that has this id. So nothing is stored on a connection that has no transaction, or has gone on to the next.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import { toBase64 } from "../../runtime/util/bytes.ts";
import { type Claim, record, timersOf } from "./handled.ts";
import type { EventName } from "./outbox_entries.ts";
import { LOCKS, type PostgresConnection } from "./postgres_query.ts";
import { LOCATION, sequenceIsBehind, type Survey, type TableLocation } from "./postgres_tables.ts";
import { columnsOf, isTimerOf, type Row, type Statement } from "./sql_outbox.ts";
import { keysToLock, type NewEvent, noOpenTransaction, type Writer } from "./writer.ts";

/** The channel on which a commit wakes the relays. */
export const CHANNEL = "muon_outbox";

/** What a writer needs of its outbox. */
export interface PostgresWriterHost {
  /** The namespace of the process. */
  readonly namespace: string | undefined;
  /** The tables as the relay finds them; `undefined` before it has looked. */
  readonly tables: Survey | undefined;
  /** Whether the relay listens on {@link CHANNEL}. */
  readonly listens: boolean;
  /** Checks the tables, and creates missing ones. */
  ensureTables(on: PostgresConnection): Promise<Survey>;
  /** Called after events were added. */
  added(): void;
}

/** Takes the locks of the keys in $2. All transactions take them in the same order, so they cannot deadlock here. */
const ENTER = `SELECT txid_current()::text AS id, ${LOCATION},
  (SELECT count(pg_advisory_xact_lock(${LOCKS.key}, hash))
    FROM (SELECT hashtext(key) AS hash FROM json_array_elements_text($2::json) AS key ORDER BY 1) AS hashes) AS locks`;

/** Whether the statement runs in the transaction $1. */
const IN_TRANSACTION = "txid_current() = $1::bigint";

/**
 * Locks the timers in $2. Unlike an advisory lock, the lock of a row takes none of the server's shared memory, and fails a
 * transaction whose snapshot is too old to show the timer that it should replace.
 */
const LOCK_TIMERS = `INSERT INTO muon_handled (event, handler)
  SELECT id, handler FROM json_to_recordset($2::json) AS timer(id text, handler text) WHERE ${IN_TRANSACTION} ORDER BY 1, 2
  ON CONFLICT (event, handler) DO UPDATE SET time = clock_timestamp()`;

const INSERT_EVENTS = `INSERT INTO muon_outbox (id, topic, key, header, body, refused)
  SELECT id, topic, key, header, decode(body, 'base64'), mark
  FROM json_to_recordset($2::json) AS event(id text, topic text, key text, header text, body text, mark text)
  WHERE ${IN_TRANSACTION} ON CONFLICT DO NOTHING`;

/**
 * Transactions that notify commit one after the other on the whole server, each waiting for the disk and the standby. So
 * only one open transaction notifies. The relay finds the events of the others by polling.
 */
const NOTIFY =
  `(SELECT pg_notify('${CHANNEL}', '')::text WHERE pg_try_advisory_xact_lock(${LOCKS.notify}, 0))`;

const INSERT_HANDLED = `INSERT INTO muon_handled (event, handler, time)
  SELECT $2, $3, timestamptz 'epoch' + $4::bigint * interval '1 microsecond' WHERE ${IN_TRANSACTION} ON CONFLICT DO NOTHING`;

/** Returns when a row of `muon_handled` was written, in µs since the epoch. */
export const HANDLED_TIME =
  "SELECT (extract(epoch FROM time) * 1000000)::bigint AS time FROM muon_handled WHERE event = $1 AND handler = $2";

/** What {@link ENTER} finds. */
interface Entered {
  readonly id: string;
  readonly mayLockRows: Survey["mayLockRows"];
}

/** Writes within one transaction. */
export class PostgresWriter implements Writer {
  readonly #on: PostgresConnection;
  readonly #host: PostgresWriterHost;

  constructor(transaction: PostgresConnection, host: PostgresWriterHost) {
    this.#on = transaction;
    this.#host = host;
  }

  async add(events: readonly NewEvent[]): Promise<void> {
    const transaction = await this.#enter({ keys: keysToLock(events), needsRelay: true });
    const timers = events.filter((event) => event.isNamedTimer);
    const rows = events.map((event) => ({ ...columnsOf(event), body: toBase64(event.body) }));
    if (timers.length > 0) await this.#lockTimers(transaction, timers);
    // One statement replaces the timers, so that concurrent calls within a transaction leave one timer, too.
    const added = await this.#change([INSERT_EVENTS, transaction.id, toJson(rows), namesOf(timers)], {
      before: timers.length > 0 ? { replaced: this.#deletion("$3") } : {},
      notify: this.#host.listens,
    });
    if (added < events.length) throw sequenceIsBehind();
    this.#host.added();
  }

  async cancel(timer: EventName): Promise<boolean> {
    const transaction = await this.#enter({ needsRelay: true });
    await this.#lockTimers(transaction, [timer]);
    return await this.#change([this.#deletion("$2"), transaction.id, namesOf([timer])]) > 0;
  }

  async first(claim: Claim): Promise<boolean> {
    const transaction = await this.#enter({ needsRelay: false });
    return await record(claim, {
      insert: async ({ id, handler }, time) =>
        await this.#change([INSERT_HANDLED, transaction.id, id, handler, time]) > 0,
      timeOf: async ({ id, handler }) => {
        const [found] = await this.#on.query([HANDLED_TIME, id, handler]);
        return found && Number(found.time);
      },
    });
  }

  /** Missing tables are created within the transaction, as the pool may have no other connection left. */
  async #enter(
    { keys = [], needsRelay }: { readonly keys?: readonly string[]; readonly needsRelay: boolean },
  ): Promise<Entered> {
    const { tables } = this.#host;
    const [row] = await this.#on.query([ENTER, tables?.schema ?? "", toJson(keys)]);
    const { id, database, schema, missing } = row as Row & TableLocation & { readonly id: string };
    const isElsewhere = tables !== undefined && (database !== tables.database || schema !== tables.schema);
    if (isElsewhere && (needsRelay || missing.length > 0)) {
      throw new MuonError(
        "failed_precondition",
        `The outbox is in ${tables.database}.${tables.schema}, but this transaction would write to ${database}.${schema}, which no relay reads. ` +
          "Pass a transaction of the outbox's database, and keep the outbox's schema in its search path",
        { id: "muon.outbox" },
      );
    }
    const { mayLockRows } = tables === undefined || missing.length > 0
      ? await this.#host.ensureTables(this.#on)
      : tables;
    return { id, mayLockRows };
  }

  async #lockTimers({ id, mayLockRows }: Entered, timers: readonly EventName[]): Promise<void> {
    const locks = timers.map(({ topic, id }) => ({ id, handler: timersOf(topic, this.#host.namespace) }));
    if (mayLockRows) await this.#change([LOCK_TIMERS, id, toJson(locks)]);
    else await this.#on.query([ENTER, "", toJson(locks.map(toJson))]);
  }

  /** Returns the statement that deletes the timers in a parameter. The array lets PostgreSQL use the index of ids. */
  #deletion(parameter: string): string {
    const timers = `json_to_recordset(${parameter}::json) AS timer(id text, topic text)`;
    return `DELETE FROM muon_outbox WHERE id = ANY(ARRAY(SELECT id FROM ${timers}))
      AND (id, topic) IN (SELECT id, topic FROM ${timers}) AND ${
      isTimerOf(this.#host.namespace)
    } AND ${IN_TRANSACTION}`;
  }

  /** Runs a change whose $1 is the id of the transaction, and returns the number of changed rows. */
  async #change(
    [sql, ...values]: Statement,
    { before = {}, notify = false }: { readonly before?: Record<string, string>; readonly notify?: boolean } =
      {},
  ): Promise<number> {
    const [row] = await this.#on.query(
      [`SELECT count(*), ${IN_TRANSACTION} AS open${notify ? `, ${NOTIFY}` : ""} FROM changed`, ...values],
      { ...before, changed: `${sql} RETURNING 1` },
    );
    if (row?.open !== true) throw noOpenTransaction('await client.query("BEGIN")');
    return Number(row.count);
  }
}

function namesOf(timers: readonly EventName[]): string {
  return toJson(timers.map(({ id, topic }) => ({ id, topic })));
}

/** PostgreSQL refuses JSON with half of a surrogate pair. Such a half is replaced, as in any text that is sent as UTF-8. */
function toJson(value: unknown): string {
  return JSON.stringify(value, (_, part) => typeof part === "string" ? part.toWellFormed() : part);
}
