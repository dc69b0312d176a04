/**
 * WebSockets for methods that take a stream: each message is a value as JSON, in both directions.
 *
 * @module
 */

import type { Metadata, Peer } from "../../mod.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { TYPED_OUTPUT_MARK } from "../../runtime/model/call.ts";
import type { SocketNotice } from "../../runtime/model/typed_socket.ts";
import type { Limits } from "../../runtime/model/policy.ts";
import { errorText, refusal } from "../../runtime/rest/errors.ts";
import { inputOf, type InputTarget } from "../../runtime/rest/input.ts";
import { refuse } from "../../runtime/rest/rest_server.ts";
import type { BareRequest, ProxyAnswer } from "../../runtime/system/host.ts";
import { type Clock, sleep } from "../../runtime/system/clock.ts";
import type { PingableSocket } from "../../runtime/system/pings.ts";
import { EMPTY, utf8 } from "../../runtime/util/bytes.ts";
import { MappedStream } from "../../runtime/util/map_stream.ts";
import { type ExposedMethod, takesStream } from "../routing/routes.ts";
import { closeCodeOf, closeWithError, POLICY_VIOLATION } from "../access/socket_errors.ts";
import { MESSAGE_OVERHEAD, SocketInbox } from "./socket_inbox.ts";
import { SocketPings } from "./socket_pings.ts";
import { typedItem } from "./typed_input.ts";

/** Bytes that may wait to be sent before the next value is read. */
const WINDOW = 262_144;
/** Bytes that may wait for the service, in messages of the largest size. A client that sends more is cut off. */
const MOST_HELD = 16;

/** A call over a socket. Its values are JSON, with tags if its target is `tagged`. */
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
  /** Whether the socket is the typed client's. @default {false} */
  readonly isTyped?: boolean;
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
  const { parameters: path, query, limits, clock, isTyped } = options;
  const messages = new SocketInbox(
    MOST_HELD * limits.maxMessage,
    (held) => refusal("resource_exhausted", `${held} bytes wait for the service: send more slowly`),
  );
  const inputsFor = ({ input: schema, hasOneSpelling }: ExposedMethod) =>
    new MappedStream(messages, (bytes) => {
      const body = { bytes, contentType: null };
      const readInput: InputTarget["readInput"] = isTyped
        ? (parts, how) => typedItem(parts, { ...how, hasOneSpelling })
        : undefined;
      return inputOf(
        { input: schema, hasOneSpelling, readInput },
        { path, query, onlyFields: true, body },
        limits,
      );
    });
  const closed = new AbortController();
  let drained = Promise.withResolvers<void>();
  const pings = socket.ping !== undefined || isTyped ? new SocketPings(socket, clock) : undefined;
  socket.listen({
    message(data) {
      if (data.length === 0) messages.end();
      else messages.push(data);
    },
    drain: () => drained.resolve(),
    close() {
      pings?.stop();
      drained.resolve();
      closed.abort(refusal("canceled", "the caller has disconnected"));
      void messages.return();
    },
  });
  const end = (error: MuonError, code: number = closeCodeOf(error)): void =>
    closeWithError(socket, errorText(error), code);
  let sentSincePause = 0;
  const send = (output: Uint8Array): Promise<void> | undefined => {
    socket.send(isTyped ? marked(output) : output);
    pings?.sent(output.length);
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
    if (isTyped) {
      const { streams, endless = false } = admitted.target;
      socket.send(pings!.heartbeat = noticeOf({ method: { streams, endless } }));
    }
    const input = takesStream(admitted.target) ? inputs : (await inputs.next()).value ?? EMPTY;
    if (closed.signal.aborted) return;
    await options.call({ ...admitted, input, signal: closed.signal, send });
    if (isTyped) socket.send(noticeOf({ end: true }));
    socket.close(1000);
  };
  options.admitted.then(
    (admitted) => run(admitted).catch((error) => end(MuonError.from(error))),
    (error) => end(MuonError.from(error), POLICY_VIOLATION),
  );
}

function noticeOf(notice: SocketNotice): Uint8Array {
  return utf8(JSON.stringify(notice));
}

/** Marks an output for the typed client, which could not tell an output with the field `error` from an error otherwise. */
function marked(output: Uint8Array): Uint8Array {
  const message = new Uint8Array(1 + output.length);
  message[0] = TYPED_OUTPUT_MARK.charCodeAt(0);
  message.set(output, 1);
  return message;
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
