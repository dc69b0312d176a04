/**
 * The `nats` transport: muon.v1 over the subjects of a NATS server. Services need no port, and callers no route to them.
 *
 * @module
 */

import type { Msg, Subscription } from "@nats-io/transport-node";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import { text, utf8 } from "../../../runtime/util/bytes.ts";
import { connectNats, type Nats } from "../client/nats.ts";
import type { TransportContext } from "../../../runtime/transport/requests/requests.ts";
import type { TransportSocket } from "../../../runtime/transport/sockets/socket_transport.ts";
import { transportOverSockets } from "../../../runtime/transport/sockets/sockets.ts";
import type { Transport } from "../../../runtime/transport/transport.ts";

/** How long a node may take to accept a connection, in ms. */
const ACCEPT = 5_000;
/** After so many bytes, a socket waits until the server has them. */
const AHEAD = 1_048_576;

/**
 * Creates a transport over a NATS server. A node's address is a subject. Two processes that call each other use two more,
 * one for each direction.
 *
 * @param nats The connection. The transport disposes it.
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
        // The response's own reply subject is where the node listens.
        const accepted = await untilAborted(
          nats.connection.request(address, utf8(inbox.subject), { timeout: ACCEPT }),
          signal,
        );
        return inbox.connect(accepted.reply!);
      } catch (error) {
        inbox.close();
        throw error;
      }
    },
    async listen(accept) {
      const address = `muon.calls.${nats.createInbox().split(".").at(-1)}`;
      const listening = nats.connection.subscribe(address, {
        callback(error, call) {
          if (error !== null) return;
          const inbox = new Inbox(nats);
          accept(inbox.connect(text(call.data)));
          call.respond(undefined, { reply: inbox.subject });
        },
      });
      await nats.connection.flush();
      return { address, close: () => listening.unsubscribe() };
    },
    close: () => nats[Symbol.asyncDispose](),
  }, context);
}

/** A subject on which one side of a connection receives. */
class Inbox {
  readonly subject: string;
  readonly #nats: Nats;
  readonly #subscription: Subscription;
  readonly #forget: () => void;
  #lost = false;

  constructor(nats: Nats) {
    this.#nats = nats;
    this.subject = nats.createInbox();
    this.#subscription = nats.connection.subscribe(this.subject);
    // Messages that were on their way are gone, and muon.v1 needs all of them.
    this.#forget = nats.onDisconnect(() => {
      this.#lost = true;
      this.close();
    });
  }

  /** Returns the connection to the side that receives on `peer`. */
  connect(peer: string): TransportSocket {
    const { connection } = this.#nats;
    let sent = 0;
    return {
      messages: this.#messages(),
      send: (message) => {
        if (this.#lost) throw new Error("the connection to NATS was lost");
        // With a reply subject, the server reports when nobody receives the message.
        connection.publish(peer, message, { reply: this.subject });
        sent += message.length;
        if (sent < AHEAD) return;
        sent = 0;
        return connection.flush();
      },
      close: () => {
        if (!this.#lost) connection.publish(peer);
        this.close();
      },
    };
  }

  close(): void {
    this.#forget();
    this.#subscription.unsubscribe();
  }

  async *#messages(): AsyncGenerator<Uint8Array, void> {
    for await (const message of this.#subscription) {
      if (message.data.length > 0) yield message.data;
      else if (isGone(message)) throw new Error("the process does not listen any more");
      else return; // The other side has closed the connection.
    }
    if (this.#lost) throw new Error("the connection to NATS was lost");
  }
}

/** Whether the server reports that nobody receives a message. */
function isGone({ headers }: Msg): boolean {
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
