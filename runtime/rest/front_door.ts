/**
 * The way of a request from outside, at a public port, the edge, a gateway and a sidecar:
 *
 * 1. Is its `Host` ours?
 * 2. Which route does it match?
 * 3. Whose page has sent it?
 * 4. The route's method is called. Without a route, the door's other handlers are asked.
 * 5. An error gets its final form.
 *
 * Doors differ in their {@link Served} and their {@link DoorPolicy}.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import { type Cors, type Page, pageHeaders } from "../system/cors.ts";
import type { BareAnswer, BareRequest, Peer, ProxyAnswer } from "../system/host.ts";
import { pathOfUrl, withoutQuery } from "../system/request_path.ts";
import { isPromise } from "../util/async.ts";
import { isEventSource, withRetry } from "./reconnect.ts";
import { refuse, type RestTarget } from "./rest_server.ts";
import type { RouteMatch } from "./route_table.ts";

/** The rules of a door. */
export interface DoorPolicy {
  /** Id of the door's own errors. */
  readonly id: string;
  /** Knows the door's names, and the pages that may call. */
  readonly cors: Cors;
  /** Which hosts are served, and the setting that adds a name. @default {requests for every host are served} */
  readonly hosts?: { readonly setting: string; has(host: string): boolean } | undefined;
  /** Whether foreign pages may not even embed a response. @default {false} */
  readonly refusesEmbedding?: boolean | undefined;
  /** Whether nothing but routes is served, so that only a route passes a preflight. @default {false} */
  readonly hasOnlyRoutes?: boolean;
  /** Whether a passing failure lets an `EventSource` connect again. @default {false} */
  readonly reconnectStreams?: boolean | undefined;
  /** Gives the response for an error another form. @default {it has muon's form} */
  readonly errorAnswer?: ((answer: BareAnswer, request: BareRequest) => BareAnswer) | undefined;
}

/** What the code in front of a door knows about a request. */
export interface Arrival {
  /** Who has sent the request. */
  readonly peer: Peer;
  /** Decides about a page that the door's policy does not allow. @default {such a page is foreign} */
  readonly cors?: Cors | undefined;
}

/** A request whose host and page are admitted. */
export interface Visit<A extends Arrival = Arrival> {
  /** The request. */
  readonly request: BareRequest;
  /** What the code in front knows about the request. */
  readonly arrival: A;
  /** Its path, without the query. */
  readonly path: string;
  /** Whose page has sent it. */
  readonly page: Page;
  /** The headers of CORS for its response. */
  readonly headers: Readonly<Record<string, string>> | undefined;
}

/** A response, without a promise if nothing has to be awaited. */
export type Answer = ProxyAnswer | Promise<ProxyAnswer>;

/** What is served behind a door. */
export interface Served<T extends RestTarget, A extends Arrival> {
  /** The methods with routes. @default {none} */
  readonly routes?: {
    /** Finds the route of a request. `method` is that of the route: for `HEAD`, it is `GET`. */
    match(method: string, path: string, request: BareRequest, arrival: A): RouteMatch<T> | undefined;
    /** Calls the method of a route. It must neither throw nor reject. */
    call(visit: Visit<A>, match: RouteMatch<T>): Answer;
  };
  /** Responds to a request without a route. What it throws or rejects with becomes the response. */
  otherwise(visit: Visit<A>): Answer;
}

/** Responds to requests from outside of the mesh. */
export class FrontDoor<T extends RestTarget, A extends Arrival = Arrival> {
  readonly #served: Served<T, A>;
  readonly #policy: DoorPolicy;

  constructor(served: Served<T, A>, policy: DoorPolicy) {
    this.#served = served;
    this.#policy = policy;
  }

  /** Responds to a request. It neither throws nor rejects. */
  answer(request: BareRequest, arrival: A): Answer {
    const { reconnectStreams, errorAnswer } = this.#policy;
    const answer = this.refuseHost(request) ?? this.#route(request, arrival);
    const retries = reconnectStreams && isEventSource(request);
    if (!retries && errorAnswer === undefined) return answer;
    const finish = (first: ProxyAnswer): ProxyAnswer => {
      const final = retries ? withRetry(first) : first;
      return final.error !== undefined && errorAnswer !== undefined ? errorAnswer(final, request) : final;
    };
    return isPromise(answer) ? answer.then(finish) : finish(answer);
  }

  /** Returns the response to a request for a foreign name, as after DNS rebinding; `undefined` if the name is ours. */
  refuseHost(request: BareRequest): BareAnswer | undefined {
    const { hosts, id } = this.#policy;
    if (hosts === undefined) return undefined;
    const host = pageHeaders(request).get("host");
    if (host === null || hosts.has(host)) return undefined;
    const detail = `this server has another name than ${
      JSON.stringify(host.slice(0, 200))
    }: allow it with ${hosts.setting}`;
    return refuse(request, new MuonError("permission_denied", detail, { id, notProcessed: true }));
  }

  #route(request: BareRequest, arrival: A): Answer {
    const { routes } = this.#served;
    const path = pathOf(request);
    const sent = pageHeaders(request);
    const match = routes?.match(routeMethod(request.method, sent.get), path, request, arrival);
    const origin = sent.get("origin");
    let { cors } = this.#policy;
    let page = cors.pageOf(request.method, sent, origin);
    if (page === "foreign" && arrival.cors !== undefined) {
      cors = arrival.cors;
      page = cors.pageOf(request.method, sent, origin);
    }
    const isRefused = page === "foreign" || page === "embedding" && this.#policy.refusesEmbedding;
    if (isRefused && !match?.target.crossSite) {
      return refuse(request, cors.refusal(sent, this.#policy.id), { headers: { vary: "origin" } });
    }
    let headers = cors.headers(origin, sent, page);
    if (match?.target.crossSite) headers = { ...headers, "cross-origin-resource-policy": "cross-origin" };
    if (request.method === "OPTIONS" && (match !== undefined || !this.#policy.hasOnlyRoutes)) {
      return { status: 204, headers: { ...headers, ...cors.preflight(sent) }, body: null };
    }
    const visit = { request, arrival, path, page, headers };
    return match === undefined ? this.#otherwise(visit) : routes!.call(visit, match);
  }

  async #otherwise(visit: Visit<A>): Promise<ProxyAnswer> {
    try {
      return await this.#served.otherwise(visit);
    } catch (error) {
      return refuse(visit.request, error, visit);
    }
  }
}

/** Returns the HTTP method of the route that a request is for. */
export function routeMethod(method: string, header: (name: string) => string | null): string {
  // Before a page sends a request to another origin, the browser asks with OPTIONS whether it may.
  const meant = method === "OPTIONS" ? header("access-control-request-method") ?? method : method;
  return meant === "HEAD" ? "GET" : meant;
}

/** The steps of one request ask for its path one after the other. */
let last = { url: "/", path: "/" };

/** Returns the path of a request, without its query. */
export function pathOf(request: Pick<BareRequest, "url" | "path">): string {
  if (request.path !== undefined) return withoutQuery(request.path);
  const { url } = request;
  if (url !== last.url) last = { url, path: withoutQuery(pathOfUrl(url)) };
  return last.path;
}

/** Returns the response to a request whose path has routes only for other HTTP methods. */
export function wrongMethod(
  { request, path, headers }: Visit,
  methods: readonly string[],
  id: string,
): BareAnswer {
  const allow = methods.flatMap((method) => method === "GET" ? [method, "HEAD"] : method).join(", ");
  const error = new MuonError(
    "unimplemented",
    `${path.slice(0, 200)} takes ${allow}, not ${request.method}`,
    { id, code: 405 },
  );
  return refuse(request, error, { status: 405, headers: { ...headers, allow } });
}
