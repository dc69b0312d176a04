/**
 * Writes the head of an HTTP/1.1 response, as `node:http` does.
 *
 * @module
 */

import type { SettledAnswer } from "../../../runtime/base/http/settled_answer.ts";

const HEADER_NAME = /^[!#$%&'*+\-.^_`|~\dA-Za-z]+$/;
const INVALID_VALUE_CHARACTER = /[^\t\x20-\x7e\x80-\xff]/;

/** The head of a response. */
export interface HeadText {
  /** The status line and the headers, with one character for each byte. */
  readonly text: string;
  /** Whether the connection closes after the response. */
  readonly isLast: boolean;
}

/**
 * Formats the head of a response. Takes into account the `connection` and `keep-alive` headers that a handler may have
 * set itself.
 *
 * @param keepAlive How long the connection stays open while idle, in ms; `undefined` if the server closes it after this
 *   response.
 * @throws {TypeError} If {@link checkHead} rejects the response.
 */
export function responseHead(response: SettledAnswer, keepAlive: number | undefined): HeadText {
  checkHead(response);
  const { status, statusText, headers, isChunked } = response;
  let text = `HTTP/1.1 ${status} ${statusText || (REASON_PHRASES[status] ?? "unknown")}\r\n`;
  let date = dateHeader();
  let connection: string | undefined;
  let idleTime = `keep-alive: timeout=${keepAlive! / 1_000}\r\n`;
  let framing = isChunked ? "transfer-encoding: chunked\r\n" : "";
  for (const [name, value] of headers) {
    const line = `${name}: ${value}\r\n`;
    if (name === "content-length" || name === "transfer-encoding") framing = line;
    else if (name === "date") date = line;
    else if (name === "connection") connection = line;
    else text += line;
    if (name === "keep-alive") idleTime = "";
  }
  const isLast = keepAlive === undefined || connection !== undefined && /\bclose\b/i.test(connection);
  connection = isLast ? "connection: close\r\n" : connection ?? `connection: keep-alive\r\n${idleTime}`;
  return { text: `${text}${date}${connection}${framing}\r\n`, isLast };
}

/** @throws {TypeError} If HTTP/1.1 does not allow the status or a header of a response. */
export function checkHead({ status, statusText, headers }: SettledAnswer): void {
  if (!(status >= 100 && status <= 999) || INVALID_VALUE_CHARACTER.test(statusText)) {
    throw new TypeError(`A response has a status that HTTP cannot carry: ${status}`);
  }
  for (const [name, value] of headers) {
    if (HEADER_NAME.test(name) && !INVALID_VALUE_CHARACTER.test(value)) continue;
    throw new TypeError(`A response has a header that HTTP cannot carry: ${JSON.stringify(name)}`);
  }
}

let cachedSecond = 0;
let cachedDateHeader = "";

/** Returns the `date` header. It is created once per second. */
function dateHeader(): string {
  const now = Math.floor(Date.now() / 1_000);
  if (now !== cachedSecond) {
    cachedSecond = now;
    cachedDateHeader = `date: ${new Date(now * 1_000).toUTCString()}\r\n`;
  }
  return cachedDateHeader;
}

/**
 * The reason phrase of each status. The table is not taken from `node:http`: Deno runs microtasks while it loads that
 * module, and a response that is sent in one of those microtasks could not load the module again.
 */
const REASON_PHRASES: Readonly<Record<number, string>> = {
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
