/**
 * Headers of Go Micro's HTTP transport: their names, metadata, and text that is not ASCII.
 * Source: go-micro `transport/headers/headers.go`, `transport/http_socket.go`.
 *
 * @module
 */

import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { isValue, Metadata } from "../../../runtime/base/model/metadata.ts";
import { isTrace } from "../../../runtime/base/model/trace.ts";

/** Service that is called. */
export const SERVICE = "micro-service";
/** Endpoint that is called, such as `Greeter.Hello`. */
export const ENDPOINT = "micro-endpoint";
/** Older name of {@link ENDPOINT}. */
export const METHOD = "micro-method";
/** Number that the caller gave the call. */
export const ID = "micro-id";
/** Id of the stream that a message belongs to. */
export const STREAM = "micro-stream";
/** The error of a call. */
export const ERROR = "micro-error";
/** The reason of an error. Only muon reads it. */
export const REASON = "muon-reason";
/** The namespaces in which a call may run. Only muon's nodes get it. */
export const NAMESPACES = "muon-namespaces";
/** Topic of an event. Calls have none. */
export const TOPIC = "micro-topic";
/** Says that headers name the endpoint, whatever {@link TARGET} says. */
export const PROTOCOL = "micro-protocol";
/** Says that the body names the endpoint. */
export const TARGET = "micro-target";
/** Timeout of the caller, in nanoseconds. */
export const TIMEOUT = "timeout";
/**
 * Prefix of metadata in a response, as in Connect's unary responses. Go Micro's responses repeat headers of the
 * connection's first request. The prefix distinguishes metadata from those.
 */
export const TRAILER = "trailer-";

/** Headers of Go Micro and HTTP, which are not metadata. Each of Go Micro's also exists with the prefix `X-`. */
const OWN: ReadonlySet<string> = new Set([
  ...[SERVICE, ENDPOINT, METHOD, ID, STREAM, ERROR, TOPIC, PROTOCOL, TARGET]
    .flatMap((name) => [name, `x-${name}`]),
  TIMEOUT,
  NAMESPACES,
  // Go Micro's server adds its address and the caller's to the metadata, and handlers pass them on.
  "local",
  "remote",
  "accept",
  "accept-encoding",
  "connection",
  "content-encoding",
  "content-length",
  "content-type",
  "date",
  "expect",
  "host",
  "http2-settings",
  "keep-alive",
  "origin",
  "proxy-connection",
  "sec-fetch-mode",
  "te",
  "trailer",
  "transfer-encoding",
  "upgrade",
  "user-agent",
]);

/** Returns a header of Go Micro, with or without the prefix `X-`; `undefined` if neither has a value. */
export function headerOf(headers: { get(name: string): string | null }, name: string): string | undefined {
  return headers.get(name) || headers.get(`x-${name}`) || undefined;
}

/**
 * Returns the metadata of a request.
 *
 * @param limit Most bytes of keys and values.
 * @throws {MuonError} `resource_exhausted` if there is more, `invalid_argument` if a value has control characters.
 */
export function readMetadata(headers: Headers, limit: number): Metadata {
  const entries = new Map<string, string>();
  let size = 0;
  for (const [name, value] of headers) {
    // `fetch` sends `accept-language: *` by itself.
    if (OWN.has(name) || name === "accept-language" && value === "*") continue;
    if (!isTrace(name, value)) size += name.length + value.length;
    if (size > limit) {
      throw new MuonError("resource_exhausted", `the call has more than ${limit} bytes of metadata`, {
        id: "muon.mucp",
        notProcessed: true,
      });
    }
    const written = fromHeader(value);
    if (!isValue(written)) {
      throw new MuonError("invalid_argument", `the value of header ${name} holds control characters`, {
        id: "muon.mucp",
        notProcessed: true,
      });
    }
    entries.set(name, written);
  }
  return Metadata.trusted(entries);
}

/**
 * Writes metadata into the headers of a request.
 *
 * @throws {MuonError} `invalid_argument` if HTTP or Go Micro uses a key itself.
 */
export function writeMetadata(into: Record<string, string>, metadata: Metadata): void {
  for (const [key, value] of metadata) {
    if (OWN.has(key)) {
      throw new MuonError(
        "invalid_argument",
        `metadata "${key}" cannot be sent to Go Micro, where that header has a meaning of its own: choose another key`,
        { id: "muon.mucp", notProcessed: true },
      );
    }
    into[key] = toHeader(value);
  }
}

/** Writes the metadata of a response into its headers. */
export function writeTrailer(into: Record<string, string>, metadata: Metadata): void {
  for (const [key, value] of metadata) into[TRAILER + key] = toHeader(value);
}

/** Returns the metadata of a response. */
export function readTrailer(headers: Headers): Metadata {
  let entries: Map<string, string> | undefined;
  for (const [name, value] of headers) {
    if (!name.startsWith(TRAILER)) continue;
    const written = fromHeader(value);
    if (isValue(written)) (entries ??= new Map()).set(name.slice(TRAILER.length), written);
  }
  return entries === undefined ? Metadata.EMPTY : Metadata.trusted(entries);
}

// deno-lint-ignore no-control-regex
const ASCII = /^[\x00-\x7f]*$/;
// deno-lint-ignore no-control-regex
const LATIN1 = /^[\x00-\xff]*$/;

/** Encodes text for a header. Go Micro writes UTF-8, and the web's `Headers` take one character for each byte. */
export function toHeader(value: string): string {
  if (ASCII.test(value)) return value;
  let bytes = "";
  for (const byte of utf8(value)) bytes += String.fromCharCode(byte);
  return bytes;
}

/** Decodes the text of a header: as UTF-8 if it is valid, otherwise as Latin-1. */
export function fromHeader(value: string): string {
  if (ASCII.test(value) || !LATIN1.test(value)) return value;
  try {
    return text(Uint8Array.from(value, (character) => character.charCodeAt(0)));
  } catch {
    return value;
  }
}
