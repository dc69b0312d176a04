/**
 * The services that an entry point calls: those of a mesh, or those of this process.
 *
 * @module
 */

import type { CallSettings } from "../rest/rest_server.ts";
import type { HttpCall } from "../../runtime/transport/http_calls.ts";
import type { Unrouted } from "../routing/handler.ts";
import type { ExposedMethod } from "../routing/routes.ts";
import type { SocketCall } from "./sockets.ts";

/** Knows the exposed methods, and calls them. */
export interface Backend extends Pick<Unrouted, "routes" | "catalog" | "absences"> {
  /**
   * Chooses the version of a method with which a request is read, and returns it with its complete schemas.
   *
   * @throws {MuonError} `unavailable` if the method cannot be called now.
   */
  choose(method: ExposedMethod): ExposedMethod | Promise<ExposedMethod>;
  /** Returns the settings that the server in this process needs for a call over HTTP. @default {nothing} */
  settingsFor?(target: ExposedMethod): CallSettings;
  /** Handles a call over HTTP. */
  readonly accept: (call: HttpCall, target: ExposedMethod) => void;
  /** Handles a call over a WebSocket. It rejects with the error that the client may see. */
  readonly acceptSocket: (call: SocketCall) => Promise<void>;
}
