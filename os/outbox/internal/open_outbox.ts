/**
 * Chooses the kind of outbox for the program's database.
 *
 * @module
 */

import type { ScheduledMessage, ScheduledQuery } from "../../../runtime/broker/rules.ts";
import { isPromise } from "../../../runtime/base/util/async.ts";
import { MysqlOutbox } from "../../../engines/mysql/outbox/mysql_outbox.ts";
import type { MysqlPool, PostgresLayer } from "../orm/layer_types.ts";
import { hasMethods, isBunSqlWithoutPostgres, layerOfPool, underlyingClientOf } from "../orm/layers.ts";
import { unsuitableClient } from "../orm/unsuitable_client.ts";
import type { EventName } from "../outbox_entries.ts";
import type {
  Backlog,
  BatchOutcome,
  LookOptions,
  OutboxEntry,
  OutboxPollResult,
  OutboxStore,
  PageOptions,
} from "../outbox_store.ts";
import { PostgresOutbox } from "../../../engines/postgres/outbox/postgres_outbox.ts";
import type { SqlOutbox, SqlOutboxOptions } from "../sql/sql_outbox.ts";
import type { TimerEntry } from "../../../runtime/events/outboxes.ts";
import type { EncodeTimer } from "../sql/timer_rows.ts";
import type { OutboxWriter } from "../sql/writer.ts";
import { isSqlite, SqliteOutbox } from "../../../engines/sqlite/outbox/sqlite_outbox.ts";

/** An outbox that writes events within the program's database transactions. */
export type TransactionalOutbox = OutboxStore & Pick<SqlOutbox, "writerIn" | "ready" | "findTimer">;

/** Options of {@link openOutbox}. */
export interface OpenOutboxOptions extends SqlOutboxOptions {
  /** A custom database layer that the program supplies. @default {the layer is detected from the database object} */
  readonly layer: PostgresLayer<never> | undefined;
}

/**
 * Opens an outbox in a database.
 *
 * @param useDatabase Returns the database, or a promise of it. If that promise rejects, the function is called again at
 *   the next use.
 * @throws {TypeError} If the outbox does not support this kind of database.
 */
export function openOutbox(useDatabase: () => unknown, options: OpenOutboxOptions): TransactionalOutbox {
  const database = useDatabase();
  if (isPromise(database)) {
    return new DeferredOutbox(async () => openServerOutbox(await useDatabase(), options));
  }
  const client = underlyingClientOf(database);
  return isSqlite(client)
    ? new SqliteOutbox(client, { ...options, database })
    : openServerOutbox(database, options);
}

function openServerOutbox(database: unknown, baseOptions: OpenOutboxOptions): SqlOutbox {
  const options = { ...baseOptions, database };
  // Unwrap it also for a custom layer, because that starts the tracking of an ORM's transactions.
  const client = underlyingClientOf(database);
  if (options.layer !== undefined) {
    return new PostgresOutbox(database, { ...options, layer: options.layer, isCustomLayer: true });
  }
  if (isBunSqlWithoutPostgres(client)) {
    throw unsuitableClient(database, "Bun.SQL can have an outbox only on PostgreSQL");
  }
  const layer = layerOfPool(client);
  if (layer !== undefined) return new PostgresOutbox(client, { ...options, layer, isCustomLayer: false });
  // A `mysql2` pool with the callback API provides the promise API through its method `promise`.
  const pool = Object(client).promise?.() ?? client;
  if (hasMethods(client, "escapeId") && hasMethods(pool, "getConnection")) {
    return new MysqlOutbox(pool as MysqlPool, options);
  }
  throw unsuitableClient(database, "it is of no kind that the outbox knows");
}

/**
 * A proxy for an outbox whose database is not open yet. Each method waits for the database, and then delegates to the
 * real outbox.
 */
class DeferredOutbox implements TransactionalOutbox {
  readonly #openOutbox: () => Promise<SqlOutbox>;
  #outboxPromise: Promise<SqlOutbox> | undefined;
  #openedOutbox: SqlOutbox | undefined;
  #onChange: () => void = () => {};

  constructor(open: () => Promise<SqlOutbox>) {
    this.#openOutbox = open;
  }

  get wait(): number | undefined {
    return this.#openedOutbox?.wait;
  }

  get largestPage(): number | undefined {
    return this.#openedOutbox?.largestPage;
  }

  writerIn(transaction: unknown): OutboxWriter {
    const writer = async (): Promise<OutboxWriter> => (await this.#getOutbox()).writerIn(transaction);
    return this.#openedOutbox?.writerIn(transaction) ?? {
      add: async (events) => await (await writer()).add(events),
      cancel: async (timer) => await (await writer()).cancel(timer),
      first: async (claim) => await (await writer()).first(claim),
    };
  }

  async ready(): Promise<void> {
    await (await this.#getOutbox()).ready();
  }

  async prepare(): Promise<void> {
    await (await this.#getOutbox()).prepare();
  }

  async look(broker: string, options?: LookOptions): Promise<OutboxPollResult> {
    return await (await this.#getOutbox()).look(broker, options);
  }

  async lease(lane: string, ms: number): Promise<boolean> {
    return await (await this.#getOutbox()).lease(lane, ms);
  }

  async release(lane: string): Promise<void> {
    await (await this.#getOutbox()).release(lane);
  }

  async oldest(lane: string, skip: ReadonlySet<string>, page: PageOptions): Promise<readonly OutboxEntry[]> {
    return await (await this.#getOutbox()).oldest(lane, skip, page);
  }

  async has(entry: OutboxEntry): Promise<boolean> {
    return await (await this.#getOutbox()).has(entry);
  }

  async settle(relayed: BatchOutcome): Promise<void> {
    await (await this.#getOutbox()).settle(relayed);
  }

  watch(onChange: () => void): void {
    this.#onChange = onChange;
  }

  async forget(before: number, signal: AbortSignal): Promise<void> {
    await (await this.#getOutbox()).forget(before, signal);
  }

  async backlog(): Promise<Backlog> {
    return await (await this.#getOutbox()).backlog();
  }

  async findScheduled(query: ScheduledQuery): Promise<readonly ScheduledMessage[]> {
    return await (await this.#getOutbox()).findScheduled(query);
  }

  async deliverNow(topic: string, id: string): Promise<boolean> {
    return await (await this.#getOutbox()).deliverNow(topic, id);
  }

  async findTimer(timer: EventName, encode: EncodeTimer): Promise<readonly TimerEntry[]> {
    return await (await this.#getOutbox()).findTimer(timer, encode);
  }

  async reassign(from: string, to: string): Promise<number> {
    return await (await this.#getOutbox()).reassign(from, to);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#openedOutbox?.[Symbol.asyncDispose]();
  }

  #getOutbox(): Promise<SqlOutbox> {
    return this.#outboxPromise ??= this.#openOutbox().then((outbox) => {
      outbox.watch(() => this.#onChange());
      return this.#openedOutbox = outbox;
    }, (error) => {
      this.#outboxPromise = undefined;
      throw error;
    });
  }
}
