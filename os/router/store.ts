/**
 * Implements the router with the store of this process.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { ResourceContext } from "../../runtime/base/model/resource.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import { type AuthorOptions, ChangeRecorder, changeTopic } from "../shared/changes.ts";
import { JsonDocuments } from "../kv/documents.ts";
import { stores } from "../kv/stores.ts";
import { registeredNodesOf } from "../shared/registered_nodes.ts";
import { checked, fields, optional, STRING_MAP } from "../shared/fields.ts";
import type { Load, NewRoute, Route, RouteKey, Router, Selection, SelectRequest } from "./router.ts";
import {
  LOADS_BUCKET,
  NEW_ROUTE_SCHEMA,
  ROUTE_KEY_SCHEMA,
  ROUTE_SCHEMA,
  ROUTES_BUCKET,
  RouteTable,
  SERVICE_NAME_FIELD,
  weightsOf,
} from "./table.ts";

/** The maximum number of routes of one service. It is limited because each call is compared with all routes. */
const MAX_ROUTES_PER_SERVICE = 100;

/** Schema of a {@link SelectRequest}. */
export const SELECT_SCHEMA: StandardSchemaV1<SelectRequest> = fields<SelectRequest>({
  service: SERVICE_NAME_FIELD,
  metadata: optional(STRING_MAP),
});
/** Schema of the input of `Rule.Search`. */
export const SEARCH_SCHEMA: StandardSchemaV1<{ readonly service?: string }> = fields<{ service?: string }>({
  service: optional(SERVICE_NAME_FIELD),
});
/** Schema of the input of `Router.Stats`. */
export const STATS_SCHEMA: StandardSchemaV1<{ readonly service: string }> = fields<{ service: string }>({
  service: SERVICE_NAME_FIELD,
});

/** The topic that gets an event for each change of a route. */
export const routeChanged: ReturnType<typeof changeTopic> = /* @__PURE__ */ changeTopic(
  "muon.router.changed",
);

/** Implements {@link Router}. */
export class StoreRouter implements Router {
  readonly #context: ResourceContext;
  readonly #routes: JsonDocuments<readonly Route[]>;
  readonly #loads: JsonDocuments<Load>;
  readonly #changeRecorder: ChangeRecorder;

  constructor(context: ResourceContext) {
    this.#context = context;
    this.#routes = new JsonDocuments(context.use(stores).of(ROUTES_BUCKET), `${ROUTES_BUCKET}/`);
    this.#loads = new JsonDocuments(context.use(stores).of(LOADS_BUCKET), `${LOADS_BUCKET}/`);
    this.#changeRecorder = new ChangeRecorder(context, {
      store: context.use(stores).of(ROUTES_BUCKET),
      topic: routeChanged,
    });
  }

  async create(input: NewRoute, authorOptions?: AuthorOptions): Promise<void> {
    const { before, ...route } = checked(NEW_ROUTE_SCHEMA, input, "route");
    const { service } = route;
    await this.#changeRoutes({ ...route, ...authorOptions }, (routes) => {
      if (routes.some(({ id }) => id === route.id)) {
        throw new MuonError("already_exists", `${service} already has a route "${route.id}": update it`, {
          id: ROUTES_BUCKET,
        });
      }
      if (routes.length >= MAX_ROUTES_PER_SERVICE) {
        throw new MuonError(
          "resource_exhausted",
          `${service} has ${MAX_ROUTES_PER_SERVICE} routes: delete one`,
          {
            id: ROUTES_BUCKET,
          },
        );
      }
      return routes.toSpliced(
        before === undefined ? routes.length : indexOf(routes, { service, id: before }),
        0,
        route,
      );
    });
  }

  async read(key: RouteKey): Promise<Route | undefined> {
    const { service, id } = checked(ROUTE_KEY_SCHEMA, routeKeyOf(key), "key");
    return (await this.search({ service })).find((route) => route.id === id);
  }

  async update(input: Route, authorOptions?: AuthorOptions): Promise<void> {
    const route = checked(ROUTE_SCHEMA, input, "route");
    await this.#changeRoutes(
      { ...route, ...authorOptions },
      (routes) => routes.with(indexOf(routes, route), route),
    );
  }

  async delete(input: RouteKey, authorOptions?: AuthorOptions): Promise<void> {
    const key = checked(ROUTE_KEY_SCHEMA, routeKeyOf(input), "key");
    await this.#changeRoutes(
      { ...key, ...authorOptions },
      (routes) => routes.toSpliced(indexOf(routes, key), 1),
    );
  }

  async search(query?: { readonly service?: string }): Promise<readonly Route[]> {
    const { service } = checked(SEARCH_SCHEMA, query, "query");
    return service === undefined
      ? (await this.#routes.list()).flat()
      : (await this.#routes.get(service))?.value ?? [];
  }

  async select(call: SelectRequest): Promise<Selection> {
    const { service, metadata = {} } = checked(SELECT_SCHEMA, call, "call");
    const { registry, system: { random } } = this.#context;
    const [routes, load, records] = await Promise.all([
      this.search({ service }),
      this.stats(service),
      registry.getService(service),
    ]);
    const lowerCaseMetadata = new Map(
      Object.entries(metadata).map(([key, value]) => [key.toLowerCase(), value]),
    );
    const { route, includes } = new RouteTable(routes).choose(lowerCaseMetadata, random);
    const matchingRecords = records.filter(({ version }) => includes(version));
    const weights = weightsOf(load);
    return {
      ...(route === undefined ? {} : { route: route.id }),
      nodes: registeredNodesOf(matchingRecords.length > 0 ? matchingRecords : records)
        .map(({ record: { version }, node: { id, address } }) => ({
          id,
          address,
          version,
          weight: weights.get(id) ?? 1,
        })),
    };
  }

  async stats(service: string): Promise<Load> {
    checked(STATS_SCHEMA, { service }, "query");
    return (await this.#loads.get(service))?.value ?? { weights: {} };
  }

  /** Changes the routes of a service, and retries if another writer has changed them meanwhile. */
  async #changeRoutes(
    { service, id, author }: RouteKey & AuthorOptions,
    change: (routes: readonly Route[]) => readonly Route[],
  ): Promise<void> {
    for (;;) {
      const { value = [], revision = 0 } = await this.#routes.get(service) ?? {};
      const routes = change(value);
      const [routeBefore, routeAfter] = [value, routes].map((list) => list.find((route) => route.id === id));
      const action = routeBefore === undefined
        ? "route.created"
        : routeAfter === undefined
        ? "route.deleted"
        : "route.updated";
      const step = this.#routes.step(service, routes.length === 0 ? null : routes, { revision });
      if (
        await this.#changeRecorder.commit(step, {
          action,
          id,
          author,
          before: routeBefore,
          after: routeAfter,
        })
      ) return;
    }
  }
}

/** Returns only the `service` and `id` of its argument, so that callers can pass a whole route as a key. */
export function routeKeyOf(key: RouteKey): RouteKey {
  return { service: key?.service, id: key?.id };
}

function indexOf(routes: readonly Route[], { service, id }: RouteKey): number {
  const ids = routes.map((route) => route.id);
  if (ids.includes(id)) return ids.indexOf(id);
  throw new MuonError("not_found", `${service} has no route "${id}"; it has ${ids.join(", ") || "none"}`, {
    id: ROUTES_BUCKET,
  });
}
