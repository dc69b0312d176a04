import { getConnInfo, handle } from "@hono/aws-lambda";
import { createService, fetchHandler } from "@muon/muon";
import { Hono } from "hono";
import { Shop, web } from "./shop.ts";

// A frozen process cannot take calls, so it neither registers nor listens.
const service = createService({ web, registry: "memory", transport: "memory", broker: "memory" }).handle(
  Shop,
);
const shop = fetchHandler(service);
await service.start();

const app = new Hono().all("*", (c) => shop(c.req.raw, { clientAddress: getConnInfo(c).remote.address }));
const respond = handle(app);

export async function handler(...invocation: Parameters<typeof respond>) {
  const response = await respond(...invocation);
  await shop.idle();
  return response;
}
