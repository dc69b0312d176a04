/**
 * The context of a handler: metadata, deadline, logger, calls to other services, and resources such as databases.
 *
 * @module
 */

import type { CallOptions, Client, ClientOptions, PublishOptions, Receipt, UntypedCall } from "./call.ts";
import type { ServiceContract } from "./endpoint.ts";
import type { OrTombstone, ReadOptions, RecordOptions, StoredEvent } from "./event.ts";
import type { Peer } from "../http/host.ts";
import type { Logger } from "../log/log.ts";
import type { System } from "../system/platform.ts";
import type { Metadata, MetadataInit } from "./metadata.ts";
import type { RecordReader } from "./record/record_watch.ts";
import type { StandardSchemaV1 } from "../schema/schema.ts";

/** A topic with the schema of its events. */
export interface Topic<S extends StandardSchemaV1 = StandardSchemaV1> {
  /** Name of the topic. */
  readonly name: string;
  /** Schema of its events. */
  readonly schema: S;
}

/** Typed key of a local value. Created by {@link valueKey}. */
export interface ValueKey<T> {
  /** Name of the key, for people. */
  readonly name: string;
  /** Value if none was set. */
  readonly initial: T;
}

/**
 * Creates a key for a value that the interceptors and the handler of a call share. The value is never sent.
 *
 * @param initial The default, which all calls share.
 * @throws {TypeError} If the default is an object that is not frozen at all levels.
 *
 * @example
 * ```ts
 * const user = valueKey<string | undefined>("user", undefined);
 * ctx.values.set(user, "42");
 * ctx.values.get(user); // "42"
 * ```
 */
export function valueKey<T>(name: string, initial: T): ValueKey<T> {
  if (isChangeable(initial, [])) {
    throw new TypeError(
      `valueKey: all calls share the default of "${name}", so one call could change it for the others. Write ` +
        "undefined and set a value for each call, or freeze the default at all levels",
    );
  }
  return { name, initial };
}

function isChangeable(value: unknown, parents: readonly object[]): boolean {
  if (typeof value !== "object" || value === null || parents.includes(value)) return false;
  // `Object.freeze` does not protect the content of these classes.
  if (value instanceof Map || value instanceof Set || value instanceof Date) return true;
  return !Object.isFrozen(value) ||
    Object.values(value).some((inner) => isChangeable(inner, [...parents, value]));
}

/** Typed values of one call, local to this process. */
export class Values {
  #map: Map<ValueKey<unknown>, unknown> | undefined;

  /** Returns the value of a key, or its `initial` value if none was set. */
  get<T>(key: ValueKey<T>): T {
    const map = this.#map;
    return map !== undefined && map.has(key as ValueKey<unknown>)
      ? map.get(key as ValueKey<unknown>) as T
      : key.initial;
  }

  /** Sets the value of a key. */
  set<T>(key: ValueKey<T>, value: T): void {
    (this.#map ??= new Map()).set(key as ValueKey<unknown>, value);
  }
}

/** Calls services and publishes events. A handler's context, a mesh and a service have these methods. */
export interface Caller {
  /**
   * Creates a typed client of a service, from its name or its definition.
   *
   * @throws {TypeError | RangeError} If an option is not valid; the message has the option and its value.
   */
  client<T>(service: string | ServiceContract<T>, options?: ClientOptions): Client<T>;
  /** Calls an endpoint without types. */
  call<T = unknown>(
    service: string,
    endpoint: string,
    input?: unknown,
    options?: CallOptions,
  ): UntypedCall<T>;
  /** Publishes an event to a topic with a schema. */
  publish<S extends StandardSchemaV1>(
    topic: Topic<S>,
    event: S extends StandardSchemaV1<infer I, unknown> ? I : never,
    options?: PublishOptions,
  ): Promise<Receipt>;
  /** Publishes an event to a topic by name. */
  publish(topic: string, event: unknown, options?: PublishOptions): Promise<Receipt>;
  /**
   * Deletes an event that was published with `delay` or `at`, also with a write to a bucket, a table or an outbox that this
   * process uses. Returns `false` if it is published already, or unknown.
   *
   * @param id The `id` of its receipt.
   * @throws {MuonError} `unimplemented` if neither the broker nor an outbox keeps events for later.
   */
  cancelEvent(topic: string | Pick<Topic, "name">, id: string): Promise<boolean>;
  /**
   * Reads the stored events of a topic, oldest first. With `follow`, it then waits for new events.
   *
   * @throws {MuonError} `unimplemented` if the broker does not store events; `out_of_range` if events that `from` asks
   * for were already deleted.
   *
   * @example
   * ```ts
   * for await (const { event } of ctx.read(orderPlaced, { from: { time: midnight } })) total += event.total;
   * ```
   */
  read<S extends StandardSchemaV1, Tombstones extends boolean = false>(
    topic: Topic<S>,
    options?: ReadOptions & RecordOptions<Tombstones>,
  ): AsyncIterable<
    StoredEvent<OrTombstone<S extends StandardSchemaV1<unknown, infer O> ? O : never, Tombstones>>
  >;
  /** Reads the events of a topic by name. */
  read(topic: string, options?: ReadOptions & RecordOptions): AsyncIterable<StoredEvent>;
  /**
   * Returns a resource, such as a connection pool. The first use opens it, unless the service lists it in `uses`.
   *
   * @throws {MuonError} If it cannot be opened, or the mesh or service is closed.
   *
   * @example
   * ```ts
   * await ctx.use(sql)`INSERT INTO orders VALUES (${id})`;
   * ```
   */
  use<T>(resource: Resource<T>): T;
}

/**
 * Context of a handler. Calls that are made through it inherit its deadline and trace, and the metadata that the
 * service forwards.
 */
export interface Context extends Caller {
  /** Service that is called. */
  readonly service: string;
  /** Endpoint that is called; the topic of an event. */
  readonly endpoint: string;
  /**
   * Id that the event was published with; `undefined` in a call. It is the same for each delivery, but other events may
   * have it too, such as a timer that is set again. To detect duplicates, use {@link Context.uniqueEventId}.
   */
  readonly eventId: string | undefined;
  /**
   * 32 hexadecimal digits that only this event has; `undefined` in a call. They are the same for each delivery, and for a
   * publish that is repeated with its `id` on the same topic. Each publish with `delay` or `at` is a new event.
   */
  readonly uniqueEventId?: string | undefined;
  /**
   * Number of this attempt to handle the event, from 1, over all members of the queue; `undefined` in a call. It stays the
   * same after the handler has returned `{ retry, counted: false }`.
   */
  readonly eventAttempt?: number | undefined;
  /** The key of the event; `undefined` if it has none, and in a call. `bytesOfText` returns the bytes of a binary key. */
  readonly eventKey?: string | undefined;
  /**
   * The event's content type and the publisher's headers, with their names as they were sent; `undefined` in a call. They
   * include those that {@link Context.metadata} cannot hold. `bytesOfText` returns the bytes of a binary value.
   */
  readonly eventHeaders?: Readonly<Record<string, string>> | undefined;
  /**
   * When the event was sent to the broker or became due, in ms since the epoch. On an external topic, it is the time of
   * the record. `undefined` in a call, and if the publisher has set no time, as Go Micro and muon 0.1.0 do not.
   */
  readonly eventTime?: number | undefined;
  /**
   * Aborted when the caller cancels or disconnects, or when the deadline has passed. For an event: when its
   * subscription is closed, or its `timeout` has passed.
   */
  readonly signal: AbortSignal;
  /**
   * Aborted when the graceful shutdown of the service begins. Clients were told to use other nodes, and running
   * handlers have until `stopTimeout`. A handler with an endless stream or a long wait should end then. Never aborted
   * on edge platforms.
   *
   * @example
   * ```ts
   * async *ticks(_: void, ctx: Context) {
   *   for (let n = 1; !ctx.stopping.aborted; n++) yield n;
   * }
   * ```
   */
  readonly stopping: AbortSignal;
  /**
   * Time when the call expires, in ms on the steady clock (`clock.now()`). `undefined`: no limit, or a stream that has
   * sent its first item. For an event: time by which its handler must have ended.
   */
  readonly deadline: number | undefined;
  /** Returns the time until the deadline in ms; `Infinity`: no limit. */
  remaining(): number;
  /** Metadata that the caller sent. It always has a `traceparent`: muon starts a trace if the caller did not. */
  readonly metadata: Metadata;
  /** The caller. */
  readonly peer: Peer;
  /** Typed values of this call, local to this process. */
  readonly values: Values;
  /** Logger that adds `service`, `method` (for an event, `topic`) and `trace` (the trace id) to each line. */
  readonly log: Logger;
  /** The variables and bindings of the platform: workerd's `env`, or the environment variables of a process. */
  readonly env: Readonly<Record<string, unknown>>;
  /**
   * Lets work go on after the response: the edge keeps running for it, and the stop of a process waits for it. If it
   * fails, that is logged.
   *
   * @example
   * ```ts
   * ctx.waitUntil(ctx.use(visits).update(page, (count = 0) => count + 1));
   * ```
   */
  waitUntil(work: PromiseLike<unknown>): void;
  /**
   * Returns a context with the same trace and caller, and a deadline of its own. Its calls, events and stores work after
   * the caller has gone, as is needed to undo something. A stop waits until it has been used and they have ended.
   *
   * @param options `timeout`: the time until its deadline, in ms; 5000 by default.
   * @throws {TypeError | RangeError} If an option is unknown, or the timeout is not a finite number above 0.
   *
   * @example
   * ```ts
   * await ctx.detach({ timeout: 2_000 }).client<Payments>("payments").refund(id);
   * ```
   */
  detach(options?: { readonly timeout?: number }): Context;
  /**
   * Adds headers to the response. They are sent before the output, or the first item of a stream. The caller reads them from
   * `header` of the call or of its error. A key replaces its earlier value, but each `set-cookie` adds a cookie. Over `mucp`, the
   * caller receives the headers as trailers.
   *
   * @throws {TypeError} If the headers have been sent, or a protocol reserves a key, such as `content-type`.
   */
  setHeader(metadata: MetadataInit): void;
  /**
   * Sets the HTTP status with which a route responds if the call succeeds, such as 201, or 303 for a redirect. Typed
   * clients get the output as usual. For OpenAPI, also name the status in the method's option `httpStatus`.
   *
   * @throws {TypeError} If the headers have been sent, or the status is not from 200 to 399.
   */
  setHttpStatus(status: number): void;
  /** Adds trailers to the response. The caller reads them from `trailer` of the call or of its error. */
  setTrailer(metadata: MetadataInit): void;
}

/** Kinds of plugins that resources choose by URL: `--kv redis://10.0.0.2`. */
export type ResourcePluginKind = "kv" | "db" | "auth";

/** Which plugin {@link ResourceContext.plugin} creates. */
export interface PluginChoice {
  /** `redis://10.0.0.2:6379`, `sqlite:./dev.db`, `memory`: the name of a plugin, and its address. */
  readonly url: string;
  /** Plugins that are always known, as `{ redis: () => import("./redis.ts") }`. */
  readonly builtIn: Readonly<Record<string, () => Promise<{ readonly default: unknown }>>>;
  /** Another namespace than that of the process, for tools that move data; `""`: none. @default {that of the process} */
  readonly namespace?: string | undefined;
  /** Methods that the result must have. */
  readonly methods: readonly string[];
  /** @internal Whether the store holds only a cache, so that it may lose data. @default {false} */
  readonly isCache?: boolean;
  /** @internal The plugin for the store of a Worker, which only a process with the option `worker` can choose. @default {none} */
  readonly workerStore?: () => Promise<{ readonly default: unknown }>;
}

/** What outlives a request on the edge, where resources are opened for each one. */
export interface Isolate {
  /** Data for later requests. It must hold no timer, connection or pending promise. */
  readonly memory: Map<unknown, unknown>;
  /** Keeps the request alive until some work has ended. */
  waitUntil(work: Promise<unknown>): void;
}

/** What a resource is opened with. Its functions may be destructured. */
export interface ResourceContext {
  /**
   * Returns a setting: from `--setting NAME=VALUE` or a flag of that name, the variables `MUON_NAME` and `MICRO_NAME`, the
   * config file, or the option `settings`, in this order.
   *
   * @throws {TypeError} If it is not set.
   */
  setting(name: string): string;
  /** Returns a setting, or `fallback` if it is not set. */
  setting<T>(name: string, fallback: T): string | T;
  /** Returns the environment variables with a prefix that are not empty; none if the option `environment` is `false`. */
  variables(prefix: string): Readonly<Record<string, string>>;
  /** Opens another resource that this one needs. It is closed after this one. */
  use<T>(resource: Resource<T>): T;
  /**
   * Calls services and publishes events. Interceptors do not run for its calls: one that uses this resource would wait
   * for itself.
   */
  readonly caller: Caller;
  /** Returns the name and address of the broker that `caller` publishes to, without credentials. */
  brokerName(): string;
  /** As `--namespace` says, for a resource that keeps data of its own apart. @default {none} */
  readonly namespace?: string | undefined;
  /** Finds the nodes of services. */
  readonly registry: RecordReader;
  /** Logger of the mesh or service. */
  readonly log: Logger;
  /** Clock, random numbers and the machine. */
  readonly system: System;
  /** Returns the address of this node in the registry; `undefined` in a mesh, and before the service listens. */
  address(): string | undefined;
  /** On the edge, what outlives this resource. @default {it stays open as long as its process} */
  readonly isolate?: Isolate | undefined;
  /** @internal What only muon's own resources use. `processOf` gives it its type. @default {no mesh made the context} */
  readonly process?: object;
  /** Creates the implementation that a URL names. The resource must close it. */
  plugin<T>(kind: ResourcePluginKind, choice: PluginChoice): Promise<T>;
}

/**
 * Something that a process opens once and shares between its calls, such as a connection pool. A program declares it
 * once, at the top of a module. Each mesh or service opens it when it is first used, and closes it after its last call.
 *
 * @example
 * ```ts
 * const sql: Resource<Sql> = {
 *   name: "sql",
 *   open: ({ setting }) => postgres(setting("sql")), // --setting sql=postgres://…, or the variable MUON_SQL
 *   ready: (sql) => sql`SELECT 1`,
 *   close: (sql) => sql.end(),
 * };
 *
 * await ctx.use(sql)`INSERT INTO orders VALUES (${id})`;
 * ```
 */
export interface Resource<T> {
  /** Name for people: in errors, `/readyz` and `Debug.Describe`. */
  readonly name: string;
  /**
   * Opens it. Called once for each mesh or service, and again if it failed. `use` returns the result, so if `open` is
   * asynchronous, write `await ctx.use(resource)`.
   */
  open(context: ResourceContext): T;
  /**
   * Whether it holds only data, such as a cache, and no timer, connection or other resource. The edge then keeps it between
   * requests, and never closes it. It opens all others for each request.
   *
   * @default {false}
   */
  readonly lasting?: boolean;
  /**
   * Checks that it works: before a service listens, and for `/readyz`, if the resource is in `uses` or one of those has
   * opened it. It fails by throwing, and may return a promise.
   *
   * @default {it is ready once it is open}
   */
  ready?(opened: Awaited<T>): unknown;
  /** Closes it. @default {calls its `[Symbol.asyncDispose]` or `[Symbol.dispose]`, if it has one} */
  close?(opened: Awaited<T>): unknown;
  /**
   * Returns what one handler gets, for example with the deadline of its call. It runs at each `ctx.use`, and the handler gets its
   * result unchanged. If `open` has returned a promise, `bind` gets that promise. `service.use` and `mesh.use` have no context,
   * and do not call `bind`. If a detached context has used such a resource, a stop waits until that context's deadline.
   *
   * @default {what `open` returned}
   */
  bind?(opened: T, context: Context): T;
  /**
   * Reports its state for `muon get SERVICE` and the dashboard, within `checkTimeout`. Only the user who runs the process, and
   * callers with a client certificate, see it. Secrets are redacted as in log lines.
   *
   * @default {only its name and whether it is ready are shown}
   */
  report?(opened: Awaited<T>): readonly ResourceFact[] | Promise<readonly ResourceFact[]>;
}

/** One row of what a resource reports, such as a setting or the holder of a lock. */
export interface ResourceFact {
  /** What it is about: `discount`, `holder`. */
  readonly name: string;
  /** Its value, for people. */
  readonly value: string;
  /** More about it, such as who set it. */
  readonly note?: string;
}
