/**
 * The properties of its HTTP response that a method can set besides headers: the status, and the length of a download.
 * Both are sent as headers of the call, so every transport carries them to a gateway, and `once` and `cached` store
 * them.
 *
 * @module
 */

import { valueText } from "./errors.ts";
import type { Metadata } from "./metadata.ts";

/** The response header of a call that carries the status which the handler has set with `ctx.setHttpStatus`. */
export const CHOSEN_STATUS = "muon-http-status";
/**
 * The response header of a call that carries the `content-length` of a download. It needs another name, because
 * transports use `content-length` themselves.
 */
export const DOWNLOAD_LENGTH = "muon-download-length";
/**
 * The trailer that marks a stream which its handler has ended because the service is stopping. Another node could
 * continue the stream.
 */
export const ENDED_BY_STOP = "muon-ended-by-stop";

/** Whether a method may choose this HTTP status: 200 to 399. The statuses from 400 are reserved for errors. */
export function isChoosableStatus(status: unknown): status is number {
  return typeof status === "number" && Number.isInteger(status) && status >= 200 && status < 400;
}

/**
 * Validates an HTTP status that a method has chosen.
 *
 * @param name The option or function that received the status, for the error message.
 * @throws {TypeError} If the status is neither a success nor a redirect.
 */
export function checkStatus(status: unknown, name: string): void {
  if (isChoosableStatus(status)) return;
  throw new TypeError(
    `${name} takes a status from 200 to 399; for a higher one, throw an error: current value is ${
      valueText(status)
    }`,
  );
}

/**
 * Parses a header whose value is a number of bytes. Returns `undefined` if the header is missing or is not such a
 * number.
 */
export function byteCountOf(header: string | undefined): number | undefined {
  return header !== undefined && /^\d{1,15}$/.test(header) ? Number(header) : undefined;
}

/**
 * Returns the headers of a download, with {@link DOWNLOAD_LENGTH} instead of `content-length`.
 *
 * @throws {TypeError} If the length is not a number of bytes.
 */
export function withDownloadLength(header: Metadata): Metadata {
  const length = header.get("content-length");
  if (length === undefined) return header;
  if (byteCountOf(length) === undefined) {
    throw new TypeError(`content-length must be a number of bytes: current value is ${valueText(length)}`);
  }
  return header.without("content-length").with({ [DOWNLOAD_LENGTH]: length });
}
