/**
 * Encodes and sends the input of a call: one value, or the items of a stream.
 *
 * @module
 */

import type { Marshal } from "../../codec/codec.ts";
import { errorReason, messageOf, MuonError, withReason } from "../../base/model/errors.ts";
import type { ClientStream } from "../../transport/transport.ts";
import { giveBack } from "../../base/util/message_buffer.ts";

/**
 * Encodes the input of a call that has one input.
 *
 * @throws {MuonError} `invalid_argument` if the codec cannot encode the input. The call has not run.
 */
export function encodeInput(marshal: Marshal, input: unknown, endpoint: string): Uint8Array {
  try {
    return marshal.encodeToSend?.(input) ?? marshal.encode(input);
  } catch (cause) {
    throw unwritable(cause, { what: `the input of ${endpoint}`, notProcessed: true });
  }
}

function encodeItem(marshal: Marshal, item: unknown, endpoint: string): Uint8Array {
  try {
    return marshal.encodeToSend?.(item) ?? marshal.encode(item);
  } catch (cause) {
    throw unwritable(cause, { what: `an item of the input of ${endpoint}`, notProcessed: false });
  }
}

function unwritable(
  cause: unknown,
  { what, notProcessed }: { readonly what: string; readonly notProcessed: boolean },
): MuonError {
  const message = messageOf(cause);
  const error = new MuonError("invalid_argument", `Cannot encode ${what}: ${message}`, {
    id: "muon.client",
    notProcessed,
    cause,
  });
  return withReason(error, "unencodable");
}

/** Returns a timeout whose text ends with an explanation. Returns any other error as it is. */
export function explainedTimeout(error: unknown, why: string | undefined): unknown {
  if (why === undefined || !(error instanceof MuonError) || error.status !== "deadline_exceeded") {
    return error;
  }
  const { id, where, answered, notProcessed, details } = error;
  const options = { id, where, answered, notProcessed, ...details && { details }, cause: error };
  return withReason(
    new MuonError("deadline_exceeded", `${error.detail}: ${why}`, options),
    errorReason(error),
  );
}

/**
 * Keeps a stream of Node from ending the process if it fails before anybody reads it. Its reader still gets the error, and the
 * stream stays unread.
 */
export function deferErrors(source: unknown): void {
  const stream = source as NodeJS.ReadableStream;
  if (typeof stream.pipe !== "function" || typeof stream.off !== "function") return;
  // A program may pass the same stream again after a failed call.
  stream.off("error", ignore);
  stream.on("error", ignore);
}

function ignore(): void {}

/** Sends the items of an input stream, then ends the stream. If the source fails, the call is canceled. */
export async function pump(
  source: AsyncIterable<unknown>,
  { exchange, marshal, endpoint, failed, ended }: {
    readonly exchange: ClientStream;
    readonly marshal: Marshal;
    readonly endpoint: string;
    readonly failed: (error: unknown) => void;
    /** Called when all items are sent. */
    readonly ended?: () => void;
  },
): Promise<void> {
  let items: AsyncIterator<unknown> | undefined;
  let over = false;
  const stop = async () => {
    if (over) return;
    over = true;
    try {
      await items?.return?.();
    } catch {
      // The caller gets the result of the call, not this error.
    }
  };
  // The server may respond or fail before it has read all items. Then the source is not read any further.
  exchange.trailer.then(stop, stop);
  try {
    items = source[Symbol.asyncIterator]();
    while (!over) {
      const item = await items.next();
      if (item.done || over) break;
      const body = encodeItem(marshal, item.value, endpoint);
      const credit = exchange.send(body);
      if (credit !== undefined) await credit;
      giveBack(body);
    }
    if (!over) {
      exchange.end();
      ended?.();
    }
    over = true;
  } catch (error) {
    if (!over) failed(error);
    void stop();
  }
}
