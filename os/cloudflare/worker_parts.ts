/**
 * What the result of `cloudflare` gives to `withAdmin`.
 *
 * @module
 */

import type { EdgeCore } from "../../runtime/edge/core.ts";
import type { EdgeEnvironment, HostedOptions } from "../../runtime/edge/options.ts";
import type { WaitUntil } from "../../runtime/edge/visit.ts";
import type { ObjectHost } from "./object.ts";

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
