/**
 * oRPC in Hono with the site, on the runtime's own server. It checks input and output.
 */
import { OpenAPIHandler } from "@orpc/openapi/fetch";
import { os } from "@orpc/server";
import type { Hono } from "hono";
import { serve } from "../load.ts";
import { applicationWithMiddleware, findOrder, Order, OrderId, placeOrder, Search } from "../rest/site.ts";
import { start } from "./hono_app.ts";

const handler = new OpenAPIHandler({
  find: os.route({ method: "GET", path: "/orders/{id}" }).input(OrderId).output(Order)
    .handler(({ input }) => findOrder(input)),
  search: os.route({ method: "GET", path: "/search" }).input(Search).output(Order)
    .handler(({ input }) => findOrder(input)),
  place: os.route({ method: "POST", path: "/orders" }).input(Order).output(OrderId)
    .handler(({ input }) => placeOrder(input)),
});

// The peers install their own copy of Hono, whose type is not that of the site's application.
const app = applicationWithMiddleware() as unknown as Hono;
app.options("/orders/:id", (context) => context.body(null, 204));
app.all("*", async (context) => (await handler.handle(context.req.raw)).response ?? context.notFound());
serve(`127.0.0.1:${await start(app)}`);
