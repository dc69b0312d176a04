/**
 * Sends the output of a method as a file instead of JSON.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import { byteCountOf, CHOSEN_STATUS, DOWNLOAD_LENGTH, isBodiless } from "../model/http_response.ts";
import type { Metadata } from "../model/metadata.ts";
import { isObject } from "../model/record/record.ts";
import type { Shape } from "../model/schema/json_shape.ts";
import { HttpCall, type HttpCallOptions } from "../transport/http/inbound.ts";
import { EMPTY, fromBase64, utf8 } from "../util/bytes.ts";
import { errorText, ID } from "./errors.ts";
import { JSON_CODEC } from "./json.ts";

const MEDIA_TYPE = /^[\w.+-]+\/[\w.+-]+(?: ?;[\x20-\x7e]*)?$/;

/** A call whose output, or each item of its stream, is bytes, a text or a file. The first one gives the headers. */
export class Download extends HttpCall {
  readonly #shape: Shape;
  readonly #headers: Record<string, string>;
  #described = false;
  /** The `content-length` that the method has set. Only a stream needs it. */
  #length: number | undefined;
  /** Bytes of the stream so far. */
  #received = 0;
  /** The piece that completes the length. It waits for the stream's end, or the client could not notice a failure. */
  #lastPiece: Uint8Array | undefined;

  /** @param shape The output. */
  constructor(options: HttpCallOptions, shape: Shape) {
    const headers = { "content-type": "application/octet-stream", "x-content-type-options": "nosniff" };
    const stream = { headers, cutsOff: true, item: (bytes: Uint8Array) => bytes, end: () => EMPTY };
    super({ ...options, form: { plain: headers, stream, empty: true, errorText } });
    this.#shape = shape;
    this.#headers = headers;
  }

  override header(metadata: Metadata): void {
    const hasBody = !isBodiless(Number(metadata.get(CHOSEN_STATUS)));
    this.#length = hasBody ? byteCountOf(metadata.get(DOWNLOAD_LENGTH)) : undefined;
    super.header(metadata);
  }

  override reply(body: Uint8Array, trailer?: Metadata): void {
    super.reply(this.#contentOf(body), trailer);
  }

  override replyText(body: string, trailer?: Metadata): void {
    this.reply(utf8(body), trailer);
  }

  override send(body: Uint8Array): Promise<void> | undefined {
    const piece = this.#contentOf(body);
    if (this.#length === undefined) return super.send(piece);
    this.#headers["content-length"] = String(this.#length);
    this.#received += piece.length;
    if (this.#received === this.#length && !this.over) {
      this.#lastPiece ??= piece;
      return undefined;
    }
    if (this.#received > this.#length) this.#stopAtWrongLength();
    return super.send(piece);
  }

  override end(trailer?: Metadata): void {
    if (this.#length !== undefined && this.#received !== this.#length) return this.#stopAtWrongLength();
    if (this.#lastPiece !== undefined) void super.send(this.#lastPiece);
    super.end(trailer);
  }

  #stopAtWrongLength(): void {
    const detail =
      `${this.head.endpoint} set content-length to ${this.#length}, and sent ${this.#received} bytes`;
    this.stop(new MuonError("internal", detail, { id: ID }));
  }

  #contentOf(json: Uint8Array): Uint8Array {
    const output = JSON_CODEC.decode(json);
    const file = isObject(output) ? this.#shape.file : undefined;
    const text = (field: string | undefined) => {
      const value = field === undefined ? undefined : (output as Readonly<Record<string, unknown>>)[field];
      return typeof value === "string" ? value : "";
    };
    const isBytes = (file === undefined ? this.#shape : this.#shape.field(file.data)!).isBytes;
    const data = typeof output === "string" ? output : text(file?.data);
    if (!this.#described) {
      this.#described = true;
      const type = text(file?.type) || (isBytes ? "" : "text/plain; charset=utf-8");
      // Both may be what a user has uploaded.
      if (MEDIA_TYPE.test(type)) this.#headers["content-type"] = type;
      if (text(file?.name) !== "") this.#headers["content-disposition"] = attachment(text(file?.name));
    }
    try {
      return isBytes ? fromBase64(data) : utf8(data);
    } catch {
      this.stop(new MuonError("internal", "the download is not the bytes that its schema says", { id: ID }));
      return EMPTY;
    }
  }
}

/** Source: {@link https://www.rfc-editor.org/rfc/rfc6266 | RFC 6266}. */
function attachment(name: string): string {
  const plain = name.replace(/[^\x20-\x7e]|["\\%]/g, "_");
  if (plain === name) return `attachment; filename="${name}"`;
  const encoded = encodeURIComponent(name).replace(/['()*]/g, (one) => `%${one.charCodeAt(0).toString(16)}`);
  return `attachment; filename="${plain}"; filename*=UTF-8''${encoded}`;
}
