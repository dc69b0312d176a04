/**
 * The `rabbitmq` transport: it carries the muon.v1 protocol over the queues of a RabbitMQ server. Services need no open
 * port, and callers need no network route to them.
 *
 * @module
 */

import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { type Clock, sleep, waitAtMost } from "../../../runtime/base/system/clock.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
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
  RABBITMQ_RECONNECT_DELAY,
} from "../client/rabbitmq.ts";
import { consumeExclusive, QueueMultiplexer } from "./multiplexer.ts";

/** The dependencies of the transport. */
interface TransportDependencies {
  readonly rabbit: RabbitMq;
  readonly clock: Clock;
  /** Returns a new, unique name for a queue of the given kind. */
  readonly newQueue: (queueKind: string) => string;
}

function createRabbitSockets(context: TransportDependencies): SocketTransport {
  const { rabbit, clock, newQueue: newQueueName } = context;
  let currentMultiplexer: Promise<QueueMultiplexer> | undefined;
  // Use a new reply queue after each lost connection. The server then returns the messages that peers send to the old
  // queue, which closes their sockets.
  const getMultiplexer = (): Promise<QueueMultiplexer> =>
    currentMultiplexer ??= QueueMultiplexer.open(rabbit, {
      queue: newQueueName("replies"),
      clock,
      lost: () => currentMultiplexer = undefined,
    })
      .catch((error) => {
        currentMultiplexer = undefined;
        throw rabbit.error("create a queue for replies", error);
      });
  return {
    name: "rabbitmq",
    dial: async ({ address }, { signal }) => await (await getMultiplexer()).dial(address, signal),
    listen: (accept) => listen({ ...context, switchboard: getMultiplexer }, accept),
    close: () => rabbit[Symbol.asyncDispose](),
  };
}

/**
 * Accepts connection requests from a queue. The queue keeps its name after a lost connection, because that name is the
 * node's address.
 */
async function listen(
  { rabbit, clock, newQueue: newQueueName, switchboard: getMultiplexer }: TransportDependencies & {
    readonly switchboard: () => Promise<QueueMultiplexer>;
  },
  accept: (socket: TransportSocket) => void,
): Promise<SocketListener> {
  const address = newQueueName("calls");
  let isClosed = false;
  const startListening = async (): Promise<() => Promise<void>> => {
    await getMultiplexer();
    const channel = await consumeExclusive(
      rabbit,
      address,
      ({ properties: { type, replyTo, correlationId } }) => {
        if (type !== "open" || !replyTo || !correlationId) return;
        getMultiplexer().then(
          (multiplexer) => isClosed || accept(multiplexer.accept(replyTo, correlationId)),
          () => {},
        );
      },
    );
    channel.once("close", () => listenerPromise = restartListening());
    return () => closeChannel(channel);
  };
  // Retry until the queue can be created again, because the server keeps the old queue until it notices that the old
  // connection is gone.
  const restartListening = async (): Promise<(() => Promise<void>) | undefined> => {
    for (; !isClosed; await sleep(clock, RABBITMQ_RECONNECT_DELAY)) {
      const stop = await startListening().catch((): undefined => undefined);
      if (stop !== undefined) return stop;
    }
  };
  let listenerPromise: ReturnType<typeof restartListening> = startListening();
  await listenerPromise.catch((error) => {
    throw rabbit.error(`create the queue "${address}"`, error);
  });
  return {
    address,
    async close() {
      isClosed = true;
      // Wait only briefly, because an unresponsive server must not delay the shutdown of the service.
      const whenStopped = listenerPromise.then((stop) => stop?.());
      await waitAtMost(clock, 1_000, whenStopped);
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
    const newQueueName = (kind: string): string => `${prefix}.${kind}.${uuid(entropy)}`;
    return transportOverSockets(createRabbitSockets({ rabbit, clock, newQueue: newQueueName }), context);
  },
}) as Plugin<"transport", Record<never, never>>;
