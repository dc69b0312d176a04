/**
 * The stored format of routes and loads, and their conversion into weights for the selector.
 *
 * @module
 */

import { checkServiceName } from "../../runtime/base/model/definition.ts";
import type { Metadata } from "../../runtime/base/model/metadata.ts";
import { isObject } from "../../runtime/base/model/record/record.ts";
import { parseVersionRange } from "../../runtime/base/model/record/version.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import type { Weight } from "../../runtime/base/model/selection.ts";
import type { Random } from "../../runtime/base/system/random.ts";
import {
  checked,
  type Field,
  fields,
  numberIn,
  optional,
  STRING_MAP,
  TEXT,
  textFor,
} from "../shared/fields.ts";
import type { Load, NewRoute, Route, RouteKey } from "./router.ts";

/** The name of the bucket that holds each service's list of routes. */
export const ROUTES_BUCKET = "muon.router";
/** The name of the bucket that holds each service's {@link Load}. */
export const LOADS_BUCKET = "muon.load";
/** How long a measured load is valid, in ms. */
export const LOAD_TTL = 30_000;

/** The prefix in the name of each weight that the router adds to a call. */
export const WEIGHT_NAME_PREFIX = "router: ";

/** An input field that holds the name of a service. */
export const SERVICE_NAME_FIELD: Field = textFor(checkServiceName, "the name of a service");
const route = {
  service: SERVICE_NAME_FIELD,
  id: TEXT,
  version: textFor(parseVersionRange, "a version or a range, such as ^2"),
  when: optional(STRING_MAP),
  share: optional(numberIn(0, 1)),
};

/** Schema of a {@link RouteKey}. */
export const ROUTE_KEY_SCHEMA: StandardSchemaV1<RouteKey> = fields<RouteKey>({
  service: SERVICE_NAME_FIELD,
  id: TEXT,
});
/** Schema of a {@link Route}. */
export const ROUTE_SCHEMA: StandardSchemaV1<Route> = fields<Route>(route);
/** Schema of a {@link NewRoute}. */
export const NEW_ROUTE_SCHEMA: StandardSchemaV1<NewRoute> = fields<NewRoute>({
  ...route,
  before: optional(TEXT),
});

/** The versions to which a call is routed. */
export interface Destination {
  /** The route that matched, or `undefined` for calls that match no route. */
  readonly route: Route | undefined;
  /** Whether a version belongs to this destination. */
  includes(version: string): boolean;
  /**
   * The destination as weights for the selector: 1 for its versions, and 0 for the others. Weights are used instead of
   * a filter, because a node with the weight 0 still serves if no other node can.
   */
  readonly weights: readonly Weight[];
}

/** The routes of one service. */
export class RouteTable {
  readonly routes: readonly Route[];
  readonly #compiledRoutes: readonly {
    readonly when: readonly (readonly [string, string])[];
    readonly share: number;
    readonly to: Destination;
  }[];
  readonly #defaultDestination: Destination;

  /** @throws {TypeError | MuonError} If the value is not a list of routes. */
  constructor(value: unknown) {
    if (!Array.isArray(value)) throw new TypeError("The routes of a service must be a list");
    this.routes = value.map((route) => checked(ROUTE_SCHEMA, route, "route"));
    this.#compiledRoutes = this.routes.map((route) => ({
      when: Object.entries(route.when ?? {}).map(([key, value]) => [key.toLowerCase(), value]),
      share: route.share ?? 1,
      to: createDestination(route, parseVersionRange(route.version)),
    }));
    this.#defaultDestination = createDestination(
      undefined,
      (version) => !this.#compiledRoutes.some(({ to }) => to.includes(version)),
    );
  }

  /** Returns where a call with this metadata goes. */
  choose(metadata: Pick<Metadata, "get">, random: Random): Destination {
    let randomShare = random.next();
    for (const { when, share, to } of this.#compiledRoutes) {
      if (when.every(([key, value]) => metadata.get(key) === value) && (randomShare -= share) < 0) return to;
    }
    return this.#defaultDestination;
  }
}

function createDestination(route: Route | undefined, includes: (version: string) => boolean): Destination {
  const name = route === undefined
    ? `${WEIGHT_NAME_PREFIX}no route`
    : `${WEIGHT_NAME_PREFIX}route ${route.id}`;
  return {
    route,
    includes,
    weights: [{ name, cacheable: true, of: ({ service }) => includes(service.version) ? 1 : 0 }],
  };
}

/**
 * Returns the weights of a stored {@link Load}, by node id.
 *
 * @throws {TypeError} If the value is not a valid {@link Load}.
 */
export function weightsOf(value: unknown): ReadonlyMap<string, number> {
  const weights = (value as Partial<Load> | null)?.weights;
  if (isObject(weights) && Object.values(weights).every((weight) => Number.isFinite(weight) && weight > 0)) {
    return new Map(Object.entries(weights));
  }
  throw new TypeError("The load of a service must have weights above 0");
}
