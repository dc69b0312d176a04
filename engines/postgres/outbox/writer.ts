/**
 * Writes to an outbox within a transaction of PostgreSQL.
 *
 * The first statement of each method reads the transaction's id, and the later statements write only if they run in the
 * transaction with that id. So nothing is stored if the connection has no open transaction, or has moved on to another
 * transaction.
 *
 * @module
 */

import { MuonError, withReason } from "../../../runtime/base/model/errors.ts";
import { toBase64 } from "../../../runtime/base/util/bytes.ts";
import type { EventName } from "../../../os/outbox/outbox_entries.ts";
import {
  type Claim,
  columnsOf,
  isTimerInNamespaceSql,
  keysToLock,
  type NewEvent,
  noOpenTransactionError,
  type OutboxWriter,
  recordClaim,
  type Statement,
  timerHandlerNameOf,
} from "../../../os/outbox/driver.ts";
import type { CallOrder } from "./call_order.ts";
import { ADVISORY_LOCK_KEYS, hasSqlState, type PostgresConnection, qualifiedTableName } from "./query.ts";
import { type OutboxTables, sequenceBehindError } from "./tables.ts";

/** The `NOTIFY` channel through which a commit wakes the relays. */
export const OUTBOX_CHANNEL = "muon_outbox";

/** The SQLSTATE for an entry that does not fit into an index. */
const LIMIT_EXCEEDED = "54000";

/** What a {@link PostgresWriter} needs from its outbox. */
export interface PostgresWriterHost {
  /** The namespace of the process. */
  readonly namespace: string | undefined;
  /** The tables of the outbox; `undefined` until the relay has found them. */
  readonly tables: OutboxTables | undefined;
  /** Whether the relay listens on {@link OUTBOX_CHANNEL}. */
  readonly usesNotifications: boolean;
  /** Keeps the writes of concurrent calls in call order. */
  readonly order: CallOrder;
  /** Checks the tables, and creates missing ones. */
  ensureTables(connection: PostgresConnection): Promise<OutboxTables>;
  /** Called after events were added. */
  onEventsAdded(events: readonly NewEvent[]): void;
}

/**
 * The first statement of each call. It reads the transaction's id, locks the event keys in $1, and checks whether the
 * tables $2 and $3 exist. All transactions take the locks in the same order, so they cannot deadlock here.
 */
const INSPECT_AND_LOCK = `SELECT txid_current()::text AS id, current_database() AS database,
  to_regclass($2) IS NOT NULL AND to_regclass($3) IS NOT NULL AS "hasTables",
  current_setting('transaction_isolation') = 'serializable' AS "isSerializable",
  (SELECT count(pg_advisory_xact_lock(${ADVISORY_LOCK_KEYS.key}, hash))
    FROM (SELECT hashtext(key) AS hash FROM json_array_elements_text($1::json) AS key ORDER BY 1) AS hashes) AS locks`;

/** The SQL condition that the statement runs in the transaction with the id $1. */
const IN_TRANSACTION = "txid_current() = $1::bigint";

/**
 * Locks the timers in $2 through rows of `muon_handled`. Row locks have two advantages over advisory locks: they use
 * none of the server's shared memory, and they fail a transaction whose snapshot is too old to see the timer that it
 * should replace.
 */
const LOCK_TIMERS = `INSERT INTO muon_handled (event, handler)
  SELECT id, handler FROM json_to_recordset($2::json) AS timer(id text, handler text) WHERE ${IN_TRANSACTION} ORDER BY 1, 2
  ON CONFLICT (event, handler) DO UPDATE SET time = clock_timestamp()`;

const INSERT_EVENTS = `INSERT INTO muon_outbox (id, topic, key, header, body, refused)
  SELECT id, topic, key, header, decode(body, 'base64'), mark
  FROM json_to_recordset($2::json) AS event(id text, topic text, key text, header text, body text, mark text)
  WHERE ${IN_TRANSACTION} ON CONFLICT DO NOTHING`;

/**
 * Sends a notification, unless another open transaction has already done so. Transactions that notify commit one at a
 * time on the whole server, each waiting for the disk and the standby. The relay finds the events of the other
 * transactions by polling.
 */
const NOTIFY_SQL =
  `(SELECT pg_notify('${OUTBOX_CHANNEL}', '')::text WHERE pg_try_advisory_xact_lock(${ADVISORY_LOCK_KEYS.notify}, 0))`;

const INSERT_HANDLED = `INSERT INTO muon_handled (event, handler, time)
  SELECT $2, $3, timestamptz 'epoch' + $4::bigint * interval '1 microsecond' WHERE ${IN_TRANSACTION} ON CONFLICT DO NOTHING`;

/** Selects when a row of `muon_handled` was written, in µs since the epoch. */
export const SELECT_HANDLED_TIME =
  "SELECT (extract(epoch FROM time) * 1000000)::bigint AS time FROM muon_handled WHERE event = $1 AND handler = $2";

/** The result of {@link INSPECT_AND_LOCK}. */
interface TransactionInfo {
  readonly id: string;
  readonly database: string;
  readonly hasTables: boolean;
  readonly isSerializable: boolean;
  /** The tables whose existence the statement checked, or `undefined` if it checked the tables in the search path. */
  readonly expectedTables: OutboxTables | undefined;
}

/** The id of a transaction, and the tables that it writes to. */
type OpenTransaction = Pick<TransactionInfo, "id"> & { readonly tables: OutboxTables };

/** Performs one outbox call (`add`, `cancel` or `first`) within a transaction of the program. */
export class PostgresWriter implements OutboxWriter {
  /**
   * The transaction's connection. Once the call has found its tables, all statements qualify each table with its
   * schema.
   */
  #connection: PostgresConnection;
  readonly #owningOutbox: PostgresWriterHost;

  constructor(transaction: PostgresConnection, host: PostgresWriterHost) {
    this.#connection = transaction;
    this.#owningOutbox = host;
  }

  async add(events: readonly NewEvent[]): Promise<void> {
    for (const { key } of events) checkKey(key);
    const timerEvents = events.filter((event) => event.isNamedTimer);
    const rows = events.map((event) => ({ ...columnsOf(event), body: toBase64(event.body) }));
    const transaction = await this.#lockKeysAndTimers(keysToLock(events), timerEvents);
    // Delete the old timers and insert the new timers in one statement, so that even concurrent calls within a
    // transaction leave only one timer for each id.
    const addedCount = await this.#runWrite([
      INSERT_EVENTS,
      transaction.id,
      toJson(rows),
      timerNamesJson(timerEvents),
    ], {
      before: timerEvents.length > 0 ? { replaced: this.#deleteTimersSql("$3") } : {},
      notify: this.#owningOutbox.usesNotifications,
    });
    if (addedCount < events.length) throw sequenceBehindError(transaction.tables);
    this.#owningOutbox.onEventsAdded(events);
  }

  async cancel(timer: EventName): Promise<boolean> {
    const transaction = await this.#lockKeysAndTimers([], [timer]);
    return await this.#runWrite([this.#deleteTimersSql("$2"), transaction.id, timerNamesJson([timer])]) > 0;
  }

  async first(claim: Claim): Promise<boolean> {
    checkKey(claim.common.id);
    // Prefer the tables in the search path. The relay does not read these records, so a tenant's schema or another
    // database may have its own tables for them.
    const searchPathInfo = await this.#inspectAndLock([]);
    const canUseSearchPath = searchPathInfo.hasTables && this.#owningOutbox.tables !== undefined;
    if (!canUseSearchPath) {
      await this.#useOutboxTables(await this.#inspectAndLock([], this.#owningOutbox.tables));
    }
    return await recordClaim(claim, {
      // A serializable read of a missing row conflicts with each insert on the same page of the index.
      readsOnlyExistingRows: searchPathInfo.isSerializable,
      insert: async ({ id, handler }, time) =>
        await this.#runWrite([INSERT_HANDLED, searchPathInfo.id, id, handler, time]).catch(explainLongKey) >
          0,
      timeOf: async ({ id, handler }) => {
        const [storedRow] = await this.#connection.query([SELECT_HANDLED_TIME, id, handler]);
        return storedRow && Number(storedRow.time);
      },
    });
  }

  /** Locks the event keys and timers. Resolves when the earlier calls of the transaction have taken their locks too. */
  async #lockKeysAndTimers(keys: readonly string[], timers: readonly EventName[]): Promise<OpenTransaction> {
    const transactionInfo = await this.#inspectAndLock(keys, this.#owningOutbox.tables);
    const whenReady = this.#useOutboxTables(transactionInfo).then(async (tables) => {
      const transaction = { id: transactionInfo.id, tables };
      if (timers.length > 0) await this.#lockTimers(transaction, timers);
      return transaction;
    });
    return await this.#owningOutbox.order.inTurn(transactionInfo.id, whenReady);
  }

  /**
   * Makes all further statements use the outbox's tables, whatever the search path is. Missing tables are created
   * within the transaction, because the pool may have no other connection left.
   */
  async #useOutboxTables(info: TransactionInfo): Promise<OutboxTables> {
    const { expectedTables } = info;
    if (expectedTables !== undefined && info.database !== expectedTables.database) {
      throw new MuonError(
        "failed_precondition",
        `The outbox is in the database ${expectedTables.database}, but this transaction is in ${info.database}, which no relay ` +
          "reads. Pass a transaction of the outbox's database",
        { id: "muon.outbox" },
      );
    }
    const tables = expectedTables !== undefined && info.hasTables
      ? expectedTables
      : await this.#owningOutbox.ensureTables(this.#connection);
    this.#connection = this.#connection.withSchemas(tables);
    return tables;
  }

  /** @param expectedTables The tables whose existence is checked. @default {the tables in the search path} */
  async #inspectAndLock(keys: readonly string[], expectedTables?: OutboxTables): Promise<TransactionInfo> {
    const tableNames = (["muon_outbox", "muon_handled"] as const).map((name) =>
      expectedTables ? qualifiedTableName(expectedTables, name) : name
    );
    const [row] = await this.#connection.query([INSPECT_AND_LOCK, toJson(keys), ...tableNames]);
    return { ...row, expectedTables } as TransactionInfo;
  }

  async #lockTimers({ id }: OpenTransaction, timers: readonly EventName[]): Promise<void> {
    const lockRows = timers.map(({ topic, id }) => ({
      id,
      handler: timerHandlerNameOf(topic, this.#owningOutbox.namespace),
    }));
    await this.#runWrite([LOCK_TIMERS, id, toJson(lockRows)]);
  }

  /**
   * Returns the statement that deletes the timers listed in the given parameter. The condition with the array lets
   * PostgreSQL use the index on `id`.
   */
  #deleteTimersSql(parameter: string): string {
    const timersSql = `json_to_recordset(${parameter}::json) AS timer(id text, topic text)`;
    return `DELETE FROM muon_outbox WHERE id = ANY(ARRAY(SELECT id FROM ${timersSql}))
      AND (id, topic) IN (SELECT id, topic FROM ${timersSql}) AND ${
      isTimerInNamespaceSql(this.#owningOutbox.namespace)
    } AND ${IN_TRANSACTION}`;
  }

  /** Runs a write whose $1 is the transaction's id, and returns the number of changed rows. */
  async #runWrite(
    [sql, ...values]: Statement,
    { before = {}, notify = false }: { readonly before?: Record<string, string>; readonly notify?: boolean } =
      {},
  ): Promise<number> {
    const [row] = await this.#connection.query(
      [
        `SELECT count(*), ${IN_TRANSACTION} AS open${notify ? `, ${NOTIFY_SQL}` : ""} FROM changed`,
        ...values,
      ],
      { ...before, changed: `${sql} RETURNING 1` },
    );
    if (row?.open !== true) throw noOpenTransactionError('await client.query("BEGIN")');
    return Number(row.count);
  }
}

function checkKey(key: unknown): void {
  if (typeof key !== "string" || !key.includes("\0")) return;
  throw withReason(new TypeError("In PostgreSQL, a key must not have the character U+0000"), "invalid_key");
}

/**
 * Rethrows an error, as a clear `TypeError` if it says that the key is too long for an index. The length cannot be
 * checked beforehand, because the server compresses index entries.
 */
function explainLongKey(error: unknown): never {
  if (!hasSqlState(error, LIMIT_EXCEEDED)) throw error;
  const message =
    "The key of first is too long for an index of PostgreSQL: pass a hash of it, or at most 2,000 bytes";
  throw withReason(new TypeError(message, { cause: error }), "invalid_key");
}

function timerNamesJson(timers: readonly EventName[]): string {
  return toJson(timers.map(({ id, topic }) => ({ id, topic })));
}

/**
 * Encodes a value as JSON, and replaces unpaired surrogates, which PostgreSQL refuses in JSON. They are replaced in the
 * same way as in any text that is sent as UTF-8.
 */
function toJson(value: unknown): string {
  return JSON.stringify(value, (_, part) => typeof part === "string" ? part.toWellFormed() : part);
}
