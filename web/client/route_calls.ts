/**
 * Sends a call as the request of its route. During a deployment, the nodes of a site may know different routes. A node
 * refuses the route of another version before anything runs, so the call is repeated.
 *
 * @module
 */

import { TYPED_CALL_HEADER } from "../../runtime/model/call.ts";
import type { Opened } from "./reopen.ts";
import { CallError, headerOf, isStream, sendable, silenceError, TOLD, valuesOf } from "./response.ts";
import { type MethodRoute, ROUTES_PATH, STALE_ROUTE, TAGGED_OUTPUT } from "./route_form.ts";
import { type Asked, routeRequest, type Written } from "./route_request.ts";
import { unlessSilent } from "./silence.ts";

/** How often a call is sent. If two versions run, each request is accepted with a chance of about a half. */
const MOST_TRIES = 24;

/** The routes of a service, by the names of its methods. */
export type RouteList = Record<string, MethodRoute | undefined>;

/** Sends a request of a call. Other calls wait for a shared request, too, so this call cannot cancel it. */
export type Send = (written: Written, isShared?: boolean) => Promise<Response>;

/** Makes one try of a call. `onId` gets the id of each item that has one. */
export type Open = (asked: Asked, send: Send, onId: (id: string) => void) => Promise<Opened>;

/** Reads the first value of a response. */
export async function openResponse(
  response: Response,
  needsMark?: boolean,
  onId?: (id: string) => void,
): Promise<Opened> {
  const rest = valuesOf(response, needsMark, onId);
  return { first: await rest.next(), rest, streams: isStream(response) };
}

/**
 * Returns the function with which a client makes its calls at their routes.
 *
 * @param declared The routes of its contract. A route that turns out to be stale is removed.
 * @param base The client's URL, without a slash at its end.
 */
export function atRoutes(declared: RouteList, base: string): Open {
  let listed: Promise<Opened> | undefined;
  const listedRoute = async ({ named }: Asked, send: Send): Promise<MethodRoute> => {
    // A call whose options are wrong fails here, before other calls wait for its request.
    listed ??= unlessSilent(
      send({ path: `${ROUTES_PATH}?${new URLSearchParams(named)}` }, true),
      silenceError,
    )
      .then(openResponse);
    try {
      const routes = (await listed).first.value as RouteList;
      declared[named.method] = undefined;
      return routes[named.method] ?? {};
    } catch (cause) {
      listed = undefined;
      const error: Pick<CallError, "status" | "detail"> = cause instanceof CallError
        ? cause
        : { status: "unavailable", detail: "check the network" };
      // The caller has not written this request, and would look for the cause at its method.
      throw new CallError(error.status, `GET ${base}${ROUTES_PATH} has failed: ${error.detail}`, {
        ...error,
        cause,
      });
    }
  };
  return async (asked, send, onId) => {
    let route = declared[asked.named.method] ?? await listedRoute(asked, send);
    let needsItems: boolean | undefined;
    let cache: Written["cache"];
    let refusedList: unknown;
    for (let tries = 1;; tries++) {
      const written = sendable("the input", () => routeRequest(asked, route, needsItems));
      const response = await send({ ...written, cache });
      const mark = headerOf(response, TYPED_CALL_HEADER);
      try {
        return await openResponse(response, mark !== TAGGED_OUTPUT, onId);
      } catch (error) {
        const repeat = TOLD.get(error as object)?.repeat;
        // Also without the mark: a proxy may have refused a path that the method has no longer.
        if (mark !== TAGGED_OUTPUT) listed = undefined;
        if (tries === MOST_TRIES) throw refusedList ?? error;
        // The browser's cache may have given this request the response to plain REST.
        if (response.ok && !mark && !isStream(response) && written.method === "GET" && !cache) {
          cache = "reload";
        } else if (repeat !== "route" && mark !== STALE_ROUTE) throw error;
        // The choice is random: with round robin, a fixed order could send every try to a node of the other version.
        else if (tries === 1 || Math.random() < 0.5) {
          // A site whose error lacks `repeat` also takes a header without the items of a list for stale.
          needsItems = !repeat;
          route = await listedRoute(asked, send).catch((refusal) => (refusedList = refusal, route));
        }
      }
    }
  };
}
