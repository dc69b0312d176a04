import { getRequestListener } from "@hono/node-server";
import { createService, fetchHandler } from "@muon/muon";
import Fastify from "fastify";
import { Shop, web } from "./shop.ts";

const service = createService({ web }).handle(Shop);
const handler = fetchHandler(service);
await service.start();

// Fastify's own 503 would close an EventSource for good.
const app = Fastify({ return503OnClosing: false });
app.post("/echo", (request) => request.body);
app.register((scope, _options, registered) => {
  scope.removeAllContentTypeParsers();
  scope.addContentTypeParser("*", (_request, _body, done) => done(null));
  scope.all("/*", ({ ip, raw }, reply) => {
    const listener = getRequestListener((request) => handler(request, { clientAddress: ip }));
    return listener(raw, reply.hijack().raw);
  });
  registered();
});
app.addHook("preClose", async () => {
  await service.stop();
  setTimeout(() => app.server.closeAllConnections(), 5_000).unref();
});

await app.listen({ port: Number(process.env.PORT ?? 3000), host: process.env.HOST ?? "0.0.0.0" });
process.once("SIGTERM", () => app.close());
