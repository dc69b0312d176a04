/** A store of values that expire, over HTTP: what the registry plugin of `shelf.ts` keeps its records in. */
import { createServer, type Server } from "node:http";
import process from "node:process";

/** Answers `GET /` with all values, and takes `PUT /key` and `DELETE /key`. */
export function createStore({ token = "", now = Date.now } = {}): Server {
  const entries = new Map<string, { readonly value: unknown; readonly expires: number }>();
  return createServer(async (request, response) => {
    if (request.headers["x-token"] !== token) return response.writeHead(401).end();
    const key = decodeURIComponent(request.url!.slice(1));
    if (request.method === "PUT") {
      const { ttl, value } = JSON.parse(Buffer.concat(await request.toArray()).toString());
      entries.set(key, { value, expires: now() + ttl });
    } else if (request.method === "DELETE") entries.delete(key);
    const living = [...entries.values()].filter(({ expires }) => expires > now());
    response.end(JSON.stringify(request.method === "GET" ? living.map(({ value }) => value) : null));
  });
}

if (import.meta.main) {
  const { PORT = "8500", TOKEN } = process.env;
  const server = createStore({ token: TOKEN });
  server.listen(Number(PORT), "127.0.0.1", () => console.log(`store: ${JSON.stringify(server.address())}`));
}
