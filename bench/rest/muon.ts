/**
 * muon with the site, on muon's server, as a native site, or as `fetchHandler` on the runtime's server.
 *
 *   muon.ts port|native|handler
 */
import process from "node:process";
import { createService, fetchHandler, type Input, Method, Service, SILENT } from "../../mod.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { serve, settings } from "../load.ts";
import { start } from "../peers/hono_app.ts";
import { applicationWithMiddleware, findOrder, Order, OrderId, placeOrder, Search } from "./site.ts";

const form = process.argv[2];

@Service("bench.shop")
class Shop {
  @Method({ input: OrderId, output: Order, http: "GET /orders/:id" })
  find(input: OrderId): Promise<Order> {
    return findOrder(input);
  }

  @Method({ input: Search, output: Order, http: "GET /search" })
  search(input: Input<typeof Search>): Promise<Order> {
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
  web: defineWeb({
    hosts: ["127.0.0.1"],
    ...form === "native" && { server: form },
    app: applicationWithMiddleware(),
  }),
  ...form !== "handler" && { publicAddress: "127.0.0.1:0" },
}).handle(Shop);

if (form !== "handler") {
  await service.start();
  serve(service.publicAddress!);
} else {
  const handler = fetchHandler(service);
  await service.start();
  serve(`127.0.0.1:${await start({ fetch: (request) => handler(request) })}`);
}
