/**
 * The HTTP fast path of the net host. It reads small requests directly from the socket and answers them without
 * `node:http`, which costs more than the rest of such a call.
 *
 * It accepts only requests that cannot be read in two ways: the head arrives in one chunk, has no repeated header, and
 * declares the length of the body. The body may follow later. For anything else, the connection moves to `node:http`,
 * with the bytes that were read, and stays there.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9112 | RFC 9112}, HTTP/1.1.
 *
 * @module
 */

import type { Socket } from "node:net";
import process from "node:process";
import { setImmediate } from "node:timers";
import { andThen, isPromise } from "../../../runtime/base/util/async.ts";
import type { BareAnswer, Peer, RequestHead } from "../../../runtime/base/http/host.ts";
import type { FetchProtocol } from "../../../runtime/base/http/protocol_router.ts";
import { BodyReader, settle, type SettledAnswer } from "../../../runtime/base/http/settled_answer.ts";
import type { Clock, Timer } from "../../../runtime/base/system/clock.ts";
import { LINGER } from "../../web/bounds.ts";
import { machineClock } from "../../machine/clock.ts";
import type { ArrivingBody } from "./arriving_body.ts";
import { type HeadText, responseHead } from "./response_head.ts";
import { type ShortHead, shortHead, ShortRequest } from "./short_request.ts";

/**
 * Maximum size of a response body that is sent together with the headers, in bytes. That needs one write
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
  /** Whether the connections have TLS. */
  readonly secure: boolean;
  /** Limits how long a connection stays open for bytes that follow a response. */
  readonly clock: Clock;
  /** Returns the protocol that answers a request. `undefined`: `node:http` must handle the request. */
  find(head: RequestHead): FetchProtocol | undefined;
  /** Passes a request to its protocol, in an async context of its own. */
  respond(protocol: FetchProtocol, request: ShortRequest, peer: Peer): SettledAnswer | Promise<SettledAnswer>;
  /** Reports that a protocol or its response failed. Returns the response for a client that has none yet. */
  failed(
    error: unknown,
    about: { readonly head: RequestHead; readonly protocol: FetchProtocol },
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
  /** Whether a part of the latest request's body is missing. */
  readonly awaitsBody: boolean;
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
  /** The body that is still arriving, perhaps after its response. */
  #body: ArrivingBody | undefined;
  /** Cuts off a client that goes on sending after its response. */
  #lingering: Timer | undefined;
  /** Whether the last response has been sent. */
  #isClosing = false;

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

  get awaitsBody(): boolean {
    return this.#body !== undefined;
  }

  readonly #read = (chunk: Buffer<ArrayBuffer>): void => {
    if (this.#body !== undefined) return this.#readBody(this.#body, chunk);
    if (this.#isClosing) return;
    if (this.#request !== undefined) {
      this.#held = this.#held === undefined ? chunk : Buffer.concat([this.#held, chunk]);
      this.#socket.pause();
      return;
    }
    const head = shortHead(chunk, this.#head);
    if (head === undefined) return this.#giveUp(chunk);
    const request = new ShortRequest(head, chunk, this.#host.secure);
    const protocol = this.#host.find(request);
    if (protocol === undefined) return this.#giveUp(chunk);
    this.#head = head;
    this.#request = request;
    // Do not wait for the body. So the protocol can refuse the request first, and applies its own limits to the body.
    this.#body = request.arriving;
    this.#connection.quiet = 0;
    this.#connection.served++;
    try {
      const answer = this.#host.respond(protocol, request, this.#connection.peer);
      if (!isPromise(answer)) return this.#send(answer, protocol);
      answer.then((given) => this.#send(given, protocol))
        .catch((error) => this.#fail(error, { head: request, protocol }));
    } catch (error) {
      this.#fail(error, { head: request, protocol });
    }
  };

  #readBody(body: ArrivingBody, chunk: Buffer<ArrayBuffer>): void {
    const rest = body.add(chunk);
    if (body.missing > 0) return;
    this.#body = undefined;
    if (this.#isClosing) return this.#socket.destroySoon();
    this.#lingering?.cancel();
    if (rest.length > 0) this.#read(rest);
  }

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

  #fail(error: unknown, about: { readonly head: RequestHead; readonly protocol: FetchProtocol }): void {
    if (!this.#socket.writable) return;
    const answer = settle(this.#host.failed(error, about), about.head.method);
    void andThen(answer, (settled) => this.#send(settled, about.protocol));
  }

  /** Throws only if nothing was sent. */
  #send(answer: SettledAnswer, protocol: FetchProtocol): void {
    const { draining, leaving, keepAlive } = this.#host;
    // A client whose body was too slow must not keep its connection.
    const isLast = draining || leaving === true || this.#connection.aged === true || this.#head!.isLast ||
      answer.status === 408 && this.awaitsBody;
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
    } else {
      const packet = Buffer.allocUnsafe(lines.length + body.length);
      packet.set(body, packet.write(lines, "latin1"));
      socket.write(packet);
    }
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

  #sent(isLast: boolean): void {
    const socket = this.#socket;
    // Closing a socket with unread bytes resets the connection, and the client would lose the response.
    const isStillSending = this.awaitsBody || isLast && this.#held !== undefined;
    this.#lingering?.cancel();
    if (isStillSending) this.#lingering = this.#host.clock.after(LINGER, () => socket.destroy());
    this.#isClosing = isLast;
    if (isLast && isStillSending) socket.resume().end();
    else if (isLast) socket.destroySoon(); // Browsers keep their end of the connection open.
    else if (socket.writableNeedDrain) socket.once("drain", () => this.#sent(this.#host.draining));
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
    this.#lingering?.cancel();
    this.#body?.cutOff();
    // The close that follows the last response is not the client's.
    if (!this.#isClosing) this.#request?.abort();
  };
}
