/**
 * Hono with the site, on the runtime's own server. It checks input and output.
 */
import type { Hono } from "hono";
import { serve } from "../load.ts";
import { applicationWithMiddleware, findOrder, Order, OrderId, placeOrder, Search } from "../rest/site.ts";
import { start } from "./hono_app.ts";

// The peers install their own copy of Hono, whose type is not that of the site's application.
const app = applicationWithMiddleware() as unknown as Hono;
app.get("/orders/:id", async (context) => {
  const input = OrderId.parse(context.req.param());
  return context.json(Order.parse(await findOrder(input)));
});
app.get("/search", async (context) => {
  const input = Search.parse(context.req.query());
  return context.json(Order.parse(await findOrder(input)));
});
app.post("/orders", async (context) => {
  const input = Order.parse(await context.req.json());
  return context.json(OrderId.parse(await placeOrder(input)));
});
app.options("/orders/:id", (context) => context.body(null, 204));
serve(`127.0.0.1:${await start(app)}`);
