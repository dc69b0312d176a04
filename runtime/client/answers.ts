/**
 * Decodes the response stream of a call.
 *
 * @module
 */

import type { Marshal } from "../codec/codec.ts";
import { MuonError } from "../model/errors.ts";
import { Items } from "../util/map_stream.ts";
import type { ClientStream } from "../transport/transport.ts";
import type { Answers } from "./pending_call.ts";

/**
 * Decodes the messages of a response stream.
 *
 * @param exchange The stream on the wire.
 * @param marshal Decodes the items.
 * @param place Adds to an error where it happened.
 */
export function decodeAnswers(
  exchange: ClientStream,
  marshal: Marshal,
  place: (error: unknown, job?: unknown) => MuonError,
): Answers {
  const trailer = exchange.trailer.catch((error) => {
    throw place(error);
  });
  // Code that iterates over the stream gets the error. Not all callers read the trailer, so its rejection must not
  // count as unhandled.
  trailer.catch(() => {});
  return {
    header: () => exchange.header,
    trailer,
    cancel: (error) => exchange.cancel(error),
    [Symbol.asyncIterator]: () =>
      new Items(exchange.messages, (body) => {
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
