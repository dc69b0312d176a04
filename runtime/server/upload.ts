/**
 * Receives the bytes of an upload within its limits, for a call and for a request to a site.
 *
 * @module
 */

import { type Clock, MAX_DELAY, type Timer } from "../base/system/clock.ts";
import { MuonError, type Status } from "../base/model/errors.ts";
import type { Upload } from "../base/model/http_route.ts";
import type { UploadHeader } from "../transport/upload.ts";

/** The fields of an input that get the media type and the size of its upload. */
export const UPLOAD_HEADER_FIELDS = ["contentType", "contentLength"] as const;

/** Options of {@link receiveUpload}. */
export interface ReceiveOptions extends Pick<Upload, "maxSize">, Pick<UploadHeader, "size"> {
  /** Measures the pauses. */
  readonly clock: Clock;
  /** The longest wait for the next chunk, in ms. */
  readonly bodyTimeout: number;
  /** The `id` of the errors. */
  readonly id: string;
  /** Ends the call when the upload fails, so that a handler that catches the error cannot report a success. */
  readonly onFailure: (error: MuonError) => void;
}

/** An upload that is being received. */
export interface ReceivedUpload {
  /** The bytes. The stream fails unless all of them arrive within the limits. */
  readonly stream: ReadableStream<Uint8Array>;
  /** Fails the stream, unless it was read to its end. Call it when the call is over. */
  close(): void;
}

/**
 * Returns the stream of an upload. It reads a chunk only when its own reader asks for one.
 *
 * @param read Returns the next chunk, or `undefined` at the end.
 * @throws {MuonError} `resource_exhausted` if the declared size is above the limit.
 */
export function receiveUpload(
  read: () => Promise<Uint8Array | undefined>,
  { maxSize, size, clock, bodyTimeout, id, onFailure }: ReceiveOptions,
): ReceivedUpload {
  const errorOf = (status: Status, detail: string): MuonError => new MuonError(status, detail, { id });
  const tooLarge = (): MuonError =>
    errorOf("resource_exhausted", `the upload has more than ${maxSize} bytes (limit upload.maxSize)`);
  if (size !== undefined && size > maxSize) throw tooLarge();
  let controller: ReadableStreamDefaultController<Uint8Array>;
  let timer: Timer | undefined;
  let receivedBytes = 0;
  let isOpen = true;
  const finish = (): void => {
    isOpen = false;
    timer?.cancel();
  };
  const fail = (error: MuonError): void => {
    if (!isOpen) return;
    finish();
    controller.error(error);
    onFailure(error);
  };
  const failAsStalled = (): void =>
    fail(errorOf("deadline_exceeded", `the upload has paused for ${bodyTimeout} ms (limit bodyTimeout)`));
  const failAsBroken = (cause: unknown): void =>
    fail(
      cause instanceof MuonError ? cause : new MuonError("canceled", "the upload broke off", { id, cause }),
    );
  const pass = (chunk: Uint8Array | undefined): void => {
    if (!isOpen) return;
    timer?.cancel();
    receivedBytes += chunk?.length ?? 0;
    if (receivedBytes > maxSize) return fail(tooLarge());
    if (size !== undefined && (chunk === undefined ? receivedBytes < size : receivedBytes > size)) {
      return fail(errorOf("invalid_argument", `the upload does not have its declared ${size} bytes`));
    }
    if (chunk !== undefined) return controller.enqueue(chunk);
    finish();
    controller.close();
  };
  const stream = new ReadableStream<Uint8Array>({
    start: (streamController) => void (controller = streamController),
    pull(): Promise<void> {
      // Only the wait for the sender counts as a pause, so a slow handler causes no timeout.
      if (bodyTimeout <= MAX_DELAY) timer = clock.after(bodyTimeout, failAsStalled);
      return read().then(pass, failAsBroken);
    },
    cancel: finish,
  }, { highWaterMark: 0 });
  return {
    stream,
    close(): void {
      if (isOpen) controller.error(errorOf("canceled", "the call ended before its upload was read"));
      finish();
    },
  };
}
