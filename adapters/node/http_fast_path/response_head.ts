/**
 * Writes the head of an HTTP/1.1 response, as `node:http` does.
 *
 * @module
 */

import type { WebAnswer } from "../../../runtime/system/web_messages.ts";

const NAME = /^[!#$%&'*+\-.^_`|~\dA-Za-z]+$/;
const NO_VALUE = /[^\t\x20-\x7e\x80-\xff]/;

/**
 * The head of a response, whose end depends on the body. A route may have set the headers about the connection and the
 * body's length itself: Hono's streams do, and so does a response from `fetch`.
 */
export class ResponseHead {
  /** Whether the connection closes after the response. */
  readonly isLast: boolean;
  /** Whether its status allows a body. */
  readonly takesBody: boolean;
  readonly #lines: string;
  readonly #length: string | undefined;
  readonly #encoding: string | undefined;

  /**
   * @param keepAlive How long the idle connection is kept, in ms; `undefined` if the server closes it.
   * @throws {TypeError} If HTTP does not allow the status or a header.
   */
  constructor({ status, statusText, headers, cookies }: WebAnswer, keepAlive: number | undefined) {
    if (!(status >= 100 && status <= 999) || statusText && NO_VALUE.test(statusText)) {
      throw new TypeError(`A response has a status that HTTP cannot carry: ${status}`);
    }
    const { connection } = headers;
    this.isLast = keepAlive === undefined || connection !== undefined && /\bclose\b/i.test(connection);
    this.takesBody = status >= 200 && status !== 204 && status !== 304;
    this.#length = headers["content-length"];
    this.#encoding = headers["transfer-encoding"];
    let lines = `HTTP/1.1 ${status} ${statusText || (REASONS[status] ?? "unknown")}\r\n`;
    for (const name in headers) {
      const line = headerLine(name, headers[name]!);
      if (name !== "content-length" && !(name === "connection" && this.isLast)) lines += line;
    }
    if (cookies !== undefined) { for (const cookie of cookies) lines += headerLine("set-cookie", cookie); }
    if (headers.date === undefined) lines += date();
    if (this.isLast) lines += "connection: close\r\n";
    else if (connection === undefined) {
      lines += "connection: keep-alive\r\n";
      if (headers["keep-alive"] === undefined) lines += `keep-alive: timeout=${keepAlive! / 1_000}\r\n`;
    }
    this.#lines = lines;
  }

  /** Whether a body of this length is sent in chunks. The length of a stream is `undefined`. */
  isChunked(length: number | undefined): boolean {
    return this.takesBody &&
      (this.#encoding !== undefined || length === undefined && this.#length === undefined);
  }

  /** Returns the whole head for a body of this length, with one character for each byte. */
  text(length: number | undefined): string {
    if (this.isChunked(length)) {
      const isNamed = /\bchunked\b/i.test(this.#encoding ?? "");
      return `${this.#lines}${isNamed ? "" : "transfer-encoding: chunked\r\n"}\r\n`;
    }
    // Hono copies the headers of a response into the one that replaces it, so the given length may be wrong.
    const sent = this.takesBody ? length ?? this.#length : this.#length;
    return sent === undefined ? `${this.#lines}\r\n` : `${this.#lines}content-length: ${sent}\r\n\r\n`;
  }
}

function headerLine(name: string, value: string): string {
  if (NAME.test(name) && !NO_VALUE.test(value)) return `${name}: ${value}\r\n`;
  throw new TypeError(`A response has a header that HTTP cannot carry: ${JSON.stringify(name)}`);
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

/**
 * The reason phrases. They do not come from `node:http`: Deno runs microtasks while it loads that module, and a response in
 * one of them could not load it again.
 */
const REASONS: Readonly<Record<number, string>> = {
  200: "OK",
  201: "Created",
  202: "Accepted",
  203: "Non-Authoritative Information",
  204: "No Content",
  205: "Reset Content",
  206: "Partial Content",
  207: "Multi-Status",
  208: "Already Reported",
  226: "IM Used",
  300: "Multiple Choices",
  301: "Moved Permanently",
  302: "Found",
  303: "See Other",
  304: "Not Modified",
  305: "Use Proxy",
  307: "Temporary Redirect",
  308: "Permanent Redirect",
  400: "Bad Request",
  401: "Unauthorized",
  402: "Payment Required",
  403: "Forbidden",
  404: "Not Found",
  405: "Method Not Allowed",
  406: "Not Acceptable",
  407: "Proxy Authentication Required",
  408: "Request Timeout",
  409: "Conflict",
  410: "Gone",
  411: "Length Required",
  412: "Precondition Failed",
  413: "Payload Too Large",
  414: "URI Too Long",
  415: "Unsupported Media Type",
  416: "Range Not Satisfiable",
  417: "Expectation Failed",
  418: "I'm a Teapot",
  421: "Misdirected Request",
  422: "Unprocessable Entity",
  423: "Locked",
  424: "Failed Dependency",
  425: "Too Early",
  426: "Upgrade Required",
  428: "Precondition Required",
  429: "Too Many Requests",
  431: "Request Header Fields Too Large",
  451: "Unavailable For Legal Reasons",
  500: "Internal Server Error",
  501: "Not Implemented",
  502: "Bad Gateway",
  503: "Service Unavailable",
  504: "Gateway Timeout",
  505: "HTTP Version Not Supported",
  506: "Variant Also Negotiates",
  507: "Insufficient Storage",
  508: "Loop Detected",
  509: "Bandwidth Limit Exceeded",
  510: "Not Extended",
  511: "Network Authentication Required",
};
