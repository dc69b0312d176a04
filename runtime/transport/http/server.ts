/**
 * Serves calls over HTTP on the shared port, with Connect and gRPC-Web.
 *
 * @module
 */

import type { AdvisingProtocol } from "../../base/http/protocol_router.ts";
import { type Reading, readSized } from "../../base/http/body.ts";
import { gunzip } from "../../base/util/compression.ts";
import { type Clock, QuietPeriod } from "../../base/system/clock.ts";
import { Cors, type CorsOptions, pageHeaders } from "../../base/http/cors.ts";
import { MuonError, withReason } from "../../base/model/errors.ts";
import { isPromise, Wakeup } from "../../base/util/async.ts";
import type { BareAnswer, BareRequest, Peer, RequestHead } from "../../base/http/host.ts";
import type { Limits } from "../../base/model/policy.ts";
import { TRACEPARENT } from "../../base/model/trace.ts";
import { pathOfUrl } from "../../base/http/request_path.ts";
import { STOPPED } from "../muon_v1/errors.ts";
import type { CallHandler, RequestHeader, ServedProtocol } from "../transport.ts";
import { parseTimeout } from "../internal/grpc_wire.ts";
import { unprocessed } from "./errors.ts";
import { CallHeaders, isGzip, timeoutOf } from "./headers.ts";
import { envelopedType, plainType } from "./media_type.ts";
import { HttpCall, type HttpCallOptions } from "./inbound.ts";
import { GREETING, type Route, routeOf } from "./paths.ts";
import { inputOfQuery } from "./query.ts";
import { errorWriterFor, formOf, type KnownType, knownType } from "./response_form.ts";
import { ALLOW, errorResponse, type ErrorResponseOptions, webResponse } from "./responses.ts";
import { CONNECT_STREAM, GRPC_WEB } from "./stream_protocol.ts";
import { LAST_EVENT } from "./text_stream.ts";

/** Options of {@link HttpServer}. */
export interface HttpServerOptions extends CorsOptions, AdvisingProtocol {
  /** Clock for timeouts. */
  readonly clock: Clock;
  /** Handles the calls. */
  readonly accept: CallHandler;
  /** Limits of this process. */
  readonly limits: Limits;
  /** Content types that requests may have. */
  readonly contentTypes: readonly string[];
}

/** Header of the response to OPTIONS: the largest message that the server accepts, in bytes. */
export const MAX_MESSAGE = "muon-max-message";
/** Header of the response to OPTIONS: the most metadata that the server accepts, in bytes of keys and values. */
export const MAX_METADATA = "muon-max-metadata";

/** A drain ends after this time without a request, in ms. */
export const QUIET = 100;
/** The same after a request that arrived while a call ran. A busy caller may pause between picking a node and sending. */
export const QUIET_AFTER_LOAD = 500;
const PASCAL_CASE = /^\p{Lu}.*\.\p{Lu}/u;
/** muon's clients accept a value or a stream. */
const ACCEPT_OF_MUON = /, application\/(connect|grpc-web)/;

/** A request, and what the server has read from its head. */
interface Asked extends Pick<HttpCallOptions, "request" | "peer" | "arrived" | "headers"> {
  readonly route: Route;
  readonly given: CallHeaders;
}

/** Server of the protocol `connect`, which also serves gRPC-Web. */
export class HttpServer implements ServedProtocol, AdvisingProtocol {
  readonly name = "connect";
  readonly notFoundHint: string | undefined;
  readonly #options: HttpServerOptions;
  readonly #cors: Cors;
  readonly #acceptPost: string;
  readonly #reading: Reading;
  /** Accepted content types that requests have used, by their name. */
  readonly #known = new Map<string, KnownType>();
  #calls = 0;
  readonly #streams = new Set<HttpCall>();
  #draining = false;
  readonly #quiet: QuietPeriod;
  readonly #idle = new Wakeup();
  readonly #finished = () => {
    if (--this.#calls === 0) this.#idle.wake();
  };
  readonly #refused = ({ head, peer }: HttpCall, error: MuonError) => {
    const { service, endpoint, metadata } = head;
    this.#options.accept.refused?.({
      service,
      endpoint,
      peer,
      error,
      traceparent: metadata.get(TRACEPARENT),
    });
  };

  constructor(options: HttpServerOptions) {
    const { contentTypes } = options;
    this.#options = options;
    this.notFoundHint = options.notFoundHint;
    this.#cors = new Cors(options);
    this.#quiet = new QuietPeriod(options.clock);
    this.#reading = { limit: options.limits.maxMessage, what: "input", id: "muon.http" };
    const enveloped = [CONNECT_STREAM, GRPC_WEB].flatMap((protocol) =>
      contentTypes.map((type) => envelopedType(type, protocol))
    );
    this.#acceptPost = [...contentTypes.map(plainType), ...enveloped].filter((type) => type !== undefined)
      .join(", ");
  }

  /**
   * Whether a request is for an endpoint. If handler and method are not in PascalCase, as in `/index.php/login`, the
   * path may be a route of the user's own. It then matches only if the request is a POST and this process serves the
   * service.
   */
  matches({ method, path }: RequestHead): boolean {
    const route = routeOf(path);
    if (route === undefined) return false;
    return (method === "POST" && this.#options.accept.serves?.(route.service) !== false) ||
      PASCAL_CASE.test(route.endpoint);
  }

  /** muon's own clients always get muon's response: it tells them that another node may take the call. */
  yields(head: RequestHead): boolean {
    const route = routeOf(head.path);
    if (route === undefined) return false;
    const handler = route.endpoint.slice(0, route.endpoint.lastIndexOf("."));
    return this.#options.accept.serves?.(route.service, handler) === false && this.matches(head) &&
      head.path !== GREETING && !ACCEPT_OF_MUON.test(head.header("accept") ?? "");
  }

  fetch(request: Request, peer: Peer): Promise<Response> | Response {
    const answer = this.answer(request, peer);
    return isPromise(answer) ? answer.then(webResponse) : webResponse(answer);
  }

  answer(request: BareRequest, peer: Peer): Promise<BareAnswer> | BareAnswer {
    const arrived = this.#options.clock.now();
    this.#quiet.extendTo(arrived + (this.#calls > 0 ? QUIET_AFTER_LOAD : QUIET));
    const path = request.path ?? pathOfUrl(request.url);
    const route = routeOf(path)!;
    const given = new CallHeaders(request.headers);
    const { origin } = given;
    const page = origin === null ? request.headers : pageHeaders(request);
    const allowed = this.#cors.allows(origin, page);
    const headers = allowed ? this.#cors.headers(origin, page) : { vary: "origin" };
    const asked = { request, peer, route, given, arrived, headers };
    if (!allowed) return this.#refuse(asked, this.#cors.refusal(page, "muon.http"));
    if (this.#draining) {
      const error = unprocessed("unavailable", "this node stops and takes no further calls");
      return this.#refuse(asked, withReason(error, "stopping"));
    }
    if (request.method === "POST") return this.#post(asked);
    if (request.method === "GET") return this.#get(asked, path);
    if (request.method === "OPTIONS") {
      return this.#describe({
        ...headers,
        ...(origin === null ? {} : this.#cors.preflight(request.headers)),
      });
    }
    const error = unprocessed(
      "unimplemented",
      `${route.endpoint} is called with POST: the method is ${request.method}`,
    );
    return this.#refuse(asked, error, { status: 405 });
  }

  /**
   * Refuses new calls with `unavailable`, and waits for running ones. Then it waits until no request has arrived for a
   * while: closing an idle connection could fail a request that is already on its way. At the signal, it ends the
   * streams that are still open.
   */
  async drain(signal: AbortSignal): Promise<void> {
    this.#draining = true;
    while (!signal.aborted) {
      if (this.#calls > 0) await this.#idle.wait(signal);
      else if (this.#quiet.isOver) return;
      else await this.#quiet.step(signal);
    }
    for (const call of this.#streams) {
      call.stop(new MuonError("unavailable", STOPPED, { id: "muon.http" }));
    }
  }

  /** Handles a call with its input in the query, as Connect's clients and a browser's `EventSource` make it. */
  #get(asked: Asked, path: string): Promise<BareAnswer> | BareAnswer {
    const { request } = asked;
    const sent = pageHeaders(request);
    const page = this.#cors.pageOf("GET", sent);
    // Over plain HTTP, a browser does not say which site a request is from.
    const isBrowser = sent.get("sec-fetch-site") !== null || sent.get("user-agent")?.startsWith("Mozilla/");
    if (isBrowser && page !== "own" && page !== "allowed") {
      return this.#refuse(asked, this.#cors.refusal(sent, "muon.http"));
    }
    if (request.headers.get("last-event-id") === LAST_EVENT) {
      // The stream has ended. Status 204 keeps EventSource from connecting again.
      return { status: 204, headers: { ...asked.headers }, body: null };
    }
    try {
      const { contentType, body, compressed } = inputOfQuery(path, this.#reading.limit);
      const type = this.#typeOf(plainType(contentType));
      if (type === undefined || type.protocol !== undefined) return this.#refuseType(asked, contentType);
      const call = this.#newCall(
        { ...asked, headers: { vary: "origin", ...asked.headers } },
        type,
        compressed,
      );
      return compressed ? this.#handOverLater(call, gunzip(body, this.#reading)) : this.#handOver(call, body);
    } catch (error) {
      return this.#refuse(asked, MuonError.from(error));
    }
  }

  #post(asked: Asked): Promise<BareAnswer> | BareAnswer {
    const { request, given } = asked;
    // `curl -X POST` without a body sends no content type.
    const type = this.#typeOf(given.contentType ?? (hasBody(given) ? "" : "application/json"));
    if (type === undefined) return this.#refuseType(asked, given.contentType);
    const { protocol } = type;
    let gzip: boolean;
    let call: HttpCall;
    try {
      gzip = isGzip(protocol === undefined ? given.contentEncoding : given.messageEncoding, "input");
      call = this.#newCall(asked, type, gzip);
    } catch (error) {
      const headers = { [protocol?.acceptEncodingHeader ?? "accept-encoding"]: "gzip" };
      return this.#refuse(asked, MuonError.from(error), { form: formOf(type, given.accept), headers });
    }
    if (protocol !== undefined) return this.#handOver(call, undefined);
    const { whole } = request;
    if (whole !== undefined && whole.length <= this.#reading.limit && !gzip) {
      return this.#handOver(call, whole);
    }
    const body = readSized(request, given.contentLength, this.#reading);
    return this.#handOverLater(call, gzip ? body.then((bytes) => gunzip(bytes, this.#reading)) : body);
  }

  /** Returns `undefined` if the content type is not accepted. */
  #typeOf(header: string): KnownType | undefined {
    const known = this.#known.get(header);
    if (known !== undefined) return known;
    const type = knownType(header);
    if (type === undefined || !this.#options.contentTypes.includes(type.contentType)) return undefined;
    this.#known.set(type.name, type);
    return type;
  }

  /** @throws {MuonError} If the version, the timeout or the metadata in its headers cannot be accepted. */
  #newCall(
    { request, peer, route, given, arrived, headers }: Asked,
    type: KnownType,
    gzip: boolean,
  ): HttpCall {
    const { clock, limits: { maxMessage, maxMetadata, window } } = this.#options;
    const { contentType } = type;
    const { version, grpcTimeout } = given;
    if (version !== null && version !== "1") {
      const shown = JSON.stringify(version.slice(0, 40));
      throw unprocessed("invalid_argument", `Connect-Protocol-Version must be 1: current value is ${shown}`);
    }
    const timeout = grpcTimeout === null ? timeoutOf(given.timeout) : parseTimeout(grpcTimeout);
    const head: RequestHeader = {
      service: route.service,
      endpoint: route.endpoint,
      metadata: given.metadata(maxMetadata),
      contentType,
      timeout: timeout ?? 0,
      idempotent: false,
      idempotentOnly: request.method === "GET",
      namespaces: given.namespaces,
    };
    this.#calls++;
    return new HttpCall({
      clock,
      request,
      peer,
      head,
      timeout,
      arrived,
      type,
      gzip,
      form: formOf(type, given.accept),
      connectError: errorWriterFor(request.method, given),
      maxMessage,
      maxMetadata,
      window,
      headers,
      finished: this.#finished,
      refused: this.#refused,
      streams: this.#streams,
    });
  }

  /** Passes a call to the handler. `body` is `undefined` if the input is in envelopes. */
  #handOver(call: HttpCall, body: Uint8Array | undefined): Promise<BareAnswer> | BareAnswer {
    call.body = body;
    call.handed = true;
    try {
      this.#options.accept(call);
    } catch (thrown) {
      call.fail(MuonError.from(thrown));
    }
    return call.answer;
  }

  /** Passes a call to the handler when its input is read. */
  #handOverLater(call: HttpCall, input: Promise<Uint8Array>): Promise<BareAnswer> | BareAnswer {
    const answer = input.then(
      (body) => call.over ? call.answer : this.#handOver(call, body),
      (error) => {
        const known = error instanceof MuonError
          ? error
          : new MuonError("canceled", "the input ended before it was whole", {
            id: "muon.http",
            cause: error,
          });
        if (!call.over) this.#refused(call, known);
        call.refuse(known, known.status === "resource_exhausted" ? 413 : undefined);
        return call.answer;
      },
    );
    // The deadline may pass before the input has arrived.
    return call.deadline === undefined ? answer : call.answer;
  }

  /**
   * Responds to OPTIONS, which muon's clients send before their first call, and browsers before a call to another
   * origin.
   */
  #describe(headers: Readonly<Record<string, string>>): BareAnswer {
    return {
      status: 204,
      headers: {
        ...headers,
        allow: ALLOW,
        "accept-post": this.#acceptPost,
        [MAX_MESSAGE]: String(this.#options.limits.maxMessage),
        [MAX_METADATA]: String(this.#options.limits.maxMetadata),
      },
      body: null,
    };
  }

  #refuseType(asked: Asked, given: string | null): BareAnswer {
    const problem = given === null
      ? "the content type is missing"
      : `unsupported content type ${JSON.stringify(given.slice(0, 200))}`;
    const error = unprocessed("invalid_argument", `${problem}: this node accepts ${this.#acceptPost}`);
    return this.#refuse(asked, error, { status: 415, headers: { "accept-post": this.#acceptPost } });
  }

  /**
   * Responds with an error instead of handling the call. Cancels the body: unread data would block the connection's
   * next request.
   */
  #refuse(
    { request, peer, route, given, headers }: Asked,
    error: MuonError,
    options: ErrorResponseOptions = {},
  ): BareAnswer {
    request.body?.cancel().catch(() => {});
    // muon's clients send OPTIONS to ask whether a node accepts calls. A refusal during a drain is normal and not
    // reported.
    if (request.method !== "OPTIONS" || !this.#draining) {
      this.#options.accept.refused?.({
        service: route.service,
        endpoint: route.endpoint,
        peer,
        error,
        traceparent: given.traceparent,
      });
    }
    return errorResponse(error, {
      ...options,
      headers: { ...headers, ...options.headers },
      connectError: errorWriterFor(request.method, given),
    });
  }
}

/** Whether the headers announce a body. Servers create an empty body if there is none. */
function hasBody({ contentLength, transferEncoding }: CallHeaders): boolean {
  return transferEncoding !== null || Number(contentLength ?? 0) > 0;
}
