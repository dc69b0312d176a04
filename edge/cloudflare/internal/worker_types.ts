/**
 * The type of the Worker that `cloudflare` returns, and the internals that `withAdmin` reads from it.
 *
 * @module
 */

import type { Edge } from "../../mod.ts";
import type { EdgeCore } from "../../core/core.ts";
import type { EdgeEnvironment, HostedOptions } from "../../core/options.ts";
import type { WaitUntil } from "../../core/invocation.ts";
import type { DurableObjectHost, MuonObjectClass } from "./durable_object.ts";

/** A Cloudflare Worker. Use it as the default export, and also export its properties `internal` and `MuonObject`. */
export interface CloudflareWorker extends Edge {
  /** Runs the handlers of `@Subscribe` for a batch of the Worker's queue. */
  queue(batch: unknown, environment: unknown, context: unknown): Promise<void>;
  /** The entry point for service bindings, through which all methods can be called. Export it under this name. */
  readonly internal: Pick<Edge, "fetch">;
  /** The class of the Durable Objects. Export it under this name. */
  readonly MuonObject: MuonObjectClass;
}

/**
 * The property key under which a Worker holds its {@link WorkerInternals}. It is a symbol, because workerd lets a service
 * binding reach the named members of a Worker's default export.
 */
export const WORKER_INTERNALS: unique symbol = Symbol("worker parts");

/** The internals of a Worker that `withAdmin` uses. */
export interface WorkerInternals {
  /** What the Worker's Durable Objects need from it. */
  readonly objectHost: DurableObjectHost;
  /** Returns the Worker's options for an environment. */
  options(environment: EdgeEnvironment): HostedOptions;
  /** Starts the Worker's services for an invocation, unless they are already running. */
  startInvocation(
    environment: unknown,
    context: unknown,
  ): Promise<{ readonly core: EdgeCore; readonly waitUntil: WaitUntil }>;
}
