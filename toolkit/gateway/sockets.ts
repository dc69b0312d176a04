/**
 * WebSockets for methods that take a stream: each message is a value as JSON, in both directions.
 *
 * @module
 */

import { type Metadata, MuonError, type UntypedCall } from "../../mod.ts";
import {
  errorText,
  inputOf,
  jsonForOutputs,
  jsonWithin,
  LIMITS,
  MappedStream,
  type MessageSocket,
  PushIterator,
  refusal,
  Shape,
  utf8,
  withNativeTypes,
} from "../serving/rest.ts";
import { errorForClient, type ForwardOptions, patienceFor, takesStream } from "./forward.ts";
import type { ExposedMethod } from "./routes.ts";

/** Bytes that may wait to be sent before the next value is read. */
const WINDOW = 262_144;
/** Values that may wait for the service. A client that sends more, faster than they are taken, is cut off. */
const MOST_WAITING = 1_000;
/** The same for their bytes, in messages of the largest size. */
const MOST_HELD = 16;

/** What is called over a socket. */
export interface SocketCall extends ForwardOptions {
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
}

/**
 * Calls a method over a WebSocket. Each message is a value of its input, an empty message ends the input. Each value of the
 * output is a message. An error is the last message, `{"error":…}`. A client that leaves cancels the handler.
 */
export function serveSocket(socket: MessageSocket, options: SocketCall): void {
  const { mesh, parameters: path, query, limits = LIMITS } = options;
  const json = jsonWithin(limits);
  const outputs = jsonForOutputs(limits);
  const messages = new PushIterator<Uint8Array>({ limit: MOST_WAITING });
  let held = 0;
  const inputsFor = ({ input: schema }: ExposedMethod) =>
    new MappedStream(messages, (bytes) => {
      held -= bytes.length;
      const body = { bytes, contentType: null };
      const input = inputOf({ input: schema }, { path, query, onlyFields: true, body }, limits);
      return withNativeTypes(Shape.of(schema), json.decode(input));
    });
  let call: UntypedCall | undefined;
  let closed = false;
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
      closed = true;
      void messages.return();
      call?.cancel();
    },
  });
  const end = (error: MuonError, code: number) => {
    socket.send(utf8(`{"error":${errorText(error)}}`));
    socket.close(code);
  };
  const run = async ({ target, metadata }: Admitted) => {
    const inputs = inputsFor(target);
    const input = takesStream(target) ? inputs : (await inputs.next()).value;
    if (closed) return;
    call = mesh.call(target.service, target.endpoint, input, {
      metadata,
      ...patienceFor(target),
      ...target.weights && { weights: target.weights },
    });
    for await (const item of call) {
      if (item !== undefined) socket.send(outputs.encode(item));
      if (socket.buffered < WINDOW) continue;
      drained = Promise.withResolvers();
      await drained.promise;
    }
    socket.close(1000);
  };
  options.admitted.then(
    (admitted) =>
      run(admitted).catch((error) => end(errorForClient(error, { ...options, ...admitted }), 1011)),
    (error) => end(MuonError.from(error), 1008),
  );
}
