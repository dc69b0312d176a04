/**
 * Routes and load as the store has them, and as weights for the selector.
 *
 * @module
 */

import { checkServiceName } from "../../runtime/model/definition.ts";
import type { Metadata } from "../../runtime/model/metadata.ts";
import { isObject } from "../../runtime/model/record/record.ts";
import { parseVersionRange } from "../../runtime/model/record/version.ts";
import type { StandardSchemaV1 } from "../../runtime/model/schema/schema.ts";
import type { Weight } from "../../runtime/model/selection.ts";
import type { Random } from "../../runtime/system/random.ts";
import { checked, type Field, fields, numberIn, optional, PAIRS, TEXT, textFor } from "../service/fields.ts";
import type { Load, NewRoute, Route, RouteKey } from "./router.ts";

/** Bucket with the routes of each service, as a list. */
export const ROUTES = "muon.router";
/** Bucket with the {@link Load} of each service. */
export const LOADS = "muon.load";
/** How long a measured load is valid, in ms. */
export const LOAD_TTL = 30_000;

/** Begins the name of each weight of the router. */
export const WEIGHT = "router: ";

/** The name of a service. */
export const SERVICE: Field = textFor(checkServiceName, "the name of a service");
const route = {
  service: SERVICE,
  id: TEXT,
  version: textFor(parseVersionRange, "a version or a range, such as ^2"),
  when: optional(PAIRS),
  share: optional(numberIn(0, 1)),
};

/** Schema of a {@link RouteKey}. */
export const ROUTE_KEY: StandardSchemaV1<RouteKey> = fields<RouteKey>({ service: SERVICE, id: TEXT });
/** Schema of a {@link Route}. */
export const ROUTE: StandardSchemaV1<Route> = fields<Route>(route);
/** Schema of a {@link NewRoute}. */
export const NEW_ROUTE: StandardSchemaV1<NewRoute> = fields<NewRoute>({ ...route, before: optional(TEXT) });

/** Where a call goes. */
export interface Destination {
  /** The route; `undefined` for the calls that none takes. */
  readonly route: Route | undefined;
  /** Whether a version belongs to it. */
  includes(version: string): boolean;
  /** The same for the selector. It is no filter, because a node with the weight 0 still serves if no other can. */
  readonly weights: readonly Weight[];
}

/** The routes of one service. */
export class RouteTable {
  readonly routes: readonly Route[];
  readonly #rows: readonly {
    readonly when: readonly (readonly [string, string])[];
    readonly share: number;
    readonly to: Destination;
  }[];
  readonly #rest: Destination;

  /** @throws {TypeError | MuonError} If the value is no list of routes. */
  constructor(value: unknown) {
    if (!Array.isArray(value)) throw new TypeError("The routes of a service must be a list");
    this.routes = value.map((route) => checked(ROUTE, route, "route"));
    this.#rows = this.routes.map((route) => ({
      when: Object.entries(route.when ?? {}).map(([key, value]) => [key.toLowerCase(), value]),
      share: route.share ?? 1,
      to: destination(route, parseVersionRange(route.version)),
    }));
    this.#rest = destination(undefined, (version) => !this.#rows.some(({ to }) => to.includes(version)));
  }

  /** Returns where a call with this metadata goes. */
  choose(metadata: Pick<Metadata, "get">, random: Random): Destination {
    let lot = random.next();
    for (const { when, share, to } of this.#rows) {
      if (when.every(([key, value]) => metadata.get(key) === value) && (lot -= share) < 0) return to;
    }
    return this.#rest;
  }
}

function destination(route: Route | undefined, includes: (version: string) => boolean): Destination {
  const name = route === undefined ? `${WEIGHT}no route` : `${WEIGHT}route ${route.id}`;
  return {
    route,
    includes,
    weights: [{ name, cacheable: true, of: ({ service }) => includes(service.version) ? 1 : 0 }],
  };
}

/**
 * Returns the weights of a stored {@link Load} by node.
 *
 * @throws {TypeError} If the value is none.
 */
export function weightsOf(value: unknown): ReadonlyMap<string, number> {
  const weights = (value as Partial<Load> | null)?.weights;
  if (isObject(weights) && Object.values(weights).every((weight) => Number.isFinite(weight) && weight > 0)) {
    return new Map(Object.entries(weights));
  }
  throw new TypeError("The load of a service must have weights above 0");
}
