/**
 * What a method says about its HTTP response besides headers: the status, and the length of a download. Both travel as
 * headers of the call, so every transport brings them to a gateway, and `once` and `cached` store them.
 *
 * @module
 */

import { valueText } from "./errors.ts";
import type { Metadata } from "./metadata.ts";

/** Header of a call's response with the status of `ctx.setHttpStatus`. */
export const CHOSEN_STATUS = "muon-http-status";
/** Header of a call's response with the `content-length` of a download. Transports use that name themselves. */
export const DOWNLOAD_LENGTH = "muon-download-length";
/** Trailer of a stream that its handler has ended because the service stops. Another node could continue the stream. */
export const ENDED_BY_STOP = "muon-ended-by-stop";

/** Whether a method may choose an HTTP status. Errors have the statuses from 400. */
export function isChoosableStatus(status: unknown): status is number {
  return typeof status === "number" && Number.isInteger(status) && status >= 200 && status < 400;
}

/**
 * Checks a status that a method chooses.
 *
 * @param name What was given the status, for the error.
 * @throws {TypeError} If it is not a status of success or a redirect.
 */
export function checkStatus(status: unknown, name: string): void {
  if (isChoosableStatus(status)) return;
  throw new TypeError(
    `${name} takes a status from 200 to 399; for a higher one, throw an error: current value is ${
      valueText(status)
    }`,
  );
}

/** Whether HTTP allows no body with a status. */
export function isBodiless(status: number): boolean {
  return status === 204 || status === 205 || status === 304;
}

/** Reads a number of bytes in a header. Returns `undefined` if the header is missing or has something else. */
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
