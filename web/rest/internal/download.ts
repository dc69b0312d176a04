/**
 * Sends the output of a method as a file instead of JSON.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { byteCountOf, CHOSEN_STATUS, DOWNLOAD_LENGTH } from "../../../runtime/base/model/http_response.ts";
import { isBodiless } from "../empty_response.ts";
import type { Metadata } from "../../../runtime/base/model/metadata.ts";
import { isObject } from "../../../runtime/base/model/record/record.ts";
import type { Shape } from "../../../runtime/base/schema/json_shape.ts";
import { HttpCall, type HttpCallOptions } from "../../../runtime/transport/http_calls.ts";
import { EMPTY, fromBase64, utf8 } from "../../../runtime/base/util/bytes.ts";
import { REST_ERROR_ID, restErrorJson } from "../errors.ts";
import { JSON_CODEC } from "../json.ts";

const MEDIA_TYPE = /^[\w.+-]+\/[\w.+-]+(?: ?;[\x20-\x7e]*)?$/;

/**
 * A call whose output is sent as a file. The output, or each item of its stream, is bytes, a string or a file object.
 * The first item determines the response headers.
 */
export class DownloadCall extends HttpCall {
  readonly #shape: Shape;
  readonly #headers: Record<string, string>;
  #hasSetFileHeaders = false;
  /** The `content-length` that the method has set. Only a stream needs it. */
  #declaredLength: number | undefined;
  /** The number of bytes that the method has streamed so far. */
  #streamedBytes = 0;
  /**
   * The chunk that completes the declared `content-length`. It is held back until the stream has ended, because a
   * client that has all bytes could not notice a later failure.
   */
  #lastChunk: Uint8Array | undefined;

  /** @param shape The shape of the method's output. */
  constructor(options: HttpCallOptions, shape: Shape) {
    const headers = { "content-type": "application/octet-stream", "x-content-type-options": "nosniff" };
    const stream = { headers, cutsOff: true, item: (bytes: Uint8Array) => bytes, end: () => EMPTY };
    super({ ...options, form: { plain: headers, stream, empty: true, errorText: restErrorJson } });
    this.#shape = shape;
    this.#headers = headers;
  }

  override header(metadata: Metadata): void {
    const hasBody = !isBodiless(Number(metadata.get(CHOSEN_STATUS)));
    this.#declaredLength = hasBody ? byteCountOf(metadata.get(DOWNLOAD_LENGTH)) : undefined;
    super.header(metadata);
  }

  override reply(body: Uint8Array, trailer?: Metadata): void {
    super.reply(this.#contentOf(body), trailer);
  }

  override replyText(body: string, trailer?: Metadata): void {
    this.reply(utf8(body), trailer);
  }

  override send(body: Uint8Array): Promise<void> | undefined {
    const chunk = this.#contentOf(body);
    if (this.#declaredLength === undefined) return super.send(chunk);
    this.#headers["content-length"] = String(this.#declaredLength);
    this.#streamedBytes += chunk.length;
    if (this.#streamedBytes === this.#declaredLength && !this.over) {
      this.#lastChunk ??= chunk;
      return undefined;
    }
    if (this.#streamedBytes > this.#declaredLength) this.#stopAtWrongLength();
    return super.send(chunk);
  }

  override end(trailer?: Metadata): void {
    if (this.#declaredLength !== undefined && this.#streamedBytes !== this.#declaredLength) {
      return this.#stopAtWrongLength();
    }
    if (this.#lastChunk !== undefined) void super.send(this.#lastChunk);
    super.end(trailer);
  }

  #stopAtWrongLength(): void {
    const detail =
      `${this.head.endpoint} set content-length to ${this.#declaredLength}, and sent ${this.#streamedBytes} bytes`;
    this.stop(new MuonError("internal", detail, { id: REST_ERROR_ID }));
  }

  #contentOf(json: Uint8Array): Uint8Array {
    const output = JSON_CODEC.decode(json);
    const file = isObject(output) ? this.#shape.file : undefined;
    const stringField = (field: string | undefined) => {
      const value = field === undefined ? undefined : (output as Readonly<Record<string, unknown>>)[field];
      return typeof value === "string" ? value : "";
    };
    const isBytes = (file === undefined ? this.#shape : this.#shape.field(file.data)!).isBytes;
    const data = typeof output === "string" ? output : stringField(file?.data);
    if (!this.#hasSetFileHeaders) {
      this.#hasSetFileHeaders = true;
      const type = stringField(file?.type) || (isBytes ? "" : "text/plain; charset=utf-8");
      // Validate the content type and escape the file name, because both may come from a user's upload.
      if (MEDIA_TYPE.test(type)) this.#headers["content-type"] = type;
      if (stringField(file?.name) !== "") {
        this.#headers["content-disposition"] = attachmentHeader(stringField(file?.name));
      }
    }
    try {
      return isBytes ? fromBase64(data) : utf8(data);
    } catch {
      this.stop(
        new MuonError("internal", "the download is not the bytes that its schema says", {
          id: REST_ERROR_ID,
        }),
      );
      return EMPTY;
    }
  }
}

/**
 * Returns the `Content-Disposition` value for downloading a file with this name. Source:
 * {@link https://www.rfc-editor.org/rfc/rfc6266 | RFC 6266}.
 */
function attachmentHeader(name: string): string {
  const asciiName = name.replace(/[^\x20-\x7e]|["\\%]/g, "_");
  if (asciiName === name) return `attachment; filename="${name}"`;
  const encodedName = encodeURIComponent(name.toWellFormed()).replace(
    /['()*]/g,
    (char) => `%${char.charCodeAt(0).toString(16)}`,
  );
  return `attachment; filename="${asciiName}"; filename*=UTF-8''${encodedName}`;
}
