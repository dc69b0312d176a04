/**
 * The service `muon.router`, and the resource `router`, which uses the store directly or calls that service.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import type { ServiceDefinition } from "../../runtime/base/model/definition.ts";
import type { BuiltInResource, Resource } from "../../runtime/base/model/resource.ts";
import { authorOf } from "../auth/allow.ts";
import { clientOf, defineService, usesService } from "../shared/service.ts";
import { loadReporter } from "./load.ts";
import type { Load, NewRoute, Route, RouteKey, Router, Selection, SelectRequest } from "./router.ts";
import { routeKeyOf, SEARCH_SCHEMA, SELECT_SCHEMA, STATS_SCHEMA, StoreRouter } from "./store.ts";
import { NEW_ROUTE_SCHEMA, ROUTE_KEY_SCHEMA, ROUTE_SCHEMA } from "./table.ts";

/** The methods of the service `muon.router`. */
export interface RouterMethods {
  /** `Rule.Create`: as {@link Router.create}. */
  create(route: NewRoute, ctx: Context): Promise<void>;
  /** `Rule.Read`: as {@link Router.read}. */
  read(key: RouteKey, ctx: Context): Promise<{ readonly route?: Route | undefined }>;
  /** `Rule.Update`: as {@link Router.update}. */
  update(route: Route, ctx: Context): Promise<void>;
  /** `Rule.Delete`: as {@link Router.delete}. */
  delete(key: RouteKey, ctx: Context): Promise<void>;
  /** `Rule.Search`: as {@link Router.search}. */
  search(query: { readonly service?: string }, ctx: Context): Promise<{ readonly routes: readonly Route[] }>;
  /** As {@link Router.select}. */
  select(call: SelectRequest, ctx: Context): Promise<Selection>;
  /** As {@link Router.stats}. */
  stats(input: { readonly service: string }, ctx: Context): Promise<Load>;
}

const ready = (opened: Router) => opened.search({ service: "muon.router" });
const localRouter: Resource<StoreRouter> & BuiltInResource = {
  name: "router",
  isBuiltIn: true,
  open: (context) => new StoreRouter(context),
  ready,
};

/** Definition of the service `muon.router`. */
export const routerDefinition: ServiceDefinition<RouterMethods> = defineService<RouterMethods>(
  "muon.router",
  {
    uses: [localRouter, loadReporter],
    endpoints: {
      create: { name: "Rule.Create", input: NEW_ROUTE_SCHEMA, readOnly: false },
      read: { name: "Rule.Read", input: ROUTE_KEY_SCHEMA },
      update: { name: "Rule.Update", input: ROUTE_SCHEMA, readOnly: false, idempotent: true },
      delete: { name: "Rule.Delete", input: ROUTE_KEY_SCHEMA, readOnly: false },
      search: { name: "Rule.Search", input: SEARCH_SCHEMA },
      select: { input: SELECT_SCHEMA },
      stats: { input: STATS_SCHEMA },
    },
  },
);

/**
 * Implements the service `muon.router`. Routed calls do not pass through this service: each caller applies the routes
 * itself.
 */
export const routerService: RouterMethods = {
  create: (route, ctx) => ctx.use(localRouter).create(route, authorOf(ctx)),
  read: async (key, ctx) => ({ route: await ctx.use(localRouter).read(key) }),
  update: (route, ctx) => ctx.use(localRouter).update(route, authorOf(ctx)),
  delete: (key, ctx) => ctx.use(localRouter).delete(key, authorOf(ctx)),
  search: async (query, ctx) => ({ routes: await ctx.use(localRouter).search(query) }),
  select: (call, ctx) => ctx.use(localRouter).select(call),
  stats: ({ service }, ctx) => ctx.use(localRouter).stats(service),
};

/**
 * The routes in the store. With `MUON_OS_SERVICES=router`, the service `muon.router` reads and changes them.
 *
 * @example
 * ```ts
 * await mesh.use(router).create({ service: "shop", id: "canary", version: "2.0.0", share: 0.1 });
 * ```
 */
export const router: Resource<Router> = {
  name: "router",
  isBuiltIn: true,
  ready,
  open(context) {
    if (!usesService(context, "router")) return context.use(localRouter);
    const client = clientOf(context, routerDefinition);
    return {
      create: (route) => client.create(route),
      read: async (key) => (await client.read(routeKeyOf(key))).route ?? undefined,
      update: (route) => client.update(route),
      delete: (key) => client.delete(routeKeyOf(key)),
      search: async (query = {}) => (await client.search(query)).routes,
      select: (call) => client.select(call),
      stats: (service) => client.stats({ service }),
    };
  },
} as Resource<Router> & BuiltInResource;
