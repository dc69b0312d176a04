/**
 * Servers on a free port of the loopback address.
 *
 * @module
 */

import { once } from "node:events";
import type { AddressInfo, Server } from "node:net";

type Fetch = (request: Request) => Promise<Response>;

declare const Bun: { serve(options: object): { readonly url: URL } } | undefined;

/** Lets a server listen, and returns its address. */
export async function listen(server: Server): Promise<string> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Serves a function with the runtime's own server, and returns its address. */
export async function serveNatively(fetch: Fetch): Promise<string> {
  const where = { hostname: "127.0.0.1", port: 0 };
  if (typeof Bun !== "undefined") {
    return Bun.serve({ ...where, fetch, idleTimeout: 0, development: false }).url.host;
  }
  if (typeof Deno !== "undefined") {
    return `127.0.0.1:${Deno.serve({ ...where, onListen() {} }, fetch).addr.port}`;
  }
  const { createAdaptorServer } = await import("@hono/node-server");
  return await listen(createAdaptorServer({ fetch }));
}
