/**
 * muon with the site, at its public port or as `fetchHandler` on the runtime's own server.
 *
 *   muon.ts plain|middleware port|handler
 */
import process from "node:process";
import { createService, fetchHandler, Method, Service, SILENT } from "../../mod.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { serve, settings } from "../load.ts";
import { start } from "../peers/hono_app.ts";
import { applicationWithMiddleware, findOrder, Order, OrderId, placeOrder } from "./site.ts";

const [site, form] = process.argv.slice(2);

@Service("bench.shop", { edition: 2027 })
class Shop {
  @Method({ input: OrderId, output: Order, http: "GET /orders/:id" })
  find(input: OrderId): Promise<Order> {
    return findOrder(input);
  }

  @Method({ input: Order, output: OrderId, http: "POST /orders" })
  place(order: Order): Promise<OrderId> {
    return placeOrder(order);
  }
}

const service = createService({
  registryAddress: settings().directory,
  log: SILENT,
  web: defineWeb({ hosts: ["127.0.0.1"], ...site === "middleware" && { app: applicationWithMiddleware() } }),
  ...form === "port" && { publicAddress: "127.0.0.1:0" },
}).handle(Shop);

if (form === "port") {
  await service.start();
  serve(service.publicAddress!);
} else {
  const handler = fetchHandler(service);
  await service.start();
  serve(`127.0.0.1:${await start({ fetch: (request) => handler(request) })}`);
}
