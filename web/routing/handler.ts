/**
 * The interface of handlers, which serve the requests that match no route.
 *
 * @module
 */

import type { Clock, Description, ServiceRecord } from "../../plugin.ts";
import { isGetOrHead, type RequestBody } from "../rest/body.ts";
import type { Recheck } from "../../runtime/server/guard.ts";
import type { Limits } from "../../runtime/base/model/policy.ts";
import type { BareAnswer, BareRequest, ProxyAnswer } from "../../runtime/base/http/host.ts";
import type { Absences } from "./missing_services.ts";
import type { ExposedMethod, Routes } from "./routes.ts";

/** The list of services that a gateway and its handlers use. */
export interface GatewayCatalog {
  /** The records of all services, one for each version. */
  readonly records: readonly ServiceRecord[];
  /** Returns the records of a service, one for each version. */
  recordsOf(service: string): readonly ServiceRecord[];
  /** Returns the schemas of a version; `undefined` if its nodes have none. */
  describe(record: ServiceRecord): Promise<Description | undefined>;
}

/** A request that no route matches. */
export interface Unrouted {
  /** The request. */
  readonly request: BareRequest;
  /** Its path, without the query. */
  readonly path: string;
  /** Whether the request asks for an upgrade, so that the response may have a `tunnel`. */
  readonly upgrade: boolean;
  /** The exposed methods and their routes. */
  readonly routes: Routes;
  /** The services. */
  readonly catalog: GatewayCatalog;
  /** The missing services: those that have left the registry, or have not registered yet. @default {none} */
  readonly absences?: Pick<Absences, "awaited" | "recordsOf">;
  /** The variables and bindings of the edge. @default {none} */
  readonly environment?: Readonly<Record<string, unknown>> | undefined;
  /** Whether the site sends errors in its own format. @default {false} */
  readonly hasOwnErrors?: boolean;
  /**
   * The value of `--api_auth`. It may name files and addresses, so never send it to a client.
   * @default {the entry point has no such flag}
   */
  readonly apiAuth?: string | undefined;
  /**
   * Whether a file is served under any percent-encoding of its path, without a redirect to the canonical path.
   * @default {false}
   */
  readonly anySpelling?: boolean | undefined;
  /** The site's `prefix`. `path` includes it, but the paths of `routes` do not. @default {none} */
  readonly prefix?: string | undefined;
  /** The clock of the gateway. */
  readonly clock: Clock;
  /** Limits of the gateway. */
  readonly limits: Required<Limits>;
  /**
   * Returns the names and values of the request's query.
   *
   * @throws {MuonError} If there are too many fields, or a value is not UTF-8.
   */
  query(): readonly (readonly [string, string])[];
  /**
   * Reads the request's body. It can be read only once.
   *
   * @throws {MuonError} If the body is too large, too slow, or in an unknown encoding.
   */
  body(): Promise<RequestBody>;
  /**
   * Calls a method, after the same checks as for a route.
   *
   * @param input The input of the method. @default {what the query and the body of the request have}
   */
  call(method: ExposedMethod, input?: unknown): Promise<BareAnswer> | BareAnswer;
  /**
   * Checks the caller as `call` does, for a request that calls no method.
   *
   * @param name A service or a topic, for rules that name what a caller may use.
   * @returns The headers that must not be forwarded, and the headers that identify the caller.
   * @throws {MuonError} If the caller is unknown, may not use the service or topic, or has sent too many requests.
   */
  admit(name: string): Promise<Passed>;
}

/** The account of a caller. */
export interface Account {
  /** The account's name. The called service gets it as the metadata `muon-account`. */
  readonly name: string;
  /** The account's scopes, which access rules can refer to. @default {none} */
  readonly scopes?: readonly string[];
  /**
   * The claims of the caller's verified token. Events that the handler `event` publishes carry them.
   * @default {it has no token}
   */
  readonly claims?: Readonly<Record<string, unknown>>;
  /** The patterns of what the caller's API key may use, as they are written in the key file. @default {it has no key} */
  readonly patterns?: readonly string[];
  /** Further metadata for the called service. @default {none} */
  readonly metadata?: Readonly<Record<string, string>>;
  /** The names of headers that the called service must not get, such as a header with an API key. @default {none} */
  readonly secrets?: readonly string[];
}

/** The result of admitting a request: its caller, and the headers to drop and add when the request is forwarded. */
export interface Passed {
  /** Address of the client, as the outermost trusted proxy saw it. */
  readonly address: string;
  /** The names of headers to drop, such as a header with an API key. */
  readonly without: readonly string[];
  /** Headers that are added: `muon-account`, `muon-client-address`. */
  readonly added: Readonly<Record<string, string>>;
  /** The caller's account. @default {not known} */
  readonly account?: Account | undefined;
  /**
   * Rejects if the caller is no longer admitted. Call it repeatedly while a response is open.
   * @default {everyone may call}
   */
  readonly recheck?: Recheck | undefined;
}

/** Serves a request that matches no route. Returns `undefined` to leave the request to the next handler. */
export type GatewayHandler = (
  request: Unrouted,
) => Promise<ProxyAnswer | undefined> | ProxyAnswer | undefined;

/** Returns the paths that a handler serves, in the format `GET /openapi.json`. */
export type HandlerPaths = (routes: Routes, prefix?: string) => readonly string[];

/** What a handler needs to tell whether it has a file for a `GET` or a `HEAD`. */
export type FileRequest = Pick<Unrouted, "request" | "path" | "prefix" | "environment" | "anySpelling">;

/** A handler with what muon's own handlers say about themselves. */
export interface DescribedHandler extends GatewayHandler {
  /** The paths that it serves. @default {any path} */
  readonly paths?: HandlerPaths | readonly string[];
  /** Whether it serves a request to everybody, without `rate` and `--api_auth`. @default {it serves none so} */
  readonly isPublic?: (request: FileRequest) => boolean | Promise<boolean>;
  /** Whether it takes over connections, which the runtimes' own servers cannot hand over. @default {false} */
  readonly tunnels?: boolean;
}

/** The body of a handler's response. */
export interface HandlerBody extends ReadableStream<Uint8Array> {
  /** Whether its bytes replace it once all handlers have seen the response. @default {false} */
  readonly isSentWhole?: boolean;
}

/** Attaches to a handler the paths that it serves, so that the entry point can list them. Returns the same handler. */
export function withPaths(paths: HandlerPaths | readonly string[], handler: GatewayHandler): GatewayHandler {
  return Object.assign(handler, { paths });
}

/** Attaches to a handler the function that tells which requests it serves to everybody. Returns the same handler. */
export function withPublicRequests(
  isPublic: NonNullable<DescribedHandler["isPublic"]>,
  handler: GatewayHandler,
): GatewayHandler {
  return Object.assign(handler, { isPublic });
}

/**
 * Creates a handler that responds to `GET` and `HEAD` at one path. It returns the body for `HEAD` too, so that a
 * wrapper can read it; the entry point drops it later.
 */
export function createGetHandler(
  path: string,
  respond: (request: Unrouted) => BareAnswer | Promise<BareAnswer>,
): GatewayHandler {
  return withPaths(
    [`GET ${path}`],
    (unrouted) => unrouted.path === path && isGetOrHead(unrouted.request) ? respond(unrouted) : undefined,
  );
}

/** Returns the paths that a handler serves. A handler that declares no paths may serve any path. */
export function pathsOfHandler(
  { paths, name }: DescribedHandler,
  routes: Routes,
  prefix?: string,
): readonly string[] {
  return typeof paths === "function"
    ? paths(routes, prefix)
    : paths ?? [`ALL /* (handler ${name || "without a name"})`];
}
