/**
 * The `rabbitmq` transport: muon.v1 over the queues of a RabbitMQ server. Services need no port, and callers no route to
 * them.
 *
 * @module
 */

import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { type Clock, sleep, waitAtMost } from "../../../runtime/system/clock.ts";
import { uuid } from "../../../runtime/system/entropy.ts";
import type {
  SocketListener,
  SocketTransport,
  TransportSocket,
} from "../../../runtime/transport/sockets/socket_transport.ts";
import { transportOverSockets } from "../../../runtime/transport/sockets/sockets.ts";
import {
  closeChannel,
  connectRabbitMq,
  parseRabbitMqAddress,
  type RabbitMq,
  RECONNECT,
} from "../client/rabbitmq.ts";
import { consumeExclusive, Switchboard } from "./switchboard.ts";

/** What the transport needs. */
interface Context {
  readonly rabbit: RabbitMq;
  readonly clock: Clock;
  /** Returns a new name for a queue of a kind. */
  readonly newQueue: (kind: string) => string;
}

function rabbitSockets(context: Context): SocketTransport {
  const { rabbit, clock, newQueue } = context;
  let current: Promise<Switchboard> | undefined;
  // A new queue after each loss: the server then returns what peers send to the old one, which ends their sockets.
  const switchboard = (): Promise<Switchboard> =>
    current ??= Switchboard.open(rabbit, {
      queue: newQueue("replies"),
      clock,
      lost: () => current = undefined,
    })
      .catch((error) => {
        current = undefined;
        throw rabbit.error("create a queue for replies", error);
      });
  return {
    name: "rabbitmq",
    dial: async ({ address }, { signal }) => await (await switchboard()).dial(address, signal),
    listen: (accept) => listen({ ...context, switchboard }, accept),
    close: () => rabbit[Symbol.asyncDispose](),
  };
}

/** Takes requests for connections from a queue. It keeps its name after a loss, as that is the node's address. */
async function listen(
  { rabbit, clock, newQueue, switchboard }: Context & { readonly switchboard: () => Promise<Switchboard> },
  accept: (socket: TransportSocket) => void,
): Promise<SocketListener> {
  const address = newQueue("calls");
  let closed = false;
  const open = async (): Promise<() => Promise<void>> => {
    await switchboard();
    const channel = await consumeExclusive(
      rabbit,
      address,
      ({ properties: { type, replyTo, correlationId } }) => {
        if (type !== "open" || !replyTo || !correlationId) return;
        switchboard().then((board) => closed || accept(board.accept(replyTo, correlationId)), () => {});
      },
    );
    channel.once("close", () => listening = reopen());
    return () => closeChannel(channel);
  };
  // The server keeps the old queue until it notices that its connection is gone.
  const reopen = async (): Promise<(() => Promise<void>) | undefined> => {
    for (; !closed; await sleep(clock, RECONNECT)) {
      const stop = await open().catch((): undefined => undefined);
      if (stop !== undefined) return stop;
    }
  };
  let listening: ReturnType<typeof reopen> = open();
  await listening.catch((error) => {
    throw rabbit.error(`create the queue "${address}"`, error);
  });
  return {
    address,
    async close() {
      closed = true;
      // A server that is silent must not hold up the end of the service.
      const stopped = listening.then((stop) => stop?.());
      await waitAtMost(clock, 1_000, stopped);
    },
  };
}

/** The plugin for `--transport rabbitmq`. The address is that of the RabbitMQ server. */
export default definePlugin({
  kind: "transport",
  name: "rabbitmq",
  async create(context) {
    const { address, namespace, system: { clock, entropy }, log, tls } = context;
    const rabbit = await connectRabbitMq({ address: parseRabbitMqAddress(address), clock, log, tls });
    const prefix = namespace === undefined ? "muon" : `muon.ns.${namespace}.muon`;
    const newQueue = (kind: string): string => `${prefix}.${kind}.${uuid(entropy)}`;
    return transportOverSockets(rabbitSockets({ rabbit, clock, newQueue }), context);
  },
}) as Plugin<"transport", Record<never, never>>;
