/**
 * Runs the protocol muon.v1 over any connection that carries messages in order.
 *
 * @module
 */

import { messageOf, MuonError } from "../../base/model/errors.ts";
import { limitsOf } from "../../base/model/policy.ts";
import { ConnectionFactory, ServerConnections } from "../muon_v1/connections.ts";
import { SLACK, WIRE } from "../muon_v1/limits.ts";
import type { TransportContext } from "../requests/requests.ts";
import { speaksOf } from "../internal/speaks.ts";
import type { Transport } from "../transport.ts";
import { SocketAdapter } from "./adapter.ts";
import type { SocketTransport } from "./socket_transport.ts";

/** Default of {@link SocketTransport.maxMessage}, in bytes. */
const DEFAULT_MAX_MESSAGE = 1_048_576;

/**
 * Creates a transport from a function that connects and a function that listens. muon runs its protocol muon.v1 over
 * the connections: many calls and streams share one connection, with flow control, cancellation and checks that the
 * peer is alive.
 *
 * @throws {RangeError} If `maxMessage` is too small for the metadata that this process accepts.
 *
 * @example
 * ```ts
 * export default definePlugin({
 *   kind: "transport",
 *   name: "acme",
 *   create: (context) =>
 *     transportOverSockets({
 *       name: "acme",
 *       dial: (node, { signal }) => acme.connect(node.address, signal),
 *       listen: (accept) => acme.listen(accept),
 *     }, context),
 * });
 * ```
 */
export function transportOverSockets(
  transport: SocketTransport,
  context: TransportContext,
): Transport & AsyncDisposable {
  const { name, maxMessage = DEFAULT_MAX_MESSAGE } = transport;
  const { system } = context;
  const limits = limitsOf(context.limits);
  // Leave space for a full batch in addition to one frame. A batch is sent once it has `batchBytes`, and the frame that
  // fills it may exceed that size.
  const fragmentSize = maxMessage - WIRE.batchBytes - limits.maxMetadata - SLACK;
  if (!Number.isSafeInteger(maxMessage) || fragmentSize < WIRE.slice) {
    const minimumMessageLimit = maxMessage - fragmentSize + WIRE.slice;
    throw new RangeError(
      `maxMessage of the transport "${name}" must be a whole number from ${minimumMessageLimit}: current value is ${maxMessage}`,
    );
  }
  const connectionFactory = new ConnectionFactory({ system, limits, wire: { fragment: fragmentSize } });
  return {
    name,
    speaks: (node) => transport.speaks?.(node) ?? speaksOf(node, name),
    async dial(node, { signal, accept, extra } = {}) {
      signal?.throwIfAborted();
      const { address } = node;
      try {
        const socket = new SocketAdapter(await transport.dial(node, { signal }));
        return connectionFactory.dialled(socket, { peer: { address }, accept, extra });
      } catch (cause) {
        if (signal?.aborted) throw signal.reason;
        if (cause instanceof MuonError) throw cause;
        throw new MuonError("unavailable", `Cannot connect to ${address}: ${messageOf(cause)}`, {
          id: "muon.transport",
          notProcessed: true,
          where: { node: node.id, address },
          cause,
        });
      }
    },
    ...(transport.listen === undefined ? {} : {
      async listen(accept) {
        const serverConnections = new ServerConnections(connectionFactory, {
          accept,
          onConnection: undefined,
        });
        const listener = await transport.listen!((socket, peer = { address: name }) =>
          serverConnections.add(new SocketAdapter(socket), peer)
        );
        return {
          address: listener.address,
          drain: (signal) => serverConnections.drain(signal),
          async [Symbol.asyncDispose]() {
            await Promise.all([listener.close(), serverConnections[Symbol.asyncDispose]()]);
          },
        };
      },
    }),
    async [Symbol.asyncDispose]() {
      await transport.close?.();
    },
  };
}
