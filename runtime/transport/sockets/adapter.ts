/**
 * Adapts a plugin's socket to the socket interface that muon.v1 uses.
 *
 * @module
 */

import { messageOf } from "../../base/model/errors.ts";
import type { MessageSocket, MessageSocketEvents } from "../../base/http/host.ts";
import { plainBytes } from "../../base/util/bytes.ts";
import type { TransportSocket } from "./socket_transport.ts";

/** WebSocket's close codes, which muon.v1 shows in errors. */
const NORMAL_CLOSURE = 1000;
const ABNORMAL_CLOSURE = 1006;

/** Turns the messages of a {@link TransportSocket} into events, and sends one message at a time. */
export class SocketAdapter implements MessageSocket {
  readonly protocol = "muon.v1";
  readonly copies = false;
  readonly #socket: TransportSocket;
  readonly #queuedMessages: Uint8Array[] = [];
  #bufferedBytes = 0;
  /** Whether the socket is still sending the previous message. */
  #isSending = false;
  #events: MessageSocketEvents | undefined;
  #isClosing = false;

  constructor(socket: TransportSocket) {
    this.#socket = socket;
  }

  get buffered(): number {
    return this.#bufferedBytes;
  }

  /**
   * Always refuses to let the process exit, because an open plugin socket keeps the process alive. muon.v1 then closes
   * the socket when no call was made for a while.
   */
  hold(alive: boolean): boolean {
    return alive;
  }

  listen(events: MessageSocketEvents): void {
    this.#events = events;
    void this.#readMessages();
  }

  send(message: Uint8Array): void {
    if (this.#isClosing) return;
    if (!this.#isSending) return this.#writeMessage(message);
    this.#queuedMessages.push(message);
    this.#bufferedBytes += message.length;
  }

  close(): void {
    if (this.#isClosing) return;
    this.#isClosing = true;
    if (!this.#isSending) this.#closeSocket();
  }

  terminate(): void {
    this.#queuedMessages.length = 0;
    this.#reportClosed(ABNORMAL_CLOSURE, "");
  }

  async #readMessages(): Promise<void> {
    try {
      for await (const message of this.#socket.messages) {
        if (this.#events === undefined) return;
        this.#events.message(plainBytes(message));
      }
      this.#reportClosed(NORMAL_CLOSURE, "");
    } catch (error) {
      this.#reportClosed(ABNORMAL_CLOSURE, messageOf(error));
    }
  }

  #writeMessage(message: Uint8Array): void {
    try {
      const whenSent = this.#socket.send(message);
      if (whenSent === undefined) return;
      this.#isSending = true;
      this.#bufferedBytes += message.length;
      Promise.resolve(whenSent).then(() => this.#onSent(message), (error) => this.#onSendFailed(error));
    } catch (error) {
      this.#onSendFailed(error);
    }
  }

  #onSent(message: Uint8Array): void {
    this.#isSending = false;
    this.#bufferedBytes -= message.length;
    while (!this.#isSending && this.#queuedMessages.length > 0) {
      const nextMessage = this.#queuedMessages.shift()!;
      this.#bufferedBytes -= nextMessage.length;
      this.#writeMessage(nextMessage);
    }
    if (this.#isSending) return;
    if (this.#isClosing) this.#closeSocket();
    else this.#events?.drain();
  }

  /** Closes the connection after the socket has failed to send. */
  #onSendFailed(error: unknown): void {
    this.#queuedMessages.length = 0;
    this.#isSending = false;
    this.#isClosing = true;
    this.#closeSocket();
    this.#reportClosed(ABNORMAL_CLOSURE, messageOf(error));
  }

  #closeSocket(): void {
    // Ignore errors from closing: the connection is over, so there is no caller to report them to.
    (async () => await this.#socket.close())().catch(() => {});
  }

  #reportClosed(code: number, reason: string): void {
    const events = this.#events;
    this.#events = undefined;
    this.close();
    events?.close(code, reason);
  }
}
