/**
 * The options that a dispatcher gets at its creation, and the context that it gets with each request.
 *
 * @module
 */

import type { MuonError } from "../../runtime/base/model/errors.ts";
import type { Limits } from "../../runtime/base/model/policy.ts";
import type { Arrival } from "../../runtime/service/web.ts";
import type { EntryPointPolicy, ResponseOrPromise } from "../rest/entry_checks.ts";
import type { RestServerOptions } from "../rest/rest_server.ts";
import type { BareAnswer, BareRequest } from "../../runtime/base/http/host.ts";
import type { Logger } from "../../runtime/base/log/log.ts";
import type { RequestRecorder } from "../../runtime/tracing/requests.ts";
import type { Admission, AdmittedCall } from "../access/admission.ts";
import type { Backend } from "../calls/backend.ts";
import type { MethodRouter, RouteFinder } from "../calls/router.ts";
import type { GatewayHandler, Passed, Unrouted } from "../routing/handler.ts";
import type { ExposedMethod } from "../routing/routes.ts";

/** Options of a dispatcher. */
export interface DispatcherOptions
  extends
    Omit<RestServerOptions<never>, "accept" | "reconnectStreams">,
    Omit<EntryPointPolicy, "id">,
    Pick<Unrouted, "apiAuth"> {
  readonly backend: Backend;
  readonly admission: Pick<Admission, "admit" | "checksCallers">;
  readonly limits: Required<Limits>;
  /**
   * Whether the admission checks credentials. Only then is `?access_token=` taken out of a request for the handlers,
   * because a server behind the handler `proxy` may read that parameter itself. @default {false}
   */
  readonly checksCredentials?: boolean | undefined;
  /** The handlers for requests that match no route. They are tried in order. */
  readonly handlers: readonly GatewayHandler[];
  /** Returns the error for a method that must not be served now. @default {all methods are served} */
  readonly refusalOf?: (method: ExposedMethod) => MuonError | undefined;
  /** Records the caller and the method of each request, under `muon dev`. @default {nothing is recorded} */
  readonly requests?: RequestRecorder | undefined;
  /** Logs the errors of handlers whose text is hidden from the client. @default {none} */
  readonly log?: Logger;
  /** Converts an error response to another format. @default {errors have muon's format} */
  readonly errorAnswer?: ((response: BareAnswer, request: BareRequest) => BareAnswer) | undefined;
}

/** The options of a dispatcher, with its router and the id of its errors. */
export type DispatchSettings = DispatcherOptions & EntryPointPolicy & { readonly router: MethodRouter };

/** The context of a request: what the code in front of a dispatcher knows about it. */
export interface DispatchContext extends Arrival, Pick<Unrouted, "environment" | "anySpelling"> {
  /** Metadata from the site's middleware. The client's headers of these names are dropped. @default {none} */
  readonly metadata?: Readonly<Record<string, string | undefined>> | undefined;
  /** Whether `openRoute` lets the request pass `authorize`, if it calls no service. @default {false} */
  readonly isAnonymous?: boolean | undefined;
  /** The call for which the request was admitted before the site's middleware. @default {none} */
  readonly admitted?: { readonly called: AdmittedCall; readonly passed: Passed } | undefined;
  /** Whether the application makes the request for a client's request that `rate` has counted. @default {false} */
  readonly isCounted?: boolean | undefined;
  /** Whether the request asks for a WebSocket, and its host can open one. @default {false} */
  readonly isUpgrade?: boolean;
  /** Returns whether the request has passed through the middleware of a method. @default {there is no middleware} */
  readonly hasPassedMiddlewareOf?: (method: ExposedMethod) => boolean;
  /** Returns whether all middleware of another method also applies to the request. @default {there is no middleware} */
  readonly sharesMiddlewareOf?: (method: ExposedMethod) => boolean;
  /**
   * The caching route lookup from {@link MethodRouter.routeFinder}, if the request's route was already looked up.
   * @default {it was not}
   */
  readonly routeAt?: RouteFinder;
  /** Called if neither a route nor a handler serves the request. Its body is then left unread. */
  readonly unserved?: () => void;
  /** Is called with the response of the method that the request calls. */
  readonly onCall?: ((response: ResponseOrPromise) => void) | undefined;
}
