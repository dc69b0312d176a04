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
import { refuse } from "../../runtime/rest/rest_server.ts";
import type { BareRequest, ProxyAnswer } from "../../runtime/system/host.ts";
import { type Clock, sleep, type Timer } from "../../runtime/system/clock.ts";
import { PING_INTERVAL, type PingableSocket } from "../../runtime/system/pings.ts";
import { EMPTY, utf8 } from "../../runtime/util/bytes.ts";
import { MappedStream } from "../../runtime/util/map_stream.ts";
import { type ExposedMethod, takesStream } from "../routing/routes.ts";
import { isEndOfEndless } from "../../runtime/model/endless.ts";
import { MESSAGE_OVERHEAD, SocketInbox } from "./socket_inbox.ts";

/** Bytes that may wait to be sent before the next value is read. */
const WINDOW = 262_144;
/** Bytes that may wait for the service, in messages of the largest size. A client that sends more is cut off. */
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
  /** Clock for pings. */
  readonly clock: Clock;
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
export function serveSocket(socket: PingableSocket, options: SocketOptions): void {
  const { parameters: path, query, limits, clock } = options;
  const messages = new SocketInbox(
    MOST_HELD * limits.maxMessage,
    (held) => refusal("resource_exhausted", `${held} bytes wait for the service: send more slowly`),
  );
  const inputsFor = ({ input: schema, hasOneSpelling }: ExposedMethod) =>
    new MappedStream(messages, (bytes) => {
      const body = { bytes, contentType: null };
      return inputOf({ input: schema, hasOneSpelling }, { path, query, onlyFields: true, body }, limits);
    });
  const closed = new AbortController();
  let drained = Promise.withResolvers<void>();
  const pingLater = (): Timer =>
    clock.after(PING_INTERVAL, () => {
      pings = pingLater();
      socket.ping!();
    }, { background: true, routine: true });
  let pings = socket.ping && pingLater();
  socket.listen({
    message(data) {
      if (data.length === 0) messages.end();
      else messages.push(data);
    },
    drain: () => drained.resolve(),
    close() {
      pings?.cancel();
      drained.resolve();
      closed.abort(refusal("canceled", "the caller has disconnected"));
      void messages.return();
    },
  });
  const end = (error: MuonError, code: number) => {
    socket.send(utf8(`{"error":${errorText(error)}}`));
    socket.close(code);
  };
  let sentSincePause = 0;
  const send = (output: Uint8Array): Promise<void> | undefined => {
    socket.send(output);
    if (closed.signal.aborted) return undefined;
    if (socket.buffered >= WINDOW) return (drained = Promise.withResolvers()).promise;
    sentSincePause += output.length + MESSAGE_OVERHEAD;
    if (sentSincePause < WINDOW || clock.virtual) return undefined;
    // A fast client keeps the buffer empty, and workerd reports no buffer. A handler that never waits would hold the thread.
    sentSincePause = 0;
    return sleep(clock, 0);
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

/** Whether a request asks for a WebSocket. */
export function wantsSocket({ method, headers }: BareRequest): boolean {
  return method === "GET" && headers.get("upgrade")?.toLowerCase() === "websocket";
}

/** Returns the response to an upgrade that is not for a WebSocket. Its body cannot be read: a method would get no input. */
export function refuseUpgrade(request: BareRequest): ProxyAnswer | undefined {
  if (wantsSocket(request)) return undefined;
  const detail = "only a GET can upgrade, and only to a WebSocket";
  return refuse(request, new MuonError("invalid_argument", detail, { id: "muon.api" }));
}
