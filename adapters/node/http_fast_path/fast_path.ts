/**
 * The HTTP fast path of the net host. It reads small requests directly from the socket and answers them without
 * `node:http`, which costs more than the rest of such a call.
 *
 * It accepts only requests that cannot be read in two ways: one chunk that is exactly one `POST` with a content length,
 * or one `GET` without, and has no repeated headers. For anything else, the connection moves to `node:http`, with the bytes that were read,
 * and stays there.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9112 | RFC 9112}, HTTP/1.1.
 *
 * @module
 */

import type { Socket } from "node:net";
import process from "node:process";
import { utf8 } from "../../../runtime/util/bytes.ts";
import { isPromise } from "../../../runtime/util/async.ts";
import type { BareAnswer, Peer, RequestHead } from "../../../runtime/system/host.ts";
import type { AnswerProtocol } from "../../../runtime/system/protocol_router.ts";
import { type ShortHead, shortHead, ShortRequest } from "./short_request.ts";

/**
 * Maximum size of a response body that is sent as text together with the headers, in bytes. That needs one write
 * instead of two.
 */
const SHORT = 4_096;
const IS_BUN = process.versions.bun !== undefined;
const NAME = /^[!#$%&'*+\-.^_`|~\dA-Za-z]+$/;
const NO_VALUE = /[^\t\x20-\x7e\x80-\xff]/;

/** What the fast path needs from its host. */
export interface FastPathHost {
  /** Whether the host is draining, so that each response is the last one on its connection. */
  readonly draining: boolean;
  /** Whether the host leaves a shared port, so that each response that begins now is the last one. @default {false} */
  readonly leaving?: boolean;
  /** Headers of responses that keep the connection open. They say for how long. */
  readonly keeps: string;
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
      if (isPromise(answer)) {
        answer.then((answer) => this.#send(answer, protocol)).catch((error) =>
          this.#fail(error, { head: request, protocol })
        );
      } else this.#send(answer, protocol);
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
    if (this.#socket.writable) this.#send(this.#host.failed(error, about), about.protocol);
  }

  /** @throws {TypeError} If HTTP does not allow a header of the answer. Nothing is sent then. */
  #send({ status, headers, cookies, body }: BareAnswer, protocol: AnswerProtocol): void {
    const socket = this.#socket;
    let head = `HTTP/1.1 ${status} ${REASONS[status] ?? ""}\r\n`;
    for (const name in headers) head += headerLine(name, headers[name]!);
    if (cookies !== undefined) { for (const cookie of cookies) head += headerLine("set-cookie", cookie); }
    const last = this.#host.draining || this.#host.leaving === true || this.#connection.aged === true;
    head += date();
    head += last ? "connection: close\r\n" : this.#host.keeps;
    if (body instanceof ReadableStream) {
      const chunked = headers["content-length"] === undefined;
      head += chunked ? "transfer-encoding: chunked\r\n\r\n" : "\r\n";
      return void this.#stream(body.getReader(), { head, chunked, last }, protocol);
    }
    // The client disconnected, so nobody can receive the response.
    if (!socket.writable) return;
    if (body === null) {
      this.#write(`${head}${status === 204 || status === 304 ? "" : "content-length: 0\r\n"}\r\n`);
    } else {
      const length = typeof body === "string" ? Buffer.byteLength(body) : body.length;
      head += `content-length: ${length}\r\n\r\n`;
      if (length > SHORT) {
        this.#write(head);
        socket.write(body);
      } else if (typeof body !== "string") this.#write(head + latin1(body));
      else {
        const text = head + body;
        // Headers have one byte per character, so only those in ASCII can be written as UTF-8 with the body.
        if (Buffer.byteLength(text) === head.length + length) socket.write(text);
        else this.#write(head + latin1(utf8(body)));
      }
    }
    this.#sent(last);
  }

  /** Writes text, one byte per character. Bun gets bytes, as in `writeHeadsAsBytes`. */
  #write(text: string): boolean {
    return this.#socket.write(IS_BUN ? Buffer.from(text, "latin1") : text, "latin1");
  }

  #writeChunk(bytes: Uint8Array): boolean {
    this.#write(`${bytes.length.toString(16)}\r\n`);
    this.#socket.write(bytes);
    return this.#write("\r\n");
  }

  /** Streams a body. Waits while the client reads slowly. */
  async #stream(
    reader: ReadableStreamDefaultReader<Uint8Array>,
    { head, chunked, last }: { readonly head: string; readonly chunked: boolean; readonly last: boolean },
    protocol: AnswerProtocol,
  ): Promise<void> {
    const socket = this.#socket;
    const request = this.#request!;
    let room: () => void = () => {};
    const hasRoom = () => room();
    const gone = () => {
      reader.cancel(new TypeError("The client has disconnected")).catch(() => {});
      room();
    };
    socket.on("drain", hasRoom);
    socket.on("close", gone);
    try {
      if (socket.writable) this.#write(head);
      else gone();
      for (;;) {
        const { done, value } = await reader.read();
        if (!socket.writable) return;
        if (done) break;
        if (value.length === 0) continue;
        const takesMore = chunked ? this.#writeChunk(value) : socket.write(value);
        if (!takesMore) await new Promise<void>((resolve) => room = resolve);
      }
      if (chunked) this.#write("0\r\n\r\n");
      this.#sent(last || this.#host.draining);
    } catch (error) {
      if (socket.writable) this.#host.failed(error, { head: request, protocol });
      // The response ends without its last chunk, so the client notices that it is incomplete.
      socket.destroy();
    } finally {
      socket.off("drain", hasRoom);
      socket.off("close", gone);
    }
  }

  #sent(last: boolean): void {
    const socket = this.#socket;
    if (last && this.#held === undefined) socket.destroySoon(); // Browsers keep their end of the connection open.
    else if (last) {
      // Ignore further requests, but keep reading. Otherwise the close of the connection would go unnoticed.
      socket.off("data", this.#read);
      socket.resume();
      socket.end();
    } else if (socket.writableNeedDrain) socket.once("drain", () => this.#next());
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

/**
 * Reason phrases of the statuses that muon sends; HTTP allows an empty one for others. They do not come from `node:http`:
 * Deno runs microtasks while it loads that module, and a response in one of them could not load it again.
 */
const REASONS: Readonly<Record<number, string>> = {
  200: "OK",
  201: "Created",
  202: "Accepted",
  204: "No Content",
  206: "Partial Content",
  301: "Moved Permanently",
  302: "Found",
  303: "See Other",
  304: "Not Modified",
  307: "Temporary Redirect",
  308: "Permanent Redirect",
  400: "Bad Request",
  401: "Unauthorized",
  403: "Forbidden",
  404: "Not Found",
  405: "Method Not Allowed",
  408: "Request Timeout",
  409: "Conflict",
  412: "Precondition Failed",
  413: "Payload Too Large",
  415: "Unsupported Media Type",
  416: "Range Not Satisfiable",
  429: "Too Many Requests",
  500: "Internal Server Error",
  501: "Not Implemented",
  502: "Bad Gateway",
  503: "Service Unavailable",
  504: "Gateway Timeout",
};

function headerLine(name: string, value: string): string {
  if (NAME.test(name) && !NO_VALUE.test(value)) return `${name}: ${value}\r\n`;
  throw new TypeError(`A response has a header that HTTP cannot carry: ${JSON.stringify(name)}`);
}

function latin1(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
}

let second = 0;
let written = "";

/** Returns the `date` header. It is created once per second. */
function date(): string {
  const now = Math.floor(Date.now() / 1_000);
  if (now !== second) {
    second = now;
    written = `date: ${new Date(now * 1_000).toUTCString()}\r\n`;
  }
  return written;
}
