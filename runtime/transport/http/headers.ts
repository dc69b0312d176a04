/**
 * Converts between HTTP headers and metadata, and reads content types, `Accept` and timeouts.
 *
 * @module
 */

import { decodeValue, encodeValue } from "../header_values.ts";
import { MuonError } from "../../model/errors.ts";
import type { BareHeaders } from "../../system/host.ts";
import { isKey, Metadata } from "../../model/metadata.ts";
import { isTrace, TRACEPARENT } from "../../model/trace.ts";
import { countedBytes } from "../metadata_limit.ts";

/**
 * Headers of HTTP, Connect and HTTP clients, which are not metadata. Common names of the families below are listed too,
 * because the lookup is faster than the pattern.
 */
const TRANSPORT: ReadonlySet<string> = new Set([
  "accept",
  "accept-charset",
  "accept-encoding",
  "accept-language",
  "accept-post",
  "allow",
  "connect-protocol-version",
  "connect-timeout-ms",
  "connection",
  "content-length",
  "content-type",
  "date",
  "expect",
  "host",
  "keep-alive",
  "origin",
  "referer",
  "server",
  "te",
  "trailer",
  "transfer-encoding",
  "upgrade",
  "user-agent",
  "vary",
]);
const TRANSPORT_FAMILIES = /^(?:connect|content|proxy|sec|access-control|trailer)-/;
const TRAILER = "trailer-";

const CONNECT = "application/connect+";
const PLAIN = "application/";

/** Whether a header is not metadata. */
function isTransport(name: string): boolean {
  return TRANSPORT.has(name) || TRANSPORT_FAMILIES.test(name);
}

/**
 * Writes metadata into headers.
 *
 * @throws {MuonError} `invalid_argument` if HTTP or Connect uses a key for a header of its own.
 */
export function writeMetadata(metadata: Metadata, into: Record<string, string>): void {
  for (const [key, value] of metadata) {
    if (isTransport(key)) {
      throw new MuonError(
        "invalid_argument",
        `metadata "${key}" cannot travel over HTTP, where the header of that name has another meaning: rename it`,
        { id: "muon.http", notProcessed: true },
      );
    }
    into[key] = encodeValue(value);
  }
}

/** Writes a trailer as in Connect's unary responses: as headers with the prefix `trailer-`. */
export function writeTrailer(trailer: Metadata, into: Record<string, string>): void {
  for (const [key, value] of trailer) into[TRAILER + key] = encodeValue(value);
}

/** Returns a trailer as in the last message of a Connect stream: a list of values for each key. */
export function trailerRecord(trailer: Metadata): Record<string, string[]> {
  return Object.fromEntries(Array.from(trailer, ([key, value]) => [key, [encodeValue(value)]]));
}

/** Reads what {@link trailerRecord} returns. Ignores entries that are not valid metadata. */
export function trailerOf(record: unknown): Metadata {
  if (typeof record !== "object" || record === null) return Metadata.EMPTY;
  const entries = new Map<string, string>();
  for (const [name, values] of Object.entries(record)) {
    const key = name.toLowerCase();
    if (isKey(key) && Array.isArray(values)) entries.set(key, decodeValue(values.map(String).join(", ")));
  }
  return Metadata.trusted(entries);
}

/**
 * The headers of a request that a call needs. They are read in one pass, because lookups in a runtime's `Headers` are
 * slow.
 */
export class CallHeaders {
  origin: string | null = null;
  contentType: string | null = null;
  contentLength: string | null = null;
  transferEncoding: string | null = null;
  /** Compression of the body. */
  contentEncoding: string | null = null;
  /** Compression of the messages in a stream. */
  connectContentEncoding: string | null = null;
  /** `Connect-Protocol-Version`. */
  version: string | null = null;
  /** `Connect-Timeout-Ms`. */
  timeout: string | null = null;
  /** `Accept`. */
  accept: string | null = null;
  #metadata: Map<string, string> | undefined;
  /** Bytes of the metadata before it is decoded. */
  #size = 0;

  /** @param headers The request's headers, with names in lower case. */
  constructor(headers: Pick<BareHeaders, "forEach">) {
    headers.forEach((value, name) => this.#take(name, value));
  }

  #take(name: string, value: string): void {
    switch (name) {
      case "origin":
        this.origin = value;
        return;
      case "content-type":
        this.contentType = value;
        return;
      case "content-length":
        this.contentLength = value;
        return;
      case "transfer-encoding":
        this.transferEncoding = value;
        return;
      case "content-encoding":
        this.contentEncoding = value;
        return;
      case "connect-content-encoding":
        this.connectContentEncoding = value;
        return;
      case "connect-protocol-version":
        this.version = value;
        return;
      case "connect-timeout-ms":
        this.timeout = value;
        return;
      case "accept":
        this.accept = value;
        return;
    }
    if (isTransport(name)) return;
    if (!isTrace(name, value)) this.#size += name.length + value.length;
    (this.#metadata ??= new Map()).set(name, value);
  }

  get traceparent(): string | undefined {
    return this.#metadata?.get(TRACEPARENT);
  }

  /**
   * Returns the metadata.
   *
   * @param limit Most bytes of keys and decoded values.
   * @throws {MuonError} `resource_exhausted` if it is larger.
   */
  metadata(limit: number): Metadata {
    const entries = this.#metadata;
    if (entries === undefined) return Metadata.EMPTY;
    for (const [key, value] of entries) if (value.startsWith("=?")) entries.set(key, decodeValue(value));
    const metadata = Metadata.trusted(entries);
    // Encoded metadata is never smaller. If it is within the limit, there is no need to measure the decoded one.
    if (this.#size > limit && countedBytes(metadata) > limit) {
      throw new MuonError(
        "resource_exhausted",
        `the metadata has ${countedBytes(metadata)} bytes: at most ${limit} are taken (limit maxMetadata)`,
        { id: "muon.http", notProcessed: true },
      );
    }
    return metadata;
  }
}

/** Returns the metadata of a response: `header` comes before the output, `trailer` after it. */
export function answerMetadata(headers: Headers): { readonly header: Metadata; readonly trailer: Metadata } {
  const header = new Map<string, string>();
  const trailer = new Map<string, string>();
  for (const [key, value] of headers) {
    if (key.startsWith(TRAILER)) trailer.set(key.slice(TRAILER.length), decodeValue(value));
    else if (!isTransport(key)) header.set(key, decodeValue(value));
  }
  return { header: Metadata.trusted(header), trailer: Metadata.trusted(trailer) };
}

/** A parsed content type. */
export interface MediaType {
  /** Content type of a message, such as `application/json`. */
  readonly contentType: string;
  /** Whether messages are in envelopes, as in `application/connect+json`. */
  readonly enveloped: boolean;
}

/**
 * Parses a `Content-Type` header. The result is in lower case and has no parameters. Returns `undefined` if the charset
 * is not UTF-8.
 *
 * @example
 * ```ts
 * mediaType("application/connect+json"); // { contentType: "application/json", enveloped: true }
 * ```
 */
export function mediaType(header: string): MediaType | undefined {
  let type = header;
  const end = header.indexOf(";");
  if (end >= 0) {
    const charset = /;\s*charset\s*=\s*"?([^";\s]*)/i.exec(header)?.[1];
    if (charset !== undefined && !/^utf-?8$/i.test(charset)) return undefined;
    type = header.slice(0, end);
  }
  type = type.trim().toLowerCase();
  return type.startsWith(CONNECT)
    ? { contentType: PLAIN + type.slice(CONNECT.length), enveloped: true }
    : { contentType: type, enveloped: false };
}

/** Returns the content type of a stream of such messages, or `undefined` if Connect has none. */
export function envelopedType(contentType: string): string | undefined {
  return contentType.startsWith(PLAIN) ? CONNECT + contentType.slice(PLAIN.length) : undefined;
}

/** Whether an `Accept` header names a content type. Ignores wildcards. */
export function accepts(header: string | null, contentType: string | undefined): boolean {
  if (header === null || contentType === undefined || !header.includes(contentType)) return false;
  return header.split(",").some((part) => part.split(";", 1)[0]!.trim().toLowerCase() === contentType);
}

/**
 * Reads the caller's timeout, in ms. Returns `undefined` if it set none.
 *
 * @throws {MuonError} `invalid_argument` if the header is not a whole number of at most ten digits.
 */
export function timeoutOf(header: string | null): number | undefined {
  if (header === null) return undefined;
  if (!/^\d{1,10}$/.test(header)) {
    throw new MuonError(
      "invalid_argument",
      `Connect-Timeout-Ms must be a whole number of ms, at most ten digits: current value is ${
        JSON.stringify(header.slice(0, 40))
      }`,
      { id: "muon.http", notProcessed: true },
    );
  }
  return Number(header);
}
