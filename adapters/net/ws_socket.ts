/**
 * A {@link MessageSocket} over npm `ws`, for clients and servers.
 *
 * @module
 */

import type { Socket } from "node:net";
// @ts-types="@types/ws"
import type { WebSocket } from "ws";
import type { MessageSocket } from "../../runtime/base/http/host.ts";
import { EventSocket } from "../web/event_socket.ts";
import { maskedFrame } from "./masked_frame.ts";

const BINARY = { binary: true, compress: false, fin: true };
const TEXT = { ...BINARY, binary: false };
const ABNORMAL = 1006;

/** A WebSocket of npm `ws`. */
export class WsSocket extends EventSocket implements MessageSocket {
  readonly protocol: string;
  /** Number of chunks that have arrived from a method's client. @default {they are not counted} */
  received: number | undefined;
  readonly #socket: WebSocket;
  readonly #connection: Socket | undefined;
  readonly #masks: boolean;
  readonly #frame: typeof BINARY;
  readonly #written = () => {
    if (this.#waits && this.#socket.bufferedAmount === 0) {
      this.#waits = false;
      this.tellDrain();
    }
  };
  /** Why this end closed the socket. `ws` would report 1006. */
  #fault: { readonly code: number; readonly reason: string } | undefined;
  /** Whether the sender waits for a drain event. */
  #waits = false;

  /**
   * @param socket An open WebSocket.
   * @param options `copies`: whether `send` has copied the bytes when it returns, as clients do when they mask.
   * `maxMessage`: the limit set in `ws`, for the close reason. `connection`: the underlying connection of a client,
   * to which its messages are written as binary frames. `text`: whether a server's messages are text.
   */
  constructor(
    socket: WebSocket,
    options: {
      readonly copies: boolean;
      readonly maxMessage: number;
      readonly connection?: Socket | undefined;
      readonly text?: boolean | undefined;
    },
  ) {
    super();
    this.#connection = options.connection;
    this.#socket = socket;
    this.protocol = socket.protocol;
    this.#masks = options.copies;
    this.#frame = options.text === true ? TEXT : BINARY;
    socket.on("message", (data: Uint8Array, binary: boolean) => {
      if (!binary && options.text !== true) {
        this.#fault = { code: 1003, reason: "text messages are not taken" };
        return this.close(1003, this.#fault.reason);
      }
      // `ws` passes a Buffer. Its slice() shares memory, where that of a Uint8Array copies.
      const bytes = new Uint8Array(data.buffer as ArrayBuffer, data.byteOffset, data.length);
      if (this.#fault === undefined) this.tellMessage(bytes);
    });
    socket.on("error", (error: Error & { code?: string }) => {
      this.#fault ??= error.code === "WS_ERR_UNSUPPORTED_MESSAGE_LENGTH"
        ? { code: 1009, reason: `a message was larger than ${options.maxMessage} bytes` }
        : { code: ABNORMAL, reason: error.message };
    });
    socket.on("close", (code, reason) => {
      const fault = this.#fault;
      if (fault !== undefined && code === ABNORMAL) this.tellClose(fault.code, fault.reason);
      else this.tellClose(code, reason.toString());
    });
  }

  get buffered(): number {
    return this.#socket.readyState === this.#socket.OPEN ? this.#socket.bufferedAmount : 0;
  }

  /** Without masking, the kernel usually has the bytes when `send` returns. */
  get copies(): boolean {
    const socket = this.#socket;
    return this.#masks || (socket.readyState === socket.OPEN && socket.bufferedAmount === 0);
  }

  send(data: Uint8Array): void {
    const socket = this.#socket;
    if (socket.readyState !== socket.OPEN) return;
    // Without compression, `ws` queues nothing, so its own frames and these stay in order.
    if (this.#connection === undefined) socket.send(data, this.#frame, this.#written);
    else this.#connection.write(maskedFrame(data), this.#written);
    if (socket.bufferedAmount > 0) this.#waits = true;
  }

  ping(): void {
    this.#socket.ping(undefined, undefined, this.#written);
  }

  close(code = 1000, reason = ""): void {
    this.#socket.close(code, reason);
  }

  terminate(): void {
    this.#socket.terminate();
  }

  hold(alive: boolean): boolean {
    if (alive) this.#connection?.ref();
    else this.#connection?.unref();
    return true;
  }
}
