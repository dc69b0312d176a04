/**
 * Uploads: the field of an input that a method reads as a stream of bytes.
 *
 * Between muon's processes, such a call has a stream as its input. The first message is the input, with an
 * {@link UploadHeader} in place of the bytes. The further messages are the bytes themselves, which no codec touches.
 *
 * @module
 */

/** What the sender declares about the bytes of an upload. */
export interface UploadHeader {
  /** The media type. @default {unknown} */
  readonly type?: string | undefined;
  /** The number of bytes. @default {unknown} */
  readonly size?: number | undefined;
}

/** The bytes of an upload, in the shape of a `Blob`. */
export interface UploadSource extends UploadHeader {
  /** Returns the bytes. It is called at most once. */
  stream(): ReadableStream<Uint8Array>;
}
