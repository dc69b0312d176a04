/**
 * Passes the body of a request to a method as a stream of bytes.
 *
 * @module
 */

import { byteCountOf } from "../../../runtime/base/model/http_response.ts";
import { type ReceiveOptions, receiveUpload } from "../../../runtime/server/upload.ts";
import type { UploadSource } from "../../../runtime/transport/upload.ts";
import { ChunkReader } from "../../../runtime/base/util/chunk_reader.ts";
import { checkBodyUnread, type SharedBodyRequest } from "../body.ts";
import { REST_ERROR_ID, unsupportedMediaError } from "../errors.ts";

const FORM_TYPE = /^\s*(?:multipart\/form-data|application\/x-www-form-urlencoded)\s*(?:;|$)/i;

/** The body of a request as an upload. */
export interface RequestUpload extends UploadSource {
  /** Discards what was not read, which would block the connection. Call it when the call is over. */
  close(): void;
}

/**
 * Returns the body of a request as an upload. Nothing is read until the stream is.
 *
 * @throws {MuonError} If the body declares too many bytes, is a form, is compressed, or has been read by a middleware.
 */
export function uploadOfRequest(
  request: SharedBodyRequest,
  options: Omit<ReceiveOptions, "id" | "size">,
): RequestUpload {
  const { headers, shared } = request;
  checkBodyUnread(request);
  if ((headers.get("content-encoding")?.toLowerCase() ?? "identity") !== "identity") {
    throw unsupportedMediaError("an upload is passed on as it is: send it without a content encoding");
  }
  // The bytes of a form have boundaries or escapes, which the method would store as part of the file.
  if (FORM_TYPE.test(headers.get("content-type") ?? "")) {
    throw unsupportedMediaError(
      "an upload is not a form: send the file itself as the body, with its own content type, as curl -T does",
    );
  }
  const size = byteCountOf(headers.get("content-length") ?? undefined);
  const { clock } = options;
  // `Deno.serve` ends the body of a canceled HTTP/2 request without an error. Only the signal tells, and only if it was
  // accessed before. A body with a declared size needs no signal, because its bytes are counted. muon's host checks
  // this, too, but `fetchHandler` and the edge get their requests from another server.
  const signal = size === undefined ? request.signal : undefined;
  const read = async (): Promise<Uint8Array | undefined> => {
    const chunk = await reader?.read();
    if (chunk !== undefined || signal === undefined) return chunk;
    if (!clock.virtual) await new Promise<void>((resolve) => clock.after(0, resolve, { background: false }));
    if (signal.aborted) throw new Error("The client has canceled the request");
    return undefined;
  };
  const upload = receiveUpload(read, { ...options, size, id: REST_ERROR_ID });
  const body = shared === undefined ? request.body : shared.takeStream();
  const reader = body === null ? undefined : new ChunkReader(body);
  return {
    type: headers.get("content-type") ?? undefined,
    size,
    stream: () => upload.stream,
    close(): void {
      upload.close();
      void reader?.cancel();
    },
  };
}
