/**
 * Writes the responses of Go Micro's HTTP transport.
 *
 * @module
 */

import { errorReason, type MuonError } from "../../../runtime/base/model/errors.ts";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import { EMPTY, utf8 } from "../../../runtime/base/util/bytes.ts";
import { headersRefusal } from "../../../runtime/transport/driver.ts";
import { JSON_TYPE } from "./content_types.ts";
import type { Envelope, EnvelopedCall } from "./envelope.ts";
import { writeError } from "./errors.ts";
import { ENDPOINT, ERROR, ID, METHOD, REASON, SERVICE, writeTrailer } from "./headers.ts";

const EMPTY_JSON_OBJECT = utf8("{}");

/**
 * Builds the response to one request. Its HTTP status is 200 even for an error, because Go Micro's clients treat any
 * other status as a broken transport.
 */
export class Reply {
  /** The envelope of the input. The output uses the same envelope. */
  envelope: Envelope | undefined;
  /** The call that the envelope contains, once it has been read. */
  call: EnvelopedCall | undefined;
  readonly #requestHeaders: Headers;
  readonly #maxMetadata: number;

  /** @param maxMetadata Maximum size of the response's metadata, in bytes. Callers do not announce their own limit. */
  constructor(request: Headers, maxMetadata: number) {
    this.#requestHeaders = request;
    this.#maxMetadata = maxMetadata;
  }

  success(
    output: Uint8Array,
    { contentType, trailer }: { readonly contentType: string; readonly trailer: Metadata },
  ): Response {
    const headers = this.#echoedHeaders();
    writeTrailer(headers, trailer);
    // Send `{}` for an empty JSON output, because Go Micro reads an empty body as incomplete JSON.
    let body = output.length === 0 && contentType === JSON_TYPE ? EMPTY_JSON_OBJECT : output;
    if (this.envelope !== undefined && this.call !== undefined) {
      body = this.envelope.writeResult(this.call, body);
    }
    headers["content-length"] = String(body.length);
    return new Response(body as Uint8Array<ArrayBuffer>, { headers });
  }

  failure(error: MuonError, trailer: Metadata = Metadata.EMPTY): Response {
    const headers = this.#echoedHeaders();
    // Leave out a trailer that cannot be sent, so that the caller still gets the original error.
    if (this.refusal(trailer) === undefined) writeTrailer(headers, trailer);
    const errorText = writeError(error);
    headers[ERROR] = errorText;
    headers[`x-${ERROR}`] = errorText;
    const reason = errorReason(error);
    if (reason !== undefined) headers[REASON] = reason;
    const body = this.envelope?.writeFailure(this.call, errorText) ?? EMPTY;
    headers["content-length"] = String(body.length);
    return new Response(body.length === 0 ? null : body as Uint8Array<ArrayBuffer>, { headers });
  }

  /**
   * Returns a response with the given body as it is, without an envelope. An empty body, which only JSON-RPC 2.0
   * produces, gets the status 204.
   */
  plain(body: Uint8Array, trailer: Metadata, status = 200): Response {
    const headers = this.#echoedHeaders();
    if (this.refusal(trailer) === undefined) writeTrailer(headers, trailer);
    if (body.length === 0) return new Response(null, { status: 204, headers });
    headers["content-length"] = String(body.length);
    return new Response(body as Uint8Array<ArrayBuffer>, { status, headers });
  }

  /** Returns an error if the trailer is too large to send. */
  refusal(trailer: Metadata): MuonError | undefined {
    if (trailer.size === 0) return undefined;
    return headersRefusal(trailer, { limit: this.#maxMetadata, id: "muon.mucp" });
  }

  /** Returns the headers of the request that Go Micro's servers repeat in their responses. */
  #echoedHeaders(): Record<string, string> {
    const headers: Record<string, string> = {
      // Use `||` instead of `??`, because Bun adds a second header if this header is empty.
      "content-type": this.#requestHeaders.get("content-type") || JSON_TYPE,
    };
    for (const name of [ID, SERVICE, METHOD, ENDPOINT]) {
      const value = this.#requestHeaders.get(name);
      if (value !== null) headers[name] = value;
    }
    return headers;
  }
}
