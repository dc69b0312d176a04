/**
 * The `nats` transport: it carries the muon.v1 protocol over the subjects of a NATS server. Services need no open port,
 * and callers need no network route to them.
 *
 * @module
 */

import type { Msg, Subscription } from "@nats-io/transport-node";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { connectNats, type Nats } from "../client/nats.ts";
import type { TransportContext } from "../../../runtime/transport/requests/requests.ts";
import type { TransportSocket } from "../../../runtime/transport/sockets/socket_transport.ts";
import { transportOverSockets } from "../../../runtime/transport/sockets/sockets.ts";
import type { Transport } from "../../../runtime/transport/transport.ts";

/** How long a node may take to accept a connection, in ms. */
const ACCEPT_TIMEOUT = 5_000;
/** After sending this many bytes, a socket waits until the server has received them. */
const FLUSH_THRESHOLD_BYTES = 1_048_576;

/**
 * Creates a transport over a NATS server. A node's address is a subject. A connection between two processes uses two
 * more subjects, one for each direction.
 *
 * @param nats The NATS connection. The transport disposes it.
 *
 * @example The module's default export opens the connection, and calls this function.
 * ```ts
 * import nats from "@muon/muon/transport/nats";
 *
 * await using mesh = await connect({ transport: nats({ address: "10.0.0.2:4222" }) });
 * ```
 */
export function createNatsTransport(nats: Nats, context: TransportContext): Transport & AsyncDisposable {
  return transportOverSockets({
    name: "nats",
    maxMessage: Math.min(nats.connection.info?.max_payload ?? Infinity, 1_048_576),
    async dial({ address }, { signal }) {
      const inbox = new Inbox(nats);
      try {
        // The reply subject of the response is the subject on which the node listens for this connection.
        const acceptReply = await untilAborted(
          nats.connection.request(address, utf8(inbox.subject), { timeout: ACCEPT_TIMEOUT }),
          signal,
        );
        return inbox.connect(acceptReply.reply!);
      } catch (error) {
        inbox.close();
        throw error;
      }
    },
    async listen(accept) {
      const address = `muon.calls.${nats.createInbox().split(".").at(-1)}`;
      const subscription = nats.connection.subscribe(address, {
        callback(error, call) {
          if (error !== null) return;
          const inbox = new Inbox(nats);
          accept(inbox.connect(text(call.data)));
          call.respond(undefined, { reply: inbox.subject });
        },
      });
      await nats.connection.flush();
      return { address, close: () => subscription.unsubscribe() };
    },
    close: () => nats[Symbol.asyncDispose](),
  }, context);
}

/** The subject on which one side of a connection receives its messages. */
class Inbox {
  readonly subject: string;
  readonly #nats: Nats;
  readonly #subscription: Subscription;
  readonly #removeDisconnectListener: () => void;
  #isConnectionLost = false;

  constructor(nats: Nats) {
    this.#nats = nats;
    this.subject = nats.createInbox();
    this.#subscription = nats.connection.subscribe(this.subject);
    // Close the connection when NATS disconnects, because messages in transit are lost and muon.v1 needs every message.
    this.#removeDisconnectListener = nats.onDisconnect(() => {
      this.#isConnectionLost = true;
      this.close();
    });
  }

  /** Returns a socket that receives on this inbox and sends to the subject `peer`. */
  connect(peer: string): TransportSocket {
    const { connection } = this.#nats;
    let unflushedBytes = 0;
    return {
      messages: this.#messages(),
      send: (message) => {
        if (this.#isConnectionLost) throw new Error("the connection to NATS was lost");
        // Set a reply subject, so that the server reports when the message has no receiver.
        connection.publish(peer, message, { reply: this.subject });
        unflushedBytes += message.length;
        if (unflushedBytes < FLUSH_THRESHOLD_BYTES) return;
        unflushedBytes = 0;
        return connection.flush();
      },
      close: () => {
        if (!this.#isConnectionLost) connection.publish(peer);
        this.close();
      },
    };
  }

  close(): void {
    this.#removeDisconnectListener();
    this.#subscription.unsubscribe();
  }

  async *#messages(): AsyncGenerator<Uint8Array, void> {
    for await (const message of this.#subscription) {
      if (message.data.length > 0) yield message.data;
      else if (isNoRespondersStatus(message)) throw new Error("the process does not listen any more");
      else return; // An empty message means that the peer has closed the connection.
    }
    if (this.#isConnectionLost) throw new Error("the connection to NATS was lost");
  }
}

/** Whether a message is the server's report that a sent message had no receiver. */
function isNoRespondersStatus({ headers }: Msg): boolean {
  return headers?.code === 503;
}

/** The plugin for `--transport nats`. The address is that of the NATS server. */
export default definePlugin({
  kind: "transport",
  name: "nats",
  create: async (context) => {
    const { address, system: { clock, platform }, log, tls } = context;
    return createNatsTransport(await connectNats({ address, clock, log, tls, platform }), context);
  },
}) as Plugin<"transport", Record<never, never>>;
