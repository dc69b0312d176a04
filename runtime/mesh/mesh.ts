/**
 * The interface `Mesh`, which calls services and publishes events.
 *
 * @module
 */

import type { DeadLetters } from "../broker/broker.ts";
import type { Caller, Topic } from "../base/model/context.ts";
import type { Registry } from "../registry/registry.ts";
import type { Queue } from "./queue.ts";

/**
 * Calls services and publishes events. Disposing the mesh ends the calls in progress and closes its connections.
 *
 * @example
 * ```ts
 * await using mesh = await connect();
 * const greeter = mesh.client<Greeter>("greeter");
 * ```
 */
export interface Mesh extends Caller, AsyncDisposable {
  /** The registry in use. */
  readonly registry: Registry;
  /**
   * The events that no handler could process. You can read them, delete them, and deliver them again. With the broker
   * `sqlite`, these are the dead letters of all processes. With `http` and `memory`, they are only the dead letters of
   * this process.
   *
   * @throws {MuonError} `unimplemented`, if the broker does not store dead letters.
   *
   * @example
   * ```ts
   * for await (const letter of mesh.deadLetters) await mesh.deadLetters.redrive(letter);
   * ```
   */
  readonly deadLetters: DeadLetters;
  /**
   * Returns the handle with which an operator pauses, lists and purges a queue of a topic.
   *
   * @example
   * ```ts
   * await mesh.queue("order.placed", "mailer").pause();
   * ```
   */
  queue(topic: string | Pick<Topic, "name">, name: string): Queue;
  /**
   * Returns metrics of the calls and events that this process sends, in Prometheus' text format. Use it to serve
   * `/metrics` in a program that is not a service.
   *
   * @example
   * ```ts
   * app.get("/metrics", async (c) => c.text(await mesh.metrics()));
   * ```
   */
  metrics(): Promise<string>;
}
