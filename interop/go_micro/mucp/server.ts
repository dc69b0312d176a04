/**
 * Serves Go Micro's HTTP transport on the shared port.
 * Source: go-micro `server/rpc_server.go`, `server/rpc_codec.go`, `transport/http_socket.go`.
 *
 * @module
 */

import { Wakeup } from "../../../runtime/base/util/async.ts";
import { readBody } from "../../../runtime/base/http/body.ts";
import { looseText } from "../../../runtime/base/util/bytes.ts";
import { type Clock, QuietPeriod } from "../../../runtime/base/system/clock.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import type { Peer } from "../../../runtime/base/http/host.ts";
import { pathOfUrl } from "../../../runtime/base/http/request_path.ts";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import type { Limits } from "../../../runtime/base/model/policy.ts";
import type { TimerWheel } from "../../../runtime/base/util/timer_wheel.ts";
import { TRACEPARENT } from "../../../runtime/base/model/trace.ts";
import type { CallHandler, ServedProtocol } from "../../../runtime/transport/transport.ts";
import { withKeyForPosition } from "./batch_keys.ts";
import { BSON_RPC, hasTwoDocuments } from "./bson_rpc.ts";
import { BSON_TYPE, BYTES_TYPE, essence, JSON_TYPE } from "./content_types.ts";
import { envelopeOf } from "./envelopes.ts";
import {
  ENDPOINT,
  ERROR,
  fromHeader,
  headerOf,
  ID,
  METHOD,
  NAMESPACES,
  PROTOCOL,
  readMetadata,
  SERVICE,
  STREAM,
  TARGET,
  TIMEOUT,
  TOPIC,
} from "./headers.ts";
import { type Answering, InboundCall, unimplementedStream } from "./inbound.ts";
import { JSON_RPC } from "./json_rpc.ts";
import { serveJsonRpc2, unreadableBody } from "./json_rpc_2.ts";
import { Reply } from "./reply.ts";
import { isPlainJsonPost, isServedByMucp } from "./request_match.ts";

/**
 * A drain ends after this time without a call, in ms. Go Micro's clients cannot be told to use another node, and do not
 * retry. So calls are served until the clients have learnt from the registry that the node is gone.
 */
export const QUIET = 250;

/** Options of {@link MucpServer}. */
export interface MucpServerOptions {
  /** Clock for deadlines. */
  readonly clock: Clock;
  /** Timers for deadlines. */
  readonly wheel: TimerWheel;
  /** Limits of this process. */
  readonly limits: Pick<Limits, "maxMessage" | "maxMetadata">;
  /** Handles the calls. */
  readonly accept: CallHandler;
}

/** Server of the protocol `mucp`: `POST /` with `Micro-*` headers, and the envelopes of Go Micro's first generation. */
export class MucpServer implements ServedProtocol {
  readonly name = "mucp";
  readonly matches = isServedByMucp;
  readonly #options: MucpServerOptions;
  #inflight = 0;
  readonly #quiet: QuietPeriod;
  readonly #idle = new Wakeup();

  constructor(options: MucpServerOptions) {
    this.#options = options;
    this.#quiet = new QuietPeriod(options.clock);
  }

  async fetch(request: Request, peer: Peer): Promise<Response> {
    const origin = request.headers.get("origin");
    if (origin !== null) {
      const error = pageRefusal(origin);
      this.#refused({ request, peer, error });
      await request.body?.cancel().catch(() => {});
      return Response.json(error, { status: error.code });
    }
    this.#inflight++;
    const reply = new Reply(request.headers, this.#options.limits.maxMetadata);
    try {
      return await this.#call(request, { peer, reply });
    } catch (thrown) {
      const error = MuonError.from(thrown, { id: "muon.mucp" });
      this.#refused({ request, peer, error, endpoint: reply.call?.endpoint });
      // Cancel the rest of the body: unread data would block the connection's next request.
      await request.body?.cancel().catch(() => {});
      return reply.failure(error);
    } finally {
      this.#inflight--;
      this.#quiet.extendTo(this.#options.clock.now() + QUIET);
      if (this.#inflight === 0) this.#idle.wake();
    }
  }

  #refused(
    { request: { headers }, peer, error, endpoint }: {
      readonly request: Request;
      readonly peer: Peer;
      readonly error: MuonError;
      readonly endpoint?: string | undefined;
    },
  ): void {
    this.#options.accept.refused?.({
      service: fromHeader(headerOf(headers, SERVICE) ?? ""),
      endpoint: endpoint ?? fromHeader(headerOf(headers, ENDPOINT) ?? headerOf(headers, METHOD) ?? ""),
      peer,
      error,
      traceparent: headers.get(TRACEPARENT) ?? undefined,
    });
  }

  async drain(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (this.#inflight > 0) await this.#idle.wait(signal);
      else if (this.#quiet.isOver) return;
      else await this.#quiet.step(signal);
    }
  }

  async #call(
    request: Request,
    { peer, reply }: { readonly peer: Peer; readonly reply: Reply },
  ): Promise<Response> {
    const { headers } = request;
    const { limits } = this.#options;
    const named = headerOf(headers, ENDPOINT) ?? headerOf(headers, METHOD);
    let endpoint = named === undefined ? undefined : fromHeader(named);
    if (headerOf(headers, TOPIC) !== undefined && endpoint === undefined) {
      throw new MuonError("unimplemented", "events are taken by the broker, not on the calls' way", {
        id: "muon.mucp",
      });
    }
    const type = essence(headers.get("content-type")) || JSON_TYPE;
    const first = endpoint === undefined ||
      (headerOf(headers, TARGET) !== undefined && headerOf(headers, PROTOCOL) === undefined);
    let envelope = reply.envelope = envelopeOf(type, first);
    if (isStream(headers)) throw unimplementedStream(endpoint ?? "the endpoint");
    let input: Uint8Array;
    try {
      input = await readBody(request, { limit: limits.maxMessage, what: "input", id: "muon.mucp" });
    } catch (error) {
      if (envelope !== JSON_RPC || isFromGoMicro(headers) || !(error instanceof MuonError)) throw error;
      this.#refused({ request, peer, error });
      return reply.plain(unreadableBody(error), Metadata.EMPTY, isPlainJson(request) ? 413 : 200);
    }
    if (type === BSON_TYPE && hasTwoDocuments(input)) envelope = reply.envelope = BSON_RPC;
    const second = envelope === JSON_RPC
      ? this.#jsonRpc2(input, { request, peer, reply, endpoint })
      : undefined;
    if (second !== undefined) return await second;
    if (envelope !== undefined) {
      const call = reply.call = envelope.readCall(input);
      endpoint ??= call.endpoint;
      input = call.input;
    }
    if (endpoint === undefined) {
      throw new MuonError(
        "invalid_argument",
        `no endpoint is named: content type ${type} needs the header Micro-Endpoint, as Greeter.Hello`,
        { id: "muon.mucp", notProcessed: true },
      );
    }
    const contentType = envelope?.payload ?? type;
    const { result, trailer } = await this.#run(
      input,
      { request, peer, reply, endpoint, contentType },
      (outcome) => outcome,
    );
    return result instanceof MuonError
      ? reply.failure(explained(result, { endpoint, type, contentType }), trailer)
      : reply.success(result, { contentType, trailer });
  }

  /** Serves a body of JSON-RPC 2.0; `undefined` if it is none. A header that names the endpoint wins, as in 1.0. */
  #jsonRpc2(
    body: Uint8Array,
    { endpoint, ...exchange }: Exchange & { readonly endpoint: string | undefined },
  ): Promise<Response> | undefined {
    const { request, peer, reply } = exchange;
    const trailers: Metadata[] = [];
    const { accept, limits: { maxMessage } } = this.#options;
    const service = fromHeader(headerOf(request.headers, SERVICE) ?? "");
    const isPlain = isPlainJson(request);
    // Other JSON, such as a webhook at the wrong address, must not seem to be accepted.
    const status = isPlain && !looseText(body).includes('"jsonrpc"') ? 404 : 200;
    let keys = 0;
    return serveJsonRpc2(body, {
      takesVersion1: !isPlain,
      maxMessage,
      fromGoMicro: isFromGoMicro(request.headers),
      refused: (error) => this.#refused({ request, peer, error }),
      call: async (method, input, write) => {
        try {
          const call = { ...exchange, endpoint: endpoint ?? method, contentType: JSON_TYPE };
          const keyPosition = accept.honoursKeys?.(service, call.endpoint) ? keys++ : 0;
          return await this.#run(input, { ...call, keyPosition }, ({ result, trailer }) => {
            trailers.push(trailer);
            return write(result);
          });
        } catch (thrown) {
          const error = MuonError.from(thrown, { id: "muon.mucp" });
          this.#refused({ request, peer, error, endpoint: method });
          return write(error);
        }
      },
    })?.then((response) =>
      reply.plain(response, trailers.length === 1 ? trailers[0]! : Metadata.EMPTY, status)
    );
  }

  /** Passes a call to its handler, and returns what `convert` makes of its output or its error. */
  async #run<T>(
    body: Uint8Array,
    { request, peer, reply, endpoint, contentType, keyPosition = 0 }: Exchange & {
      readonly endpoint: string;
      readonly contentType: string;
      readonly keyPosition?: number;
    },
    convert: (outcome: Outcome) => T,
  ): Promise<T> {
    const { headers } = request;
    const { clock, wheel, limits, accept } = this.#options;
    const timeout = timeoutOf(headers.get(TIMEOUT));
    const namespaces = headers.get(NAMESPACES);
    const head = {
      service: fromHeader(headerOf(headers, SERVICE) ?? ""),
      endpoint,
      metadata: withKeyForPosition(readMetadata(headers, limits.maxMetadata), keyPosition),
      contentType,
      timeout,
      idempotent: false,
      ...(namespaces === null ? {} : { namespaces }),
    };
    const { promise, resolve } = Promise.withResolvers<T>();
    const answering: Answering = {
      reply: (output, trailer) => {
        const refusal = reply.refusal(trailer);
        if (refusal !== undefined) call.watcher?.ended(refusal.status, refusal.detail);
        resolve(convert({ result: refusal ?? output, trailer }));
      },
      fail: (error, trailer) => resolve(convert({ result: error, trailer })),
    };
    const arrived = clock.now();
    const deadline = timeout === 0 ? undefined : arrived + timeout;
    const fromGoMicro = isFromGoMicro(headers);
    const call = new InboundCall({ head, peer, body, arrived, deadline, request, answering, fromGoMicro });
    if (deadline !== undefined) wheel.set(call, deadline);
    accept(call);
    const outcome = await promise;
    wheel.cancel(call);
    return outcome;
  }
}

/** A request, who sent it, and its response. */
interface Exchange {
  readonly request: Request;
  readonly peer: Peer;
  readonly reply: Reply;
}

/** How a call ended. */
interface Outcome {
  readonly result: Uint8Array | MuonError;
  readonly trailer: Metadata;
}

/**
 * Returns the error for web pages, which may send requests to any address, even loopback. Browsers send an `Origin`; Go
 * Micro's clients do not. The response has a real HTTP status, because no Go Micro client reads it.
 */
function pageRefusal(origin: string): MuonError {
  return new MuonError(
    "permission_denied",
    `pages of ${
      JSON.stringify(origin.slice(0, 200))
    } may not call over mucp: call over http, by POST /<service>.<Handler>/<Method>`,
    { id: "muon.mucp" },
  );
}

function isPlainJson({ method, url, headers }: Request): boolean {
  return isPlainJsonPost({ method, path: pathOfUrl(url), header: (name) => headers.get(name) });
}

/** Whether a client of Go Micro or of muon has sent a request. Those of the first generation have only the timeout. */
function isFromGoMicro(headers: Headers): boolean {
  return headers.has(TIMEOUT) || headerOf(headers, ID) !== undefined;
}

/**
 * Whether a message belongs to a Go Micro stream. There, the stream's id is also the call's id, and the last message
 * has the error `EOS`. Unary calls may have a stream id too, as muon's do.
 */
function isStream(headers: Headers): boolean {
  if (headerOf(headers, ERROR) !== undefined) return true;
  const stream = headerOf(headers, STREAM);
  return stream !== undefined && stream === headerOf(headers, ID);
}

/** If the input arrived as bytes and failed validation, adds to the error how to call with JSON. */
function explained(
  error: MuonError,
  { endpoint, type, contentType }: {
    readonly endpoint: string;
    readonly type: string;
    readonly contentType: string;
  },
): MuonError {
  const { id, code, detail, details } = error;
  if (contentType !== BYTES_TYPE || !details?.some((one) => one.type === "muon.Issues")) return error;
  return ownError(
    error.status,
    `${detail}. Called with ${type}, ${endpoint} was given its input as bytes: if it takes none, call it ` +
      `with ${JSON_TYPE}, in Go client.NewClient(client.ContentType("${JSON_TYPE}"))`,
    { id, code, details },
  );
}

/** Converts nanoseconds to whole ms. Returns 0 if there is no timeout, or the header is not a number. */
function timeoutOf(nanoseconds: string | null): number {
  if (nanoseconds === null || !/^\d{1,18}$/.test(nanoseconds)) return 0;
  return Math.ceil(Number(nanoseconds) / 1e6);
}
