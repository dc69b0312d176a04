/**
 * A {@link MessageSocket} over the web's `WebSocket`. Deno's server and Bun's client use it.
 *
 * @module
 */

import type { Clock, Timer } from "../../runtime/base/system/clock.ts";
import type { MessageSocket } from "../../runtime/base/http/host.ts";
import { looseText, utf8 } from "../../runtime/base/util/bytes.ts";
import { EventSocket } from "./event_socket.ts";

/** How often to check whether the buffer is empty, in ms. The web has no event for that. */
const LOOK = 2;
/**
 * Buffer size, in bytes, from which the writer has to wait, now or soon. The buffer is then checked at every turn of
 * the event loop, which notices an empty buffer sooner than timers do.
 */
const FULL = 65_536;
/** Number of turns with such checks. After that, the reader counts as slow, and a timer does the checks. */
const TURNS = 16;

/** Options of {@link WebMessageSocket}. */
export interface WebMessageSocketOptions {
  /** The negotiated subprotocol. Deno's server socket does not report it. */
  readonly protocol: string;
  /** Whether messages are text. @default {false} */
  readonly text?: boolean | undefined;
  /** Maximum size of a received message, in bytes. */
  readonly maxMessage: number;
  /** Schedules the checks of the buffer. */
  readonly clock: Clock;
  /** Calls back at the end of the event loop's turn. */
  readonly endOfTurn: (callback: () => void) => void;
  /** Closes the connection at once. */
  readonly terminate: () => void;
}

/** A message socket over the web's `WebSocket`. */
export class WebMessageSocket extends EventSocket implements MessageSocket {
  readonly protocol: string;
  // Both runtimes copy the bytes: Deno into its send queue, Bun when it masks them.
  readonly copies = true;
  readonly closesEarly = true;
  readonly #socket: WebSocket;
  readonly #options: WebMessageSocketOptions;
  /** Why this end is closing. Later messages are ignored. */
  #fault: { readonly code: number; readonly reason: string } | undefined;
  #look: Timer | undefined;
  /** Remaining turns in which the buffer is checked. */
  #turns = 0;

  /**
   * @param socket The WebSocket, open or about to be accepted.
   * @param options What the socket does not report itself.
   */
  constructor(socket: WebSocket, options: WebMessageSocketOptions) {
    super();
    this.#socket = socket;
    this.#options = options;
    this.protocol = options.protocol;
    socket.binaryType = "arraybuffer";
    socket.onmessage = ({ data }) => this.#receive(data);
    // Without a listener, an error event ends a Deno process. The close event reports all that matters.
    socket.onerror = (event) => {
      event.preventDefault();
    };
    socket.onclose = ({ code, reason }) => this.#end(code, reason);
  }

  get buffered(): number {
    return this.#socket.readyState === WebSocket.OPEN ? this.#socket.bufferedAmount : 0;
  }

  send(data: Uint8Array): void {
    const socket = this.#socket;
    if (socket.readyState !== WebSocket.OPEN) return;
    socket.send(this.#options.text === true ? looseText(data) : data as Uint8Array<ArrayBuffer>);
    // A small message does not fill the buffer, so a later check is enough.
    if (this.#turns > 0 || (this.#look !== undefined && data.length < FULL / 4)) return;
    const { bufferedAmount } = socket;
    if (bufferedAmount >= FULL) {
      this.#turns = TURNS;
      this.#options.endOfTurn(this.#turn);
    } else if (bufferedAmount > 0) {
      this.#lookLater();
    }
  }

  close(code = 1000, reason = ""): void {
    if (this.#socket.readyState <= WebSocket.OPEN) this.#socket.close(code, reason);
  }

  terminate(): void {
    this.#options.terminate();
    this.#end(1006, "");
  }

  /** The web's `WebSocket` does not support this. */
  hold(alive: boolean): boolean {
    return alive;
  }

  #receive(data: string | ArrayBuffer): void {
    if (this.#fault !== undefined || this.closed) return;
    const { maxMessage, text } = this.#options;
    if (typeof data === "string") {
      if (text !== true) return this.#refuse(1003, "text messages are not taken");
      return this.#receive(utf8(data).slice().buffer);
    }
    if (data.byteLength > maxMessage) {
      return this.#refuse(1009, `a message was larger than ${maxMessage} bytes`);
    }
    this.tellMessage(new Uint8Array(data));
  }

  #refuse(code: number, reason: string): void {
    this.#fault = { code, reason };
    this.close(code, reason);
  }

  #end(code: number, reason: string): void {
    if (this.closed) return;
    this.#look?.cancel();
    this.tellClose(this.#fault?.code ?? code, this.#fault?.reason ?? reason);
  }

  #lookLater(): void {
    this.#look ??= this.#options.clock.after(LOOK, () => {
      this.#look = undefined;
      if (!this.#isEmpty()) this.#lookLater();
    });
  }

  readonly #turn = () => {
    const left = this.#turns - 1;
    // The listener may fill the buffer again, which starts new checks.
    this.#turns = 0;
    if (this.#isEmpty()) return;
    if (left === 0) return this.#lookLater();
    this.#turns = left;
    this.#options.endOfTurn(this.#turn);
  };

  /** Returns whether the buffer is empty, and notifies the listener if so. A closed socket counts as empty. */
  #isEmpty(): boolean {
    if (this.closed) return true;
    if (this.buffered > 0) return false;
    this.#look?.cancel();
    this.#look = undefined;
    this.tellDrain();
    return true;
  }
}
