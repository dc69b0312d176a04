/**
 * Sends a call as a request to its method's route. During a deployment, the nodes of a site may know different routes.
 * A node refuses the route of another version before anything runs, so the call can safely be repeated.
 *
 * @module
 */

import { TYPED_CALL_HEADER } from "../../../runtime/base/model/call.ts";
import type { OpenedResponse } from "./reopen.ts";
import {
  buildOrRefuse,
  CallError,
  headerOf,
  hintsOf,
  isStream,
  readResponseValues,
  silenceError,
} from "./response.ts";
import { type MethodRoute, ROUTES_PATH, STALE_ROUTE, TAGGED_OUTPUT } from "../route_protocol.ts";
import { type RequestSpec, type RouteCall, routeRequest } from "./route_request.ts";
import { withSilenceTimeout } from "../silence.ts";

/**
 * The maximum number of attempts of a call. While two versions run, each attempt is accepted with a chance of about one
 * half.
 */
const MAX_ATTEMPTS = 24;

/** The routes of a service, by the names of its methods. */
export type RouteList = Record<string, MethodRoute | undefined>;

/**
 * Sends one request of a call. If `isShared` is set, other calls also wait for the request, so this call's signal does
 * not cancel it.
 */
export type SendRequest = (requestSpec: RequestSpec, isShared?: boolean) => Promise<Response>;

/** Makes one attempt of a call. `onId` is called with the event id of each item that has an id. */
export type AttemptCall = (
  call: RouteCall,
  send: SendRequest,
  onId: (id: string) => void,
) => Promise<OpenedResponse>;

/** Reads the first value of a response. */
export async function openResponse(
  response: Response,
  needsMark?: boolean,
  onId?: (id: string) => void,
): Promise<OpenedResponse> {
  const responseValues = readResponseValues(response, needsMark, onId);
  return { first: await responseValues.next(), rest: responseValues, streams: isStream(response) };
}

/**
 * Returns the function with which a client makes its calls at their routes.
 *
 * @param contractRoutes The routes in the client's contract. A route that turns out to be stale is removed from this object.
 * @param base The client's URL, without a slash at its end.
 */
export function createRouteCaller(contractRoutes: RouteList, base: string): AttemptCall {
  let fetchedRoutes: Promise<OpenedResponse> | undefined;
  const fetchRoute = async ({ named }: RouteCall, send: SendRequest): Promise<MethodRoute> => {
    // Concurrent calls share this request. A call with invalid options fails alone, because `send` then throws before
    // the promise is stored.
    fetchedRoutes ??= withSilenceTimeout(
      send({ path: `${ROUTES_PATH}?${new URLSearchParams(named)}` }, true),
      silenceError,
    )
      .then(openResponse);
    try {
      const routes = (await fetchedRoutes).first.value as RouteList;
      contractRoutes[named.method] = undefined;
      return routes[named.method] ?? {};
    } catch (cause) {
      fetchedRoutes = undefined;
      const error: Pick<CallError, "status" | "detail"> = cause instanceof CallError
        ? cause
        : { status: "unavailable", detail: "check the network" };
      // Name the request for the routes in the error. The caller did not write this request, and would otherwise look
      // for the cause in the called method.
      throw new CallError(error.status, `GET ${base}${ROUTES_PATH} has failed: ${error.detail}`, {
        ...error,
        cause,
      });
    }
  };
  return async (call, send, onId) => {
    let route = contractRoutes[call.named.method] ?? await fetchRoute(call, send);
    let needsItems: boolean | undefined;
    let cacheMode: RequestSpec["cache"];
    let routeListError: unknown;
    for (let attempt = 1;; attempt++) {
      const requestSpec = buildOrRefuse("the input", () => routeRequest(call, route, needsItems));
      const response = await send({ ...requestSpec, cache: cacheMode });
      const typedCallHeader = headerOf(response, TYPED_CALL_HEADER);
      try {
        return await openResponse(response, typedCallHeader !== TAGGED_OUTPUT, onId);
      } catch (error) {
        const repeatHint = hintsOf(error)?.repeat;
        // Discard the fetched routes even if the response has no `muon-call` header, because a proxy may have refused a
        // path that the method no longer has.
        if (typedCallHeader !== TAGGED_OUTPUT) fetchedRoutes = undefined;
        if (attempt === MAX_ATTEMPTS) throw routeListError ?? error;
        // Retry without the browser's cache, which may have served this request the response to plain REST.
        if (
          response.ok && !typedCallHeader && !isStream(response) && requestSpec.method === "GET" && !cacheMode
        ) {
          cacheMode = "reload";
        } else if (repeatHint !== "route" && typedCallHeader !== STALE_ROUTE) throw error;
        // Choose at random whether to fetch the routes again. With round-robin balancing, a fixed order could send
        // every attempt to a node of the other version.
        else if (attempt === 1 || Math.random() < 0.5) {
          // If the error lacks `repeat`, put all list items into the header, because such a site also treats a header
          // without them as stale.
          needsItems = !repeatHint;
          route = await fetchRoute(call, send).catch((refusal) => (routeListError = refusal, route));
        }
      }
    }
  };
}
