/**
 * The outbox: events that are written in the transaction of the program's own database, and published once it is
 * committed. Source: Chris Richardson,
 * {@link https://microservices.io/patterns/data/transactional-outbox.html | Transactional outbox}.
 *
 * @module
 */

import { onDroppedKey } from "../../runtime/codec/dropped_keys.ts";
import { counted } from "../../runtime/client/detachment.ts";
import type { Codecs } from "../../runtime/codec/codecs.ts";
import { createCodecs } from "../../runtime/codec/default_codecs.ts";
import { partsOf, serviceIn } from "../../runtime/mesh/own_parts.ts";
import type { Topic } from "../../runtime/model/context.ts";
import { checkTopicName } from "../../runtime/model/definition.ts";
import { applies, type LeavesRows } from "../../runtime/model/edition.ts";
import { checkEventId } from "../../runtime/model/event.ts";
import { valueText } from "../../runtime/model/errors.ts";
import { LIMITS } from "../../runtime/model/policy.ts";
import {
  type AnyResource,
  type BuiltIn,
  RELAY_DUE,
  type Resource,
  type ResourceContext,
} from "../../runtime/model/resource.ts";
import type { StandardSchemaV1 } from "../../runtime/model/schema/schema.ts";
import type { ServerCall } from "../../runtime/server/server_call.ts";
import { outboxes } from "../../runtime/events/outboxes.ts";
import { uuid } from "../../runtime/system/entropy.ts";
import { isPromise } from "../../runtime/util/async.ts";
import { sharedBy } from "../../runtime/util/shared.ts";
import { warnOfNames } from "../../runtime/util/unknown_options.ts";
import { ownBrokerOf } from "./broker_aliases.ts";
import { claimOf, type FirstOptions } from "./first.ts";
import type {
  EmbeddedDatabase,
  OrmTransaction,
  PostgresLayer,
  ServerDatabase,
  ServerTransaction,
} from "./orm/layer_types.ts";
import { openOutbox, type TransactionalOutbox } from "./open_outbox.ts";
import { clientOf } from "./orm/layers.ts";
import { Relays } from "./relay/relays.ts";
import { isD1, SetUpWarnings, warnOfD1 } from "./set_up_warnings.ts";
import { ClientTrial } from "./sql/client_trial.ts";
import { laneOf } from "./sql/rows.ts";
import { SqliteOutbox } from "./sqlite_outbox.ts";
import {
  checkEvent,
  encodeWaiting,
  type EventToPublish,
  type OutboxPublishOptions,
  servicesOf,
  takeEvent,
  type TakenEvent,
  topicOf,
  withWriter,
  WRITER_HEADER,
} from "./waiting_event.ts";
import { type NewEvent, withoutReplaced, type Writer } from "./sql/writer.ts";

export type { OutboxPublishOptions } from "./waiting_event.ts";

/**
 * Events in the transactions of a database. In PostgreSQL and MySQL, the methods return promises. In SQLite they do not,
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
   * Adds several events to a transaction, in their order. It locks their keys and timers in an order that all
   * transactions share, whereas two transactions that call `publish` for two keys in opposite orders deadlock.
   *
   * @returns The ids of the events.
   * @throws As `publish` does. If one event is invalid, none is added.
   *
   * @example
   * ```ts
   * await ctx.use(events).publishAll(tx, [event(debited, transfer, { key: from }), event(credited, transfer, { key: to })]);
   * ```
   */
  publishAll(
    transaction: Transaction,
    events: readonly EventToPublish[],
  ): Id extends string ? string[] : Promise<string[]>;
  /**
   * Deletes an event with `delay` or `at`, as part of a transaction. Returns `false` if it is published already, or unknown.
   *
   * @param id What `publish` returned.
   */
  cancelEvent(transaction: Transaction, topic: Pick<Topic, "name"> | string, id: string): First;
  /**
   * Returns `false` if an id was handled before. Prefer the forms of {@link DatabaseOutbox.first}, which say what the id means.
   *
   * @param eventId A text that equals `ctx.eventId` stands for that one event, even if others have the same id. Any other
   * text counts once for the handler, whatever the topic.
   */
  first(transaction: Transaction, eventId: string | undefined): First;
}

/** What {@link outbox} opens: an {@link Outbox} with all forms of `first`. */
export interface DatabaseOutbox<Transaction, Id = Promise<string>, First = Promise<boolean>>
  extends Outbox<Transaction, Id, First> {
  /**
   * Returns `false` if this method has handled the current event before, or with `options`, that key. The record is part
   * of the transaction, so a rollback removes it. It is kept for 30 days.
   *
   * @param options A text has the meaning that it has in {@link Outbox.first}.
   * @throws {TypeError} If the database has no open transaction, or there is neither a key nor an event. With the edition,
   * also for a form whose records depend on the name or the position of a method.
   *
   * @example
   * ```ts
   * if (await ctx.use(events).first(tx)) await addMail(tx, order);
   * if (await ctx.use(events).first(tx, { key: payment.id, scope: "credits" })) await credit(tx, payment);
   * ```
   */
  first(transaction: Transaction, options?: FirstOptions | string): First;
  /** Cannot be called. The compiler infers a fake's `id` from all overloads, and this one lets the fake use it as a text. */
  // deno-lint-ignore no-explicit-any
  first(transaction: never, id: any): First;
  /** As {@link Outbox.first}. It comes last, because `Parameters` and mocking libraries see only the last overload. */
  first(transaction: Transaction, eventId: string | undefined): First;
}

/** Options of {@link outbox}. */
export interface OutboxOptions {
  /**
   * Where the events of this process's services wait. In the `"common"` lane, all events of the database keep the order in which
   * they were written. With `"service"`, each service has a lane that no other service's backlog delays, and only events with the
   * same key keep their order across services. A mesh from `connect` and the outbox of a store always use the common lane.
   *
   * @default {"service" for a service with the edition, else "common"}
   */
  readonly lane?: "common" | "service" | undefined;
  /**
   * The resource of your Kysely instance, if the outbox gets its client, as it must on MySQL and SQLite. The outbox then
   * knows from the first transaction on when one has ended.
   *
   * @default {the outbox learns that with the first transaction that it gets}
   */
  readonly orm?: Resource<unknown> | undefined;
}

/**
 * Creates an outbox in a database of the program. Its tables are called `muon_outbox` and `muon_handled`, and are created
 * if they are missing.
 *
 * @param database The resource that opens the database: that of `node:sqlite`, `bun:sqlite` or
 * `better-sqlite3`, a pool of `postgres`, `pg` or `mysql2`, or the database of Drizzle, Kysely, Prisma or TypeORM.
 * In a test, Drizzle may run on PGlite.
 *
 * @example
 * ```ts
 * const events = outbox(sql); // For the `uses` of a class with `edition: 2027`.
 *
 * await ctx.use(sql).begin(async (tx) => {
 *   await tx`INSERT INTO orders VALUES (${order.id})`;
 *   await ctx.use(events).publish(tx, orderPlaced, order);
 * });
 * ```
 */
export function outbox(
  database: Resource<EmbeddedDatabase>,
  options?: OutboxOptions,
): Resource<DatabaseOutbox<EmbeddedDatabase | OrmTransaction, string, boolean>>;
/** As above, for PostgreSQL, MySQL and MariaDB. */
export function outbox(
  database: Resource<ServerDatabase | Promise<ServerDatabase>>,
  options?: OutboxOptions & { readonly run?: undefined },
): Resource<DatabaseOutbox<ServerTransaction>>;
/**
 * As above, for any other layer on PostgreSQL.
 *
 * @example
 * ```ts
 * const events = outbox(knex, {
 *   run: async (on: Knex, sql, values) => (await on.raw(sql.replace(/\$\d+/g, "?"), values)).rows,
 * });
 * ```
 */
export function outbox<On>(
  database: Resource<NoInfer<On | Promise<On>>>,
  layer: PostgresLayer<On> & OutboxOptions,
): Resource<DatabaseOutbox<On>>;
export function outbox(
  database: Resource<unknown>,
  options?: Partial<PostgresLayer<never>> & OutboxOptions,
): Resource<unknown> {
  warnOfNames(options, { names: ["lane", "run", "orm"], of: "outbox" });
  const settings = settingsOf(options);
  const resource: Resource<Events> & LeavesRows & BuiltIn = {
    name: "outbox",
    isBuiltIn: true,
    editionRows: settings.lane === undefined ? ["ownLane", "scopedFirst"] : ["scopedFirst"],
    open: (context) =>
      openEvents(database, { ...settings, isOpenedLate: isOpenedLate(resource, context) }, context),
    ready: (events) => events.store.ready(),
    close: (events) => events.close(),
    bind: (events, context) => counted(events.within(context as ServerCall), context),
    ...{ [RELAY_DUE]: (opened: unknown) => opened instanceof Events ? opened.caughtUp() : undefined },
  };
  return resource;
}

/** The checked second argument of {@link outbox}. */
interface Settings {
  readonly layer: PostgresLayer<never> | undefined;
  readonly lane: OutboxOptions["lane"];
  readonly orm: OutboxOptions["orm"];
}

/** Whether a service opens a resource only at its first use. Each request on the edge opens its own. */
function isOpenedLate(resource: AnyResource, context: ResourceContext): boolean {
  const { isStarting, isListed } = partsOf(context);
  return servicesOf(context).length > 0 && context.isolate === undefined && !isStarting?.() &&
    !isListed?.(resource);
}

function settingsOf(options: (Partial<PostgresLayer<never>> & OutboxOptions) | undefined): Settings {
  if (options === undefined) return { layer: undefined, lane: undefined, orm: undefined };
  const isLayer = typeof options?.run === "function";
  if (!isLayer && (options?.run !== undefined || !["lane", "orm"].some((name) => name in Object(options)))) {
    throw new TypeError(
      'The second argument of outbox must be { run(on, sql, values) }, { lane: "service" } or { orm }, or combine them',
    );
  }
  const { lane, orm } = options;
  if (lane !== undefined && lane !== "common" && lane !== "service") {
    throw new TypeError(
      `Option "lane" of outbox must be "common" or "service": current value is ${valueText(lane)}`,
    );
  }
  // A layer may have a member `orm` of its own.
  return isLayer
    ? { layer: options as PostgresLayer<never>, lane, orm: undefined }
    : { layer: undefined, lane, orm };
}

function openEvents(
  resource: Resource<unknown>,
  { layer, lane, orm, isOpenedLate }: Settings & { readonly isOpenedLate: boolean },
  context: ResourceContext,
): Events {
  const { system: { clock, entropy, platform }, log, namespace, brokerName } = context;
  const codecs = createCodecs([], LIMITS);
  const relays = new Relays({ codecs, context });
  const withLanes = servicesOf(context).filter((name) =>
    lane === undefined ? applies("ownLane", serviceIn(context, name)) : lane === "service"
  );
  if (orm !== undefined) trackOrm(context.use(orm));
  const isOnD1 = isD1(resource, context);
  // D1 gets a warning instead of a trial, because a refusal would also stop the Worker's other methods.
  if (isOnD1) warnOfD1(resource, context);
  const trial = layer !== undefined || isOnD1 ? undefined : trialOf(resource, context);
  const store = openOutbox(() => context.use(resource), {
    clock,
    log,
    platform,
    namespace,
    layer,
    trial,
    owner: uuid(entropy),
    brokerName,
    broker: ownBrokerOf(context),
    services: servicesOf(context),
    withLanes,
    startRelay: (lane) => relays.start(lane),
  });
  relays.start(store);
  const listed = context.use(outboxes).add({
    name: resource.name,
    stalled: () => relays.stalled,
    backlog: () => store.backlog(),
    findScheduled: (query) => store.findScheduled(query),
    deliverNow: (topic, id) => store.deliverNow(topic, id).finally(() => relays.wake()),
    reassign: (from, to) => store.reassign(from, to).finally(() => relays.wake()),
  });
  const setUp = new SetUpWarnings({ log, isOpenedLate, hasOwnLayer: layer !== undefined });
  return new Events({ store, relays, withLanes, listed, codecs, context, setUp, trial });
}

/** On the edge, each request opens the outbox anew. All requests share one trial, so that only the first pays for it. */
function trialOf(database: Resource<unknown>, { isolate }: ResourceContext): ClientTrial {
  if (isolate === undefined) return new ClientTrial();
  const trials = sharedBy(isolate.memory, "outbox trials", () => new WeakMap<object, ClientTrial>());
  return trials.get(database) ?? trials.set(database, new ClientTrial()).get(database)!;
}

function trackOrm(orm: unknown): void {
  // If it cannot be opened, the program gets that error where it uses it.
  if (isPromise(orm)) orm.then(clientOf).catch(() => {});
  else clientOf(orm);
}

interface Parts {
  readonly store: TransactionalOutbox;
  readonly relays: Relays;
  /** The services that write to lanes of their own. */
  readonly withLanes: readonly string[];
  readonly codecs: Codecs;
  readonly listed: Disposable;
  readonly setUp: SetUpWarnings;
  readonly trial: ClientTrial | undefined;
  readonly context: ResourceContext;
}

/** Implements all kinds of outbox. */
class Events {
  readonly store: TransactionalOutbox;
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
    transaction: unknown,
    topic: Topic | string,
    event: unknown,
    options: OutboxPublishOptions = {},
  ): string | Promise<string> {
    const ids = this.publishAll(transaction, [{ topic: topicOf(topic), event, options }]);
    return Array.isArray(ids) ? ids[0]! : ids.then(([id]) => id!);
  }

  publishAll(transaction: unknown, events: readonly EventToPublish[]): string[] | Promise<string[]> {
    // This checks the transaction. It is checked again below, as it may end while a schema is awaited.
    this.#writerIn(transaction);
    this.#parts.setUp.publishes();
    if (!Array.isArray(events) || events.some((given) => !("options" in Object(given)))) {
      throw new TypeError("publishAll needs an array of what event(topic, value, options) returns");
    }
    const isSynchronous = this.store instanceof SqliteOutbox;
    const report = onDroppedKey(this.#call, this.#parts.context.log);
    const { codecs, context } = this.#parts;
    const taken = events.map((event) => takeEvent(event, { codecs, report, context }));
    const validations = taken.map((event) => {
      const validation = checkEvent(event);
      event.passed.keep();
      if (validation === undefined) return undefined;
      // Nobody awaits the validation if this method throws first.
      validation.catch(() => {});
      if (!isSynchronous) return validation;
      throw new TypeError(
        `The schema of ${event.topic.name} is asynchronous, and a transaction of SQLite cannot wait for it`,
      );
    });
    return this.#write(validations, () => {
      const encoded = taken.map((event) => this.#encode(event));
      const ids = encoded.map(({ id }) => id);
      const added = this.store.writerIn(transaction).add(withoutReplaced(encoded));
      return isPromise(added) ? added.then(() => ids) : ids;
    });
  }

  cancelEvent(
    transaction: unknown,
    given: Pick<Topic, "name"> | string,
    id: string,
  ): boolean | Promise<boolean> {
    this.#writerIn(transaction);
    const topic = topicOf(given);
    checkTopicName(topic?.name);
    checkEventId(id, "The id of an event");
    return this.#write([undefined], () => this.store.writerIn(transaction).cancel({ topic: topic.name, id }));
  }

  first(transaction: unknown, ...given: readonly unknown[]): boolean | Promise<boolean> {
    const writer = this.#writerIn(transaction);
    return writer.first(claimOf(given, { call: this.#call, context: this.#parts.context }));
  }

  caughtUp(): Promise<void> {
    return this.#parts.relays.caughtUp();
  }

  async close(): Promise<void> {
    this.#parts.listed[Symbol.dispose]();
    await this.#parts.relays[Symbol.asyncDispose]();
    await this.store[Symbol.asyncDispose]();
  }

  #writerIn(transaction: unknown): Writer {
    this.#parts.trial?.throwIfRefused();
    this.#parts.setUp.gets(transaction);
    return this.store.writerIn(transaction);
  }

  /**
   * Runs a change after its validations. Changes that have none to wait for start in the order of their calls.
   *
   * @param validations For each event of the change, the validation that is still running, or `undefined`.
   */
  #write<T>(
    validations: readonly (Promise<unknown> | undefined)[],
    change: () => T | Promise<T>,
  ): T | Promise<T> {
    return this.store instanceof SqliteOutbox ? change() : Promise.all(validations).then(change);
  }

  #encode(event: TakenEvent): NewEvent {
    const how = { ...this.#parts, parent: this.#call };
    const waiting = withWriter(encodeWaiting(event, how), how);
    partsOf(how.context).countWritten?.(waiting.topic, how.parent?.invocation?.service);
    const service = how.withLanes.find((name) => name === waiting.header[WRITER_HEADER]);
    return {
      ...waiting,
      lane: service === undefined ? undefined : laneOf(service),
      isNamedTimer: waiting.at !== undefined && waiting.id === event.options.id,
    };
  }
}
