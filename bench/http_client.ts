/**
 * A client of HTTP/1.1 that costs little, and the same with any server. It writes requests that were made beforehand to
 * sockets that are kept alive. Texts have one character for each byte.
 *
 * @module
 */
import { connect, type Socket } from "node:net";

/** Sends the text of a request, and returns the body of its response. It rejects unless the status is 200 or 204. */
export type Send = (request: string) => Promise<string>;

/** Returns a client of `host:port`. It opens a connection for each request that finds no free one. */
export function httpClient(address: string): Send {
  const [host, port] = address.split(":");
  const free: Connection[] = [];
  return async (request) => {
    let connection = free.pop();
    // A server may close its idle connections while other variants take their turns.
    if (!connection?.isOpen) connection = new Connection(connect(Number(port), host));
    const body = await connection.send(request);
    free.push(connection);
    return body;
  };
}

/** A connection with one request under way at most. */
class Connection {
  readonly #socket: Socket;
  #text = "";
  #done = { resolve: (_: string) => {}, reject: (_: Error) => {} };

  constructor(socket: Socket) {
    this.#socket = socket;
    socket.setNoDelay(true);
    socket.setEncoding("latin1");
    socket.on("data", (text: string) => {
      this.#text = this.#text === "" ? text : this.#text + text;
      this.#look();
    });
    socket.on("error", (error) => this.#done.reject(error));
    socket.on("close", () => this.#done.reject(new Error(`the server closed a connection: ${this.#text}`)));
  }

  get isOpen(): boolean {
    return this.#socket.writable;
  }

  /** Sends a request, and gives its answer's body. */
  send(request: string): Promise<string> {
    return new Promise((resolve, reject) => {
      this.#done = { resolve, reject };
      this.#socket.write(request, "latin1");
    });
  }

  #look(): void {
    const text = this.#text;
    const end = text.indexOf("\r\n\r\n");
    if (end < 0) return;
    const isEmpty = text.startsWith("HTTP/1.1 204");
    if (!isEmpty && !text.startsWith("HTTP/1.1 200")) {
      return this.#done.reject(new Error(`not the answer: ${text}`));
    }
    const body = isEmpty ? "" : bodyOf(text, end);
    if (body === undefined) return;
    this.#text = "";
    this.#done.resolve(body);
  }
}

/** The body of a response, of which its head is here; `undefined`: not all of it is. */
function bodyOf(text: string, head: number): string | undefined {
  const start = head + 4;
  const length = /\r\ncontent-length: *(\d+)/i.exec(text);
  if (length !== null) {
    const end = start + Number(length[1]);
    return text.length < end ? undefined : text.slice(start, end);
  }
  if (!/\r\ntransfer-encoding: *chunked/i.test(text)) throw new Error(`an answer without a length: ${text}`);
  if (!text.endsWith("0\r\n\r\n")) return undefined;
  let body = "";
  for (let at = start;;) {
    const line = text.indexOf("\r\n", at);
    const size = parseInt(text.slice(at, line), 16);
    if (size === 0) return body;
    body += text.slice(line + 2, line + 2 + size);
    at = line + 2 + size + 2;
  }
}
