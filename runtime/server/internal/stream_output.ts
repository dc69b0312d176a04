/**
 * Sends the stream that a handler returned.
 *
 * @module
 */

import type { Marshal } from "../../codec/codec.ts";
import { messageOf, MuonError } from "../../base/model/errors.ts";
import type { IncomingCall } from "../../transport/transport.ts";
import { isPromise } from "../../base/util/async.ts";
import { MappedStream } from "../../base/util/map_stream.ts";
import { giveBack } from "../../base/util/message_buffer.ts";
import type { ServerCall } from "../server_call.ts";
import { sizeWithoutBase64, tooLarge } from "../../base/http/body.ts";
import { utf8 } from "../../base/util/bytes.ts";
import { hasReplacementCharacter, SplitCharacters } from "./split_characters.ts";

/**
 * Sends the items of a stream until it ends or the caller has disconnected. Then closes the stream.
 *
 * @returns Number of items that were sent.
 * @throws What the stream throws, or a {@link MuonError} if an item cannot be encoded or sent.
 */
export async function sendStream(
  call: IncomingCall,
  { context, marshal, output, maxMessage }: {
    readonly context: ServerCall;
    readonly marshal: Marshal;
    readonly output: AsyncIterable<unknown>;
    readonly maxMessage: number;
  },
): Promise<number> {
  const { signal } = call;
  let items: AsyncIterator<unknown> | undefined;
  let isFinished = false;
  // Closes the stream when the caller has disconnected, because a generator that awaits something else would not
  // notice. An error from closing is logged, because no caller can catch it.
  const closeStream = async () => {
    if (isFinished) return;
    isFinished = true;
    try {
      await items?.return?.();
    } catch (error) {
      context.log.warn("stream failed while closing", { error });
    }
  };
  let runningIterator: AsyncIterator<unknown> | undefined;
  let creditWait: PromiseWithResolvers<void> | undefined;
  const onAbort = () => {
    creditWait?.resolve();
    // Leave a running generator to the loop below, which closes it after its next `yield`. If `return` is called
    // earlier, V8 15 runs the generator's `finally` without its async context.
    if (isGenerator(runningIterator)) return;
    void (context.streamContext === undefined ? closeStream() : context.streamContext(closeStream));
  };
  signal.addEventListener("abort", onAbort, { once: true });
  try {
    items = output[Symbol.asyncIterator]();
    if (signal.aborted) void closeStream();
    // Read the source of a `MappedStream` directly and transform the items here, which saves a promise for each item.
    // `closeStream` still closes the `MappedStream`.
    const mappedStream = items instanceof MappedStream && !items.places
      ? items as MappedStream<unknown, unknown>
      : undefined;
    const source = mappedStream === undefined ? items : mappedStream.source;
    let sentItems = 0;
    const splitCharacters = new SplitCharacters();
    while (!isFinished) {
      runningIterator = source;
      const nextResult = source.next();
      // Begin the response only now: a generator has run up to its first `await`, and may have set headers.
      if (sentItems === 0) call.begin?.(context.header);
      const { done, value } = await nextResult;
      runningIterator = undefined;
      if (done || call.over) break;
      let item = value;
      if (mappedStream !== undefined) {
        item = mappedStream.transform(value);
        if (isPromise(item)) item = await item;
      }
      if (typeof item === "string") item = splitCharacters.join(item);
      let body: Uint8Array;
      try {
        body = marshal.encodeToSend?.(item) ?? marshal.encode(item);
        // Search an object for half a character only if the codec has replaced one, which is rare.
        if (typeof item === "object" && !(item instanceof Uint8Array) && hasReplacementCharacter(body)) {
          body = marshal.encode(splitCharacters.join(item));
        } else if (typeof item !== "string") splitCharacters.skip();
      } catch (error) {
        throw unencodableOutputError(context.endpoint, error);
      }
      checkOutputSize(item, body, maxMessage);
      if (sentItems === 0) context.sendHeader(call);
      const pendingCredit = call.send(body);
      sentItems++;
      if (pendingCredit !== undefined) {
        creditWait = Promise.withResolvers();
        pendingCredit.then(creditWait.resolve, creditWait.reject);
        if (signal.aborted) creditWait.resolve();
        await creditWait.promise;
        // After an abort, do not recycle the body's buffer, because the transport may still hold it.
        if (signal.aborted) break;
      }
      giveBack(body);
    }
    return sentItems;
  } finally {
    void closeStream();
    signal.removeEventListener("abort", onAbort);
  }
}

/** @throws {MuonError} `resource_exhausted` if an output, which is encoded as `body`, is larger than the limit. */
export function checkOutputSize(output: unknown, body: Uint8Array | string, limit: number): void {
  // A character of a text has at most three bytes, so most texts need not be encoded.
  if (body.length * (typeof body === "string" ? 3 : 1) <= limit) return;
  const size = sizeWithoutBase64(output, (typeof body === "string" ? utf8(body) : body).length);
  if (size > limit) throw tooLarge(size, { limit, what: "output", id: "muon.server" });
}

/** Returns the error for an output that the codec cannot encode. */
export function unencodableOutputError(endpoint: string, cause: unknown): MuonError {
  return new MuonError("internal", `Cannot encode the output of ${endpoint}: ${messageOf(cause)}`, { cause });
}

function isGenerator(items: AsyncIterator<unknown> | undefined): boolean {
  return items !== undefined && Object.prototype.toString.call(items) === "[object AsyncGenerator]";
}
