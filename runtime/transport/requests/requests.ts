/**
 * The simplest way to write a transport: as a function that takes a request and returns a promise of the response.
 *
 * @module
 */

import { type Limits, limitsOf } from "../../base/model/policy.ts";
import type { System } from "../../base/system/platform.ts";
import { speaksOf } from "../internal/speaks.ts";
import type { Transport } from "../transport.ts";
import { RequestConnection } from "./connection.ts";
import type { RequestTransport } from "./request_transport.ts";
import { RequestServer } from "./server.ts";

/** Options of {@link transportOverRequests}. The context that a plugin's `create` receives has these members. */
export interface TransportContext {
  /** The clock and the platform. */
  readonly system: System;
  /** Largest messages and metadata that this process accepts. @default {LIMITS} */
  readonly limits?: Partial<Limits>;
}

/**
 * Creates a transport from a function that sends requests and a function that listens for them. muon adds timeouts,
 * cancellation, limits, retries and a graceful shutdown.
 *
 * @example
 * ```ts
 * export default definePlugin({
 *   kind: "transport",
 *   name: "acme",
 *   create: (context) =>
 *     transportOverRequests({
 *       name: "acme",
 *       send: (request, node) => acme.request(node.address, request),
 *       listen: (handle) => acme.serve(handle),
 *     }, context),
 * });
 * ```
 */
export function transportOverRequests(
  transport: RequestTransport,
  context: TransportContext,
): Transport & AsyncDisposable {
  const { name } = transport;
  const { clock } = context.system;
  const limits = limitsOf(context.limits);
  return {
    name,
    speaks: (node) => transport.speaks?.(node) ?? speaksOf(node, name),
    // deno-lint-ignore require-await -- an aborted signal is a rejection
    async dial(node, { signal } = {}) {
      signal?.throwIfAborted();
      return new RequestConnection({ transport, node, clock, limits });
    },
    ...(transport.listen === undefined ? {} : {
      async listen(accept) {
        const server = new RequestServer({ name, clock, limits, accept });
        const listener = await transport.listen!((request, peer) => server.handle(request, peer));
        return server.listener(listener);
      },
    }),
    async [Symbol.asyncDispose]() {
      await transport.close?.();
    },
  };
}
