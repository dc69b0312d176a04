/**
 * What a dispatcher is given: once at its start, and with each request.
 *
 * @module
 */

import type { Limits } from "../../runtime/model/policy.ts";
import type { Answer, Arrival, DoorPolicy } from "../../runtime/rest/front_door.ts";
import type { RestServerOptions } from "../../runtime/rest/rest_server.ts";
import type { BareAnswer, BareRequest } from "../../runtime/system/host.ts";
import type { Logger } from "../../runtime/system/log.ts";
import type { RequestRecorder } from "../../runtime/tracing/requests.ts";
import type { Admission } from "../access/admission.ts";
import type { Backend } from "../calls/backend.ts";
import type { MethodRouter, RouteFinder } from "../calls/router.ts";
import type { GatewayHandler, Unrouted } from "../routing/handler.ts";
import type { ExposedMethod } from "../routing/routes.ts";

/** Options of a dispatcher. */
export interface DispatcherOptions
  extends Omit<RestServerOptions<never>, "accept">, Omit<DoorPolicy, "id">, Pick<Unrouted, "apiAuth"> {
  readonly backend: Backend;
  readonly admission: Pick<Admission, "admit">;
  readonly limits: Required<Limits>;
  /** Whether a stream or a WebSocket may have its token in `?access_token=`. */
  readonly readsQueryToken: boolean;
  /** Serve the requests that no route matches, tried in order. */
  readonly handlers: readonly GatewayHandler[];
  /** Whether the rules of `web` apply, and not those of a plain gateway. @default {false} */
  readonly isWeb?: boolean;
  /** Learns who calls what, under `muon dev`. @default {nothing is recorded} */
  readonly requests?: RequestRecorder | undefined;
  /** Gets the errors of handlers whose text the client does not get. @default {none} */
  readonly log?: Logger;
  /** Gives the response for an error another form. @default {it has muon's form} */
  readonly errorAnswer?: ((answer: BareAnswer, request: BareRequest) => BareAnswer) | undefined;
}

/** The options of a dispatcher, with its router and the id of its errors. */
export type DispatchSettings = DispatcherOptions & DoorPolicy & { readonly router: MethodRouter };

/** What the code in front of a dispatcher knows about a request. */
export interface ApiArrival extends Arrival, Pick<Unrouted, "environment" | "anySpelling"> {
  /** Metadata from the site's middleware. The client's headers of these names are dropped. @default {none} */
  readonly metadata?: Readonly<Record<string, string | undefined>> | undefined;
  /** Whether it asks for a WebSocket, and its host can open one. @default {false} */
  readonly isUpgrade?: boolean;
  /** Whether the request has passed the middleware of a method. @default {there is no middleware} */
  readonly hasPassed?: (method: ExposedMethod) => boolean;
  /** From {@link MethodRouter.routeFinder}, if the request's route was needed before. @default {it was not} */
  readonly routeAt?: RouteFinder;
  /** Called if neither a route nor a handler serves the request. */
  readonly unserved?: () => void;
  /** Gets the response of the method that the request calls. */
  readonly onCall?: ((answer: Answer) => void) | undefined;
}
