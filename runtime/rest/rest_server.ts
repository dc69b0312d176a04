/**
 * Serves endpoints over plain HTTP at routes of their own: `GET /users/42`.
 *
 * @module
 */

import { TYPED_CALL_HEADER } from "../model/call.ts";
import { applies, editionIn, type HasEdition } from "../model/edition.ts";
import { isEndless } from "../model/endless.ts";
import { MuonError } from "../model/errors.ts";
import { CHOSEN_STATUS, DOWNLOAD_LENGTH } from "../model/http_response.ts";
import { Shape } from "../model/schema/json_shape.ts";
import { Metadata, type MetadataInit } from "../model/metadata.ts";
import { type Limits, limitsOf } from "../model/policy.ts";
import type { Clock } from "../system/clock.ts";
import type { BareAnswer, BareRequest, Peer } from "../system/host.ts";
import { pathOfUrl } from "../system/request_path.ts";
import { CallHeaders, timeoutOf } from "../transport/http/headers.ts";
import { HttpCall, type HttpCallOptions } from "../transport/http/inbound.ts";
import { type AnswerForm, formOf, type KnownType, knownType } from "../transport/http/response_form.ts";
import { errorHeaders, responseHeaders } from "../transport/http/responses.ts";
import { LAST_EVENT, SERVER_SENT_EVENTS } from "../transport/http/text_stream.ts";
import { isPromise } from "../util/async.ts";
import { EMPTY, utf8 } from "../util/bytes.ts";
import { arrivedBody, hasBody, readRequestBody, type RequestBody, type SharedRequest } from "./body.ts";
import { Download } from "./download.ts";
import { errorText, refusal, statusOf } from "./errors.ts";
import { fieldsOrJsonOf, type InputTarget } from "./input.ts";
import { type DownloadCheck, POLICY } from "./page_warning.ts";
import { type OutputTarget, routeAnswer } from "./route_answer.ts";
import type { RouteMatch } from "./route_table.ts";
import { reconnectingEvents } from "./reconnect.ts";
import { alwaysReconnects, eventsFor, type StreamTarget } from "./route_events.ts";
import { LAST_EVENT_ID, RESUME_BY } from "../model/resume.ts";
import { declaredStatuses, HTTP_BODY, HTTP_CROSS_SITE, HTTP_EVENTS } from "../model/http_route.ts";
import { markingItems } from "./typed_mark.ts";
import { isWrittenFor } from "./written_request.ts";
import { WORKFLOW } from "../model/workflow.ts";

/**
 * Header with which a gateway asks a public port for the routes of its app alone. The gateway calls methods itself, after
 * it has checked that they are exposed.
 */
export const ROUTES_ONLY = "muon-routes-only";

/** The endpoint that serves a route. */
export interface RestTarget extends InputTarget, OutputTarget, StreamTarget {
  /** Name of its service. */
  readonly service: string;
  /** Name of the endpoint: `Users.Get`. */
  readonly endpoint: string;
  /** Timeout in ms of a request that sets none. @default {none} */
  readonly timeout?: number | undefined;
  /** Whether pages of any site may use its route. @default {false} */
  readonly crossSite?: boolean | undefined;
  /** Whether a response for everyone need not vary by `Accept`. @default {false} */
  readonly sharesResponses?: boolean | undefined;
}

/** Returns the options of a route that an endpoint has in its metadata. */
export function routeOptions(
  metadata: Readonly<Record<string, string>>,
):
  & Pick<
    RestTarget,
    "body" | "bodyIsValue" | "statuses" | "crossSite" | "endless" | "serverSentEvents" | "resumeBy"
  >
  & ReturnType<typeof routeRows> {
  return {
    body: metadata[HTTP_BODY],
    bodyIsValue: WORKFLOW in metadata,
    statuses: declaredStatuses(metadata),
    crossSite: metadata[HTTP_CROSS_SITE] === "true",
    endless: isEndless(metadata),
    serverSentEvents: metadata[HTTP_EVENTS] === "true",
    resumeBy: metadata[RESUME_BY],
    ...routeRows(editionIn(metadata)),
  };
}

/** Returns what the edition of a service changes about its routes. */
export function routeRows(service: HasEdition): Pick<RestTarget, "hasOneSpelling" | "sharesResponses"> {
  return {
    hasOneSpelling: applies("pathSpelling", service),
    sharesResponses: applies("sharedResponses", service),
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
  /** Whether an `EventSource` connects again after muon has ended its stream. @default {false} */
  readonly reconnectStreams?: boolean | undefined;
  /** Whether a field must not have different values in the path, the query and the body. @default {false} */
  readonly refusesConflicts?: boolean | undefined;
  /** Whether the routes also serve the typed client, which gets a value in another form. @default {false} */
  readonly servesTypedCalls?: boolean | undefined;
  /** The path below which the routes are served. @default {none} */
  readonly prefix?: string | undefined;
  /** Gets the response of each download. @default {nothing does} */
  readonly checkDownload?: DownloadCheck | undefined;
}

/** What is known about a request, beside its own headers. */
export interface Admitted {
  /** Headers of the response. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** Metadata that is added to the call. */
  readonly metadata?: MetadataInit | undefined;
  /** Headers that do not become metadata, such as one with a key. @default {none} */
  readonly without?: readonly string[] | undefined;
  /** The input, if the path, query and body of the request are not to be read. */
  readonly input?: unknown;
  /** Content type as which the body is read. @default {that of the request} */
  readonly contentType?: string | undefined;
  /** How the server reads and fails the call. @default {as any public call} */
  readonly settings?: CallSettings | undefined;
}

/** The codec of a call, and what its caller learns of a failure. */
export type CallSettings = Pick<HttpCall, "marshal" | "shown">;

/** A request's caller and route, with all else that is known about the request. */
interface RoutedRequest<T> extends Admitted {
  readonly peer: Peer;
  readonly match: RouteMatch<T>;
}

const JSON_TYPE = "application/json";
/** Metadata that only muon and Go Micro set. What comes from outside of the mesh is dropped. */
const INTERNAL = /^(?:x-)?(?:micro|muon)-/;

/** What callers can read: JSON, or a stream as lines or events. */
const KNOWN = knownType(JSON_TYPE)!;
const TYPE: KnownType = {
  ...KNOWN,
  other: undefined,
  form: { ...KNOWN.form, noContent: true, errorText },
};
const ONLY_EVENTS: AnswerForm = { ...TYPE.form, plain: undefined, stream: SERVER_SENT_EVENTS };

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
  readonly #streams = new Set<HttpCall>();
  #calls = 0;
  #idle: PromiseWithResolvers<void> | undefined;
  readonly #finished = () => {
    if (--this.#calls === 0) this.#idle?.resolve();
  };

  constructor(options: RestServerOptions<T>) {
    this.#options = options;
    this.#limits = limitsOf(options.limits);
  }

  /** Responds to a request whose route is known. */
  answer(request: BareRequest, how: RoutedRequest<T>): Promise<BareAnswer> | BareAnswer {
    if (request.headers.get(LAST_EVENT_ID) === LAST_EVENT) {
      // The stream has ended. Status 204 keeps EventSource from connecting again.
      return { status: 204, headers: { ...how.headers }, body: null };
    }
    let answer: Promise<BareAnswer> | BareAnswer;
    try {
      answer = this.#call(request, how);
    } catch (error) {
      answer = refuse(request, error, how);
    }
    const { target } = how.match;
    // The client of an envelope, as at `/rpc`, reads only the output. It would follow a redirect.
    const output = how.input === undefined ? target : { download: target.download };
    const finish = (ofCall: BareAnswer) => {
      if (target.download !== undefined) {
        const { headers } = ofCall;
        this.#options.checkDownload?.(target, {
          header: (name) => headers[name],
          ownPolicy: headers[POLICY],
        });
      }
      return routeAnswer(request, ofCall, output);
    };
    return isPromise(answer) ? answer.then(finish) : finish(answer);
  }

  /** Waits for running calls. At the signal, ends the streams that are still open. */
  async drain(signal: AbortSignal): Promise<void> {
    if (this.#calls > 0) {
      const idle = this.#idle ??= Promise.withResolvers();
      const abort = () => idle.resolve();
      signal.addEventListener("abort", abort, { once: true });
      if (!signal.aborted) await idle.promise;
      signal.removeEventListener("abort", abort);
      this.#idle = undefined;
    }
    for (const call of this.#streams) call.stop(refusal("unavailable", "this node stops"));
  }

  /** @throws {MuonError} If its headers, path or query cannot be accepted. */
  #call(request: BareRequest, how: RoutedRequest<T>): Promise<BareAnswer> | BareAnswer {
    const { peer, headers, metadata: added, without, input: known, contentType } = how;
    const { target, parameters } = how.match;
    const { clock, refusesConflicts, servesTypedCalls, prefix = "" } = this.#options;
    const limits = this.#limits;
    const { maxMessage, maxMetadata, window } = limits;
    const given = new CallHeaders(request.headers);
    const path = request.path ?? pathOfUrl(request.url);
    const mark = path.indexOf("?");
    const query = mark < 0 ? "" : path.slice(mark + 1);
    const timeout = timeoutOf(given.timeout) ?? target.timeout;
    const metadata = given.metadata(maxMetadata, (key) => staysInside(key, without));
    const note = servesTypedCalls ? null : request.headers.get(TYPED_CALL_HEADER);
    // Read as plain REST, the input could arrive changed.
    if (note !== null && isWrittenFor(note, request, prefix)) {
      throw refusal("unimplemented", "the typed client needs the option web with the handler typedCalls");
    }
    const head = {
      service: target.service,
      endpoint: target.endpoint,
      metadata: metadata.with(added),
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
          known,
          refusesConflicts,
        },
        limits,
      );
    const waits = known === undefined && hasBody(request);
    const input = waits ? undefined : inputWith({ bytes: EMPTY, contentType: given.contentType });
    const form = this.#formOf(request, given.accept, target);
    this.#calls++;
    const options: HttpCallOptions = {
      clock,
      request,
      peer,
      head,
      timeout,
      arrived: clock.now(),
      type: TYPE,
      isPublic: true,
      hasOneForm: target.sharesResponses === true && !servesTypedCalls && form.plain !== undefined,
      form: target.variant === undefined ? form : markingItems(form),
      maxMessage,
      maxMetadata,
      window,
      headers,
      finished: this.#finished,
      refused: () => {},
      streams: this.#streams,
    };
    const { download } = target;
    const call = download === undefined ? new HttpCall(options) : new Download(options, Shape.of(download));
    if (input !== undefined) return this.#handOver(call, input, how);
    const take = (body: RequestBody): void => {
      try {
        if (!call.over) void this.#handOver(call, inputWith(body), how);
      } catch (thrown) {
        refuseCall(call, thrown);
      }
    };
    const bytes = arrivedBody(request, limits);
    if (bytes !== undefined) take({ bytes, contentType: given.contentType });
    else readRequestBody(request, { clock, limits }).then(take, (thrown) => refuseCall(call, thrown));
    return call.answer;
  }

  /** Returns which responses a request gets. */
  #formOf({ method }: BareRequest, accept: string | null, target: T): AnswerForm {
    const form = target.serverSentEvents ? ONLY_EVENTS : formOf(TYPE, accept);
    if (form.stream !== SERVER_SENT_EVENTS) return form;
    // An `EventSource` sends only `GET`, but the typed client resumes a stream with any HTTP method.
    const reconnects = method === "GET"
      ? this.#options.reconnectStreams || alwaysReconnects(target)
      : target.resumeBy !== undefined;
    return { ...form, stream: reconnects ? reconnectingEvents(target) : eventsFor(target) };
  }

  #handOver(
    call: HttpCall,
    input: Uint8Array | object,
    { match: { target }, settings }: RoutedRequest<T>,
  ): Promise<BareAnswer> | BareAnswer {
    if (ArrayBuffer.isView(input)) call.body = input as Uint8Array;
    else call.fields = input;
    call.marshal = settings?.marshal;
    call.shown = settings?.shown;
    call.handed = true;
    // A method may wait for its model before it returns the stream.
    if (target.serverSentEvents) call.keepAlive();
    try {
      this.#options.accept(call, target);
    } catch (error) {
      call.fail(MuonError.from(error));
    }
    return call.answer;
  }
}

/**
 * Responds with an error. Cancels the body: unread data would block the connection's next request.
 *
 * @param thrown Any error. The texts of those that are not a {@link MuonError} stay inside.
 */
export function refuse(
  request: Pick<SharedRequest, "body" | "shared">,
  thrown: unknown,
  { status, headers }: { readonly status?: number } & Pick<Admitted, "headers"> = {},
): BareAnswer {
  if (request.shared === undefined) request.body?.cancel().catch(() => {});
  const error = forCaller(thrown);
  return {
    status: status ?? statusOf(error),
    headers: responseHeaders({ ...errorHeaders(error), "content-type": JSON_TYPE }, { headers }),
    body: utf8(errorText(error)),
    error,
  };
}

function refuseCall(call: HttpCall, thrown: unknown): void {
  const error = forCaller(thrown);
  call.refuse(error, statusOf(error));
}

function forCaller(thrown: unknown): MuonError {
  return thrown instanceof MuonError
    ? thrown
    : new MuonError("internal", "internal error", { id: "muon.rest" });
}

/** Removes the metadata that must not enter or leave the mesh, and the keys in `without`. */
export function withoutInternal(metadata: Metadata, without: readonly string[] = []): Metadata {
  if (!metadata.pairs.some((text, at) => at % 2 === 0 && staysInside(text, without))) return metadata;
  return Metadata.trusted(new Map([...metadata].filter(([key]) => !staysInside(key, without))));
}

function staysInside(key: string, without: readonly string[] | undefined): boolean {
  return INTERNAL.test(key) || without?.includes(key) === true;
}

/** As {@link withoutInternal}, for the headers of a response. Keeps those that a {@link RestServer} reads and removes. */
export function headersForRoute(header: Metadata): Metadata {
  return withoutInternal(header).with(
    [...header].filter(([key]) => key === CHOSEN_STATUS || key === DOWNLOAD_LENGTH),
  );
}
