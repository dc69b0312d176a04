/**
 * What serves requests that no route matches.
 *
 * @module
 */

import type { Clock, Description, ServiceRecord } from "../../plugin.ts";
import { onlyReads, type RequestBody } from "../../runtime/rest/body.ts";
import type { Recheck } from "../../runtime/server/rechecks.ts";
import type { Limits } from "../../runtime/model/policy.ts";
import type { BareAnswer, BareRequest, ProxyAnswer } from "../../runtime/system/host.ts";
import type { Absences } from "./absences.ts";
import type { ExposedMethod, Routes } from "./routes.ts";

/** The services, as a gateway and its handlers have them. */
export interface GatewayCatalog {
  /** The records of all services, one for each version. */
  readonly records: readonly ServiceRecord[];
  /** Returns the records of a service, one for each version. */
  recordsOf(service: string): readonly ServiceRecord[];
  /** Returns the schemas of a version; `undefined` if its nodes have none. */
  describe(record: ServiceRecord): Promise<Description | undefined>;
  /** @deprecated Dispose the gateway, which disposes its catalog. */
  [Symbol.asyncDispose]?(): Promise<void>;
}

/** A request that no route matches. */
export interface Unrouted {
  /** The request. */
  readonly request: BareRequest;
  /** Its path, without the query. */
  readonly path: string;
  /** Whether it asks for an upgrade, and the response may have a `tunnel`. */
  readonly upgrade: boolean;
  /** What is exposed. */
  readonly routes: Routes;
  /** The services. */
  readonly catalog: GatewayCatalog;
  /** The services that are away. @default {none} */
  readonly absences?: Pick<Absences, "awaited" | "recordsOf">;
  /** The variables and bindings of the edge. @default {none} */
  readonly environment?: Readonly<Record<string, unknown>> | undefined;
  /** Whether errors have a form that the site has chosen. @default {false} */
  readonly hasOwnErrors?: boolean;
  /** The value of `--api_auth`. It may name files and addresses, so never send it. @default {the door has no such flag} */
  readonly apiAuth?: string | undefined;
  /** Whether the door serves a site of `defineWeb`. @default {false} */
  readonly isWeb?: boolean | undefined;
  /** Whether a file is served however its path is spelled, and without a redirect. @default {only without `web`} */
  readonly anySpelling?: boolean | undefined;
  /** The site's `prefix`. `path` has it, and the paths of `routes` do not. @default {none} */
  readonly prefix?: string | undefined;
  /** The clock of the gateway. */
  readonly clock: Clock;
  /** Limits of the gateway. */
  readonly limits: Required<Limits>;
  /**
   * Returns the names and values of its query.
   *
   * @throws {MuonError} If there are too many, or a value is not UTF-8.
   */
  query(): readonly (readonly [string, string])[];
  /**
   * Reads its body, once.
   *
   * @throws {MuonError} If it is too large, too slow, or in an unknown encoding.
   */
  body(): Promise<RequestBody>;
  /**
   * Calls a method, after the same checks as for a route.
   *
   * @param input Its input. @default {what the query and the body of the request have}
   */
  call(method: ExposedMethod, input?: unknown): Promise<BareAnswer> | BareAnswer;
  /**
   * Makes the same checks for what is no method.
   *
   * @param name A service or a topic, for rules that name what a caller may use.
   * @returns Headers that must not be passed on, and those that say who calls.
   * @throws {MuonError} If the caller is not known, may not use it, or has sent too many requests.
   */
  admit(name: string): Promise<Passed>;
}

/** Who calls. */
export interface Account {
  /** Its name. The called service gets it as the metadata `muon-account`. */
  readonly name: string;
  /** Its scopes, for rules. @default {none} */
  readonly scopes?: readonly string[];
  /** The claims of its verified token. Events of the handler `event` carry them. @default {it has no token} */
  readonly claims?: Readonly<Record<string, unknown>>;
  /** What its key may use, as the file has it. @default {it has no key} */
  readonly patterns?: readonly string[];
  /** Further metadata for the called service. @default {none} */
  readonly metadata?: Readonly<Record<string, string>>;
  /** Headers that the called service must not get, such as one with a key. @default {none} */
  readonly secrets?: readonly string[];
}

/** Headers of a request that is passed on. */
export interface Passed {
  /** Address of the client, as the outermost trusted proxy saw it. */
  readonly address: string;
  /** Headers that are left out, such as one with a key. */
  readonly without: readonly string[];
  /** Headers that are added: `muon-account`, `muon-client-address`. */
  readonly added: Readonly<Record<string, string>>;
  /** Who calls. @default {not known} */
  readonly account?: Account | undefined;
  /** Rejects if the caller is no longer admitted. Repeat it while a response lasts. @default {everyone may call} */
  readonly recheck?: Recheck | undefined;
}

/** Serves a request that no route matches; `undefined`: it does not. */
export type GatewayHandler = (
  request: Unrouted,
) => Promise<ProxyAnswer | undefined> | ProxyAnswer | undefined;

/** Returns the paths that a handler serves, as `GET /openapi.json`. */
export type HandlerPaths = (routes: Routes, prefix?: string) => readonly string[];

/** Returns the same handler, which now tells the list of its door what it serves. */
export function withPaths(paths: HandlerPaths | readonly string[], handler: GatewayHandler): GatewayHandler {
  return Object.assign(handler, { paths });
}

/** Creates the handler of one path, which responds to `GET` and `HEAD`. The door drops the body, so that a wrapper still gets it. */
export function servingGet(
  path: string,
  respond: (request: Unrouted) => BareAnswer | Promise<BareAnswer>,
): GatewayHandler {
  return withPaths(
    [`GET ${path}`],
    (unrouted) => unrouted.path === path && onlyReads(unrouted.request) ? respond(unrouted) : undefined,
  );
}

/** Returns the paths that a handler serves. A handler that does not tell them may serve any path. */
export function pathsOfHandler(
  { paths, name }: GatewayHandler & { readonly paths?: HandlerPaths | readonly string[] },
  routes: Routes,
  prefix?: string,
): readonly string[] {
  return typeof paths === "function"
    ? paths(routes, prefix)
    : paths ?? [`ALL /* (handler ${name || "without a name"})`];
}

/** The streams that are sent as bytes once all handlers have seen them, each with the function that reads it. */
export const SENT_WHOLE: WeakMap<object, () => Promise<Uint8Array>> = new WeakMap();

/** The handlers that take over connections, which the runtimes' own servers cannot hand over. */
export const TUNNELING: WeakSet<GatewayHandler> = new WeakSet();
