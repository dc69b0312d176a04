/**
 * How a server writes a response that is a stream.
 *
 * @module
 */

import type { MuonError } from "../../base/model/errors.ts";
import { toBase64, utf8 } from "../../base/util/bytes.ts";
import { COMPRESSED, envelope } from "./envelope.ts";
import type { StreamEnd, StreamProtocol } from "./stream_protocol.ts";

/** Format of a response that is a stream: envelopes, or text. */
export interface StreamFormat {
  /** Headers of the response. */
  readonly headers: Readonly<Record<string, string>>;
  /** The protocol of the envelopes. @default {the format is text, and messages are never compressed} */
  readonly protocol?: StreamProtocol;
  /** Whether to send the headers before the first message, so that the client knows that it is connected. @default {false} */
  readonly eager?: boolean;
  /** Bytes that clients ignore. They keep proxies from closing a silent connection. @default {none} */
  readonly heartbeat?: Uint8Array;
  /** Whether the format cannot carry an error, so that the response is cut off if the call fails. @default {false} */
  readonly cutsOff?: boolean;
  /** Formats a message. */
  item(message: Uint8Array, compressed: boolean): Uint8Array;
  /** Formats the end of the stream. An error in JSON is written with `errorText`. */
  end(end: StreamEnd, errorText: (error: MuonError) => string): Uint8Array;
}

/**
 * Returns the format for messages in envelopes.
 *
 * `name` is the content type of the response, and `base64` is whether each envelope is sent as base64.
 */
export function envelopeFormat(
  protocol: StreamProtocol,
  { name, base64 }: { readonly name: string; readonly base64: boolean },
): StreamFormat {
  const encodeEnvelope = base64
    ? (body: Uint8Array, flags: number) => utf8(toBase64(envelope(body, flags)))
    : envelope;
  return {
    headers: { "content-type": name },
    protocol,
    item: (message, compressed) => encodeEnvelope(message, compressed ? COMPRESSED : 0),
    end: (end, errorText) => encodeEnvelope(protocol.writeEnd(end, errorText), protocol.endFlag),
  };
}
