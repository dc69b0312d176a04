/**
 * A short HTTP request, parsed from the bytes of a socket.
 *
 * @module
 */

import type { BareHeaders, BareSignal, RequestHead } from "../../../runtime/base/http/host.ts";
import { pathOfUrl } from "../../../runtime/base/http/request_path.ts";
import { LONGEST_HEAD } from "../../web/bounds.ts";
import { Departure } from "../../../runtime/base/http/abort_event.ts";
import type { HostRequest } from "../../../runtime/base/http/web_messages.ts";
import { ArrivingBody } from "./arriving_body.ts";

/** Number of bytes in which the end of the head is searched first. */
const MOST_HEADS = 1_024;
const FIRST_LINE = /^(POST|GET|HEAD|PUT|PATCH|DELETE|OPTIONS) (\/[\x21-\x7e]*) HTTP\/1\.1\r\n/;
/** Matches a header. Folded lines, and lines that do not end with CR LF, do not match. */
const HEADER = /([!#$%&'*+\-.^_`|~\dA-Za-z]+):([\t\x20-\x7e\x80-\xff]*)\r\n/y;
const NO_BODY = new Uint8Array(0);
const CONNECTION = /^(?:keep-alive|close)$/i;
const LENGTH = /^\d{1,5}$/;
/** Headers that change how a request is read, besides its length, or what happens to its connection. */
const ODD: ReadonlySet<string> = new Set([
  "connection",
  "expect",
  "proxy-connection",
  "trailer",
  "transfer-encoding",
  "upgrade",
]);

/** The parsed head of a request. A client that repeats a call sends the same head. */
export interface ShortHead {
  /** The original text, including the empty line at its end. */
  readonly text: string;
  /** HTTP method. */
  readonly method: string;
  /** Path and query. */
  readonly path: string;
  /** The text of the headers. */
  readonly lines: string;
  /** Headers, with names in lower case. */
  readonly headers: ReadonlyMap<string, string>;
  /** Size of the request in bytes, including its body. */
  readonly length: number;
  /** Whether the client wants the connection to close after the response. */
  readonly isLast: boolean;
}

/**
 * Returns the head if these bytes are one request, whose body may be incomplete. Returns `undefined` if they are
 * more, or less than a head, or can be read in more than one way. Many of these requests are valid, and `node:http` handles them.
 *
 * @param chunk The received bytes.
 * @param last Head of the connection's previous request. Comparing is faster than parsing.
 */
export function shortHead(chunk: Buffer, last: ShortHead | undefined): ShortHead | undefined {
  let text = chunk.toString("latin1", 0, Math.min(chunk.length, MOST_HEADS));
  if (last !== undefined && last.length >= chunk.length && text.startsWith(last.text)) return last;
  let end = text.indexOf("\r\n\r\n");
  if (end < 0) {
    text = chunk.toString("latin1", 0, Math.min(chunk.length, LONGEST_HEAD));
    end = text.indexOf("\r\n\r\n");
  }
  const first = FIRST_LINE.exec(text);
  if (end < 0 || first === null) return undefined;
  const lines = text.slice(first[0].length, end + 2);
  // A REST client sends the same headers to many paths.
  const headers = lines === last?.lines ? last.headers : headersIn(lines);
  if (headers === undefined) return undefined;
  const method = first[1]!;
  const bodyLength = headers.get("content-length") ?? "0";
  if (!LENGTH.test(bodyLength) || !headers.has("host")) return undefined;
  if (bodyLength !== "0" && (method === "GET" || method === "HEAD")) return undefined;
  const length = end + 4 + Number(bodyLength);
  if (chunk.length > length) return undefined;
  return {
    text: text.slice(0, end + 4),
    method,
    path: pathOfUrl(first[2]!),
    lines,
    headers,
    length,
    isLast: headers.get("connection")?.toLowerCase() === "close",
  };
}

function headersIn(lines: string): ReadonlyMap<string, string> | undefined {
  const headers = new Map<string, string>();
  for (let at = 0; at < lines.length; at = HEADER.lastIndex) {
    HEADER.lastIndex = at;
    const found = HEADER.exec(lines);
    if (found === null) return undefined;
    const name = found[1]!.toLowerCase();
    const value = stripped(found[2]!);
    // A repeated header can be read in two ways.
    if (headers.has(name)) return undefined;
    if (ODD.has(name) && !(name === "connection" && CONNECTION.test(value))) return undefined;
    headers.set(name, value);
  }
  return headers;
}

/** Removes spaces and tabs around a value. `trim()` would remove more. */
function stripped(value: string): string {
  let start = 0;
  let end = value.length;
  while (start < end && isSpace(value, start)) start++;
  while (end > start && isSpace(value, end - 1)) end--;
  return value.slice(start, end);
}

function isSpace(text: string, at: number): boolean {
  const code = text.charCodeAt(at);
  return code === 0x20 || code === 0x09;
}

/** A short request. The same object serves as its head, headers and signal. */
export class ShortRequest extends Departure implements HostRequest, BareHeaders, RequestHead {
  readonly method: string;
  readonly path: string;
  readonly secure: boolean;
  readonly whole: Uint8Array<ArrayBuffer> | undefined;
  /** The body, if a part of it was missing when the head arrived. */
  readonly arriving: ArrivingBody | undefined;
  readonly #headers: ReadonlyMap<string, string>;
  #body: ReadableStream<Uint8Array<ArrayBuffer>> | undefined;

  /**
   * @param head Its head.
   * @param chunk Its bytes. They are not copied, as nobody writes to this memory again.
   * @param secure Whether it has come over TLS.
   */
  constructor(
    { method, path, headers, text, length }: ShortHead,
    chunk: Buffer<ArrayBuffer>,
    secure: boolean = false,
  ) {
    super();
    this.method = method;
    this.path = path;
    this.#headers = headers;
    this.secure = secure;
    const size = length - text.length;
    if (chunk.length < length) {
      this.arriving = new ArrivingBody(size);
      this.arriving.add(chunk.subarray(text.length));
    } else {
      // Bun creates the `buffer` of a chunk when it is first read.
      this.whole = size === 0 ? NO_BODY : new Uint8Array(chunk.buffer, chunk.byteOffset + text.length, size);
    }
  }

  get url(): string {
    return `http://localhost${this.path}`;
  }

  get headers(): BareHeaders {
    return this;
  }

  get signal(): BareSignal {
    return this;
  }

  bytes(): Promise<Uint8Array> {
    return this.arriving?.read(Infinity) ?? Promise.resolve(this.whole!);
  }

  get body(): ReadableStream<Uint8Array<ArrayBuffer>> {
    return this.#body ??= new ReadableStream({
      pull: (controller) => {
        const give = (bytes: Uint8Array<ArrayBuffer>): void => {
          if (bytes.length > 0) controller.enqueue(bytes);
          if (bytes.length === 0 || this.whole !== undefined) controller.close();
        };
        // A copy: the reader may detach its chunk, and `whole` must stay.
        return this.whole === undefined ? this.arriving!.read(1).then(give) : give(this.whole.slice());
      },
    }, { highWaterMark: 0 });
  }

  header(name: string): string | null {
    return this.#headers.get(name) ?? null;
  }

  get(name: string): string | null {
    return this.#headers.get(name) ?? null;
  }

  forEach(told: (value: string, name: string) => void): void {
    this.#headers.forEach(told);
  }
}
