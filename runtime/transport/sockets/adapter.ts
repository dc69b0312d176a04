/**
 * A plugin's socket, as muon.v1 uses sockets.
 *
 * @module
 */

import { messageOf } from "../../model/errors.ts";
import type { MessageSocket, MessageSocketEvents } from "../../system/host.ts";
import { plainBytes } from "../../util/bytes.ts";
import type { TransportSocket } from "./socket_transport.ts";

/** WebSocket's close codes, which muon.v1 shows in errors. */
const NORMAL = 1000;
const ABNORMAL = 1006;

/** Turns the messages of a {@link TransportSocket} into events, and sends one message at a time. */
export class SocketAdapter implements MessageSocket {
  readonly protocol = "muon.v1";
  readonly copies = false;
  readonly #socket: TransportSocket;
  readonly #waiting: Uint8Array[] = [];
  #buffered = 0;
  /** Whether the socket has not sent its last message yet. */
  #busy = false;
  #events: MessageSocketEvents | undefined;
  #closing = false;

  constructor(socket: TransportSocket) {
    this.#socket = socket;
  }

  get buffered(): number {
    return this.#buffered;
  }

  /** An open socket keeps the process alive: muon.v1 closes it when no call was made for a while. */
  hold(alive: boolean): boolean {
    return alive;
  }

  listen(events: MessageSocketEvents): void {
    this.#events = events;
    void this.#read();
  }

  send(message: Uint8Array): void {
    if (this.#closing) return;
    if (!this.#busy) return this.#write(message);
    this.#waiting.push(message);
    this.#buffered += message.length;
  }

  close(): void {
    if (this.#closing) return;
    this.#closing = true;
    if (!this.#busy) this.#end();
  }

  terminate(): void {
    this.#waiting.length = 0;
    this.#closed(ABNORMAL, "");
  }

  async #read(): Promise<void> {
    try {
      for await (const message of this.#socket.messages) {
        if (this.#events === undefined) return;
        this.#events.message(plainBytes(message));
      }
      this.#closed(NORMAL, "");
    } catch (error) {
      this.#closed(ABNORMAL, messageOf(error));
    }
  }

  #write(message: Uint8Array): void {
    try {
      const sent = this.#socket.send(message);
      if (sent === undefined) return;
      this.#busy = true;
      this.#buffered += message.length;
      Promise.resolve(sent).then(() => this.#sent(message), (error) => this.#broke(error));
    } catch (error) {
      this.#broke(error);
    }
  }

  #sent(message: Uint8Array): void {
    this.#busy = false;
    this.#buffered -= message.length;
    while (!this.#busy && this.#waiting.length > 0) {
      const next = this.#waiting.shift()!;
      this.#buffered -= next.length;
      this.#write(next);
    }
    if (this.#busy) return;
    if (this.#closing) this.#end();
    else this.#events?.drain();
  }

  /** The socket cannot send. */
  #broke(error: unknown): void {
    this.#waiting.length = 0;
    this.#busy = false;
    this.#closing = true;
    this.#end();
    this.#closed(ABNORMAL, messageOf(error));
  }

  #end(): void {
    // What goes wrong now has nobody to go to: the connection is over.
    (async () => await this.#socket.close())().catch(() => {});
  }

  #closed(code: number, reason: string): void {
    const events = this.#events;
    this.#events = undefined;
    this.close();
    events?.close(code, reason);
  }
}
