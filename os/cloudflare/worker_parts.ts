/**
 * The result of `cloudflare`, and what that result gives to `withAdmin`.
 *
 * @module
 */

import type { Edge } from "../../edge.ts";
import type { EdgeCore } from "../../runtime/edge/core.ts";
import type { EdgeEnvironment, HostedOptions } from "../../runtime/edge/options.ts";
import type { WaitUntil } from "../../runtime/edge/visit.ts";
import type { MuonObjectClass, ObjectHost } from "./object.ts";

/** A Worker: its default export, with the other two exports as properties. */
export interface CloudflareWorker extends Edge {
  /** Runs the handlers of `@Subscribe` for a batch of the Worker's queue. */
  queue(batch: unknown, environment: unknown, context: unknown): Promise<void>;
  /** The entry point for service bindings, at which all methods are open. Export it under this name. */
  readonly internal: Pick<Edge, "fetch">;
  /** The class of the Durable Objects. Export it under this name. */
  readonly MuonObject: MuonObjectClass;
}

/** The key of the {@link WorkerParts}. */
export const WORKER_PARTS: unique symbol = Symbol("worker parts");

/** The inside of a Worker. */
export interface WorkerParts {
  /** What its Durable Objects need. */
  readonly objectHost: ObjectHost;
  /** Returns its options for an environment. */
  options(environment: EdgeEnvironment): HostedOptions;
  /** Starts its services for an invocation. */
  enter(
    environment: unknown,
    context: unknown,
  ): Promise<{ readonly core: EdgeCore; readonly waitUntil: WaitUntil }>;
}
