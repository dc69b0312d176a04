/**
 * Converts between HTTP headers and metadata, and reads `Accept`, compressions and timeouts.
 *
 * @module
 */

import { decodeValue, encodeValue } from "../internal/header_values.ts";
import { MuonError, type ResponseMetadata, withReason } from "../../base/model/errors.ts";
import type { BareHeaders } from "../../base/http/host.ts";
import {
  isReservedHeader,
  Metadata,
  metadataOfPairs,
  NEXT_COOKIE,
  SET_COOKIE,
} from "../../base/model/metadata.ts";
import { isTrace, TRACEPARENT } from "../../base/model/trace.ts";
import { countedBytes } from "../internal/metadata_limit.ts";
import { unprocessed } from "./errors.ts";

/**
 * Headers of HTTP, Connect and HTTP clients, which are not metadata. Common names of the families below are listed too,
 * because the lookup is faster than the pattern.
 */
const TRANSPORT: ReadonlySet<string> = new Set([
  "accept",
  "accept-charset",
  "accept-encoding",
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
  "http2-settings",
  "keep-alive",
  "origin",
  "referer",
  "sec-fetch-dest",
  "sec-fetch-mode",
  "sec-fetch-site",
  "server",
  "te",
  "trailer",
  "transfer-encoding",
  "upgrade",
  "user-agent",
  "vary",
  "x-grpc-web",
]);
const TRANSPORT_FAMILIES = /^(?:connect|grpc|content|proxy|sec|access-control|trailer)-/;
/** Up to this many keys, a search costs less than a map. */
const MOST_SEARCHED = 32;
const TRAILER = "trailer-";
/** The namespaces in which a call may run. With this prefix, no server takes the header for metadata. */
export const NAMESPACES = "connect-muon-namespaces";

/** Whether a header is not metadata. */
export function isTransport(name: string): boolean {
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
      throw unprocessed(
        "invalid_argument",
        `metadata "${key}" cannot travel over HTTP, where the header of that name has another meaning: rename it`,
      );
    }
    into[key] = encodeValue(value);
  }
}

/** Writes a trailer as in Connect's unary responses: as headers with the prefix `trailer-`. */
export function writeTrailer(trailer: Metadata, into: Record<string, string>): void {
  for (const [key, value] of trailer) into[TRAILER + key] = encodeValue(value);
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
  messageEncoding: string | null = null;
  /** `Connect-Protocol-Version`. */
  version: string | null = null;
  /** `Connect-Timeout-Ms`. */
  timeout: string | null = null;
  /** `Grpc-Timeout`. */
  grpcTimeout: string | null = null;
  /** `Accept`. */
  accept: string | null = null;
  /** {@link NAMESPACES}. */
  namespaces: string | undefined = undefined;
  readonly #keys: string[] = [];
  readonly #values: string[] = [];
  /** The position of each key, once there are too many keys to search. */
  #positions: Map<string, number> | undefined;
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
      case "grpc-timeout":
        this.grpcTimeout = value;
        return;
      case "grpc-encoding":
      case "connect-content-encoding":
        this.messageEncoding = value;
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
      case NAMESPACES:
        this.namespaces = value;
        return;
      case "accept-language":
        // `fetch` sends this by itself.
        if (value === "*") return;
    }
    if (isTransport(name)) return;
    if (!isTrace(name, value)) this.#size += name.length + value.length;
    const keys = this.#keys;
    if (keys.length === MOST_SEARCHED) this.#positions ??= new Map(keys.map((key, at) => [key, at]));
    // A repeated header keeps its position, and gets the last value.
    let at = this.#positions === undefined ? keys.indexOf(name) : this.#positions.get(name) ?? -1;
    if (at < 0) at = keys.push(name) - 1;
    this.#positions?.set(name, at);
    this.#values[at] = value;
  }

  get traceparent(): string | undefined {
    return this.#values[this.#keys.indexOf(TRACEPARENT)];
  }

  /**
   * Returns the metadata.
   *
   * @param limit Most bytes of keys and decoded values.
   * @param isDropped Whether a key is left out. It still counts toward the limit.
   * @throws {MuonError} `resource_exhausted` if it is larger.
   */
  metadata(limit: number, isDropped?: (key: string) => boolean): Metadata {
    // Encoded metadata is never smaller. If it is within the limit, there is no need to measure the decoded one.
    const size = this.#size > limit ? countedBytes(this.#decoded()) : 0;
    if (size > limit) {
      const error = unprocessed(
        "resource_exhausted",
        `the metadata has ${size} bytes: at most ${limit} are taken (limit maxMetadata)`,
      );
      throw withReason(error, "metadata_too_large");
    }
    return this.#decoded(isDropped);
  }

  #decoded(isDropped?: (key: string) => boolean): Metadata {
    const pairs: string[] = [];
    this.#keys.forEach((key, at) => {
      const value = this.#values[at]!;
      if (!isDropped?.(key)) pairs.push(key, value.startsWith("=?") ? decodeValue(value) : value);
    });
    return metadataOfPairs(pairs);
  }
}

/** Returns the metadata of a response: `header` comes before the output, `trailer` after it. */
export function answerMetadata(headers: Headers): ResponseMetadata {
  const header = new Map<string, string>();
  const trailer = new Map<string, string>();
  for (const [key, value] of headers) {
    if (key.startsWith(TRAILER)) trailer.set(key.slice(TRAILER.length), decodeValue(value));
    else if (key === SET_COOKIE) header.set(key, headers.getSetCookie().map(decodeValue).join(NEXT_COOKIE));
    else if (!isReservedHeader(key)) header.set(key, decodeValue(value));
  }
  return { header: Metadata.trusted(header), trailer: Metadata.trusted(trailer) };
}

/** Whether an `Accept` header names a content type, and does not refuse it with `q=0`. Ignores wildcards. */
export function accepts(header: string | null, contentType: string | undefined): boolean {
  return qualityOf(header, contentType) > 0;
}

/** Returns how much an `Accept` header prefers a content type, from 0 to 1. It is 0 if the header does not name the type. */
export function qualityOf(header: string | null, contentType: string | undefined): number {
  const lower = header?.toLowerCase();
  if (contentType === undefined || !lower?.includes(contentType)) return 0;
  const named = lower.split(",").find((part) => part.split(";", 1)[0]!.trim() === contentType);
  return named === undefined ? 0 : Number(/;\s*q=(\d*\.?\d+)/.exec(named)?.[1] ?? 1);
}

/**
 * Reads the caller's timeout, in ms. Returns `undefined` if it set none.
 *
 * @throws {MuonError} `invalid_argument` if the header is not a whole number of at most ten digits.
 */
export function timeoutOf(header: string | null): number | undefined {
  if (header === null) return undefined;
  if (!/^\d{1,10}$/.test(header)) {
    throw unprocessed(
      "invalid_argument",
      `Connect-Timeout-Ms must be a whole number of ms, at most ten digits: current value is ${
        JSON.stringify(header.slice(0, 40))
      }`,
    );
  }
  return Number(header);
}

/**
 * Whether a header that names a compression says gzip.
 *
 * @throws {MuonError} If it names another compression: `unimplemented` for an input, `internal` for an output.
 */
export function isGzip(header: string | null, what: "input" | "output"): boolean {
  const name = header?.toLowerCase() || "identity";
  if (name === "gzip" || name === "identity") return name === "gzip";
  throw new MuonError(
    what === "input" ? "unimplemented" : "internal",
    `the ${what} is compressed with ${JSON.stringify(name.slice(0, 40))}: only gzip is supported`,
    { id: "muon.http", notProcessed: what === "input" },
  );
}
