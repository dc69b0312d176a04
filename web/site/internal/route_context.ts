/**
 * Gives a route of the site's Hono application the context that a method has.
 *
 * @module
 */

import { requestStateOf } from "../../../runtime/service/hono_app.ts";
import type { Context as HonoContext } from "hono";
import { isCredential } from "../../../runtime/events/credentials.ts";
import type { Context } from "../../../runtime/base/model/context.ts";
import type { ServiceDefinition } from "../../../runtime/base/model/definition.ts";
import { checkStatus } from "../../../runtime/base/model/http_response.ts";
import {
  Metadata,
  type MetadataInit,
  NEXT_COOKIE,
  SET_COOKIE,
  withHeaders,
} from "../../../runtime/base/model/metadata.ts";
import {
  isSampled,
  newTraceparent,
  TRACEPARENT,
  validTraceparent,
} from "../../../runtime/base/model/trace.ts";
import { headersWithCookieToken } from "../../rest/cookie_token.ts";
import { withoutInternalMetadata } from "../../rest/rest_server.ts";
import type { RouteProcess } from "../../../runtime/service/web.ts";
import { joinSpan } from "../../../runtime/server/server.ts";
import { type Outgoing, type Parent, ServerCall } from "../../../runtime/server/server_call.ts";
import { type Page, pageHeaders } from "../../../runtime/base/http/cors.ts";
import { CallHeaders } from "../../../runtime/transport/http_calls.ts";
import { UNKNOWN_ADDRESS } from "../../../runtime/base/http/peer_address.ts";
import { PROXY_HEADERS, unknownAddressOf } from "../../access/unknown_address.ts";
import { nearestAddressOf } from "./conn_info.ts";
import { middlewareCorsOf } from "../../../runtime/service/app_cors.ts";
import { appPatternOf } from "./last_route.ts";
import type { RouteRequestState } from "./middleware.ts";

const CLIENT_ADDRESS = "muon-client-address";

/**
 * Returns the context for a route or a middleware of a site. It has the settings of the process, and the trace and the signal
 * of the request. Its calls carry the user's credentials and address, and the site's `metadata`. If a form, a script or an
 * image of a foreign page has sent the request, they carry only the address.
 *
 * @throws {TypeError} If no site serves the request, or the route has responded already.
 *
 * @example
 * ```ts
 * app.get("/account", async (c) => c.json(await contextOf(c).client<Bank>("bank").balance()));
 * ```
 */
export function contextOf(c: { readonly env: unknown; readonly req: object }): Context {
  const honoContext = c as HonoContext;
  const request = requestStateOf(honoContext) as RouteRequestState | undefined;
  // A route of `service.app` has a state without a site.
  if (request?.site?.process === undefined) {
    throw new TypeError(
      "contextOf needs a request to a site: pass the application to defineWeb({ app }), and c.env to app.request",
    );
  }
  const existingTrace = request.trace;
  if (existingTrace === undefined && request.hasResponded) {
    throw new TypeError("Call contextOf before the route returns its response, and keep the result");
  }
  const { site, handler } = request;
  const process = request.site.process();
  const { services = [], system: { clock, entropy, platform }, log } = process;
  const service = { name: services[0]?.name ?? "muon.api", forward: [] };
  const endpoint = `${honoContext.req.method} ${appPatternOf(site.app, honoContext)}`;
  const { all, ofUser: userMetadata } = metadataOf(honoContext, request);
  const trace = existingTrace ??
    beginTrace(request, process, { service: service.name, endpoint, metadata: all, hono: honoContext });
  const host = {
    clock,
    platform,
    entropy,
    log,
    stopping: honoContext.env.stopping,
    outgoing: outgoingWithUser(userMetadata, process.outgoing),
  };
  const call = new ServerCall(host, {
    service: service as Partial<ServiceDefinition> as ServiceDefinition,
    endpoint,
    kind: "unary",
    input: undefined,
    metadata: all.with({ [TRACEPARENT]: trace.traceparent }),
    carrier: {
      peer: handler.appRequest.requestContext.peer,
      deadline: undefined,
      get signal(): AbortSignal {
        return handler.appRequest.request.signal;
      },
    },
  });
  joinSpan(call, trace.span);
  if (existingTrace === undefined && process.hasMeshPerRequest) keepMeshOpen(call, request);
  return Object.assign(call, responseSetters(honoContext));
}

/**
 * Returns the metadata that a method would get for a request (`all`), and the part of it that identifies the user
 * (`ofUser`).
 */
function metadataOf(
  honoContext: HonoContext,
  request: RouteRequestState,
): Readonly<Record<"all" | "ofUser", Metadata>> {
  const { site: { limits, trustedProxies }, handler } = request;
  const page = pageOf(honoContext, request);
  // Drop the user's credentials from a request of a foreign page, because a method would refuse such a request.
  const isForged = page === "foreign" || page === "embedding";
  const siteMetadata = handler.metadataOf(honoContext) ?? {};
  const identifiesUser = (key: string): boolean => isCredential(key) || Object.hasOwn(siteMetadata, key);
  const sentMetadata = new CallHeaders(headersWithCookieToken(honoContext.req.raw.headers, page)).metadata(
    limits.maxMetadata,
  );
  const { request: { headers }, requestContext: { peer } } = handler.appRequest;
  const addressMetadata = {
    [CLIENT_ADDRESS]: nearestAddressOf(honoContext),
    [UNKNOWN_ADDRESS]: unknownAddressOf(headers, peer, trustedProxies),
  };
  const metadataEntries = [
    ...withoutInternalMetadata(sentMetadata, [
      ...Object.keys(siteMetadata),
      ...trustedProxies ? [] : PROXY_HEADERS,
    ]),
    ...Object.entries({ ...siteMetadata, ...addressMetadata }),
  ].filter((pair): pair is [string, string] =>
    pair[1] !== undefined && !(isForged && identifiesUser(pair[0]))
  );
  return {
    all: Metadata.from(metadataEntries),
    ofUser: Metadata.from(
      metadataEntries.filter(([key]) => identifiesUser(key) || Object.hasOwn(addressMetadata, key)),
    ),
  };
}

/**
 * Determines which kind of page has caused a request. It uses the client's original headers, because a request that the
 * application makes itself may lack them.
 */
function pageOf(
  honoContext: HonoContext,
  { site, handler: { appRequest: { request } } }: RouteRequestState,
): Page {
  const headers = pageHeaders(request);
  const page = site.cors.pageOf(request.method, headers);
  return page === "foreign" &&
      middlewareCorsOf(honoContext, headers.get("origin"))?.pageOf(request.method, headers) || page;
}

function beginTrace(
  request: RouteRequestState,
  { recorder, system }: RouteProcess,
  { metadata, hono: honoContext, ...route }: Pick<Context, "service" | "endpoint" | "metadata"> & {
    readonly hono: HonoContext;
  },
): NonNullable<RouteRequestState["trace"]> {
  const { peer } = request.handler.appRequest.requestContext;
  const sentTraceparent = validTraceparent(
    request.handler.appRequest.request.headers.get(TRACEPARENT) ?? undefined,
  );
  const parentTrace =
    request.site.requests?.admitted(peer, { account: undefined, traceparent: sentTraceparent ?? null }) ??
      sentTraceparent;
  const span = recorder?.samples(parentTrace === undefined ? undefined : isSampled(parentTrace))
    ? recorder.open(
      { kind: "server", ...route, peer: peer.address, isInRequest: true },
      parentTrace,
      metadata,
    )
    : undefined;
  request.onResponse = (status) =>
    span?.end(status < 500 ? {} : { status: "internal", detail: `HTTP ${status}` }, honoContext.error);
  return request.trace = {
    span,
    traceparent: parentTrace ?? span?.traceparent ?? newTraceparent(system.entropy),
  };
}

/**
 * Adds the user's metadata to calls, but not to events. Events are stored, so they get no credentials, just like the
 * events of a method.
 */
function outgoingWithUser(userMetadata: Metadata, outgoing: Outgoing): Outgoing {
  const withUser = (parent: Parent): Parent =>
    new Proxy(parent, {
      get: (_, name) =>
        name === "forwarded" ? parent.forwarded.with(userMetadata) : Reflect.get(parent, name),
    });
  return {
    clientFrom: (parent, client) => outgoing.clientFrom(withUser(parent), client),
    callFrom: (parent, call) => outgoing.callFrom(withUser(parent), call),
    publish: (...args) => outgoing.publish(...args),
    cancelEvent: (...args) => outgoing.cancelEvent(...args),
    read: (...args) => outgoing.read(...args),
    use: (...args) => outgoing.use(...args),
    environment: (...args) => outgoing.environment(...args),
    waitUntil: (...args) => outgoing.waitUntil(...args),
    detachment: (...args) => outgoing.detachment(...args),
  };
}

/**
 * Keeps the request's clients and resources open until the response body has ended and the work in `waitUntil` is done.
 * On the edge, they are closed as soon as no work is left.
 */
function keepMeshOpen(call: ServerCall, { handler, execution }: RouteRequestState): void {
  call.waitUntil(new Promise((cancel) => handler.streams.add(new ReadableStream({ cancel }))));
  execution.waitUntil = (work) => call.waitUntil(work);
}

function responseSetters(
  honoContext: HonoContext,
): Pick<Context, "setHeader" | "setHttpStatus" | "setTrailer"> {
  const setHeader = (header: MetadataInit): void => {
    for (const [name, value] of withoutInternalMetadata(withHeaders(Metadata.EMPTY, header))) {
      const shouldAppend = name === SET_COOKIE;
      for (const part of shouldAppend ? value.split(NEXT_COOKIE) : [value]) {
        honoContext.header(name, part, { append: shouldAppend });
      }
    }
  };
  return {
    setHeader,
    setTrailer: setHeader,
    setHttpStatus(status): void {
      checkStatus(status, "setHttpStatus");
      honoContext.status(status as Parameters<HonoContext["status"]>[0]);
    },
  };
}
