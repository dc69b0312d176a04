/**
 * oRPC in Hono with the site, on the runtime's own server. It checks input and output.
 */
import type { Hono } from "hono";
import type * as z from "zod";
import { serve } from "../load.ts";
import { applicationWithMiddleware, findOrder, Order, OrderId, placeOrder, Search } from "../rest/site.ts";
import { start } from "./hono_app.ts";
import { peer } from "./peer.ts";

/** oRPC's builder of procedures, as far as it is used here. */
interface Builder<I = unknown> {
  meta(meta: object): Builder<I>;
  input<T>(schema: z.ZodType<T>): Builder<T>;
  output(schema: z.ZodType): Builder<I>;
  handler(handle: (call: { readonly input: I }) => unknown): object;
}
type Handler = new (
  router: object,
) => { handle(request: Request): Promise<{ readonly response?: Response }> };

const { os } = await peer<{ os: Builder }>("@orpc/server");
const { openapi } = await peer<
  { openapi(route: { readonly method: string; readonly path: string }): object }
>("@orpc/openapi");
const { OpenAPIHandler } = await peer<{ OpenAPIHandler: Handler }>("@orpc/openapi/fetch");

const handler = new OpenAPIHandler({
  find: os.meta(openapi({ method: "GET", path: "/orders/{id}" })).input(OrderId).output(Order)
    .handler(({ input }) => findOrder(input)),
  search: os.meta(openapi({ method: "GET", path: "/search" })).input(Search).output(Order)
    .handler(({ input }) => findOrder(input)),
  place: os.meta(openapi({ method: "POST", path: "/orders" })).input(Order).output(OrderId)
    .handler(({ input }) => placeOrder(input)),
});

// The peers install their own copy of Hono, whose type is not that of the site's application.
const app = applicationWithMiddleware() as unknown as Hono;
app.options("/orders/:id", (context) => context.body(null, 204));
app.all("*", async (context) => (await handler.handle(context.req.raw)).response ?? context.notFound());
serve(`127.0.0.1:${await start(app)}`);
