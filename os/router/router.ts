/**
 * The router: rules that send calls to versions of a service, and weights that come from the load of nodes. Each caller
 * applies both itself.
 *
 * @module
 */

/** Identifies a route. */
export interface RouteKey {
  /** The service that is called. */
  readonly service: string;
  /** The name of the route within that service, such as `canary`. */
  readonly id: string;
}

/**
 * Sends some calls of a service to a version. The first route that matches a call decides. Calls that match no route go
 * to the versions that no route names. If the chosen version has no working node, another version serves the call.
 */
export interface Route extends RouteKey {
  /** A version, or a range as in npm: `2.0.0`, `^2`. */
  readonly version: string;
  /** Metadata that the call must have. @default {any call} */
  readonly when?: Readonly<Record<string, string>>;
  /**
   * The share of the matching calls that this route gets, from 0 to 1. Shares add up: two routes with 0.1 get 10 %
   * each. @default {1}
   */
  readonly share?: number;
}

/** A route to add. */
export interface NewRoute extends Route {
  /** The id of the route before which the new route is inserted. @default {the new route comes last} */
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
  /** The id of the route that matched the call, if any. */
  readonly route?: string;
  /** The candidate nodes. Call one of them, chosen at random in proportion to `weight`. */
  readonly nodes: readonly {
    readonly id: string;
    readonly address: string;
    readonly version: string;
    readonly weight: number;
  }[];
}

/** The load weights that the service `muon.router` has measured for a service's nodes. */
export interface Load {
  /** The weight of each node, by node id. A node that is not listed has the weight 1, like the median node. */
  readonly weights: Readonly<Record<string, number>>;
}

/**
 * Reads and changes routes. Its methods reject with `invalid_argument` for a wrong input, and with `unavailable` if the
 * store is unreachable.
 */
export interface Router {
  /** Adds a route. Rejects with `already_exists` if its id is taken, and `not_found` if `before` is unknown. */
  create(route: NewRoute): Promise<void>;
  /** Returns a route, or `undefined` if there is none. */
  read(key: RouteKey): Promise<Route | undefined>;
  /** Replaces a route, which keeps its position in the order. Rejects with `not_found` if there is no such route. */
  update(route: Route): Promise<void>;
  /**
   * Removes a route. Rejects with `not_found` if there is no such route, so that a rollback with a misspelled id does
   * not seem to succeed.
   */
  delete(key: RouteKey): Promise<void>;
  /** Returns the routes of one service or of all services, in the order in which they apply. */
  search(query?: { readonly service?: string }): Promise<readonly Route[]>;
  /** Routes one call, for a caller that cannot use the interceptor `routed`. */
  select(call: SelectRequest): Promise<Selection>;
  /**
   * Returns the weights of a service's nodes. There are no weights while the service is nearly idle, or while
   * `muon.router` is not running.
   */
  stats(service: string): Promise<Load>;
}
