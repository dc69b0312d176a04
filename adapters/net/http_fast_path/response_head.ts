/**
 * Writes the head of an HTTP/1.1 response, as `node:http` does.
 *
 * @module
 */

import type { SettledAnswer } from "../../../runtime/system/settled_answer.ts";

const NAME = /^[!#$%&'*+\-.^_`|~\dA-Za-z]+$/;
const NO_VALUE = /[^\t\x20-\x7e\x80-\xff]/;

/** The head of a response. */
export interface HeadText {
  /** All its lines, with one character for each byte. */
  readonly text: string;
  /** Whether the connection closes after the response. */
  readonly isLast: boolean;
}

/**
 * Returns the head of a response. A handler may have set the headers about the connection itself.
 *
 * @param keepAlive How long the idle connection is kept, in ms; `undefined` if the server closes it.
 * @throws {TypeError} As {@link checkHead}.
 */
export function responseHead(answer: SettledAnswer, keepAlive: number | undefined): HeadText {
  checkHead(answer);
  const { status, statusText, headers, isChunked } = answer;
  const own = (wanted: string): string | undefined => headers.find(([name]) => name === wanted)?.[1];
  const connection = own("connection");
  const isLast = keepAlive === undefined || connection !== undefined && /\bclose\b/i.test(connection);
  let text = `HTTP/1.1 ${status} ${statusText || (REASONS[status] ?? "unknown")}\r\n`;
  let length = "";
  for (const [name, value] of headers) {
    if (name === "content-length") length = `${name}: ${value}\r\n`;
    else if (!(name === "connection" && isLast)) text += `${name}: ${value}\r\n`;
  }
  if (own("date") === undefined) text += date();
  if (isLast) text += "connection: close\r\n";
  else if (connection === undefined) {
    text += "connection: keep-alive\r\n";
    if (own("keep-alive") === undefined) text += `keep-alive: timeout=${keepAlive! / 1_000}\r\n`;
  }
  if (isChunked && own("transfer-encoding") === undefined) text += "transfer-encoding: chunked\r\n";
  return { text: `${text}${length}\r\n`, isLast };
}

/** @throws {TypeError} If HTTP/1.1 does not allow the status or a header of a response. */
export function checkHead({ status, statusText, headers }: SettledAnswer): void {
  if (!(status >= 100 && status <= 999) || NO_VALUE.test(statusText)) {
    throw new TypeError(`A response has a status that HTTP cannot carry: ${status}`);
  }
  for (const [name, value] of headers) {
    if (NAME.test(name) && !NO_VALUE.test(value)) continue;
    throw new TypeError(`A response has a header that HTTP cannot carry: ${JSON.stringify(name)}`);
  }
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
