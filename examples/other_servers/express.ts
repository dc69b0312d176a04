import { getRequestListener } from "@hono/node-server";
import { createService, fetchHandler } from "@muon/muon";
import express from "express";
import { Shop, web } from "./shop.ts";

const service = createService({ web }).handle(Shop);
const handler = fetchHandler(service);
await service.start();

const toMuon = getRequestListener(async (request, { incoming, outgoing }) => {
  const response = await handler(request, { clientAddress: (incoming as express.Request).ip });
  // The listener would replace the values that Express's middleware has set.
  for (const name of ["set-cookie", "vary"]) {
    for (const value of [outgoing.getHeader(name) ?? []].flat()) response.headers.append(name, `${value}`);
  }
  return response;
});

const app = express();
app.all(["/orders{/*rest}", "/.well-known/muon/*rest"], toMuon);
app.use(express.json());
app.post("/echo", (request, response) => void response.json(request.body));

const server = app.listen(Number(process.env.PORT ?? 3000), process.env.HOST ?? "0.0.0.0");
process.once("SIGTERM", async () => {
  server.close();
  await service.stop();
  setTimeout(() => server.closeAllConnections(), 5_000).unref();
  server.closeIdleConnections();
});
