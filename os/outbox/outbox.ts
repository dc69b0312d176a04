/**
 * The outbox: events that are written in the transaction of the program's own database, and published once it is
 * committed. Source: Chris Richardson,
 * {@link https://microservices.io/patterns/data/transactional-outbox.html | Transactional outbox}.
 *
 * @module
 */

import type { Codecs } from "../../runtime/codec/codecs.ts";
import { createCodecs } from "../../runtime/codec/default_codecs.ts";
import type { Topic } from "../../runtime/model/context.ts";
import { checkTopicName } from "../../runtime/model/definition.ts";
import { checkEventId } from "../../runtime/model/event.ts";
import { LIMITS } from "../../runtime/model/policy.ts";
import type { Resource, ResourceContext } from "../../runtime/model/resource.ts";
import { type StandardSchemaV1, validate } from "../../runtime/model/schema.ts";
import type { ServerCall } from "../../runtime/server/server_call.ts";
import { outboxes } from "../../runtime/events/outboxes.ts";
import { FURTHER_METHODS } from "../../runtime/events/queue_handlers.ts";
import { uuid } from "../../runtime/system/entropy.ts";
import { nameIn } from "../../runtime/system/namespace.ts";
import { isPromise } from "../../runtime/util/async.ts";
import { MysqlOutbox, type MysqlPool, type MysqlTransaction } from "./mysql_outbox.ts";
import { PostgresOutbox, type PostgresPool, type PostgresTransaction } from "./postgres_outbox.ts";
import { Relay } from "./relay.ts";
import { type SqliteDatabase, SqliteOutbox } from "./sqlite_outbox.ts";
import { encodeWaiting, type OutboxPublishOptions, topicOf } from "./waiting_event.ts";

export type { MysqlPool, MysqlTransaction } from "./mysql_outbox.ts";
export type { PostgresPool, PostgresTransaction } from "./postgres_outbox.ts";
export type { SqliteDatabase } from "./sqlite_outbox.ts";
export type { OutboxPublishOptions } from "./waiting_event.ts";

/**
 * Events in the transactions of a database. In PostgreSQL and MySQL, the methods return promises. In `node:sqlite` they do not,
 * because nothing may interrupt a transaction there.
 */
export interface Outbox<Transaction, Id = Promise<string>, First = Promise<boolean>> {
  /**
   * Adds an event to a transaction. It is published after the commit, and not at all after a rollback. With
   * `delay` or `at`, the outbox keeps it until then, whatever the broker.
   *
   * @returns The id of the event.
   * @throws {TypeError} If the database has no open transaction, or the topic is invalid.
   * @throws {MuonError} `invalid_argument`, if the event does not fit the topic's schema.
   */
  publish<S extends StandardSchemaV1>(
    transaction: Transaction,
    topic: Topic<S> | string,
    event: S extends StandardSchemaV1<infer I, unknown> ? I : never,
    options?: OutboxPublishOptions,
  ): Id;
  /**
   * Deletes an event with `delay` or `at`, as part of a transaction. Returns `false` if it is published already, or unknown.
   *
   * @param id What `publish` returned.
   */
  cancelEvent(transaction: Transaction, topic: Pick<Topic, "name"> | string, id: string): First;
  /**
   * Returns `false` if the event was handled before. The result is part of the transaction: after a rollback, the event
   * counts as not handled.
   *
   * @param eventId `ctx.eventId`.
   */
  first(transaction: Transaction, eventId: string | undefined): First;
}

/**
 * Creates an outbox in a database of the program. Its tables are called `muon_outbox` and `muon_handled`, and are created
 * if they are missing.
 *
 * @param database The resource that opens the database: a `DatabaseSync` of `node:sqlite`, what `postgres(url)` of the
 * package `postgres` returns, or a pool of `mysql2/promise`.
 *
 * @example
 * ```ts
 * const events = outbox(sql);
 *
 * await ctx.use(sql).begin(async (tx) => {
 *   await tx`INSERT INTO orders VALUES (${order.id})`;
 *   await ctx.use(events).publish(tx, orderPlaced, order);
 * });
 * ```
 */
export function outbox(
  database: Resource<SqliteDatabase>,
): Resource<Outbox<SqliteDatabase, string, boolean>>;
/** As above, for PostgreSQL. */
export function outbox(
  database: Resource<PostgresPool | Promise<PostgresPool>>,
): Resource<Outbox<PostgresTransaction>>;
/** As above, for MySQL and MariaDB. */
export function outbox(database: Resource<MysqlPool>): Resource<Outbox<MysqlTransaction>>;
export function outbox(database: Resource<unknown>): Resource<unknown> {
  const resource: Resource<Events> = {
    name: "outbox",
    open: (context) => openOutbox(database, context),
    ready: (events) => events.store.prepare(),
    close: (events) => events.close(),
    bind: (events, context) => events.within(context as ServerCall),
  };
  return resource;
}

function openOutbox(resource: Resource<unknown>, context: ResourceContext): Events {
  const { system: { clock, entropy, platform }, log, namespace } = context;
  const database = context.use(resource);
  const codecs = createCodecs([], LIMITS);
  const how = { clock, log, platform, namespace, owner: uuid(entropy) };
  const isSqlite = typeof (database as Partial<SqliteDatabase>)?.prepare === "function";
  const store = "escapeId" in Object(database)
    ? new MysqlOutbox(mysqlPoolOf(database), how)
    : isSqlite
    ? new SqliteOutbox(database as SqliteDatabase, how)
    : new PostgresOutbox(poolOf(database), how);
  const relay = new Relay(store, { codecs, context });
  const listed = context.use(outboxes).add({
    name: resource.name,
    backlog: () => store.backlog(),
    reassign: (from, to) => store.reassign(from, to).finally(() => relay.wake()),
  });
  return new Events({ store, relay, listed, codecs, context });
}

async function poolOf(database: unknown): Promise<PostgresPool> {
  const pool = await database as PostgresPool;
  if (typeof pool?.begin === "function" && typeof pool.unsafe === "function") return pool;
  throw new TypeError(NEEDS);
}

/** A pool with callbacks has one with promises. */
function mysqlPoolOf(database: unknown): MysqlPool {
  const pool = Object(database).promise?.() ?? database;
  if (typeof pool.getConnection === "function") return pool;
  throw new TypeError(NEEDS);
}

const NEEDS =
  "outbox needs a database of node:sqlite, or what postgres(url) of the package postgres returns, " +
  "or a pool of mysql2 from an open that is not async";

type Store = SqliteOutbox | PostgresOutbox | MysqlOutbox;
type AnyTransaction = SqliteDatabase & PostgresTransaction & MysqlTransaction;

interface Parts {
  readonly store: Store;
  readonly relay: Relay;
  readonly codecs: Codecs;
  readonly listed: Disposable;
  readonly context: ResourceContext;
}

/** Implements all kinds of outbox. */
class Events {
  readonly store: Store;
  readonly #parts: Parts;
  readonly #call: ServerCall | undefined;

  constructor(parts: Parts, call?: ServerCall) {
    this.#parts = parts;
    this.store = parts.store;
    this.#call = call;
  }

  /** Returns the outbox for a handler: its events belong to the trace of its call. */
  within(call: ServerCall): Events {
    return new Events(this.#parts, call);
  }

  publish(
    transaction: AnyTransaction,
    given: Topic | string,
    event: unknown,
    options: OutboxPublishOptions = {},
  ): string | Promise<string> {
    const { store } = this;
    checkTransaction(store, transaction);
    const topic = topicOf(given);
    checkTopicName(topic?.name);
    const valid = validate(topic.schema, event, `event for ${topic.name}`);
    const how = { ...this.#parts, parent: this.#call };
    if (store instanceof SqliteOutbox) {
      if (isPromise(valid)) {
        valid.catch(() => {});
        throw new TypeError(
          `The schema of ${topic.name} is asynchronous, and a transaction of node:sqlite cannot wait for it`,
        );
      }
      const waiting = encodeWaiting({ topic, event, options }, how);
      store.add(waiting);
      return waiting.id;
    }
    return (async () => {
      await valid;
      const waiting = encodeWaiting({ topic, event, options }, how);
      await store.add(transaction, waiting);
      return waiting.id;
    })();
  }

  cancelEvent(
    transaction: AnyTransaction,
    given: Pick<Topic, "name"> | string,
    id: string,
  ): boolean | Promise<boolean> {
    const { store } = this;
    checkTransaction(store, transaction);
    const topic = topicOf(given);
    checkTopicName(topic?.name);
    checkEventId(id, "The id of an event");
    return store instanceof SqliteOutbox
      ? store.cancel(topic.name, id)
      : store.cancel(transaction, topic.name, id);
  }

  first(
    transaction: AnyTransaction,
    eventId: string | undefined,
  ): boolean | Promise<boolean> {
    const { store } = this;
    checkTransaction(store, transaction);
    if (typeof eventId !== "string" || eventId === "") {
      throw new TypeError("first needs the id of an event: pass ctx.eventId in a handler of events");
    }
    const handler = nameIn(this.#parts.context.namespace, handlerOf(this.#call));
    return store instanceof SqliteOutbox
      ? store.first(eventId, handler)
      : store.first(transaction, eventId, handler);
  }

  async close(): Promise<void> {
    this.#parts.listed[Symbol.dispose]();
    await this.#parts.relay[Symbol.asyncDispose]();
    await this.store[Symbol.asyncDispose]();
  }
}

/** Which handler an event is for: each method of a queue handles it once, and so does each method without a queue. */
function handlerOf(call: ServerCall | undefined): string {
  if (call === undefined) return "";
  const { service, subscription } = call;
  if (subscription?.queue === undefined) return `${service}.${subscription?.member ?? ""}`;
  // The first method keeps what it has handled when the queue gets a second.
  return `queue ${subscription.queue}${FURTHER_METHODS.has(subscription) ? ` ${subscription.member}` : ""}`;
}

function checkTransaction(
  store: Store,
  transaction: Partial<AnyTransaction>,
): void {
  if (store instanceof SqliteOutbox) {
    if (transaction?.isTransaction === true) return;
    throw new TypeError('The database has no open transaction: write database.exec("BEGIN") before');
  }
  if (store instanceof MysqlOutbox) {
    // A connection with callbacks has the method `promise`.
    if (typeof transaction?.beginTransaction === "function" && !("promise" in transaction)) return;
    throw new TypeError("This is no transaction: pass what getConnection of mysql2/promise returns");
  }
  if (typeof transaction?.savepoint === "function") return;
  throw new TypeError("This is no transaction: pass the argument that sql.begin passes to your function");
}
