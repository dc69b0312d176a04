/**
 * WebSockets for methods that take a stream: each message is a value as JSON, in both directions.
 *
 * @module
 */

import type { Metadata, Peer } from "../../mod.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { Limits } from "../../runtime/model/policy.ts";
import { errorText, refusal } from "../../runtime/rest/errors.ts";
import { inputOf } from "../../runtime/rest/input.ts";
import type { MessageSocket } from "../../runtime/system/host.ts";
import { EMPTY, utf8 } from "../../runtime/util/bytes.ts";
import { MappedStream } from "../../runtime/util/map_stream.ts";
import { PushIterator } from "../../runtime/util/push_iterator.ts";
import { type ExposedMethod, takesStream } from "../routing/routes.ts";
import { isEndOfEndless } from "../../runtime/model/endless.ts";

/** Bytes that may wait to be sent before the next value is read. */
const WINDOW = 262_144;
/** Values that may wait for the service. A client that sends more, faster than they are taken, is cut off. */
const MOST_WAITING = 1_000;
/** The same for their bytes, in messages of the largest size. */
const MOST_HELD = 16;

/** The close code "Service Restart", after which a client should connect again. */
const RESTART = 1012;

/** A call over a socket. Its values are JSON. */
export interface SocketCall extends Admitted {
  /** The input, or its items if the method takes a stream. */
  readonly input: Uint8Array | AsyncIterable<Uint8Array>;
  /** Aborted when the client has left. */
  readonly signal: AbortSignal;
  /** Sends a value of the output. Wait for a promise before you send more. */
  send(output: Uint8Array): Promise<void> | undefined;
}

/** Options of {@link serveSocket}. */
export interface SocketOptions {
  /** Makes the call. It rejects with the error that the client may see. */
  readonly call: (call: SocketCall) => Promise<void>;
  /** Limits of this process. */
  readonly limits: Required<Limits>;
  /** Fields of the path, which each value gets. */
  readonly parameters: Readonly<Record<string, string>>;
  /** The text after `?`, whose fields each value gets, too. */
  readonly query: string;
  /** Messages wait until this is known; if it rejects, the socket is closed with that error. */
  readonly admitted: Promise<Admitted>;
}

interface Admitted {
  /** The method. */
  readonly target: ExposedMethod;
  /** Metadata of the call. */
  readonly metadata: Metadata;
  /** Who has opened the socket. */
  readonly peer: Peer;
}

/**
 * Calls a method over a WebSocket. Each message is a value of its input, an empty message ends the input. Each value of the
 * output is a message. An error is the last message, `{"error":…}`. A client that leaves cancels the handler.
 */
export function serveSocket(socket: MessageSocket, options: SocketOptions): void {
  const { parameters: path, query, limits } = options;
  const messages = new PushIterator<Uint8Array>({ limit: MOST_WAITING });
  let held = 0;
  const inputsFor = ({ input: schema, hasOneSpelling }: ExposedMethod) =>
    new MappedStream(messages, (bytes) => {
      held -= bytes.length;
      const body = { bytes, contentType: null };
      return inputOf({ input: schema, hasOneSpelling }, { path, query, onlyFields: true, body }, limits);
    });
  const closed = new AbortController();
  let drained = Promise.withResolvers<void>();
  socket.listen({
    message(data) {
      if (data.length === 0) return void messages.end();
      if ((held += data.length) <= MOST_HELD * limits.maxMessage) return void messages.push(data);
      messages.end(refusal("resource_exhausted", `${held} bytes wait for the service: send more slowly`));
    },
    drain: () => drained.resolve(),
    close() {
      drained.resolve();
      closed.abort(refusal("canceled", "the caller has disconnected"));
      void messages.return();
    },
  });
  const end = (error: MuonError, code: number) => {
    socket.send(utf8(`{"error":${errorText(error)}}`));
    socket.close(code);
  };
  const send = (output: Uint8Array): Promise<void> | undefined => {
    socket.send(output);
    if (socket.buffered < WINDOW || closed.signal.aborted) return undefined;
    drained = Promise.withResolvers();
    return drained.promise;
  };
  const run = async (admitted: Admitted) => {
    const inputs = inputsFor(admitted.target);
    const input = takesStream(admitted.target) ? inputs : (await inputs.next()).value ?? EMPTY;
    if (closed.signal.aborted) return;
    await options.call({ ...admitted, input, signal: closed.signal, send });
    socket.close(1000);
  };
  options.admitted.then(
    (admitted) =>
      run(admitted).catch((error) => end(MuonError.from(error), isEndOfEndless(error) ? RESTART : 1011)),
    (error) => end(MuonError.from(error), 1008),
  );
}
