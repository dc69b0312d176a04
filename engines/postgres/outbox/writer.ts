/**
 * Writes to an outbox within a transaction of PostgreSQL.
 *
 * The first statement of each method asks for the id of the transaction, and the later statements write only within the
 * transaction that has this id. So nothing is stored on a connection that has no transaction, or has gone on to the next.
 *
 * @module
 */

import { MuonError, withReason } from "../../../runtime/model/errors.ts";
import { toBase64 } from "../../../runtime/util/bytes.ts";
import type { EventName } from "../../../os/outbox/outbox_entries.ts";
import { type Claim, record, timersOf } from "../../../os/outbox/sql/handled.ts";
import { columnsOf, isTimerOf, type Statement } from "../../../os/outbox/sql/rows.ts";
import { keysToLock, type NewEvent, noOpenTransaction, type Writer } from "../../../os/outbox/sql/writer.ts";
import type { CallOrder } from "./call_order.ts";
import { hasState, LOCKS, type PostgresConnection, qualified } from "./query.ts";
import { sequenceIsBehind, type Tables } from "./tables.ts";

/** The channel on which a commit wakes the relays. */
export const CHANNEL = "muon_outbox";

/** The SQLSTATE for an entry that does not fit into an index. */
const LIMIT_EXCEEDED = "54000";

/** What a writer needs of its outbox. */
export interface PostgresWriterHost {
  /** The namespace of the process. */
  readonly namespace: string | undefined;
  /** The tables of the outbox; `undefined` until the relay has found them. */
  readonly tables: Tables | undefined;
  /** Whether the relay listens on {@link CHANNEL}. */
  readonly listens: boolean;
  /** Orders the changes of concurrent calls. */
  readonly order: CallOrder;
  /** Checks the tables, and creates missing ones. */
  ensureTables(on: PostgresConnection): Promise<Tables>;
  /** Called after events were added. */
  added(events: readonly NewEvent[]): void;
}

/**
 * Takes the locks of the keys in $1, and looks for the tables $2 and $3. All transactions take the locks in the same order,
 * so they cannot deadlock here.
 */
const ENTER = `SELECT txid_current()::text AS id, current_database() AS database,
  to_regclass($2) IS NOT NULL AND to_regclass($3) IS NOT NULL AS "hasTables",
  (SELECT count(pg_advisory_xact_lock(${LOCKS.key}, hash))
    FROM (SELECT hashtext(key) AS hash FROM json_array_elements_text($1::json) AS key ORDER BY 1) AS hashes) AS locks`;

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
  readonly database: string;
  readonly hasTables: boolean;
  /** The tables that the statement has looked for, or `undefined` for those in the search path. */
  readonly known: Tables | undefined;
}

/** The id of a transaction, and the tables that it writes to. */
type Open = Pick<Entered, "id"> & { readonly tables: Tables };

/** Runs one method within a transaction. */
export class PostgresWriter implements Writer {
  /** Once the method has found its tables, all statements name their schemas. */
  #on: PostgresConnection;
  readonly #host: PostgresWriterHost;

  constructor(transaction: PostgresConnection, host: PostgresWriterHost) {
    this.#on = transaction;
    this.#host = host;
  }

  async add(events: readonly NewEvent[]): Promise<void> {
    for (const { key } of events) checkKey(key);
    const timers = events.filter((event) => event.isNamedTimer);
    const rows = events.map((event) => ({ ...columnsOf(event), body: toBase64(event.body) }));
    const transaction = await this.#prepare(keysToLock(events), timers);
    // One statement replaces the timers, so that concurrent calls within a transaction leave one timer, too.
    const added = await this.#change([INSERT_EVENTS, transaction.id, toJson(rows), namesOf(timers)], {
      before: timers.length > 0 ? { replaced: this.#deletion("$3") } : {},
      notify: this.#host.listens,
    });
    if (added < events.length) throw sequenceIsBehind(transaction.tables);
    this.#host.added(events);
  }

  async cancel(timer: EventName): Promise<boolean> {
    const transaction = await this.#prepare([], [timer]);
    return await this.#change([this.#deletion("$2"), transaction.id, namesOf([timer])]) > 0;
  }

  async first(claim: Claim): Promise<boolean> {
    checkKey(claim.common.id);
    // These records need no relay. So a tenant's schema or another database may have tables of its own for them.
    const byPath = await this.#enter([]);
    const isKnown = byPath.hasTables && this.#host.tables !== undefined;
    if (!isKnown) await this.#turnToOutbox(await this.#enter([], this.#host.tables));
    return await record(claim, {
      insert: async ({ id, handler }, time) =>
        await this.#change([INSERT_HANDLED, byPath.id, id, handler, time]).catch(explainLongKey) > 0,
      timeOf: async ({ id, handler }) => {
        const [found] = await this.#on.query([HANDLED_TIME, id, handler]);
        return found && Number(found.time);
      },
    });
  }

  /** Locks keys and timers, and resolves when the earlier calls of the transaction have got as far. */
  async #prepare(keys: readonly string[], timers: readonly EventName[]): Promise<Open> {
    const entered = await this.#enter(keys, this.#host.tables);
    const ready = this.#turnToOutbox(entered).then(async (tables) => {
      const transaction = { id: entered.id, tables };
      if (timers.length > 0) await this.#lockTimers(transaction, timers);
      return transaction;
    });
    return await this.#host.order.inTurn(entered.id, ready);
  }

  /**
   * Turns to the outbox's tables, whatever the search path. Missing tables are created within the transaction, as the pool
   * may have no other connection left.
   */
  async #turnToOutbox(entered: Entered): Promise<Tables> {
    const { known } = entered;
    if (known !== undefined && entered.database !== known.database) {
      throw new MuonError(
        "failed_precondition",
        `The outbox is in the database ${known.database}, but this transaction is in ${entered.database}, which no relay ` +
          "reads. Pass a transaction of the outbox's database",
        { id: "muon.outbox" },
      );
    }
    const tables = known !== undefined && entered.hasTables ? known : await this.#host.ensureTables(this.#on);
    this.#on = this.#on.in(tables);
    return tables;
  }

  /** @param known The tables to look for. @default {those in the search path} */
  async #enter(keys: readonly string[], known?: Tables): Promise<Entered> {
    const names = (["muon_outbox", "muon_handled"] as const).map((name) =>
      known ? qualified(known, name) : name
    );
    const [row] = await this.#on.query([ENTER, toJson(keys), ...names]);
    return { ...row, known } as Entered;
  }

  async #lockTimers({ id, tables }: Open, timers: readonly EventName[]): Promise<void> {
    const locks = timers.map(({ topic, id }) => ({ id, handler: timersOf(topic, this.#host.namespace) }));
    if (tables.mayLockRows) await this.#change([LOCK_TIMERS, id, toJson(locks)]);
    else await this.#enter(locks.map(toJson));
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

function checkKey(key: unknown): void {
  if (typeof key !== "string" || !key.includes("\0")) return;
  throw withReason(new TypeError("In PostgreSQL, a key must not have the character U+0000"), "invalid_key");
}

/** The server compresses an entry of an index, so only the server knows whether a key is too long. */
function explainLongKey(error: unknown): never {
  if (!hasState(error, LIMIT_EXCEEDED)) throw error;
  const message =
    "The key of first is too long for an index of PostgreSQL: pass a hash of it, or at most 2,000 bytes";
  throw withReason(new TypeError(message, { cause: error }), "invalid_key");
}

function namesOf(timers: readonly EventName[]): string {
  return toJson(timers.map(({ id, topic }) => ({ id, topic })));
}

/** PostgreSQL refuses JSON with half of a surrogate pair. Such a half is replaced, as in any text that is sent as UTF-8. */
function toJson(value: unknown): string {
  return JSON.stringify(value, (_, part) => typeof part === "string" ? part.toWellFormed() : part);
}
