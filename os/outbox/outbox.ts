/**
 * The outbox: events that are written in the transaction of the program's own database, and published once it is
 * committed. Source: Chris Richardson,
 * {@link https://microservices.io/patterns/data/transactional-outbox.html | Transactional outbox}.
 *
 * @module
 */

import { refuseRepeatedEffect } from "../../runtime/base/model/repeated_function.ts";
import { noBrokerError } from "../../runtime/broker/no_broker.ts";
import { checkEventId, NO_BROKER } from "../../runtime/base/model/event.ts";
import { withTrackedCalls } from "../../runtime/client/detachment.ts";
import type { Codecs } from "../../runtime/codec/codecs.ts";
import { createCodecs } from "../../runtime/codec/default_codecs.ts";
import { offlineError, processOf } from "../../runtime/mesh/process.ts";
import type { Topic } from "../../runtime/base/model/context.ts";
import { checkTopicName } from "../../runtime/base/model/definition.ts";
import { valueText } from "../../runtime/base/model/errors.ts";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import type {
  AnyResource,
  BuiltInResource,
  OwnResource,
  Resource,
  ResourceContext,
} from "../../runtime/base/model/resource.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import type { ServerCall } from "../../runtime/server/server_call.ts";
import { outboxes } from "../../runtime/events/outboxes.ts";
import { uuid } from "../../runtime/base/system/entropy.ts";
import { isPromise } from "../../runtime/base/util/async.ts";
import { sharedBy } from "../../runtime/base/util/shared.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import { ownBrokerOf } from "./internal/broker_aliases.ts";
import { mayHoldTimer, withdrawalOf } from "./internal/broker_timers.ts";
import type { EventName } from "./outbox_entries.ts";
import { claimOf, type FirstOptions } from "./first.ts";
import type {
  EmbeddedDatabase,
  OrmTransaction,
  PostgresLayer,
  ServerDatabase,
  ServerTransaction,
} from "./orm/layer_types.ts";
import { openOutbox, type TransactionalOutbox } from "./internal/open_outbox.ts";
import { hasMethods, underlyingClientOf, untrackedOrmOf } from "./orm/layers.ts";
import { type CheckedEvent, checkEvent } from "./check_event.ts";
import { Relays } from "./relay/relays.ts";
import { ClientTrial } from "./sql/client_trial.ts";
import { laneIdOf } from "./sql/rows.ts";
import {
  type CapturedEvent,
  captureEvent,
  encodeWaitingEvent,
  type EventToPublish,
  type OutboxPublishOptions,
  serviceNamesOf,
  topicOf,
  waitingTimerOf,
  withWriterHeader,
  WRITER_HEADER,
} from "./waiting_event.ts";
import { type NewEvent, type OutboxWriter, withoutReplacedTimers } from "./sql/writer.ts";

export type { OutboxPublishOptions } from "./waiting_event.ts";

/**
 * Writes events within the transactions of a database. In PostgreSQL and MySQL, the methods return promises. In SQLite
 * they are synchronous, because nothing may interrupt a transaction there.
 */
export interface Outbox<Transaction, Id = Promise<string>, First = Promise<boolean>> {
  /**
   * Adds an event to a transaction. The event is published after the commit, and not at all after a rollback. With
   * `delay` or `at`, the outbox itself stores the event until it is due, so this works with every broker.
   *
   * @returns The id of the event.
   * @throws {TypeError} If the database has no open transaction, the topic is invalid, or the service does not list the
   *   outbox in `uses`.
   * @throws {MuonError} `internal`, if the event does not fit the topic's schema; `unimplemented`, if it has a
   *   key, and the broker keeps no order.
   */
  publish<S extends StandardSchemaV1>(
    transaction: Transaction,
    topic: Topic<S> | string,
    event: S extends StandardSchemaV1<infer I, unknown> ? I : never,
    options?: OutboxPublishOptions,
  ): Id;
  /**
   * Adds several events to a transaction, in the given order. Their keys and timers are locked in an order that is the
   * same for all transactions, which prevents deadlocks. In contrast, two transactions deadlock if they call `publish`
   * for two keys in opposite orders.
   *
   * @returns The ids of the events.
   * @throws The same errors as `publish`. If one event is invalid, no event is added.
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
   * Deletes an event that was added with `delay` or `at`, as part of a transaction. Returns whether this outbox had the
   * event. One that `ctx.publish` has set in the broker is deleted shortly after the commit.
   *
   * @param id The id that `publish` returned.
   */
  cancelEvent(transaction: Transaction, topic: Pick<Topic, "name"> | string, id: string): First;
  /**
   * Records the current event as handled, or with `options`, the given key. Returns `false` if this method has handled
   * that event or key before. The record is part of the transaction, so a rollback removes it. It is retained for 30
   * days.
   *
   * @param options The key and its scope.
   * @throws {TypeError} If the database has no open transaction. Without `options`, also unless the method is the only
   *   one for its topic in a queue.
   *
   * @example
   * ```ts
   * if (await ctx.use(events).first(tx)) await addMail(tx, order);
   * if (await ctx.use(events).first(tx, { key: payment.id, scope: "credits" })) await credit(tx, payment);
   * ```
   */
  first(transaction: Transaction, options?: FirstOptions): First;
}

/** Options of {@link outbox}. */
export interface OutboxOptions {
  /**
   * The lane (ordered queue within the outbox) in which the events of this process's services wait. In the `"common"`
   * lane, all events of the database keep the order in which they were written. With `"service"`, each service has its
   * own lane, which no other service's backlog delays, and only events with the same key keep their order across
   * services. A mesh from `connect` and the outbox of a key-value store always use the common lane.
   *
   * @default {"service"}
   */
  readonly lane?: "common" | "service" | undefined;
  /**
   * The resource of your Kysely instance. Set it if you pass Kysely's underlying client to {@link outbox}, as you must
   * on MySQL and SQLite. The outbox can then detect the end of every transaction, including the very first.
   *
   * @default {the outbox refuses the transactions of an ORM that it has not seen}
   */
  readonly orm?: Resource<unknown> | undefined;
}

/**
 * Creates an outbox in a database of the program. Its tables are called `muon_outbox` and `muon_handled`, and are created
 * if they are missing.
 *
 * @param database The resource that opens the database. That can be a database of `node:sqlite`, `bun:sqlite` or
 *   `better-sqlite3`, a pool of `postgres`, `pg` or `mysql2`, or a database of Drizzle, Kysely, Prisma or TypeORM. In a
 *   test, Drizzle may run on PGlite.
 *
 * @example
 * ```ts
 * const events = outbox(sql); // For the `uses` of a class.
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
): Resource<Outbox<EmbeddedDatabase | OrmTransaction, string, boolean>>;
/** Creates an outbox in PostgreSQL, MySQL or MariaDB. See the first overload for details. */
export function outbox(
  database: Resource<ServerDatabase | Promise<ServerDatabase>>,
  options?: OutboxOptions & { readonly run?: undefined },
): Resource<Outbox<ServerTransaction>>;
/**
 * Creates an outbox in PostgreSQL through any other client library or ORM. The second argument runs the outbox's
 * statements.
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
): Resource<Outbox<On>>;
export function outbox(
  database: Resource<unknown>,
  options?: Partial<PostgresLayer<never>> & OutboxOptions,
): Resource<unknown> {
  checkOptionNames(options, { names: ["lane", "run", "orm"], of: "outbox" });
  const settings = settingsOf(options);
  const resource: Resource<DatabaseOutboxImpl> & BuiltInResource & Pick<OwnResource, "relayDue"> = {
    name: "outbox",
    isBuiltIn: true,
    holdsTimers: true,
    open: (context) =>
      openDatabaseOutbox(database, { ...settings, isOpenedLate: isOpenedLate(resource, context) }, context),
    ready: (events) => events.store.ready(),
    close: (events) => events.close(),
    bind: (events, context) => withTrackedCalls(events.forCall(context as ServerCall), context),
    relayDue: (opened: unknown) => opened instanceof DatabaseOutboxImpl ? opened.caughtUp() : undefined,
  };
  return resource;
}

/** The second argument of {@link outbox}, after validation. */
interface OutboxSettings {
  readonly layer: PostgresLayer<never> | undefined;
  readonly lane: OutboxOptions["lane"];
  readonly orm: OutboxOptions["orm"];
}

/**
 * Whether a service opens the resource only at its first use, and not at the start. This is never reported on the edge,
 * where each request opens its own resources, nor in a test, whose process is not restarted.
 */
function isOpenedLate(resource: AnyResource, context: ResourceContext): boolean {
  const { broker, isStarting, isListed } = processOf(context);
  return serviceNamesOf(context).length > 0 && context.isolate === undefined && !isStarting?.() &&
    !isListed?.(resource) && !broker?.can?.simulatesDurable;
}

function settingsOf(options: (Partial<PostgresLayer<never>> & OutboxOptions) | undefined): OutboxSettings {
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
  // Ignore `orm` on a custom layer, because the layer's object may have an unrelated member of that name.
  return isLayer
    ? { layer: options as PostgresLayer<never>, lane, orm: undefined }
    : { layer: undefined, lane, orm };
}

function openDatabaseOutbox(
  resource: Resource<unknown>,
  { layer, lane, orm, isOpenedLate }: OutboxSettings & { readonly isOpenedLate: boolean },
  context: ResourceContext,
): DatabaseOutboxImpl {
  const { system: { clock, entropy, platform }, log, namespace, brokerName } = context;
  if (processOf(context).broker?.name === NO_BROKER) {
    throw noBrokerError(`The outbox of ${resource.name}`);
  }
  if (processOf(context).isOffline) throw offlineError();
  const codecs = createCodecs([], LIMITS);
  const relays = new Relays({ codecs, context });
  const servicesWithOwnLane = lane === "common" ? [] : serviceNamesOf(context);
  if (orm !== undefined) trackOrm(context.use(orm));
  // Cloudflare's D1 looks like SQLite, but has batches instead of transactions.
  const isOnD1 = context.isolate !== undefined &&
    hasMethods(underlyingClientOf(context.use(resource)), "prepare", "exec", "batch");
  // On D1, refuse each write instead of testing the client. A failed test would also stop the Worker's other methods.
  const clientTrial = layer !== undefined || isOnD1 ? undefined : clientTrialOf(resource, context);
  const store = openOutbox(() => context.use(resource), {
    clock,
    log,
    platform,
    namespace,
    layer,
    trial: clientTrial,
    owner: uuid(entropy),
    brokerName,
    broker: ownBrokerOf(context),
    services: serviceNamesOf(context),
    servicesWithOwnLane,
    startRelay: (lane) => relays.start(lane),
  });
  relays.start(store);
  const allOutboxes = context.use(outboxes);
  const registration = allOutboxes.add({
    name: resource.name,
    stalled: () => relays.stalled,
    backlog: () => store.backlog(),
    findScheduled: (query) => store.findScheduled(query),
    deliverNow: (topic, id) => store.deliverNow(topic, id).finally(() => relays.wake()),
    reassign: (from, to) => store.reassign(from, to).finally(() => relays.wake()),
  });
  const timers = allOutboxes.addTimers((topic, id) =>
    store.findTimer({ topic, id }, (timer) => waitingTimerOf(timer, context))
  );
  return new DatabaseOutboxImpl({
    store,
    relays,
    servicesWithOwnLane,
    registrations: [registration, timers],
    codecs,
    context,
    claimTimers: (topic) =>
      allOutboxes.claimTimers(topic, { identity: resource, name: `the outbox of ${resource.name}` }),
    isOpenedLate,
    isOnD1,
    trial: clientTrial,
  });
}

/**
 * Returns the test that checks whether the database client suits the outbox. On the edge, each request opens the outbox
 * again, so all requests of an isolate share one test, and only the first request pays for it.
 */
function clientTrialOf(database: Resource<unknown>, { isolate }: ResourceContext): ClientTrial {
  if (isolate === undefined) return new ClientTrial();
  const clientTrials = sharedBy(isolate.memory, "outbox trials", () => new WeakMap<object, ClientTrial>());
  return clientTrials.get(database) ?? clientTrials.set(database, new ClientTrial()).get(database)!;
}

function trackOrm(orm: unknown): void {
  // Ignore a failure to open the ORM. The program gets that error where it uses the ORM.
  if (isPromise(orm)) orm.then(underlyingClientOf).catch(() => {});
  else underlyingClientOf(orm);
}

interface OutboxDependencies {
  readonly store: TransactionalOutbox;
  readonly relays: Relays;
  /** The names of the services that write to their own lanes. */
  readonly servicesWithOwnLane: readonly string[];
  readonly codecs: Codecs;
  readonly registrations: readonly Disposable[];
  /** Refuses a topic whose timers this process sets elsewhere. */
  readonly claimTimers: (topic: string) => void;
  readonly isOpenedLate: boolean;
  readonly isOnD1: boolean;
  readonly trial: ClientTrial | undefined;
  readonly context: ResourceContext;
}

/** Implements the public {@link Outbox} for all kinds of database. */
class DatabaseOutboxImpl {
  readonly store: TransactionalOutbox;
  readonly #dependencies: OutboxDependencies;
  readonly #serverCall: ServerCall | undefined;

  constructor(dependencies: OutboxDependencies, call?: ServerCall) {
    this.#dependencies = dependencies;
    this.store = dependencies.store;
    this.#serverCall = call;
  }

  /** Returns the outbox for one handler call. The events that it writes belong to the trace of that call. */
  forCall(call: ServerCall): DatabaseOutboxImpl {
    return new DatabaseOutboxImpl(this.#dependencies, call);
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
    refuseRepeatedEffect(
      "publish through an outbox",
      "Pass { publish: event(topic, value) } to the write",
    );
    // This call only validates the transaction. The transaction is validated again below, because it may end while an
    // asynchronous schema is awaited.
    this.#writerIn(transaction);
    if (!Array.isArray(events) || events.some((item) => !("options" in Object(item)))) {
      throw new TypeError("publishAll needs an array of what event(topic, value, options) returns");
    }
    const isSynchronous = this.store.isSynchronous === true;
    const { codecs, context } = this.#dependencies;
    const capturedEvents = events.map((event) => captureEvent(event, { codecs, context }));
    if (this.#dependencies.isOpenedLate && events.some(({ topic }) => !topic?.name?.startsWith("muon."))) {
      throw new TypeError(
        "The outbox is not in uses, so after a restart nothing would publish its timers and waiting events. List it " +
          "in the uses of the service",
      );
    }
    const checks = capturedEvents.map((event) => {
      const check = checkEvent(event, { context, parent: this.#serverCall, isSynchronous });
      // Prevent an unhandled rejection: nothing awaits the check if this method throws first.
      if (isPromise(check)) check.catch(() => {});
      return check;
    });
    return this.#writeAfter(checks, (checkedEvents) => {
      const encodedOrDropped = checkedEvents.map((event) => event && this.#encodeEvent(event));
      const ids = encodedOrDropped.map((event, at) =>
        event?.id ?? capturedEvents[at]!.options.id ?? uuid(context.system.entropy)
      );
      const encodedEvents = encodedOrDropped.filter((event) => event !== undefined);
      const newEvents = withoutReplacedTimers(encodedEvents);
      const timers = newEvents.filter(({ isNamedTimer }) => isNamedTimer);
      for (const { topic } of timers) this.#dependencies.claimTimers(topic);
      const withdrawals = this.#withdrawalsOf(timers);
      const addResult = this.store.writerIn(transaction).add([...withdrawals, ...newEvents]);
      return isPromise(addResult) ? addResult.then(() => ids) : ids;
    });
  }

  cancelEvent(
    transaction: unknown,
    topicOrName: Pick<Topic, "name"> | string,
    id: string,
  ): boolean | Promise<boolean> {
    this.#writerIn(transaction);
    const topic = topicOf(topicOrName);
    checkTopicName(topic?.name);
    checkEventId(id, "The id of an event");
    const timer = { topic: topic.name, id };
    return this.#writeAfter([undefined], () => {
      const withdrawals = this.#withdrawalsOf([timer]);
      const wasFound = this.store.writerIn(transaction).cancel(timer);
      const addResult = withdrawals.length === 0
        ? undefined
        : this.store.writerIn(transaction).add(withdrawals);
      return isPromise(wasFound) ? Promise.all([wasFound, addResult]).then(([found]) => found) : wasFound;
    });
  }

  first(transaction: unknown, ...args: readonly unknown[]): boolean | Promise<boolean> {
    const writer = this.#writerIn(transaction);
    return writer.first(claimOf(args, { call: this.#serverCall, context: this.#dependencies.context }));
  }

  caughtUp(): Promise<void> {
    return this.#dependencies.relays.caughtUp();
  }

  async close(): Promise<void> {
    for (const registration of this.#dependencies.registrations) registration[Symbol.dispose]();
    await this.#dependencies.relays[Symbol.asyncDispose]();
    await this.store[Symbol.asyncDispose]();
  }

  #writerIn(transaction: unknown): OutboxWriter {
    const { trial, isOnD1 } = this.#dependencies;
    trial?.throwIfRefused();
    if (isOnD1) {
      throw new TypeError(
        "An outbox cannot work on D1, which has no transactions. Keep these rows in a table of muon, and write them " +
          "with the option publish, or use PostgreSQL",
      );
    }
    // Ask before the store inspects the transaction. That starts the tracking, so only the first use would be refused.
    const untrackedOrm = untrackedOrmOf(transaction);
    if (untrackedOrm !== undefined) {
      throw new TypeError(
        `The outbox has not seen ${untrackedOrm} before this transaction, so it cannot tell when the transaction ends. ` +
          "Pass the resource of the ORM, as in outbox(db, { run }) or outbox(client, { orm: db }), and list the outbox in uses",
      );
    }
    return this.store.writerIn(transaction);
  }

  /**
   * Runs a write after its events have been checked. Writes that have nothing to wait for start in the order of their
   * calls.
   */
  #writeAfter<T>(
    checks: readonly (CheckedEvent | Promise<CheckedEvent>)[],
    change: (events: readonly CheckedEvent[]) => T | Promise<T>,
  ): T | Promise<T> {
    // For SQLite, no check is a promise.
    return this.store.isSynchronous === true
      ? change(checks as readonly CheckedEvent[])
      : Promise.all(checks).then(change);
  }

  /** Returns the rows that delete these timers in the broker, where `publish` may have set them. */
  #withdrawalsOf(timers: readonly EventName[]): NewEvent[] {
    const { context } = this.#dependencies;
    return timers.filter(({ topic }) => mayHoldTimer(processOf(context).broker, topic)).map((timer) => ({
      ...withdrawalOf(timer, { broker: context.brokerName(), time: Math.floor(context.system.clock.wall()) }),
      isNamedTimer: false,
    }));
  }

  #encodeEvent(event: CapturedEvent): NewEvent {
    const encodeOptions = { ...this.#dependencies, parent: this.#serverCall };
    const waitingEvent = withWriterHeader(encodeWaitingEvent(event, encodeOptions), encodeOptions);
    const writer = this.#serverCall?.invocation?.service;
    processOf(encodeOptions.context).publisher?.countOutbox(waitingEvent.topic, "written", writer);
    const service = encodeOptions.servicesWithOwnLane.find((name) =>
      name === waitingEvent.header[WRITER_HEADER]
    );
    return {
      ...waitingEvent,
      lane: service === undefined ? undefined : laneIdOf(service),
      isNamedTimer: waitingEvent.at !== undefined && waitingEvent.id === event.options.id,
    };
  }
}
