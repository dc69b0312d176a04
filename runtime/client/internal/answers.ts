/**
 * Decodes the response stream of a call.
 *
 * @module
 */

import type { Marshal } from "../../codec/codec.ts";
import { MuonError } from "../../base/model/errors.ts";
import { MappedStream } from "../../base/util/map_stream.ts";
import type { ClientStream } from "../../transport/transport.ts";
import { type Answers, canceled } from "../pending_call.ts";

/**
 * Decodes the messages of a response stream.
 *
 * @param exchange The stream on the wire.
 * @param options `marshal`: decodes the items. `signal`: the caller's.
 * @param place Adds to an error where it happened.
 */
export function decodeAnswers(
  exchange: ClientStream,
  { marshal, signal }: {
    readonly marshal: Pick<Marshal, "decode">;
    readonly signal: AbortSignal | undefined;
  },
  place: (error: unknown, job?: unknown) => MuonError,
): Answers {
  const trailer = exchange.trailer.catch((error) => {
    throw place(error);
  });
  // Code that iterates over the stream gets the error. Not all callers read the trailer, so its rejection must not
  // count as unhandled.
  trailer.catch(() => {});
  let stopped: MuonError | undefined;
  return {
    header: () => exchange.header,
    trailer,
    cancel: (error) => exchange.cancel(stopped ??= error),
    [Symbol.asyncIterator]: () =>
      new MappedStream(exchange.messages, (body) => {
        // If the whole response has arrived, the transport has nothing left to cancel.
        if (stopped !== undefined || signal?.aborted) throw stopped ?? canceled(signal?.reason);
        try {
          return marshal.decode(body);
        } catch (error) {
          throw unreadable(error);
        }
      }, { place }),
  };
}

/**
 * Returns the error for a response that the codec cannot decode. It keeps only the detail of the codec's error, whose
 * status `invalid_argument` would blame the caller's input.
 */
export function unreadable(error: unknown): MuonError {
  const { detail } = MuonError.from(error);
  return new MuonError("internal", `the answer cannot be read: ${detail}`, {
    id: "muon.client",
    cause: error,
  });
}
