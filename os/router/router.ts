/**
 * The router: rules that send calls to versions, and weights from the load of nodes. Each caller applies them itself.
 *
 * @module
 */

/** Names a route. */
export interface RouteKey {
  /** The service that is called. */
  readonly service: string;
  /** Name of the route within that service: `canary`. */
  readonly id: string;
}

/**
 * Sends some calls of a service to a version. The first route that takes a call decides. Calls that none takes go to the
 * versions that no route names. If the chosen version has no working node, another version serves the call.
 */
export interface Route extends RouteKey {
  /** A version, or a range as in npm: `2.0.0`, `^2`. */
  readonly version: string;
  /** Metadata that the call must have. @default {any call} */
  readonly when?: Readonly<Record<string, string>>;
  /** Share of those calls, from 0 to 1. Shares add up: two routes with 0.1 get 10 % each. @default {1} */
  readonly share?: number;
}

/** A route to add. */
export interface NewRoute extends Route {
  /** Id of the route that it precedes. @default {it is the last} */
  readonly before?: string;
}

/** A call for which to choose nodes. */
export interface SelectRequest {
  /** The service that is called. */
  readonly service: string;
  /** Metadata of the call. @default {none} */
  readonly metadata?: Readonly<Record<string, string>>;
}

/** The nodes for one call. */
export interface Selection {
  /** Id of the route that took the call, if one did. */
  readonly route?: string;
  /** Call one of them, at random in proportion to `weight`. */
  readonly nodes: readonly {
    readonly id: string;
    readonly address: string;
    readonly version: string;
    readonly weight: number;
  }[];
}

/** What the service `muon.router` has measured of a service. */
export interface Load {
  /** Weight by the id of a node. A node that is missing has the weight 1, like the median node. */
  readonly weights: Readonly<Record<string, number>>;
}

/** Reads and changes routes. Its methods reject with `invalid_argument` for a wrong input, and `unavailable` without the store. */
export interface Router {
  /** Adds a route. Rejects with `already_exists` if its id is taken, and `not_found` if `before` is unknown. */
  create(route: NewRoute): Promise<void>;
  /** Returns a route, or `undefined` if there is none. */
  read(key: RouteKey): Promise<Route | undefined>;
  /** Replaces a route, which keeps its place. Rejects with `not_found` if there is none. */
  update(route: Route): Promise<void>;
  /** Removes a route. Rejects with `not_found` if there is none, so that a misspelled rollback does not pass. */
  delete(key: RouteKey): Promise<void>;
  /** Returns the routes of one service or of all, in the order in which they apply. */
  search(query?: { readonly service?: string }): Promise<readonly Route[]>;
  /** Routes one call, for a caller that cannot use the interceptor `routed`. */
  select(call: SelectRequest): Promise<Selection>;
  /** Returns the weights of a service's nodes. There are none while it is nearly idle, or `muon.router` does not run. */
  stats(service: string): Promise<Load>;
}
