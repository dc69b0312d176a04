/**
 * Passes a stream to a method that expects a single value, and the other way round.
 *
 * @module
 */

import type { Marshal } from "../../codec/codec.ts";
import type { Kind } from "../../base/model/endpoint.ts";
import type { MuonError } from "../../base/model/errors.ts";
import { ownError } from "../../base/model/own_errors.ts";
import type { IncomingCall } from "../../transport/transport.ts";
import { MappedStream } from "../../base/util/map_stream.ts";
import { single } from "../../base/util/async.ts";

type Stream = MappedStream<unknown, unknown>;

/** The members that are needed to read a stream. */
const METHODS: ReadonlySet<PropertyKey> = new Set(["next", "return", "throw", Symbol.asyncDispose]);

/**
 * Returns a stream that throws an error if it is used as a single value.
 *
 * If a method has no declared kind, only its types say whether it takes a stream or a single value. A caller may send a
 * stream to a method that expects a single value. Without this check, the method would run, and each field of its input
 * would be `undefined`.
 *
 * @param items The stream, with validated items.
 * @param endpoint Name of the endpoint, for the error.
 */
export function streamInput(items: Stream, endpoint: string): AsyncIterable<unknown> {
  const refuse = (): never => {
    throw ownError(
      "invalid_argument",
      `${endpoint} takes one input, and the caller sent a stream (to accept streams, set the option kind of @Method)`,
    );
  };
  return new Proxy(items, {
    get(_, key) {
      if (key === Symbol.asyncIterator) return () => items;
      if (METHODS.has(key)) return (items[key as keyof Stream] as () => unknown).bind(items);
      // `await` reads `then`, and printing an object reads symbols: neither is an error.
      return key === "then" || typeof key === "symbol" ? undefined : refuse();
    },
    has: (_, key) => key === Symbol.asyncIterator || METHODS.has(key),
    ownKeys: refuse,
    getOwnPropertyDescriptor: refuse,
  });
}

/**
 * Whether an input stream stands for a single value. A method without a declared kind may take a stream; a generator then
 * counts as `server`. But if the caller's protocol has no other way to call it, a single value is most likely meant.
 */
export function meansOneInput(call: IncomingCall, kind: Kind | undefined): boolean {
  if (kind === undefined) return call.unaryAsStream === true;
  return kind === "unary" || (kind === "server" && call.alwaysStream === true);
}

/** Returns the only item of an input stream, for a method that takes a single value. */
export async function onlyItem(call: IncomingCall, endpoint: string): Promise<Uint8Array> {
  let only: Uint8Array | undefined;
  for await (const item of call.messages) {
    if (only !== undefined) throw notOne(endpoint, "several");
    only = item;
  }
  if (only === undefined) throw notOne(endpoint, "none");
  return only;
}

/** gRPC and Connect specify `unimplemented` for the wrong number of inputs. */
function notOne(endpoint: string, sent: string): MuonError {
  return ownError("unimplemented", `${endpoint} takes one input, and the caller sent ${sent}`);
}

/** Decodes the items of an input stream. */
export function decodedStream(call: IncomingCall, marshal: Marshal): AsyncIterable<unknown> {
  return new MappedStream(call.messages, (item) => marshal.decode(item));
}

/** Returns a single value as the method takes it: if that takes a stream, as a stream of one item. */
export function singleInput(value: unknown, kind: Kind | undefined): unknown {
  return kind === "client" || kind === "bidi" ? single(value) : value;
}
