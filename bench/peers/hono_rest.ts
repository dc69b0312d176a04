/**
 * Hono with the site, on the runtime's own server. It checks input and output.
 *
 *   hono_rest.ts plain|middleware
 */
import { Hono } from "hono";
import process from "node:process";
import { serve } from "../load.ts";
import { applicationWithMiddleware, findOrder, Order, OrderId, placeOrder } from "../rest/site.ts";
import { start } from "./hono_app.ts";

// The peers install their own copy of Hono, whose type is not that of the site's application.
const app = (process.argv[2] === "middleware" ? applicationWithMiddleware() : new Hono()) as unknown as Hono;
app.get("/orders/:id", async (context) => {
  const input = OrderId.parse(context.req.param());
  return context.json(Order.parse(await findOrder(input)));
});
app.post("/orders", async (context) => {
  const input = Order.parse(await context.req.json());
  return context.json(OrderId.parse(await placeOrder(input)));
});
serve(`127.0.0.1:${await start(app)}`);
