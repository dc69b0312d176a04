/**
 * Writes the responses of Go Micro's HTTP transport.
 *
 * @module
 */

import { givenReason, type MuonError } from "../../model/errors.ts";
import { Metadata } from "../../model/metadata.ts";
import { EMPTY, utf8 } from "../../util/bytes.ts";
import { headersRefusal } from "../metadata_limit.ts";
import { JSON_TYPE } from "./content_types.ts";
import type { Envelope, EnvelopedCall } from "./envelope.ts";
import { writeError } from "./errors.ts";
import { ENDPOINT, ERROR, ID, METHOD, REASON, SERVICE, writeTrailer } from "./headers.ts";

const NOTHING = utf8("{}");

/** The response to a request. Its status is 200: Go Micro's clients take any other for a broken transport. */
export class Reply {
  /** Envelope of the input. The output uses the same. */
  envelope: Envelope | undefined;
  /** The call in the envelope, once it is read. */
  call: EnvelopedCall | undefined;
  readonly #request: Headers;
  readonly #maxMetadata: number;

  /** @param maxMetadata Most metadata in the response, in bytes. Callers do not tell their own limit. */
  constructor(request: Headers, maxMetadata: number) {
    this.#request = request;
    this.#maxMetadata = maxMetadata;
  }

  success(
    output: Uint8Array,
    { contentType, trailer }: { readonly contentType: string; readonly trailer: Metadata },
  ): Response {
    const headers = this.#headers();
    writeTrailer(headers, trailer);
    // Go Micro reads an empty body as incomplete JSON.
    let body = output.length === 0 && contentType === JSON_TYPE ? NOTHING : output;
    if (this.envelope !== undefined && this.call !== undefined) {
      body = this.envelope.writeResult(this.call, body);
    }
    headers["content-length"] = String(body.length);
    return new Response(body as Uint8Array<ArrayBuffer>, { headers });
  }

  failure(error: MuonError, trailer: Metadata = Metadata.EMPTY): Response {
    const headers = this.#headers();
    // A trailer that cannot be sent must not hide the error.
    if (this.refusal(trailer) === undefined) writeTrailer(headers, trailer);
    const written = writeError(error);
    headers[ERROR] = written;
    headers[`x-${ERROR}`] = written;
    const reason = givenReason(error);
    if (reason !== undefined) headers[REASON] = reason;
    const body = this.envelope?.writeFailure(this.call, written) ?? EMPTY;
    headers["content-length"] = String(body.length);
    return new Response(body.length === 0 ? null : body as Uint8Array<ArrayBuffer>, { headers });
  }

  /** Returns a response whose body is complete. Only JSON-RPC 2.0 has them without a body, with the status 204. */
  plain(body: Uint8Array, trailer: Metadata, status = 200): Response {
    const headers = this.#headers();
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
  #headers(): Record<string, string> {
    const headers: Record<string, string> = {
      // Not `??`: if the header is empty, Bun adds a second one.
      "content-type": this.#request.get("content-type") || JSON_TYPE,
    };
    for (const name of [ID, SERVICE, METHOD, ENDPOINT]) {
      const value = this.#request.get(name);
      if (value !== null) headers[name] = value;
    }
    return headers;
  }
}
