/**
 * The input of a GET request, which is in its query.
 * Source: {@link https://connectrpc.com/docs/protocol#unary-get-request | Connect, unary GET requests}.
 *
 * @module
 */

import { fromBase64Url, toBase64Url, utf8 } from "../../base/util/bytes.ts";
import { MuonError, withReason } from "../../base/model/errors.ts";
import { codecName, contentTypeOfCodec } from "../internal/header_values.ts";
import { isGzip } from "./headers.ts";

/** The input of a GET request. */
export interface QueryInput {
  /** The content type of the input. */
  readonly contentType: string;
  /** The encoded input. */
  readonly body: Uint8Array;
  /** Whether the bytes are compressed with gzip. */
  readonly compressed: boolean;
}

const KNOWN_PARAMETERS: ReadonlySet<string> = new Set([
  "connect",
  "encoding",
  "message",
  "base64",
  "compression",
]);

/**
 * Reads the input of a GET request.
 *
 * @param path Path and query, such as `/greeter.Greeter/Count?message={"to":3}`. `encoding` and `base64` work as in
 * Connect.
 * @param maxMessage Largest input that is accepted, in bytes.
 * @throws {MuonError} `invalid_argument` if a parameter is wrong, `resource_exhausted` if the input is too large.
 */
export function inputOfQuery(
  path: string,
  maxMessage: number,
): QueryInput {
  const start = path.indexOf("?");
  const query = new URLSearchParams(start < 0 ? "" : path.slice(start + 1));
  for (const name of query.keys()) {
    // Reject an unknown parameter only if `encoding` is missing, because `?name=John` is then likely a mistake.
    // Connect's clients always send `encoding`, and may add other parameters.
    if (KNOWN_PARAMETERS.has(name) || query.has("encoding")) continue;
    throw invalidQueryError(
      `unknown query parameter ${JSON.stringify(name.slice(0, 100))}: the input goes into "message", as ` +
        `?message=${encodeURIComponent('{"name":"John"}')}`,
    );
  }
  const isCompressed = isGzip(query.get("compression"), "input");
  const version = query.get("connect") ?? "v1";
  if (version !== "v1") {
    throw invalidQueryError(`connect must be v1: current value is ${JSON.stringify(version)}`);
  }
  const message = query.get("message") ?? "";
  let body: Uint8Array;
  try {
    body = query.get("base64") === "1" ? fromBase64Url(message.replace(/=+$/, "")) : utf8(message);
  } catch {
    throw invalidQueryError(`"message" is not base64`);
  }
  if (body.length > maxMessage) {
    const error = new MuonError(
      "resource_exhausted",
      `the input has ${body.length} bytes: at most ${maxMessage} are taken (limit maxMessage)`,
      { id: "muon.http", notProcessed: true },
    );
    throw withReason(error, "input_too_large");
  }
  return { contentType: contentTypeOfCodec(query.get("encoding") ?? "json"), body, compressed: isCompressed };
}

/** Returns the query string for an input, including `?`; `undefined` if Connect has no name for the input's codec. */
export function queryOfInput({ contentType, body, compressed }: QueryInput): string | undefined {
  const codec = codecName(contentType);
  if (codec === undefined) return undefined;
  const message = toBase64Url(body);
  const compressionParameter = compressed ? "&compression=gzip" : "";
  return `?connect=v1&base64=1${compressionParameter}&encoding=${
    encodeURIComponent(codec)
  }&message=${message}`;
}

function invalidQueryError(detail: string): MuonError {
  return new MuonError("invalid_argument", detail, { id: "muon.http", notProcessed: true });
}
