/**
 * Serves endpoints over plain HTTP at routes of their own: `GET /users/42`.
 *
 * @module
 */

import { TYPED_CALL_HEADER } from "../../runtime/base/model/call.ts";
import { isEndless } from "../../runtime/base/model/endless.ts";
import type { MuonError } from "../../runtime/base/model/errors.ts";
import { CHOSEN_STATUS, DOWNLOAD_LENGTH } from "../../runtime/base/model/http_response.ts";
import { Shape } from "../../runtime/base/schema/json_shape.ts";
import { Metadata, type MetadataInit } from "../../runtime/base/model/metadata.ts";
import { type Limits, limitsOf } from "../../runtime/base/model/policy.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import type { BareAnswer, BareRequest, Peer } from "../../runtime/base/http/host.ts";
import { pathOfUrl } from "../../runtime/base/http/request_path.ts";
import {
  type AnswerForm,
  CallHeaders,
  errorHeaders,
  formOf,
  HttpCall,
  type HttpCallOptions,
  type KnownType,
  knownType,
  LAST_EVENT,
  responseHeaders,
  SERVER_SENT_EVENTS,
  timeoutOf,
} from "../../runtime/transport/http_calls.ts";
import { isPromise, Wakeup } from "../../runtime/base/util/async.ts";
import { EMPTY, utf8 } from "../../runtime/base/util/bytes.ts";
import {
  bufferedBodyOf,
  hasBody,
  readRequestBody,
  type RequestBody,
  type SharedBodyRequest,
} from "./body.ts";
import { DownloadCall } from "./internal/download.ts";
import { errorForCaller, refusal, restErrorJson, restStatusOf } from "./errors.ts";
import { fieldsOrJsonOf, type InputTarget } from "./input.ts";
import { finalizeRouteResponse, type OutputTarget } from "./route_response.ts";
import type { RouteMatch } from "./route_table.ts";
import { reconnectingEvents } from "./reconnect.ts";
import { alwaysReconnects, eventStreamFormatFor, isResumed, type StreamTarget } from "./route_events.ts";
import { LAST_EVENT_ID, RESUME_BY } from "../../runtime/base/model/resume.ts";
import {
  declaredStatuses,
  HTTP_BODY,
  HTTP_CROSS_SITE,
  HTTP_EVENTS,
  type Upload,
  uploadOf,
} from "../../runtime/base/model/http_route.ts";
import { withTypedItemMarks } from "./typed_mark.ts";
import { type RequestUpload, uploadOfRequest } from "./internal/upload.ts";
import { matchesTypedCallHeader } from "./written_request.ts";
import { WORKFLOW } from "../../os/workflow/names.ts";

/**
 * The header with which a gateway asks a public port to serve only the routes of its Hono application, and no methods.
 * The gateway calls methods itself, after it has checked that they are exposed.
 */
export const ROUTES_ONLY_HEADER = "muon-routes-only";

/** The endpoint that serves a route. */
export interface RestTarget extends InputTarget, OutputTarget, StreamTarget {
  /** The name of the endpoint's service. */
  readonly service: string;
  /** Name of the endpoint: `Users.Get`. */
  readonly endpoint: string;
  /** The timeout in ms for a request that sets no timeout itself. @default {none} */
  readonly timeout?: number | undefined;
  /** Whether pages of any site may use the route. @default {false} */
  readonly crossSite?: boolean | undefined;
  /** The upload that the body of a request is. @default {the body is read before the call begins} */
  readonly upload?: Upload | undefined;
}

/** Returns the options of a route that an endpoint has in its metadata. */
export function routeOptions(
  metadata: Readonly<Record<string, string>>,
): Pick<
  RestTarget,
  "body" | "bodyIsValue" | "upload" | "statuses" | "crossSite" | "endless" | "serverSentEvents" | "resumeBy"
> {
  return {
    body: metadata[HTTP_BODY],
    bodyIsValue: WORKFLOW in metadata,
    upload: uploadOf(metadata),
    statuses: declaredStatuses(metadata),
    crossSite: metadata[HTTP_CROSS_SITE] === "true",
    endless: isEndless(metadata),
    serverSentEvents: metadata[HTTP_EVENTS] === "true",
    resumeBy: metadata[RESUME_BY],
  };
}

/** Options of {@link RestServer}. */
export interface RestServerOptions<T extends RestTarget> {
  /** Clock for timeouts. */
  readonly clock: Clock;
  /** Limits of this process. */
  readonly limits: Limits;
  /** Handles a call. Its input and output are JSON. */
  readonly accept: (call: HttpCall, target: T) => void;
  /** Whether an `EventSource` reconnects after muon has ended its stream. @default {false} */
  readonly reconnectStreams?: boolean | undefined;
  /**
   * Whether the routes also serve the typed client, which gets its output in another format than plain REST.
   * @default {false}
   */
  readonly servesTypedCalls?: boolean | undefined;
  /** The path below which the routes are served. @default {none} */
  readonly prefix?: string | undefined;
  /** Whether middleware sees the responses, so that the site adds the default of `Cache-Control` later. @default {false} */
  readonly hasMiddleware?: boolean | undefined;
}

/** The options with which an admitted request becomes a call, in addition to the request's own headers. */
export interface RestCallOptions {
  /** Headers to add to the response. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** Metadata that is added to the call. */
  readonly metadata?: MetadataInit | undefined;
  /** The names of request headers that do not become metadata, such as a header with an API key. @default {none} */
  readonly without?: readonly string[] | undefined;
  /** The finished input. If it is set, the path, the query and the body of the request are not read. */
  readonly input?: unknown;
  /** Overrides the content type with which the body is decoded. @default {the request's content type} */
  readonly contentType?: string | undefined;
  /** Overrides the codec of the call, and how its failures are shown to the caller. @default {as any public call} */
  readonly settings?: CallSettings | undefined;
}

/** The codec of a call, and the function that decides how much of a failure the caller sees. */
export type CallSettings = Pick<HttpCall, "marshal" | "shown">;

/** A request's peer and matched route, together with the options for its call. */
interface RoutedRequest<T> extends RestCallOptions {
  readonly peer: Peer;
  readonly match: RouteMatch<T>;
}

const JSON_TYPE = "application/json";
/**
 * Matches the metadata keys that only muon and Go Micro may set. These keys are dropped from requests that come from
 * outside of the mesh.
 */
const INTERNAL_KEY = /^(?:x-)?(?:micro|muon)-/;

/** The response formats of JSON calls: one JSON value, or a stream as lines or as server-sent events. */
const MESH_JSON_FORMATS = knownType(JSON_TYPE)!;
const REST_JSON_FORMATS: KnownType = {
  ...MESH_JSON_FORMATS,
  other: undefined,
  form: { ...MESH_JSON_FORMATS.form, noContent: true, errorText: restErrorJson },
};
const EVENT_STREAM_FORMAT: AnswerForm = {
  ...REST_JSON_FORMATS.form,
  plain: undefined,
  stream: SERVER_SENT_EVENTS,
};

/**
 * Converts requests to calls, and their responses back.
 *
 * @example
 * ```ts
 * const server = new RestServer({ clock, limits: LIMITS, accept: (call) => call.reply(call.body!) });
 * const match = table.match("GET", "/users/42")!;
 * const response = await server.answer(request, { peer, match });
 * ```
 */
export class RestServer<T extends RestTarget> {
  readonly #options: RestServerOptions<T>;
  readonly #limits: Required<Limits>;
  readonly #streamingCalls = new Set<HttpCall>();
  #runningCalls = 0;
  readonly #idle = new Wakeup();
  readonly #onCallFinished = () => {
    if (--this.#runningCalls === 0) this.#idle.wake();
  };

  constructor(options: RestServerOptions<T>) {
    this.#options = options;
    this.#limits = limitsOf(options.limits);
  }

  /** Responds to a request whose route is known. */
  respond(request: BareRequest, routed: RoutedRequest<T>): Promise<BareAnswer> | BareAnswer {
    if (request.headers.get(LAST_EVENT_ID) === LAST_EVENT) {
      // The client has already received the final event. Status 204 stops an `EventSource` from reconnecting.
      return { status: 204, headers: { ...routed.headers }, body: null };
    }
    let response: Promise<BareAnswer> | BareAnswer;
    try {
      response = this.#call(request, routed);
    } catch (error) {
      response = refuseRestRequest(request, error, routed);
    }
    const { target } = routed.match;
    // Ignore the method's choice of status if a handler has built the input from an envelope, as at `/rpc`. Such a
    // client reads only the output, and would follow a redirect.
    const outputTarget = routed.input === undefined ? target : { download: target.download };
    const finishResponse = (callResponse: BareAnswer) =>
      finalizeRouteResponse(request, callResponse, outputTarget, this.#options);
    return isPromise(response) ? response.then(finishResponse) : finishResponse(response);
  }

  /** Waits until the running calls have finished or the signal aborts. Then ends the streams that are still open. */
  async drain(signal: AbortSignal): Promise<void> {
    if (this.#runningCalls > 0) await this.#idle.wait(signal);
    for (const call of this.#streamingCalls) call.stop(refusal("unavailable", "this node stops"));
  }

  /** @throws {MuonError} If the request's headers, path or query cannot be accepted. */
  #call(request: BareRequest, routed: RoutedRequest<T>): Promise<BareAnswer> | BareAnswer {
    const { peer, headers, metadata: addedMetadata, without, input: readyInput, contentType } = routed;
    const { target, parameters } = routed.match;
    const { clock, servesTypedCalls, hasMiddleware, prefix = "" } = this.#options;
    const limits = this.#limits;
    const { maxMessage, maxMetadata, window } = limits;
    const callHeaders = new CallHeaders(request.headers);
    const path = request.path ?? pathOfUrl(request.url);
    const queryAt = path.indexOf("?");
    const query = queryAt < 0 ? "" : path.slice(queryAt + 1);
    const metadata = callHeaders.metadata(maxMetadata, (key) => isExcludedKey(key, without));
    const timeout = timeoutOf(callHeaders.timeout) ??
      (isResumed(target, metadata) ? undefined : target.timeout);
    const typedCallHeader = servesTypedCalls ? null : request.headers.get(TYPED_CALL_HEADER);
    // Refuse a request of the typed client that this server does not support, because reading it as plain REST could
    // change its input.
    if (typedCallHeader !== null && matchesTypedCallHeader(typedCallHeader, request, prefix)) {
      throw refusal("unimplemented", "the typed client needs the option web with the handler typedCalls");
    }
    const requestHeader = {
      service: target.service,
      endpoint: target.endpoint,
      metadata: metadata.with(addedMetadata),
      contentType: JSON_TYPE,
      timeout: timeout ?? 0,
      idempotent: false,
    };
    const inputWith = (body: RequestBody) =>
      fieldsOrJsonOf(
        target,
        {
          path: parameters,
          query,
          body: contentType ? { ...body, contentType } : body,
          known: readyInput,
        },
        limits,
      );
    const upload = readyInput === undefined ? target.upload : undefined;
    const needsBody = readyInput === undefined && upload === undefined && hasBody(request);
    const input = needsBody ? undefined : inputWith({ bytes: EMPTY, contentType: callHeaders.contentType });
    const format = this.#responseFormatOf(request, callHeaders.accept, target);
    const requestUpload = upload && uploadOfRequest(request, {
      maxSize: upload.maxSize,
      clock,
      bodyTimeout: limits.bodyTimeout,
      onFailure: (error) => stopAtFailedUpload(call, error),
    });
    this.#runningCalls++;
    const options: HttpCallOptions = {
      clock,
      request,
      peer,
      head: requestHeader,
      timeout,
      arrived: clock.now(),
      type: REST_JSON_FORMATS,
      isPublic: true,
      hasMiddleware,
      hasOneForm: !servesTypedCalls && format.plain !== undefined,
      form: target.variant === undefined || hasMiddleware ? format : withTypedItemMarks(format),
      maxMessage,
      maxMetadata,
      window,
      headers,
      finished: requestUpload === undefined
        ? this.#onCallFinished
        : () => this.#onUploadFinished(requestUpload),
      refused: () => {},
      streams: this.#streamingCalls,
    };
    const { download } = target;
    const call: HttpCall = download === undefined
      ? new HttpCall(options)
      : new DownloadCall(options, Shape.of(download));
    call.upload = requestUpload;
    if (input !== undefined) return this.#startCall(call, input, routed);
    const startWithBody = (body: RequestBody): void => {
      try {
        if (!call.over) void this.#startCall(call, inputWith(body), routed);
      } catch (thrown) {
        refuseCall(call, thrown);
      }
    };
    const bytes = bufferedBodyOf(request, limits);
    if (bytes !== undefined) startWithBody({ bytes, contentType: callHeaders.contentType });
    else {readRequestBody(request, { clock, limits }).then(startWithBody, (thrown) =>
        refuseCall(call, thrown));}
    return call.answer;
  }

  #onUploadFinished(upload: RequestUpload): void {
    upload.close();
    this.#onCallFinished();
  }

  /** Chooses the formats in which the response to a request can be sent. */
  #responseFormatOf({ method }: BareRequest, accept: string | null, target: T): AnswerForm {
    const format = target.serverSentEvents ? EVENT_STREAM_FORMAT : formOf(REST_JSON_FORMATS, accept);
    if (format.stream !== SERVER_SENT_EVENTS) return format;
    // An `EventSource` sends only `GET`, but the typed client resumes a stream with any HTTP method.
    const shouldReconnect = method === "GET"
      ? this.#options.reconnectStreams || alwaysReconnects(target)
      : target.resumeBy !== undefined;
    return { ...format, stream: shouldReconnect ? reconnectingEvents(target) : eventStreamFormatFor(target) };
  }

  #startCall(
    call: HttpCall,
    input: Uint8Array | object,
    { match: { target }, settings }: RoutedRequest<T>,
  ): Promise<BareAnswer> | BareAnswer {
    if (ArrayBuffer.isView(input)) call.body = input as Uint8Array;
    else call.fields = input;
    call.marshal = settings?.marshal;
    call.shown = settings?.shown;
    call.handed = true;
    // Start the keep-alive before the method runs, because the method may wait for its language model before it returns
    // the stream.
    if (target.serverSentEvents) call.keepAlive();
    try {
      this.#options.accept(call, target);
    } catch (error) {
      call.fail(errorForCaller(error));
    }
    return call.answer;
  }
}

/**
 * Returns the error response to a request. It also cancels the request's body, because unread data would block the next
 * request on the connection.
 *
 * @param thrown Any error. If it is not a {@link MuonError}, its text is hidden from the caller.
 */
export function refuseRestRequest(
  request: Pick<SharedBodyRequest, "body" | "shared">,
  thrown: unknown,
  { status, headers }: { readonly status?: number } & Pick<RestCallOptions, "headers"> = {},
): BareAnswer {
  if (request.shared === undefined) request.body?.cancel().catch(() => {});
  const error = errorForCaller(thrown);
  return {
    status: status ?? restStatusOf(error),
    headers: responseHeaders({ ...errorHeaders(error), "content-type": JSON_TYPE }, { headers }),
    body: utf8(restErrorJson(error)),
    error,
  };
}

function refuseCall(call: HttpCall, thrown: unknown): void {
  const error = errorForCaller(thrown);
  call.refuse(error, restStatusOf(error));
}

/** Ends a call whose upload has failed. The caller gets the error's own HTTP status, such as 413. */
function stopAtFailedUpload(call: HttpCall, error: MuonError): void {
  call.watcher?.ended(error.status, error.detail);
  if (!call.begun) refuseCall(call, error);
  call.stop(error);
}

/** Removes the metadata that must not enter or leave the mesh, and the keys in `without`. */
export function withoutInternalMetadata(metadata: Metadata, without: readonly string[] = []): Metadata {
  if (!metadata.pairs.some((text, at) => at % 2 === 0 && isExcludedKey(text, without))) return metadata;
  return Metadata.trusted(new Map([...metadata].filter(([key]) => !isExcludedKey(key, without))));
}

function isExcludedKey(key: string, without: readonly string[] | undefined): boolean {
  return INTERNAL_KEY.test(key) || without?.includes(key) === true;
}

/**
 * Like {@link withoutInternalMetadata}, but for the headers of a response. It keeps the internal headers that a
 * {@link RestServer} still has to read, and then removes itself.
 */
export function headersForRoute(header: Metadata): Metadata {
  return withoutInternalMetadata(header).with(
    [...header].filter(([key]) => key === CHOSEN_STATUS || key === DOWNLOAD_LENGTH),
  );
}
