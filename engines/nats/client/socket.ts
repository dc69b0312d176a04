/**
 * The WebSocket that the package `@nats-io/nats-core` uses. That of the runtime would take no certificates, and would wait
 * for a silent server when it closes.
 *
 * @module
 */

import { messageOf } from "../../../runtime/model/errors.ts";
import type { MessageSocket } from "../../../runtime/system/host.ts";
import type { DialTlsOptions, Platform } from "../../../runtime/system/platform.ts";

/** A server may send all that waits for a client as one message, by default up to 64 MiB. */
const MAX_MESSAGE = 2 ** 27;

/** Options of {@link NatsSocket}. */
export interface NatsSocketOptions {
  /** Opens WebSockets. */
  readonly platform: Pick<Platform, "dialWebSocket">;
  /** Certificates for `wss:`. */
  readonly tls: DialTlsOptions | undefined;
}

/** What the package uses of the standard's `WebSocket`. It connects at once. */
export class NatsSocket {
  /** The package would wait until it is 0 before it closes a socket. Connections are flushed before that. */
  readonly bufferedAmount = 0;
  onmessage: ((event: { readonly data: Uint8Array }) => void) | null = null;
  onerror: ((event: { readonly message: string }) => void) | null = null;
  onclose: ((event: { readonly wasClean: boolean; readonly reason: string }) => void) | null = null;
  readonly #closed = new AbortController();
  #socket: MessageSocket | undefined;
  #greeted = false;

  constructor(url: string, { platform, tls }: NatsSocketOptions) {
    const { signal } = this.#closed;
    platform.dialWebSocket(url, { protocol: "", maxMessage: MAX_MESSAGE, tls, signal }).then((socket) => {
      if (signal.aborted) return socket.terminate();
      this.#socket = socket;
      socket.listen({
        message: (data) => {
          this.#greeted = true;
          this.onmessage?.({ data });
        },
        drain() {},
        close: (_code, reason) => this.#end(reason || "the connection was closed"),
      });
    }, (error) => this.#end(messageOf(error)));
  }

  /** Sends bytes. */
  send(data: ArrayBuffer): void {
    this.#socket?.send(new Uint8Array(data));
  }

  /** Closes it without waiting for the server. */
  close(): void {
    this.#closed.abort();
    this.#socket?.terminate();
    void Promise.resolve().then(() => this.onclose?.({ wasClean: true, reason: "" }));
  }

  #end(reason: string): void {
    // Only an error ends the package's wait for the server's greeting.
    if (!this.#greeted) this.onerror?.({ message: reason });
    this.onclose?.({ wasClean: false, reason });
  }
}
