/**
 * WebSockets for methods that take a stream: each message is a value as JSON, in both directions.
 *
 * @module
 */

import type { Metadata, Peer } from "../../mod.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { TYPED_OUTPUT_MARK } from "../../runtime/base/model/call.ts";
import type { SocketNotice } from "../client/socket_protocol.ts";
import type { Limits } from "../../runtime/base/model/policy.ts";
import { errorForCaller, refusal, restErrorJson } from "../rest/errors.ts";
import { type InputTarget, restInputOf } from "../rest/input.ts";
import { refuseRestRequest } from "../rest/rest_server.ts";
import type { BareRequest, ProxyAnswer } from "../../runtime/base/http/host.ts";
import { type Clock, sleep } from "../../runtime/base/system/clock.ts";
import type { PingableSocket } from "../../runtime/base/http/pings.ts";
import { EMPTY, utf8 } from "../../runtime/base/util/bytes.ts";
import { MappedStream } from "../../runtime/base/util/map_stream.ts";
import { type ExposedMethod, takesStream } from "../routing/routes.ts";
import { closeCodeOf, closeWithError, POLICY_VIOLATION } from "../access/socket_errors.ts";
import { MESSAGE_OVERHEAD, SocketInbox } from "./socket_inbox.ts";
import { SocketPings } from "./socket_pings.ts";
import { typedItem } from "./typed_input.ts";

/** The size of the send buffer, in bytes, at which the next output value is not read until the buffer drains. */
const SEND_WINDOW_BYTES = 262_144;
/**
 * The limit for input that waits for the service, as a multiple of `maxMessage`. A client that sends more is
 * disconnected.
 */
const MAX_BUFFERED_MESSAGES = 16;

/** A call over a WebSocket. Its values are JSON, or tagged JSON if its target is `tagged`. */
export interface SocketCall extends AdmittedSocket {
  /** The input, or its items if the method takes a stream. */
  readonly input: Uint8Array | AsyncIterable<Uint8Array>;
  /** Aborted when the client has disconnected. */
  readonly signal: AbortSignal;
  /** Sends one output value. If it returns a promise, await the promise before you send more. */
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
  /** The parameters of the path. They are added to each input value. */
  readonly parameters: Readonly<Record<string, string>>;
  /** The text after `?`. Its fields are also added to each input value. */
  readonly query: string;
  /** Whether the typed client has opened the socket. @default {false} */
  readonly isTyped?: boolean;
  /**
   * Resolves when the caller is admitted; messages are buffered until then. If it rejects, the socket is closed with
   * that error.
   */
  readonly admitted: Promise<AdmittedSocket>;
}

interface AdmittedSocket {
  /** The method. */
  readonly target: ExposedMethod;
  /** Metadata of the call. */
  readonly metadata: Metadata;
  /** Who has opened the socket. */
  readonly peer: Peer;
}

/**
 * Calls a method over a WebSocket. Each incoming message is an input value, and an empty message ends the input. Each
 * output value is sent as a message. An error is sent as the last message, `{"error":…}`. If the client disconnects,
 * the handler is canceled.
 */
export function serveSocket(socket: PingableSocket, options: SocketOptions): void {
  const { parameters: path, query, limits, clock, isTyped } = options;
  const messages = new SocketInbox(
    MAX_BUFFERED_MESSAGES * limits.maxMessage,
    (bufferedBytes) =>
      refusal("resource_exhausted", `${bufferedBytes} bytes wait for the service: send more slowly`),
  );
  const inputsFor = ({ input: schema }: ExposedMethod) =>
    new MappedStream(messages, (bytes) => {
      const body = { bytes, contentType: null };
      const readInput: InputTarget["readInput"] = isTyped ? typedItem : undefined;
      return restInputOf(
        { input: schema, readInput },
        { path, query, onlyFields: true, urlOverrides: true, body },
        limits,
      );
    });
  const closeController = new AbortController();
  let whenDrained = Promise.withResolvers<void>();
  const pings = socket.ping !== undefined || isTyped ? new SocketPings(socket, clock) : undefined;
  socket.listen({
    message(data) {
      if (data.length === 0) messages.end();
      else messages.push(data);
    },
    drain: () => whenDrained.resolve(),
    close() {
      pings?.stop();
      whenDrained.resolve();
      closeController.abort(refusal("canceled", "the caller has disconnected"));
      void messages.return();
    },
  });
  const endWithError = (error: MuonError, code: number = closeCodeOf(error)): void =>
    closeWithError(socket, restErrorJson(error), code);
  let sentSincePause = 0;
  const sendOutput = (output: Uint8Array): Promise<void> | undefined => {
    socket.send(isTyped ? prependOutputMark(output) : output);
    pings?.sent(output.length);
    if (closeController.signal.aborted) return undefined;
    if (socket.buffered >= SEND_WINDOW_BYTES) return (whenDrained = Promise.withResolvers()).promise;
    sentSincePause += output.length + MESSAGE_OVERHEAD;
    if (sentSincePause < SEND_WINDOW_BYTES || clock.virtual) return undefined;
    // Yield to the event loop after each window of output, or a handler that never waits would block the thread. The
    // buffer check above is not enough: a fast client keeps the buffer empty, and workerd reports no buffer.
    sentSincePause = 0;
    return sleep(clock, 0);
  };
  const run = async (admitted: AdmittedSocket) => {
    const inputs = inputsFor(admitted.target);
    if (isTyped) {
      const { streams, endless = false } = admitted.target;
      socket.send(pings!.heartbeat = encodeNotice({ method: { streams, endless } }));
    }
    const input = takesStream(admitted.target) ? inputs : (await inputs.next()).value ?? EMPTY;
    if (closeController.signal.aborted) return;
    await options.call({ ...admitted, input, signal: closeController.signal, send: sendOutput });
    if (isTyped) socket.send(encodeNotice({ end: true }));
    socket.close(1000);
  };
  options.admitted.then(
    (admitted) => run(admitted).catch((error) => endWithError(errorForCaller(error))),
    (error) => endWithError(errorForCaller(error), POLICY_VIOLATION),
  );
}

function encodeNotice(notice: SocketNotice): Uint8Array {
  return utf8(JSON.stringify(notice));
}

/**
 * Prefixes an output with the mark for the typed client. Without the mark, the client could not tell an output that has
 * a field `error` from an error.
 */
function prependOutputMark(output: Uint8Array): Uint8Array {
  const message = new Uint8Array(1 + output.length);
  message[0] = TYPED_OUTPUT_MARK.charCodeAt(0);
  message.set(output, 1);
  return message;
}

/** Whether a request asks for a WebSocket. */
export function wantsSocket({ method, headers }: BareRequest): boolean {
  return method === "GET" && headers.get("upgrade")?.toLowerCase() === "websocket";
}

/**
 * Refuses an upgrade to anything but a WebSocket; returns `undefined` for a WebSocket. The body of an upgrade request
 * cannot be read, so a method would get no input.
 */
export function refuseUpgrade(request: BareRequest): ProxyAnswer | undefined {
  if (wantsSocket(request)) return undefined;
  const detail = "only a GET can upgrade, and only to a WebSocket";
  return refuseRestRequest(request, new MuonError("invalid_argument", detail, { id: "muon.api" }));
}
