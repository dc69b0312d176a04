/**
 * A WebSocket implementation for the package `@nats-io/nats-core`. The runtime's own WebSocket does not accept
 * certificates, and waits for an unresponsive server when it closes.
 *
 * @module
 */

import { messageOf } from "../../../runtime/base/model/errors.ts";
import type { MessageSocket } from "../../../runtime/base/http/host.ts";
import type { DialTlsOptions, Platform } from "../../../runtime/base/system/platform.ts";

/**
 * The maximum size of a WebSocket message, in bytes. A server may send all its pending data for a client as one
 * message, by default up to 64 MiB.
 */
const MAX_MESSAGE_BYTES = 2 ** 27;

/** Options of {@link NatsSocket}. */
export interface NatsSocketOptions {
  /** Opens WebSockets. */
  readonly platform: Pick<Platform, "dialWebSocket">;
  /** Certificates for `wss:`. */
  readonly tls: DialTlsOptions | undefined;
  /** Receives the reason why the socket did not open, which newer versions of the package replace with their own. */
  readonly onDialError: (error: unknown) => void;
}

/**
 * Implements the part of the standard `WebSocket` interface that the NATS package uses. The constructor starts
 * connecting immediately.
 */
export class NatsSocket {
  /**
   * Always 0, because the package would wait for 0 before it closes a socket. muon has already flushed the connection
   * by then.
   */
  readonly bufferedAmount = 0;
  /** Tells the package whether the connection is encrypted. */
  readonly url: string;
  onmessage: ((event: { readonly data: Uint8Array }) => void) | null = null;
  onerror: ((event: { readonly message: string }) => void) | null = null;
  onclose: ((event: { readonly wasClean: boolean; readonly reason: string }) => void) | null = null;
  readonly #closeController = new AbortController();
  #socket: MessageSocket | undefined;
  #hasReceivedGreeting = false;

  constructor(url: string, { platform, tls, onDialError }: NatsSocketOptions) {
    this.url = url;
    const { signal } = this.#closeController;
    platform.dialWebSocket(url, { protocol: "", maxMessage: MAX_MESSAGE_BYTES, tls, signal }).then(
      (socket) => {
        if (signal.aborted) return socket.terminate();
        this.#socket = socket;
        socket.listen({
          message: (data) => {
            this.#hasReceivedGreeting = true;
            this.onmessage?.({ data });
          },
          drain() {},
          close: (_code, reason) => this.#onConnectionEnded(reason || "the connection was closed"),
        });
      },
      (error) => {
        if (!signal.aborted) onDialError(error);
        this.#onConnectionEnded(messageOf(error));
      },
    );
  }

  /** Sends bytes. */
  send(data: ArrayBuffer): void {
    this.#socket?.send(new Uint8Array(data));
  }

  /** Closes the socket without waiting for the server. */
  close(): void {
    this.#closeController.abort();
    this.#socket?.terminate();
    void Promise.resolve().then(() => this.onclose?.({ wasClean: true, reason: "" }));
  }

  #onConnectionEnded(reason: string): void {
    // Report an error if the server's greeting has not arrived, because only an error ends the package's wait for the
    // greeting.
    if (!this.#hasReceivedGreeting) this.onerror?.({ message: reason });
    this.onclose?.({ wasClean: false, reason });
  }
}
