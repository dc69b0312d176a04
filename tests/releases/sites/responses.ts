/**
 * Turns the bytes of HTTP/1.x responses into lines that can be compared.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { constants, gunzipSync } from "node:zlib";
import { shortened } from "./program/journal.ts";

/** A response, or the part of it that has arrived. */
export interface Parsed {
  /** The status line, the headers in the order of their names, and the body. */
  readonly lines: readonly string[];
  /** How many characters it has; `undefined` if its end has not arrived, or only the connection's end marks it. */
  readonly length: number | undefined;
}

/** Parses the first response of a text that has one character for each byte. Interim responses count as its beginning. */
export function parseResponse(text: string, isHead: boolean): Parsed {
  const headEnd = text.indexOf("\r\n\r\n");
  if (headEnd < 0) return { lines: [`no response: ${JSON.stringify(text)}`], length: undefined };
  const start = headEnd + 4;
  const [statusLine = "", ...fields] = text.slice(0, headEnd).split("\r\n");
  if (/^\S+ 10[02]/.test(statusLine)) {
    const { lines, length } = parseResponse(text.slice(start), isHead);
    return { lines: [statusLine, ...lines], length: length && start + length };
  }
  const headers = fields.map((field) => /^([^:]*):? ?(.*)$/s.exec(field)!)
    .map(([, name, value]) => [name!.toLowerCase(), value!] as const)
    // The sort is stable, so cookies keep their order.
    .sort(([one], [other]) => one < other ? -1 : one > other ? 1 : 0);
  const named = new Map(headers);
  // Deno's server gives a 205 no length, and keeps the connection.
  const unframed = statusLine.includes(" 205") ? 0 : Infinity;
  const { body, end } = isHead || /^\S+ (101|204|304)/.test(statusLine)
    ? { body: "", end: start }
    : named.get("transfer-encoding") === "chunked"
    ? chunksFrom(text, start)
    : bodyFrom(text, start, Number(named.get("content-length") ?? unframed));
  const content = (named.get("content-encoding") === "gzip" ? unzipped(body) : body)
    .replace(/(?<=internal error )[\da-f-]{36}/, "<id>");
  return {
    lines: [
      statusLine,
      ...headers.map(([name, value]) =>
        `${name}: ${name === "date" && value.endsWith(" GMT") ? "<now>" : value}`
      ),
      `${end === undefined ? "body without an end" : "body"}: ${JSON.stringify(shortened(content))}`,
    ],
    length: end,
  };
}

interface Body {
  readonly body: string;
  readonly end: number | undefined;
}

function bodyFrom(text: string, start: number, length: number): Body {
  return {
    body: text.slice(start, start + length),
    end: start + length <= text.length ? start + length : undefined,
  };
}

function chunksFrom(text: string, start: number): Body {
  let body = "";
  for (let at = start;;) {
    const lineEnd = text.indexOf("\r\n", at);
    const size = lineEnd < 0 ? NaN : Number(`0x${text.slice(at, lineEnd)}`);
    if (Number.isNaN(size)) return { body: body + text.slice(at), end: undefined };
    body += text.slice(lineEnd + 2, lineEnd + 2 + size);
    at = lineEnd + size + 4;
    if (text.slice(at - 2, at) !== "\r\n") return { body, end: undefined };
    if (size === 0) return { body, end: at };
  }
}

function unzipped(body: string): string {
  try {
    return gunzipSync(Buffer.from(body, "latin1"), { finishFlush: constants.Z_SYNC_FLUSH }).toString(
      "latin1",
    );
  } catch {
    return `no gzip: ${body}`;
  }
}
