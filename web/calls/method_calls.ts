/**
 * Turns a request that a door has let in into a call: it finds the token, admits the caller, and chooses the method's version.
 *
 * @module
 */

import { isEventSource, withRetryIfEndless } from "../../runtime/rest/reconnect.ts";
import type { Page } from "../../runtime/system/cors.ts";
import { ENDLESS_HEADER } from "../client/route_form.ts";
import type { Limits } from "../../runtime/model/policy.ts";
import { headersWithCookieToken, requestWithCookieToken } from "../../runtime/rest/cookie_token.ts";
import type { Answer, Arrival, Visit } from "../../runtime/rest/front_door.ts";
import {
  refuse,
  RestServer,
  type RestServerOptions,
  withoutInternal,
} from "../../runtime/rest/rest_server.ts";
import type { RouteMatch } from "../../runtime/rest/route_table.ts";
import type { BareRequest, MessageSocket, RequestHead } from "../../runtime/system/host.ts";
import { CallHeaders } from "../../runtime/transport/http/headers.ts";
import { isPromise } from "../../runtime/util/async.ts";
import type { Admission } from "../access/admission.ts";
import type { Called } from "../access/authorize.ts";
import type { Backend } from "./backend.ts";
import { withRoomForBase64 } from "./typed_client.ts";
import { calledByName, type NameCaller } from "../routing/by_name.ts";
import { checkedSocket } from "../access/checked_socket.ts";
import type { Passed } from "../routing/handler.ts";
import { headWithToken, requestWithToken } from "../access/query_token.ts";
import type { ExposedMethod } from "../routing/routes.ts";
import { serveSocket } from "./sockets.ts";
import { ownVersions, queryOf, readTyped, typedHeaders } from "./typed_call.ts";
import type { ReadNote } from "./typed_input.ts";

/** Options of {@link MethodCalls}. */
export interface MethodCallsOptions extends Omit<RestServerOptions<never>, "accept"> {
  readonly backend: Backend;
  readonly admission: Pick<Admission, "admit">;
  readonly limits: Required<Limits>;
  /** Whether a stream or a WebSocket may have its token in `?access_token=`. */
  readonly readsQueryToken: boolean;
}

/** Who has sent a request. */
export interface Sender extends Arrival {
  /** Metadata from the site's middleware. The client's headers of these names are dropped. @default {none} */
  readonly metadata?: Readonly<Record<string, string | undefined>> | undefined;
}

/** How a method is called, if not by plain REST at its route. */
export interface NamedCall {
  readonly caller: NameCaller;
  /** The input. @default {what the query and the body of the request have} */
  readonly input?: unknown;
  /** What the request says about itself, if it is a typed call of this method. */
  readonly note?: ReadNote | undefined;
}

/** A call that waits for its WebSocket. */
export interface PendingSocket {
  /** Rejects if the caller is refused. */
  readonly admitted: Promise<unknown>;
  /** Runs the call. A refusal is the socket's only message. */
  serve(socket: MessageSocket): void;
}

/** Headers of a WebSocket's request that become metadata, if its host cannot list them all. */
const SOCKET_METADATA: readonly string[] = ["authorization", "cookie", "x-api-key"];

/** Calls the methods of a backend. */
export class MethodCalls {
  readonly #options: MethodCallsOptions;
  readonly #server: RestServer<ExposedMethod>;
  readonly #browserServer: RestServer<ExposedMethod>;

  constructor(options: MethodCallsOptions) {
    const { clock, limits, backend: { accept }, reconnectStreams, refusesConflicts } = this.#options =
      options;
    const { servesTypedCalls, prefix, checkDownload } = options;
    const shared = { clock, accept, servesTypedCalls, prefix, checkDownload };
    this.#server = new RestServer({ ...shared, limits, reconnectStreams, refusesConflicts });
    this.#browserServer = new RestServer({ ...shared, limits: withRoomForBase64(limits) });
  }

  /** Calls a method over HTTP. It neither throws nor rejects. */
  call(visit: Visit<Sender>, match: RouteMatch<ExposedMethod>, named?: NamedCall): Answer {
    return withRetryIfEndless(this.#call(visit, match, named), visit.request, match.target);
  }

  #call(
    visit: Visit<Sender>,
    { target: method, parameters }: RouteMatch<ExposedMethod>,
    named?: NamedCall,
  ): Answer {
    const { arrival } = visit;
    const note = named?.note;
    const usual = note === undefined ? visit.headers : typedHeaders(visit.headers);
    const headers = method.endless && named?.caller === "browser"
      ? { ...usual, [ENDLESS_HEADER]: "true" }
      : usual;
    const versions = note && ownVersions(visit.request);
    const request = this.withToken(visit, method.streams && isEventSource(visit.request), method);
    const refused = (error: unknown): Answer => refuse(request, error, { headers });
    const answer = ({ added, without, recheck }: Passed): Answer => {
      const call = (chosen: ExposedMethod): Answer => {
        const called = named === undefined ? chosen : calledByName(chosen, named.caller);
        const target = note === undefined ? called : readTyped(called, note);
        return (target.tagged ? this.#browserServer : this.#server).answer(request, {
          peer: arrival.peer,
          match: { target: recheck === undefined ? target : { ...target, recheck }, parameters },
          contentType: target.tagged && note === undefined ? "application/json" : undefined,
          headers,
          metadata: versions === undefined ? added : { "if-match": versions, ...added },
          without,
          input: named?.input,
        });
      };
      const chosen = this.#options.backend.choose(method);
      return isPromise(chosen) ? chosen.then(call, refused) : call(chosen);
    };
    try {
      const passed = this.admit(request, arrival, method);
      return isPromise(passed) ? passed.then(answer).catch(refused) : answer(passed);
    } catch (error) {
      return refused(error);
    }
  }

  /** Begins a call over a WebSocket. */
  socket(
    sent: RequestHead,
    { target, parameters }: RouteMatch<ExposedMethod>,
    { arrival, page }: { readonly arrival: Sender; readonly page: Page },
  ): PendingSocket {
    const { backend, clock, limits, readsQueryToken } = this.#options;
    const head = readsQueryToken ? headWithToken(sent, target) : sent;
    const headers = headersWithCookieToken({
      get: (name) => head.header(name),
      forEach: head.forEach?.bind(head) ?? ((told) => {
        for (const name of SOCKET_METADATA) if (head.header(name) !== null) told(head.header(name)!, name);
      }),
    }, page);
    const given = new CallHeaders(headers);
    const passed = new Promise<Passed>((resolve) => resolve(this.admit({ headers }, arrival, target)));
    const admitted = passed.then(async ({ added, without }) => ({
      target: await backend.choose(target),
      metadata: withoutInternal(given.metadata(limits.maxMetadata), without).with(added),
      peer: arrival.peer,
    }));
    const recheck = async (): Promise<unknown> => (await passed).recheck?.();
    const how = {
      call: backend.acceptSocket,
      clock,
      limits,
      parameters,
      query: queryOf(head.path),
      admitted,
    };
    return { admitted, serve: (socket) => serveSocket(checkedSocket(socket, clock, recheck), how) };
  }

  /**
   * Returns a request with its token in `authorization`.
   *
   * @param lacksHeaders Whether a browser cannot set headers on such a request, so that the token may be in the query.
   */
  withToken({ request, page }: Visit, lacksHeaders: boolean, method?: ExposedMethod): BareRequest {
    const readsQuery = lacksHeaders && this.#options.readsQueryToken;
    return requestWithCookieToken(readsQuery ? requestWithToken(request, method) : request, page);
  }

  /** As {@link Admission.admit}, with the metadata of the site's middleware. */
  admit(
    request: Pick<BareRequest, "headers">,
    { peer, metadata }: Sender,
    called: Called,
  ): Passed | Promise<Passed> {
    const passed = this.#options.admission.admit(request, peer, called);
    if (metadata === undefined) return passed;
    const given = Object.entries(metadata).filter((entry): entry is [string, string] =>
      entry[1] !== undefined
    );
    return Promise.resolve(passed).then((first) => ({
      ...first,
      without: [...first.without, ...Object.keys(metadata)],
      added: { ...Object.fromEntries(given), ...first.added },
    }));
  }

  /** Waits for running calls. At the signal, ends the streams that are still open. */
  async drain(signal: AbortSignal): Promise<void> {
    await Promise.all([this.#server.drain(signal), this.#browserServer.drain(signal)]);
  }
}
