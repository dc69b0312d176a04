/**
 * The interface `Service`: a mesh that also serves calls and events.
 *
 * @module
 */

import type { DeadLetters } from "../broker/broker.ts";
import type { Queue } from "../mesh/queue.ts";
import type { Mesh } from "../mesh/mesh.ts";
import type { Context, Topic } from "../base/model/context.ts";
import type { ImplementedBy, SubscriptionDefinition } from "../base/model/definition.ts";
import type { OrTombstone, RecordOptions } from "../base/model/event.ts";
import type { AnySchema, StandardSchemaV1 } from "../base/schema/schema.ts";
import type { Routes } from "./routes.ts";

/** Options of {@link Service.subscribe}. */
export interface SubscribeToOptions extends
  Pick<
    SubscriptionDefinition,
    | "queue"
    | "everyNode"
    | "sharedQueue"
    | "durable"
    | "concurrency"
    | "timeout"
    | "retry"
    | "from"
    | "interceptors"
  > {
  /** Schema of the events, for a topic given by its name. */
  readonly input?: AnySchema;
}

/**
 * Serves calls, handles events, and can call and publish itself. You can create its clients before it starts, but a
 * call or a publication before the start fails with `failed_precondition`.
 */
export interface Service extends Mesh {
  /** Serves a decorated class or an instance of one. */
  handle(service: object): this;
  /** Serves a definition with an object that has its members. */
  handle<T, I = T>(definition: ImplementedBy<T, I>, implementation: NoInfer<I> & object): this;
  /** Handles the events of a topic with a schema. */
  subscribe<S extends StandardSchemaV1, Tombstones extends boolean = false>(
    topic: Topic<S>,
    handler: (
      event: OrTombstone<S extends StandardSchemaV1<unknown, infer O> ? O : never, Tombstones>,
      context: Context,
    ) => unknown,
    options?: SubscribeToOptions & RecordOptions<Tombstones>,
  ): this;
  /** Handles the bodies of the events of a topic as bytes. */
  subscribe<Tombstones extends boolean = false>(
    topic: string,
    handler: (body: OrTombstone<Uint8Array, Tombstones>, context: Context) => unknown,
    options: SubscribeToOptions & RecordOptions<Tombstones> & {
      readonly raw: true;
      readonly input?: undefined;
    },
  ): this;
  /** Handles the events of a topic. */
  subscribe(
    topic: string,
    handler: (event: unknown, context: Context) => unknown,
    options?: SubscribeToOptions & RecordOptions,
  ): this;
  /** Address of the port that the option `publicAddress` opens, `host:port`; `undefined` if it is not open. */
  readonly publicAddress: string | undefined;
  /**
   * Serves your own routes on the same port, after muon's. Pass a function, which receives a Hono application when the
   * service starts, or a complete application (anything with a `fetch` like Hono's).
   *
   * @example
   * ```ts
   * service.app((app) => app.get("/hello/:name", (c) => c.text(`Hello ${c.req.param("name")}`)));
   * ```
   */
  app(routes: Routes): this;
  /**
   * Listens, registers and accepts calls. Resolves when other processes can find the service. If the start fails,
   * everything that was opened is closed again.
   *
   * @throws {TypeError | RangeError} If an option, variable or definition is wrong.
   * @throws {MuonError} `unavailable` if the registry does not accept it; `canceled` if the service is stopped
   * meanwhile.
   */
  start(): Promise<void>;
  /**
   * Graceful shutdown: deregisters, waits up to `stopTimeout` for calls in progress, and closes. Cancels a start that
   * is in progress. Does nothing if the service was never started or has already stopped.
   *
   * @throws The errors of hooks, after everything is closed.
   */
  stop(): Promise<void>;
  /**
   * Reads the command line, calls `action` and starts the service. Resolves when the service was stopped by SIGINT,
   * SIGTERM or {@link Service.stop}. A second signal ends the process immediately. After the first, the process ends at
   * most 3 seconds after the service has stopped, even if something keeps it alive.
   */
  run(): Promise<void>;
  /**
   * Returns the response of `/metrics`, for a service without a port, or to serve it behind authentication.
   *
   * @throws {MuonError} `failed_precondition` if the service is not running.
   */
  metrics(): Promise<string>;
  /** Address that other processes call, `host:port`; `undefined` if the service is not running. */
  readonly address: string | undefined;
  /**
   * As {@link Mesh.deadLetters}, from the start on. You can still read them in `afterStop`, including those that no
   * other process took over.
   *
   * @throws {MuonError} `failed_precondition` before the start; `unimplemented` if neither the broker nor an outbox keeps any.
   */
  readonly deadLetters: DeadLetters;
  /**
   * As {@link Mesh.queue}.
   *
   * @throws {MuonError} `failed_precondition` if the service is not running.
   */
  queue(topic: string | Pick<Topic, "name">, name: string): Queue;
}

/** What the server in front of a {@link FetchHandler} knows about a request. */
export interface FetchOptions {
  /**
   * The client's IP address, with or without a port. It becomes `ctx.peer.address`, and rate limits count by it.
   *
   * @default {none, so `rate` and `clientAddressOf` refuse the request, unless `trustedProxies` gives its address}
   */
  readonly clientAddress?: string | undefined;
}

/** Serves a service inside another server. `fetchHandler` creates it. */
export interface FetchHandler {
  /** Responds as the public port would. Before the start, and from the stop on, the response is 503. */
  (request: Request, options?: FetchOptions): Promise<Response>;
  /**
   * Resolves when the service has no work of `waitUntil` and of detached contexts left, whichever request has begun it.
   * Await it after the response if the platform freezes the process. It never rejects.
   */
  idle(): Promise<void>;
}
