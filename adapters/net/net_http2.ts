/**
 * HTTP/2 on the net host. The HTTP/2 code is loaded only when the first HTTP/2 connection arrives.
 *
 * @module
 */

import type { Socket } from "node:net";
import type { Http2Server, Http2ServerOptions } from "../../runtime/base/http/http2/server.ts";
import type { Peer } from "../../runtime/base/http/host.ts";
import { plainBytes } from "../../runtime/base/util/bytes.ts";
import { endOfTurn } from "../machine/event_loop.ts";
import type { RunInContext } from "../../runtime/base/system/platform.ts";

/** Passes sockets to an {@link Http2Server}. */
export class NetHttp2 {
  readonly #options: Http2ServerOptions;
  #server: Http2Server | undefined;
  #isGoingAway = false;

  constructor(options: Omit<Http2ServerOptions, "platform">, captureContext: () => RunInContext) {
    this.#options = { ...options, platform: { endOfTurn, captureContext } };
  }

  /** Serves a connection. `first` holds the bytes that were already read from its socket. */
  async accept(socket: Socket, peer: Peer, first: Uint8Array): Promise<void> {
    socket.pause();
    try {
      const { Http2Server } = await import("../../runtime/base/http/http2/server.ts");
      const { NetSocket } = await import("./byte_socket.ts");
      if (this.#server === undefined) {
        this.#server = new Http2Server(this.#options);
        if (this.#isGoingAway) void this.#server.goAway();
      }
      if (socket.readable) return this.#server.accept(new NetSocket(socket), peer, plainBytes(first));
    } catch (error) {
      this.#options.report("cannot serve an HTTP/2 connection", error);
    }
    socket.destroy();
  }

  /** Calls {@link Http2Server.goAway} on the server, or does so as soon as the server is created. */
  async goAway(): Promise<void> {
    this.#isGoingAway = true;
    await this.#server?.goAway();
  }
}
