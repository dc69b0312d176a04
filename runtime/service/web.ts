/**
 * The interface through which a service and the edge use the option `web`. The option's value contains the code of its
 * entry point, so that a program without `web` neither loads nor bundles that code.
 *
 * @module
 */

import type { EndpointDefinition, ServiceDefinition } from "../base/model/definition.ts";
import type { Interceptor } from "../base/model/interceptor.ts";
import type { Limits } from "../base/model/policy.ts";
import type { SiteStats } from "./site_stats.ts";
import type { SpanRecorder } from "../base/model/span.ts";
import type { Outgoing } from "../server/server_call.ts";
import type { Clock } from "../base/system/clock.ts";
import type { Cors, CorsOptions } from "../base/http/cors.ts";
import type { MessageSocket, Peer, RequestHead } from "../base/http/host.ts";
import type { Logger } from "../base/log/log.ts";
import type { System } from "../base/system/platform.ts";
import type { SiteProtocol } from "../base/http/protocol_router.ts";
import type { RequestRecorder } from "../tracing/requests.ts";
import type { CallHandler, ServedProtocol } from "../transport/transport.ts";

/**
 * The settings of a site, for any entry point: a public port, a gateway or the edge. `defineWeb` of `@muon/muon/web`
 * creates them.
 */
export interface Web {
  /** Creates an entry point for the services of this process. */
  open(services: readonly ServiceDefinition[], options: SiteEntryPointOptions): SiteEntryPoint;
  /** Whether the site has the option `hosts`. */
  readonly namesHosts: boolean;
  /** Whether the site serves a method of this process, at its route or because of the option `expose`. */
  exposes(service: ServiceDefinition, endpoint: EndpointDefinition): boolean;
}

/** The options with which a process creates the HTTP entry point for its services. */
export interface LocalDoorOptions extends CorsOptions {
  /** The clock for timeouts. */
  readonly clock: Clock;
  /** The log of the process. */
  readonly log: Logger;
  /** The limits of the process. */
  readonly limits: Limits;
  /** Handles the calls. */
  readonly accept: CallHandler;
  /** Aborted when the service stops. @default {the service never stops} */
  readonly stopping?: AbortSignal;
  /** Records the requests, under `muon dev`. @default {nothing is recorded} */
  readonly requests?: RequestRecorder | undefined;
  /**
   * The interceptors of the whole process. The entry point includes their guards when it describes the methods.
   * @default {none}
   */
  readonly interceptors?: readonly Interceptor[] | undefined;
}

/** The dependencies that the context of a Hono route gets from its process. */
export interface RouteProcess {
  /** Makes calls, publishes events and opens resources. */
  readonly outgoing: Outgoing;
  /** Provides the clock, and the random numbers for traces. */
  readonly system: System;
  /** The log of the process. */
  readonly log: Logger;
  /** Records spans. @default {nothing is recorded} */
  readonly recorder?: SpanRecorder | undefined;
  /** The services of the process. A gateway may have none. */
  readonly services?: readonly ServiceDefinition[] | undefined;
  /** Whether clients and resources are opened for each request, as on the edge. @default {false} */
  readonly hasMeshPerRequest?: boolean;
}

/** The options of an entry point in a process that can be stopped. */
export interface SiteEntryPointOptions extends LocalDoorOptions {
  /** Returns the dependencies that `contextOf` needs from the process. @default {routes get no context} */
  readonly process?: () => RouteProcess;
  /** Makes the shutdown wait for a promise, which must never reject. @default {each request brings such a function} */
  readonly waitUntil?: (work: Promise<unknown>) => void;
  /** The kind of HTTP server that the platform requires. @default {the site chooses} */
  readonly server?: "native";
  /** Whether all requests come through `fetchHandler`, whose caller supplies the client's address. @default {false} */
  readonly hasOnlyFetchHandler?: boolean;
  /** Whether the site may have services besides the given ones, which `expose` may name. @default {false} */
  readonly mayLackServices?: boolean | undefined;
  /** Replaces the default of the site's `timeout`, in ms. @default {30_000} */
  readonly defaultTimeout?: number | undefined;
  /** Counts the responses. @default {they are not counted} */
  readonly stats?: SiteStats | undefined;
  /** Returns whether the process is ready, for `/readyz` at its port. @default {`/readyz` is not served} */
  readonly isReady?: (() => boolean) | undefined;
}

/** The context of a request: what the code in front of an entry point, such as the HTTP server, knows about the request. */
export interface Arrival {
  /** Who has sent the request. */
  readonly peer: Peer;
  /**
   * Returns a second CORS policy, which decides about a page that the entry point's own policy does not allow.
   * @default {such a page is foreign}
   */
  readonly corsFor?: (origin: string | null) => Cors | undefined;
}

/** The context of a request on the edge. */
export interface EdgeArrival extends Arrival {
  /** The platform's environment variables and bindings. @default {none} */
  readonly environment?: Readonly<Record<string, unknown>> | undefined;
  /** Keeps the isolate alive until a promise is settled. @default {the process stays} */
  readonly waitUntil?: (promise: Promise<unknown>) => void;
  /** Accepts the request's WebSocket. @default {the platform accepts none} */
  readonly upgrade?: Upgrade | undefined;
}

/** Accepts a WebSocket, and returns the response that opens it. */
export type Upgrade = (
  how: {
    readonly subprotocol: string;
    readonly maxMessage: number;
    readonly text?: boolean;
    readonly open: (socket: MessageSocket) => void;
  },
) => Response;

/** The HTTP entry point that a {@link Web} creates for the services of one process. */
export interface LocalDoor extends ServedProtocol {
  /** All routes that the entry point serves, in the format `GET /orders/:id`. */
  readonly paths: readonly string[];
  /** Whether a route of a method or of the Hono application has this path. */
  declares(path: string): boolean;
  /** Whether a health probe may use the host name that it has. */
  acceptsProbe(request: Request): boolean;
  /** Whether a request is for the route of a method. */
  hasRoute(head: RequestHead): boolean;
  /** Responds to a request on the edge. */
  respond(request: Request, arrival: EdgeArrival): Promise<Response>;
}

/** The entry point that the result of `defineWeb` creates. */
export type SiteEntryPoint = SiteProtocol & LocalDoor;

/** @throws {TypeError} If the option `web` is set, and does not come from `defineWeb`. */
export function checkWeb(web: Web | undefined): void {
  if (web === undefined || typeof web.open === "function") return;
  throw new TypeError('web must be the result of defineWeb({ … }) from "@muon/muon/web"');
}

/** Returns the message for an entry point that has no site. `user` names the entry point, such as `fetchHandler`. */
export function missingWebMessage(user: string): string {
  return `${user} needs a site that lists its host names. Add the option web: defineWeb({ hosts: ["shop.example"] }), ` +
    'with defineWeb from "@muon/muon/web"';
}

/**
 * Returns what an entry point that other machines may reach still needs, or `undefined` if its site lists its host
 * names. Without the list, the site would start, and then refuse its own domain.
 */
export function hostsProblemOf(web: Web | undefined, user: string): string | undefined {
  if (web === undefined) return missingWebMessage(user);
  if (web.namesHosts) return undefined;
  return `${user} needs the host names of its site. Add to defineWeb: hosts: ["shop.example"], ` +
    "or hosts: [] if clients use only localhost and IP addresses";
}
