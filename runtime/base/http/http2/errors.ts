/**
 * HTTP/2's error codes.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9113#section-7 | RFC 9113 §7}.
 *
 * @module
 */

/** Error codes of RST_STREAM and GOAWAY. */
export const ErrorCode = {
  NO_ERROR: 0,
  PROTOCOL_ERROR: 1,
  INTERNAL_ERROR: 2,
  FLOW_CONTROL_ERROR: 3,
  STREAM_CLOSED: 5,
  FRAME_SIZE_ERROR: 6,
  REFUSED_STREAM: 7,
  CANCEL: 8,
  COMPRESSION_ERROR: 9,
  ENHANCE_YOUR_CALM: 11,
  INADEQUATE_SECURITY: 12,
} as const;

/** Returns the name of an error code, for messages. */
export function nameOfCode(code: number): string {
  return Object.entries(ErrorCode).find(([, value]) => value === code)?.[0] ?? `error code ${code}`;
}

/**
 * Thrown when the peer violates the protocol or exceeds a limit. The connection then ends with a GOAWAY that carries
 * the code and the message.
 */
export class ConnectionError extends Error {
  override readonly name = "ConnectionError";
  readonly code: number;

  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

/** Returns a connection error with the code PROTOCOL_ERROR. */
export function protocolError(message: string): ConnectionError {
  return new ConnectionError(ErrorCode.PROTOCOL_ERROR, message);
}

/**
 * Returns the error for a header block that cannot be decoded. It ends the connection, because the header tables of the
 * two sides would differ from then on.
 */
export function compressionError(message: string): ConnectionError {
  return new ConnectionError(ErrorCode.COMPRESSION_ERROR, message);
}
