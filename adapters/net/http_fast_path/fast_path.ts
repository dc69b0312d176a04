/**
 * The HTTP fast path of the net host. It reads small requests directly from the socket and answers them without
 * `node:http`, which costs more than the rest of such a call.
 *
 * It accepts only requests that cannot be read in two ways: one chunk that is exactly one request, with a content
 * length if it has a body, and without repeated headers. For anything else, also for `HEAD`, the connection moves to
 * `node:http`, with the bytes that were read, and stays there.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9112 | RFC 9112}, HTTP/1.1.
 *
 * @module
 */

import type { Socket } from "node:net";
import process from "node:process";
import { setImmediate } from "node:timers";
import { isPromise } from "../../../runtime/base/util/async.ts";
import type { BareAnswer, Peer, RequestHead } from "../../../runtime/base/http/host.ts";
import type { AnswerProtocol } from "../../../runtime/base/http/protocol_router.ts";
import { BodyReader, settle, type SettledAnswer } from "../../../runtime/base/http/settled_answer.ts";
import { machineClock } from "../../machine/clock.ts";
import { latin1 } from "../http_bridge.ts";
import { type HeadText, responseHead } from "./response_head.ts";
import { type ShortHead, shortHead, ShortRequest } from "./short_request.ts";

/**
 * Maximum size of a response body that is sent as text together with the headers, in bytes. That needs one write
 * instead of two.
 */
const SHORT = 4_096;
const LAST_CHUNK = "0\r\n\r\n";
const IS_BUN = process.versions.bun !== undefined;

/** What the fast path needs from its host. */
export interface FastPathHost {
  /** Whether the host is draining, so that each response is the last one on its connection. */
  readonly draining: boolean;
  /** Whether the host leaves a shared port, so that each response that begins now is the last one. @default {false} */
  readonly leaving?: boolean;
  /** How long an idle connection is kept, in ms. */
  readonly keepAlive: number;
  /** Begins a request in an async context of its own. */
  asOwnRequest<R>(begin: () => R): R;
  /** Returns the protocol that answers a request. `undefined`: `node:http` must handle the request. */
  find(head: RequestHead): AnswerProtocol | undefined;
  /** Reports that a protocol or its response failed. Returns the response for a client that has none yet. */
  failed(
    error: unknown,
    about: { readonly head: RequestHead; readonly protocol: AnswerProtocol },
  ): BareAnswer;
}

/** A connection of the fast path. */
export interface FastPathConnection {
  /** The connection's socket. */
  readonly socket: Socket;
  /** The client. */
  readonly peer: Peer;
  /** Reset to 0 with every request. */
  quiet: number;
  /** Counts the requests. */
  served: number;
  /** Whether it has its maximum age, so that its next response is the last one. @default {false} */
  aged?: boolean;
}

/** A connection on the fast path. */
export interface FastPath {
  /** Whether a request is being answered. */
  readonly busy: boolean;
}

/**
 * Serves a connection as long as its requests are short, one after the other.
 *
 * @param connection Nothing was read from it yet, or the bytes were put back.
 * @param options `leave`: moves the connection to `node:http`.
 */
export function serveShortRequests(
  connection: FastPathConnection,
  options: { readonly host: FastPathHost; readonly leave: () => void },
): FastPath {
  return new ShortRequestReader(connection, options);
}

class ShortRequestReader implements FastPath {
  readonly #connection: FastPathConnection;
  readonly #socket: Socket;
  readonly #host: FastPathHost;
  readonly #leave: () => void;
  #head: ShortHead | undefined;
  /** The current request. After a long response, it stays until the socket has room again. */
  #request: ShortRequest | undefined;
  /** Bytes that arrived in the meantime. */
  #held: Buffer<ArrayBuffer> | undefined;

  constructor(
    connection: FastPathConnection,
    { host, leave }: { readonly host: FastPathHost; readonly leave: () => void },
  ) {
    const { socket } = this.#connection = connection;
    this.#socket = socket;
    this.#host = host;
    this.#leave = leave;
    socket.on("data", this.#read);
    socket.on("end", this.#end);
    socket.on("close", this.#gone);
  }

  get busy(): boolean {
    return this.#request !== undefined;
  }

  readonly #read = (chunk: Buffer<ArrayBuffer>): void => {
    if (this.#request !== undefined) {
      this.#held = this.#held === undefined ? chunk : Buffer.concat([this.#held, chunk]);
      this.#socket.pause();
      return;
    }
    const head = shortHead(chunk, this.#head);
    if (head === undefined) return this.#giveUp(chunk);
    const request = new ShortRequest(head, chunk);
    const protocol = this.#host.find(request);
    if (protocol === undefined) return this.#giveUp(chunk);
    this.#head = head;
    this.#request = request;
    this.#connection.quiet = 0;
    this.#connection.served++;
    try {
      const answer = this.#host.asOwnRequest(() => protocol.answer(request, this.#connection.peer));
      const sent = isPromise(answer)
        ? answer.then((given) => this.#answer(given, protocol))
        : this.#answer(answer, protocol);
      if (sent) sent.catch((error) => this.#fail(error, { head: request, protocol }));
    } catch (error) {
      this.#fail(error, { head: request, protocol });
    }
  };

  #giveUp(chunk: Buffer): void {
    const socket = this.#socket;
    socket.off("data", this.#read);
    socket.off("end", this.#end);
    socket.off("close", this.#gone);
    const rest = socket.read() as Buffer | null;
    this.#leave();
    // Not `unshift`: Deno's `node:http` may read newer bytes from the system before those that were put back.
    socket.emit("data", rest === null ? chunk : Buffer.concat([chunk, rest]));
  }

  #fail(error: unknown, about: { readonly head: RequestHead; readonly protocol: AnswerProtocol }): void {
    if (this.#socket.writable) void this.#answer(this.#host.failed(error, about), about.protocol);
  }

  /** Throws or rejects only if nothing was sent. */
  #answer(answer: BareAnswer, protocol: AnswerProtocol): Promise<void> | void {
    const settled = settle(answer, this.#request!.method);
    return isPromise(settled)
      ? settled.then((given) => this.#send(given, protocol))
      : this.#send(settled, protocol);
  }

  #send(answer: SettledAnswer, protocol: AnswerProtocol): void {
    const { draining, leaving, keepAlive } = this.#host;
    const isLast = draining || leaving === true || this.#connection.aged === true;
    const head = responseHead(answer, isLast ? undefined : keepAlive);
    const { body, isChunked } = answer;
    if (!(body instanceof BodyReader)) return this.#sendWhole(head, body, isChunked);
    const request = this.#request!;
    this.#pipe(head, body, isChunked).catch((error) => {
      if (this.#socket.writable) this.#host.failed(error, { head: request, protocol });
      // The response ends without its last chunk, so the client notices that it is incomplete.
      this.#socket.destroy();
    });
  }

  #sendWhole({ text: lines, isLast }: HeadText, body: Uint8Array, isChunked: boolean): void {
    const socket = this.#socket;
    // The client disconnected, so nobody can receive the response.
    if (!socket.writable) return;
    if (isChunked) {
      this.#write(lines);
      if (body.length > 0) this.#writeChunk(body);
      this.#write(LAST_CHUNK);
    } else if (body.length > SHORT) {
      this.#write(lines);
      socket.write(body);
    } else this.#write(lines + latin1(body));
    this.#sent(isLast);
  }

  /** Writes text, one byte per character. Bun gets bytes, as in `writeHeadsAsBytes`. */
  #write(text: string): boolean {
    return this.#socket.write(IS_BUN ? Buffer.from(text, "latin1") : text, "latin1");
  }

  #writeChunk(chunk: Uint8Array): boolean {
    this.#write(`${chunk.length.toString(16)}\r\n`);
    this.#socket.write(chunk);
    return this.#write("\r\n");
  }

  /** Streams a body. Waits while the client reads slowly. */
  async #pipe(head: HeadText, body: BodyReader, isChunked: boolean): Promise<void> {
    const socket = this.#socket;
    let room: () => void = () => {};
    // In the next turn: a stream whose chunks are always ready would otherwise keep the thread.
    const hasRoom = (): void => void setImmediate(room);
    const gone = () => {
      body.cancel();
      room();
    };
    const write = (chunk: Uint8Array): Promise<void> | undefined => {
      // Chunks that are ready together need only one system call.
      if (socket.writableCorked === 0) {
        socket.cork();
        process.nextTick(() => socket.uncork());
      }
      const takesMore = isChunked ? this.#writeChunk(chunk) : socket.write(chunk);
      return takesMore ? undefined : new Promise((resolve) => room = resolve);
    };
    if (!socket.writable) return gone();
    socket.on("drain", hasRoom);
    socket.on("close", gone);
    try {
      this.#write(head.text);
      for (
        let chunk = await body.read(machineClock);
        chunk !== undefined && socket.writable;
        chunk = await body.read(machineClock)
      ) {
        await write(chunk);
      }
      if (!socket.writable) return gone();
      if (isChunked) this.#write(LAST_CHUNK);
      socket.uncork();
      this.#sent(head.isLast || this.#host.draining);
    } finally {
      socket.off("drain", hasRoom);
      socket.off("close", gone);
    }
  }

  #sent(last: boolean): void {
    const socket = this.#socket;
    // The close that follows is not the client's, and must not abort the request's signal.
    if (last) socket.off("close", this.#gone);
    if (last && this.#held === undefined) socket.destroySoon(); // Browsers keep their end of the connection open.
    else if (last) {
      // Ignore further requests, but keep reading. Otherwise the close of the connection would go unnoticed.
      socket.off("data", this.#read);
      socket.resume();
      socket.end();
    } else if (socket.writableNeedDrain) socket.once("drain", () => this.#sent(this.#host.draining));
    else this.#next();
  }

  #next(): void {
    this.#request = undefined;
    const held = this.#held;
    if (held === undefined) return;
    this.#held = undefined;
    this.#socket.resume();
    this.#read(held);
  }

  /** When the client ends its side, close the connection. Otherwise it would look like a client that waits. */
  readonly #end = (): void => {
    this.#socket.end();
  };

  readonly #gone = (): void => {
    this.#request?.abort();
  };
}
