/**
 * What a service and the edge know of the option `web`. The value brings the code of its door along, so that a program
 * without `web` neither loads nor bundles that code.
 *
 * @module
 */

import type { ServiceDefinition } from "../model/definition.ts";
import type { Interceptor } from "../model/interceptor.ts";
import type { SiteStats } from "../model/site_stats.ts";
import type { SpanRecorder } from "../model/span.ts";
import type { Outgoing } from "../server/server_call.ts";
import type { MessageSocket } from "../system/host.ts";
import type { Logger } from "../system/log.ts";
import type { System } from "../system/platform.ts";
import type { SiteProtocol } from "../system/protocol_router.ts";
import type { RequestRecorder } from "../tracing/requests.ts";
import type { ServedProtocol } from "../transport/transport.ts";
import type { Arrival } from "./front_door.ts";
import type { ServiceRoutesOptions } from "./service_routes.ts";

/** The key of the function with which a {@link Web} opens its door. */
export const OPEN_DOOR: unique symbol = Symbol.for("muon.web.open");

/** The settings of a site, for any door. `defineWeb` of `@muon/muon/web` creates them. */
export interface Web {
  /** Opens a door for the services of this process. */
  [OPEN_DOOR](services: readonly ServiceDefinition[], options: LocalDoorOptions): LocalDoor;
}

/** What a process gives to the door of its services. */
export interface LocalDoorOptions extends Omit<ServiceRoutesOptions, "local"> {
  /** Aborted when the service stops. @default {it never stops} */
  readonly stopping?: AbortSignal;
  /** Records the requests, under `muon dev`. @default {nothing is recorded} */
  readonly requests?: RequestRecorder | undefined;
  /** The interceptors of the whole process, whose guards the door describes. @default {none} */
  readonly interceptors?: readonly Interceptor[] | undefined;
}

/** What the context of a Hono route needs of its process. */
export interface RouteProcess {
  /** Makes calls, publishes events and opens resources. */
  readonly outgoing: Outgoing;
  /** Has the clock, and the random numbers for traces. */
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

/** What a door gets in a process that can stop. */
export interface SiteDoorOptions extends LocalDoorOptions {
  /** Returns the process for `contextOf`. @default {routes get no context} */
  readonly process?: () => RouteProcess;
  /** Lets the stop wait for work, which never rejects. @default {each request brings such a function} */
  readonly waitUntil?: (work: Promise<unknown>) => void;
  /** The server that the platform requires. @default {the site chooses} */
  readonly server?: "native";
  /** Counts the responses. @default {they are not counted} */
  readonly stats?: SiteStats | undefined;
  /** Returns whether the process is ready, for `/readyz` at its port. @default {that path is not served} */
  readonly isReady?: (() => boolean) | undefined;
}

/** What the edge knows about a request. */
export interface EdgeArrival extends Arrival {
  /** Variables and bindings. @default {none} */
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

/** The door of a {@link Web} in front of the services of one process. */
export interface LocalDoor extends ServedProtocol {
  /** All that the door serves, as `GET /orders/:id`. */
  readonly paths: readonly string[];
  /** Whether a route of a method or of the application has a path. */
  declares(path: string): boolean;
  /** Responds to a request on the edge. */
  respond(request: Request, arrival: EdgeArrival): Promise<Response>;
}

/** A door as `defineWeb` opens it. */
export type SiteDoor = SiteProtocol & LocalDoor;

/** @throws {TypeError} If the option `web` is set, and does not come from `defineWeb`. */
export function checkWeb(web: Web | undefined): void {
  if (web === undefined || typeof web[OPEN_DOOR] === "function") return;
  throw new TypeError('web must be the result of defineWeb({ … }) from "@muon/muon/web"');
}
