/**
 * Helpers that the servers and the clients of the OS's services share.
 *
 * @module
 */

import type { Client } from "../../runtime/base/model/call.ts";
import type { Context } from "../../runtime/base/model/context.ts";
import {
  type EndpointDefinition,
  handlerOf,
  pascalCase,
  type ServiceDefinition,
} from "../../runtime/base/model/definition.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type {
  AnyResource,
  BuiltInResource,
  Resource,
  ResourceContext,
} from "../../runtime/base/model/resource.ts";
import { allowInOs } from "../auth/allow.ts";
import { osCredentials } from "../auth/credentials.ts";

/**
 * Defines a service that `allow()` protects.
 *
 * @param service `endpoints` are keyed by method name. By default, each endpoint is unary and read-only, and has the
 *   name `Handler.Member`.
 */
export function defineService<T>(name: string, { handler = handlerOf(name), uses, endpoints }: {
  readonly handler?: string;
  readonly uses?: readonly AnyResource[];
  readonly endpoints: { readonly [K in keyof T]: Partial<EndpointDefinition> };
}): ServiceDefinition<T> {
  return {
    name,
    version: "1.0.0",
    handler,
    metadata: {},
    forward: [],
    interceptors: [allowInOs],
    ...(uses === undefined ? {} : { uses }),
    endpoints: Object.entries<Partial<EndpointDefinition>>(endpoints).map((
      [member, { readOnly = true, ...rest }],
    ) => ({
      name: `${handler}.${pascalCase(member)}`,
      member,
      kind: "unary",
      idempotent: readOnly,
      readOnly,
      ...rest,
    })),
    subscriptions: [],
  };
}

/** Returns a client that calls a service of the OS with the credentials of this process. */
export function clientOf<T>({ caller, use }: ResourceContext, definition: ServiceDefinition<T>): Client<T> {
  return caller.client(definition, { credentials: use(osCredentials) });
}

/**
 * Serves an endless stream. When the service stops, the stream fails with `unavailable`, so that the stop does not wait
 * for the stream, and the caller knows that it is incomplete.
 */
export async function* untilStopped<T>(
  ctx: Context,
  open: (signal: AbortSignal) => AsyncIterable<T>,
): AsyncGenerator<T, void> {
  yield* open(AbortSignal.any([ctx.signal, ctx.stopping]));
  if (ctx.stopping.aborted) {
    throw new MuonError("unavailable", `This node of ${ctx.service} is stopping: call again`);
  }
}

/**
 * Reads a stream from a service. Aborting the signal ends the iteration without an error, as it does in the in-process
 * implementations.
 */
export async function* untilCanceled<T>(
  signal: AbortSignal | undefined,
  open: (options: { readonly signal?: AbortSignal }) => AsyncIterable<T>,
): AsyncGenerator<T, void> {
  try {
    yield* open(signal === undefined ? {} : { signal });
  } catch (error) {
    if (signal?.aborted !== true) throw error;
  }
}

/** Returns a resource for `uses` that runs `work` in the background until the service stops. */
export function backgroundResource(
  name: string,
  work: (context: ResourceContext, signal: AbortSignal) => Promise<void>,
): Resource<AbortController> & BuiltInResource {
  return {
    name,
    isBuiltIn: true,
    open(context) {
      const closeController = new AbortController();
      work(context, closeController.signal).catch((error) =>
        context.log.error("background work has ended", { resource: name, error })
      );
      return closeController;
    },
    close: (closing) => closing.abort(),
  };
}

const REMOTE_PARTS = ["event", "log", "monitor", "router", "trace"] as const;

/**
 * Whether this process calls the service of an OS part, such as `muon.trace`, instead of doing the work itself. The
 * setting `os_services` lists these parts: `MUON_OS_SERVICES=trace,log`, or `all`.
 *
 * @throws {TypeError} If the setting lists an unknown part.
 */
export function usesService({ setting }: ResourceContext, part: typeof REMOTE_PARTS[number]): boolean {
  const listedNames = setting("os_services", "").split(/[\s,]+/).filter((name) => name !== "");
  const unknownName = listedNames.find((name) =>
    name !== "all" && !REMOTE_PARTS.some((remotePart) => remotePart === name)
  );
  if (unknownName === undefined) return listedNames.includes(part) || listedNames.includes("all");
  throw new TypeError(
    `The setting os_services must be "all" or a list of ${REMOTE_PARTS.join(", ")}: it has "${unknownName}"`,
  );
}
